//! TLS on the API and between nodes, including a migration to TLS without downtime.

use std::fs;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use serde_json::{Value, json};
use tempfile::TempDir;

use crate::harness::node::Node;
use crate::harness::ports::free_port;
use crate::harness::program::{CliOutput, command, escapement, run_to_completion};
use crate::harness::wait::until;

const SECRET: &str = "a secret of more than thirty-two bytes, for tests only";
const NODES: usize = 3;

/// Three nodes that share a configuration file, whose `[tls]` section the tests write.
struct Cluster {
    nodes: Vec<Node>,
    addresses: Vec<(SocketAddr, SocketAddr)>,
    directory: TempDir,
    token: String,
}

impl Cluster {
    fn new() -> Self {
        let directory = tempfile::tempdir().expect("a temporary directory");
        fs::write(directory.path().join("jwt.key"), SECRET).expect("written");
        let address = || SocketAddr::from(([127, 0, 0, 1], free_port()));
        let addresses = (0..NODES).map(|_| (address(), address())).collect();
        let key = directory.path().join("jwt.key").display().to_string();
        let roles = ["--role", "admin", "--role", "cluster-admin"];
        let mint = ["token", "mint", "--key-file", &key, "--subject", "ann", "--tenant", "acme"];
        let token = escapement(&[&mint[..], &roles].concat()).expect(0).out.trim().to_owned();
        let cluster = Self { nodes: Vec::new(), addresses, directory, token };
        cluster.configure("");
        cluster
    }

    fn file(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    fn configure(&self, tls: &str) {
        let mut text = "[cluster]\nname = \"tls\"\n[security]\njwt_key_file = \"jwt.key\"\n".to_owned();
        for (id, (api, peer)) in (1..).zip(&self.addresses) {
            text += &format!("[[node]]\nid = {id}\napi = \"{api}\"\npeer = \"{peer}\"\ndata = \"{id}\"\n");
        }
        fs::write(self.file("cluster.toml"), text + tls).expect("written");
    }

    fn launch(&self, index: usize) -> Node {
        let configuration = self.file("cluster.toml").display().to_string();
        let id = (index + 1).to_string();
        let log = self.file(&format!("node-{id}.log"));
        let command = command(&["server", "--config", &configuration, "--node", &id]);
        Node::start(command, self.addresses[index].0, &log)
    }

    /// Runs the CLI against a node.
    fn run_cli(&self, scheme: &str, index: usize, arguments: &[&str]) -> CliOutput {
        let mut command = command(arguments);
        let url = format!("{scheme}://{}", self.addresses[index].0);
        let authorities = self.file("tls/ca.pem");
        command.args(["--address", &url, "--token", &self.token]);
        if authorities.exists() {
            command.arg("--ca-file").arg(authorities);
        }
        run_to_completion(command, None)
    }

    #[track_caller]
    fn await_all(&self, scheme: &str) {
        for index in 0..NODES {
            until("the nodes are connected", || {
                let status = self.run_cli(scheme, index, &["cluster", "status", "--output", "json"]);
                let status: Value = serde_json::from_str(&status.out).unwrap_or_default();
                let nodes = status["nodes"].as_array().cloned().unwrap_or_default();
                status["leader"].is_u64() && nodes.iter().all(|node| node["applied"].is_u64())
            });
        }
    }

    #[track_caller]
    fn restart(&mut self, index: usize) {
        self.nodes[index].terminate(Duration::from_secs(30));
        self.nodes[index] = self.launch(index);
    }
}

const TLS: &str =
    "[tls]\ncertificate = \"tls/node-{id}.pem\"\nkey = \"tls/node-{id}.key\"\npeer_ca = \"tls/ca.pem\"\n";

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn a_cluster_migrates_to_tls_without_downtime() {
    let mut cluster = Cluster::new();
    cluster.nodes = (0..NODES).map(|index| cluster.launch(index)).collect();
    cluster.await_all("http");
    let noop = json!({ "name": "beat", "trigger": { "type": "interval", "every": "1s" },
                       "action": { "type": "builtin", "operation": "noop" } });
    fs::write(cluster.file("task.json"), noop.to_string()).expect("written");
    let file = cluster.file("task.json").display().to_string();
    cluster.run_cli("http", 0, &["task", "create", "-f", &file]).expect(0);
    let configuration = cluster.file("cluster.toml").display().to_string();
    let generated = escapement(&["cluster", "certificates", "--config", &configuration]).expect(0);
    assert_eq!(generated.out, TLS);
    // First each node accepts both plain and TLS connections, then only TLS.
    for section in [format!("{TLS}peer_plain = true\n"), TLS.to_owned()] {
        cluster.configure(&section);
        for index in 0..NODES {
            cluster.restart(index);
            until("the node has rejoined", || cluster.run_cli("https", index, &["task", "list"]).code == 0);
        }
    }
    cluster.await_all("https");
    let plain = cluster.run_cli("http", 0, &["task", "list"]);
    assert_ne!(plain.code, 0, "{}", plain.out);
    let runs = cluster.run_cli("https", 1, &["execution", "list", "--output", "json"]).expect(0).json();
    assert!(runs["items"].as_array().is_some_and(|runs| !runs.is_empty()), "{runs}");
    // A client that does not trust the certificate authority gets an error that says so.
    let mut untrusting =
        command(&["task", "list", "--address", &format!("https://{}", cluster.addresses[0].0)]);
    untrusting.args(["--token", &cluster.token]);
    let untrusting = run_to_completion(untrusting, None);
    assert!(untrusting.code == 1 && untrusting.err.contains("certificate"), "{}", untrusting.err);
}

/// Follows "Changing the certificate authority" in `docs/operations/certificate-expired.md`.
#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn the_certificate_authority_is_changed_without_downtime() {
    let mut cluster = Cluster::new();
    cluster.configure(TLS);
    fs::create_dir(cluster.file("new")).expect("made");
    fs::copy(cluster.file("cluster.toml"), cluster.file("new/cluster.toml")).expect("copied");
    for file in ["cluster.toml", "new/cluster.toml"] {
        escapement(&["cluster", "certificates", "--config", &cluster.file(file).display().to_string()])
            .expect(0);
    }
    cluster.nodes = (0..NODES).map(|index| cluster.launch(index)).collect();
    cluster.await_all("https");
    let reload = |cluster: &Cluster, index| cluster.run_cli("https", index, &["config", "reload"]);
    // A restarted node has to make new connections, which shows what the others trust.
    let rejoins = |cluster: &mut Cluster| {
        cluster.restart(2);
        until("node 3 reads through the leader", || cluster.run_cli("https", 2, &["task", "list"]).code == 0);
    };
    let [old, new] = ["tls/ca.pem", "new/tls/ca.pem"]
        .map(|file| fs::read_to_string(cluster.file(file)).expect("readable"));

    fs::write(cluster.file("tls/ca.pem"), old.clone() + &new).expect("written");
    reload(&cluster, 0).expect(0);
    let loaded = |node: &Node| node.printed().contains("loaded the certificate authorities of peers");
    assert!(loaded(&cluster.nodes[0]), "a reload loads the file at once");
    until("the others notice the file by themselves", || cluster.nodes.iter().all(loaded));

    for name in (1..=NODES).flat_map(|id| [format!("node-{id}.key"), format!("node-{id}.pem")]) {
        fs::copy(cluster.file("new/tls").join(&name), cluster.file("tls").join(&name)).expect("copied");
    }
    (0..NODES).for_each(|index| drop(reload(&cluster, index).expect(0)));
    rejoins(&mut cluster);

    fs::write(cluster.file("tls/ca.pem"), new).expect("written");
    (0..NODES).for_each(|index| drop(reload(&cluster, index).expect(0)));
    rejoins(&mut cluster);
    cluster.await_all("https");
    assert!(cluster.nodes.iter().all(|node| !node.printed().contains("does not accept this node's own")));

    fs::write(cluster.file("old.pem"), old).expect("written");
    for (file, warns) in [("old.pem", true), ("tls/ca.pem", false)] {
        cluster.configure(&TLS.replace("tls/ca.pem", file));
        for printed in
            [reload(&cluster, 0).expect(0).out, cluster.run_cli("https", 0, &["cluster", "status"]).out]
        {
            assert_eq!(printed.contains("does not accept this node's own"), warns, "{printed}");
        }
    }

    cluster.configure(&TLS.replace("tls/ca.pem", "missing.pem"));
    let refused = reload(&cluster, 0).expect(1);
    assert!(refused.err.contains("missing.pem"), "{}", refused.err);
}
