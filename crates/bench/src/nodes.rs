//! The nodes under load: processes of this executable on loopback, each with its own directory.
//!
//! Invariant: no process or temporary directory outlives [`Nodes`]. Does not contain: access to node
//! internals. Nodes are only killed with `kill -9` and restarted.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use escapement_base::collecting::CollectTree as _;
use escapement_client::client::{Client, Request};
use escapement_client::connection::Connection;
use escapement_client::contexts;
use escapement_client::failure::Failure;
use escapement_client::system::{self, Stopwatch};
use escapement_executor::procfs::{ProcessStat, memory_bytes};
use escapement_security::{Keys, Role, random_secret, write_secret};
use reqwest::Url;

/// Startup timeout. Loading a large state takes time.
const START_TIMEOUT: Duration = Duration::from_secs(300);
/// Interval for polling readiness.
const POLL: Duration = Duration::from_millis(10);
/// Bytes of a node's log that are shown when it does not start.
const LOG_TAIL_BYTES: usize = 2_000;
/// Lifetime of the run's token.
const TOKEN_LIFETIME: Duration = Duration::from_secs(2 * 86_400);
/// Clock ticks per second, the unit of CPU times in /proc on all Linux architectures.
const TICKS_PER_SECOND: f64 = 100.0;
/// The /proc fields for current and peak resident memory.
const RESIDENT: &str = "VmRSS:";
const RESIDENT_PEAK: &str = "VmHWM:";
/// The tenant that owns the tasks.
pub(crate) const TENANT: &str = "bench";
/// The name of the cluster.
const CLUSTER: &str = "bench";
/// The name of the cluster that a tenant is moved to.
pub(crate) const SECOND_SHARD: &str = "second";

/// One node.
#[derive(Debug)]
struct Node {
    address: String,
    arguments: Vec<String>,
    log: PathBuf,
    process: Option<Child>,
}

/// The nodes of one run.
#[derive(Debug)]
pub(crate) struct Nodes {
    directory: PathBuf,
    temporary: bool,
    nodes: Vec<Node>,
}

impl Nodes {
    /// Prepares directories, ports and configuration for `count` nodes. `slots` overrides each node's
    /// default.
    pub(crate) fn prepare(count: u64, slots: Option<u64>, data: Option<&Path>) -> Result<Self, Failure> {
        let made = match data {
            Some(data) => data.to_owned(),
            None => std::env::temp_dir().join(format!("escapement-bench-{}", system::fresh_id())),
        };
        fs::create_dir_all(&made).map_err(|error| Failure::file("create the directory", &made, &error))?;
        let directory = fs::canonicalize(&made).map_err(|error| Failure::file("find", &made, &error))?;
        let mut nodes = Self { directory, temporary: data.is_none(), nodes: Vec::new() };
        let ports = free_ports(usize::try_from(count * 2).unwrap_or(2))?;
        match (count, slots) {
            (1, None) => nodes.prepare_dev(ports[0]),
            _ => nodes.prepare_cluster(CLUSTER, &ports, slots)?,
        }
        Ok(nodes)
    }

    /// Prepares a second cluster of the same size in a subdirectory, and links the two. Neither is started yet.
    pub(crate) fn prepare_second_shard(&mut self) -> Result<Self, Failure> {
        let directory = self.directory.join(SECOND_SHARD);
        fs::create_dir_all(&directory)
            .map_err(|error| Failure::file("create the directory", &directory, &error))?;
        let mut second = Self { directory, temporary: false, nodes: Vec::new() };
        // Ports differ only if they are chosen together.
        let ports = free_ports(self.nodes.len() * 4)?;
        let (own_ports, second_ports) = ports.split_at(ports.len() / 2);
        self.nodes.clear();
        self.prepare_cluster(CLUSTER, own_ports, None)?;
        second.prepare_cluster(SECOND_SHARD, second_ports, None)?;
        fs::copy(self.key_file(), second.key_file())
            .map_err(|error| Failure::file("write", &second.key_file(), &error))?;
        let key = self.directory.join("link.key");
        let secret = random_secret(&system::RandomBits);
        write_secret(&key, secret.as_bytes()).map_err(|error| Failure::file("write", &key, &error))?;
        let mut section = format!(
            "\n[shards]\ndirectory = \"{CLUSTER}\"\nkey_file = {}\n[shards.clusters]\n",
            quoted(&key)
        );
        for (name, shard) in [(CLUSTER, &*self), (SECOND_SHARD, &second)] {
            let urls = shard.nodes.iter().map(|node| node.address.as_str().into()).collect();
            section.push_str(&format!("{name} = {}\n", toml::Value::Array(urls)));
        }
        self.add_section(&section)?;
        second.add_section(&section)?;
        Ok(second)
    }

    fn prepare_dev(&mut self, port: u16) {
        let data = self.directory.join("1").display().to_string();
        self.push(
            1,
            port,
            vec!["dev".into(), "--listen".into(), format!("127.0.0.1:{port}"), "--data".into(), data],
        );
    }

    fn prepare_cluster(&mut self, name: &str, ports: &[u16], slots: Option<u64>) -> Result<(), Failure> {
        let key = self.key_file();
        let secret = random_secret(&system::RandomBits);
        write_secret(&key, secret.as_bytes()).map_err(|error| Failure::file("write", &key, &error))?;
        let config = self.directory.join("cluster.toml");
        let mut text =
            format!("[cluster]\nname = \"{name}\"\n\n[security]\njwt_key_file = {}\n", quoted(&key));
        text.push_str("\n[execution]\negress_allow = [\"127.0.0.0/8\"]\n");
        // The benchmark must also run on a kernel without Landlock.
        text.push_str("sandbox = false\n");
        text.push_str(&format!("process_allow = [\"{}\"]\n", super::programs::PROGRAM));
        if let Some(slots) = slots {
            text.push_str(&format!("slots = {slots}\n"));
        }
        for (id, pair) in (1..).zip(ports.as_chunks::<2>().0) {
            let data = quoted(&self.directory.join(id.to_string()));
            text.push_str(&format!(
                "\n[[node]]\nid = {id}\napi = \"127.0.0.1:{}\"\npeer = \"127.0.0.1:{}\"\ndata = {data}\n",
                pair[0], pair[1]
            ));
            let arguments = ["server", "--config", &config.display().to_string(), "--node", &id.to_string()];
            self.push(id, pair[0], arguments.map(Into::into).to_vec());
        }
        fs::write(&config, text).map_err(|error| Failure::file("write", &config, &error))
    }

    fn push(&mut self, id: u64, port: u16, arguments: Vec<String>) {
        let log = self.directory.join(format!("node-{id}.log"));
        self.nodes.push(Node { address: format!("http://127.0.0.1:{port}"), arguments, log, process: None });
    }

    fn key_file(&self) -> PathBuf {
        self.directory.join("jwt.key")
    }

    /// Where the nodes keep their data.
    pub(crate) fn directory(&self) -> &Path {
        &self.directory
    }

    /// Makes the nodes take snapshots as often as they can, from their next start on. They must have been
    /// prepared with `slots`, so that they have a configuration file.
    pub(crate) fn snapshot_constantly(&self) -> Result<(), Failure> {
        self.add_section("\n[raft]\nsnapshot_entries = 100\n")
    }

    fn add_section(&self, section: &str) -> Result<(), Failure> {
        let config = self.directory.join("cluster.toml");
        fs::read_to_string(&config)
            .and_then(|text| fs::write(&config, text + section))
            .map_err(|error| Failure::file("change", &config, &error))
    }

    /// The name of the first node's newest snapshot, which is the same for both copies.
    pub(crate) fn newest_snapshot(&self) -> Option<String> {
        let files = fs::read_dir(self.directory.join("1").join("snapshots")).ok()?.flatten();
        let names = files.filter_map(|file| file.file_name().into_string().ok());
        names
            .filter_map(|name| Some(name.strip_suffix(".snapshot")?.trim_end_matches(".copy").to_owned()))
            .max()
    }

    /// Starts every stopped node and waits until all are ready.
    pub(crate) async fn start(&mut self) -> Result<(), Failure> {
        for node in self.nodes.iter_mut().filter(|node| node.process.is_none()) {
            node.start()?;
        }
        for node in &mut self.nodes {
            node.wait_until_ready().await?;
        }
        Ok(())
    }

    /// Kills every node at once, as a power cut would.
    pub(crate) fn kill(&mut self) {
        self.nodes.iter_mut().for_each(Node::kill);
    }

    /// Kills the node with this id.
    pub(crate) fn kill_one(&mut self, id: u64) {
        (1..).zip(&mut self.nodes).filter(|(number, _)| *number == id).for_each(|(_, node)| node.kill());
    }

    /// Returns an administrator connection for each node.
    pub(crate) fn connections(&self) -> Result<Vec<Connection>, Failure> {
        self.connections_as(TENANT)
    }

    /// The same for any tenant. The nodes must have a configuration file.
    pub(crate) fn connections_as(&self, tenant: &str) -> Result<Vec<Connection>, Failure> {
        let token = self.token(tenant)?;
        let connection = |node: &Node| {
            Ok(Connection {
                address: url(&node.address)?,
                token: Some(token.clone()),
                ca_file: None,
                read_only: false,
            })
        };
        self.nodes.iter().map(connection).collect()
    }

    fn token(&self, tenant: &str) -> Result<String, Failure> {
        if !self.key_file().exists() {
            let path = self.directory.join("1").join("admin.token");
            let token = fs::read_to_string(&path)
                .map_err(|error| Failure::file("read the token in", &path, &error))?;
            return Ok(token.trim().to_owned());
        }
        let keys = Keys::load(&self.key_file()).map_err(Failure::stopped)?;
        keys.mint("bench", tenant, &[Role::Admin, Role::ClusterAdmin], TOKEN_LIFETIME, system::now())
            .map_err(Failure::stopped)
    }

    /// Returns the resident memory of all nodes.
    pub(crate) fn memory_mib(&self) -> Option<f64> {
        self.memory(RESIDENT)
    }

    /// Returns the sum of each node's peak resident memory.
    pub(crate) fn memory_peak_mib(&self) -> Option<f64> {
        self.memory(RESIDENT_PEAK)
    }

    fn memory(&self, field: &str) -> Option<f64> {
        let processes = self.nodes.iter().map(|node| node.process.as_ref());
        processes.map(|process| memory_mib(process?.id(), field)).sum()
    }

    /// The process id of each node that runs, by node number.
    pub(crate) fn processes(&self) -> Vec<(u64, u32)> {
        (1..).zip(&self.nodes).filter_map(|(id, node)| Some((id, node.process.as_ref()?.id()))).collect()
    }

    /// Counts all descendant processes of the nodes, including zombies, but not the fork server that each keeps.
    pub(crate) fn descendants(&self) -> u64 {
        let nodes: Vec<u32> =
            self.nodes.iter().filter_map(|node| Some(node.process.as_ref()?.id())).collect();
        let parents = parents();
        nodes.iter().map(|node| descendants(&[*node], &parents).saturating_sub(1)).sum()
    }

    /// Returns the processor time that all nodes have used.
    pub(crate) fn cpu_seconds(&self) -> Option<f64> {
        let processes = self.nodes.iter().map(|node| node.process.as_ref());
        processes.map(|process| cpu_seconds(process?.id())).sum()
    }
}

impl Drop for Nodes {
    fn drop(&mut self) {
        self.kill();
        if self.temporary {
            // Best effort: leftovers are in the system's temporary directory.
            let _ = fs::remove_dir_all(&self.directory);
        }
    }
}

impl Node {
    fn kill(&mut self) {
        if let Some(mut process) = self.process.take() {
            // This fails only if the process has already exited.
            let _ = process.kill();
            let _ = process.wait();
        }
    }

    fn start(&mut self) -> Result<(), Failure> {
        let program = std::env::current_exe()
            .map_err(|error| Failure::stopped(format!("cannot find this program: {error}")))?;
        let log = File::options().create(true).append(true).open(&self.log);
        let log = log.and_then(|log| Ok((log.try_clone()?, log)));
        let (out, err) = log.map_err(|error| Failure::file("write", &self.log, &error))?;
        let process = Command::new(&program)
            .args(&self.arguments)
            .env(contexts::FILE_VARIABLE, contexts::NO_FILE)
            .stdin(Stdio::null())
            .stdout(out)
            .stderr(err)
            .spawn();
        self.process = Some(process.map_err(|error| Failure::file("start", &program, &error))?);
        Ok(())
    }

    async fn wait_until_ready(&mut self) -> Result<(), Failure> {
        let client = Client::new(&Connection {
            address: url(&self.address)?,
            token: None,
            ca_file: None,
            read_only: false,
        })?;
        let request = Request::get(["readyz"]).timeout(Duration::from_secs(1));
        let waited = Stopwatch::start();
        while waited.elapsed() < START_TIMEOUT {
            if client.execute_once(&request).await.is_ok_and(|(status, ..)| status.is_success()) {
                return Ok(());
            }
            if let Some(Ok(Some(status))) = self.process.as_mut().map(Child::try_wait) {
                return Err(self.failed(&format!("exited with {status}")));
            }
            tokio::time::sleep(POLL).await;
        }
        Err(self.failed(&format!("was not ready within {} s", START_TIMEOUT.as_secs())))
    }

    /// The error for a node that failed to start, with the tail of its log.
    fn failed(&self, what: &str) -> Failure {
        let log = fs::read(&self.log).unwrap_or_default();
        let tail = String::from_utf8_lossy(&log[log.len().saturating_sub(LOG_TAIL_BYTES)..]).into_owned();
        Failure::stopped(format!(
            "the node at {} {what}; its log ends with:\n{}",
            self.address,
            tail.trim_end()
        ))
    }
}

fn quoted(path: &Path) -> String {
    toml::Value::String(path.display().to_string()).to_string()
}

fn url(address: &str) -> Result<Url, Failure> {
    Url::parse(address).map_err(|error| Failure::stopped(format!("{address}: {error}")))
}

/// Returns ports that are currently free.
fn free_ports(count: usize) -> Result<Vec<u16>, Failure> {
    let bound: std::io::Result<Vec<TcpListener>> =
        (0..count).map(|_| TcpListener::bind("127.0.0.1:0")).collect();
    let ports =
        bound.and_then(|bound| bound.iter().map(|listener| Ok(listener.local_addr()?.port())).collect());
    ports.map_err(|error| Failure::stopped(format!("no free port on loopback: {error}")))
}

/// A process's time in user and system mode.
fn cpu_seconds(process: u32) -> Option<f64> {
    Some(ProcessStat::of(process).ok()?.cpu_ticks as f64 / TICKS_PER_SECOND)
}

fn parents() -> BTreeMap<u32, u32> {
    ProcessStat::all().unwrap_or_default().iter().map(|process| (process.pid, process.parent)).collect_tree()
}

fn descendants(of: &[u32], parents: &BTreeMap<u32, u32>) -> u64 {
    let mut family: BTreeSet<u32> = of.iter().copied().collect();
    loop {
        let before = family.len();
        let children = parents.iter().filter(|(_, parent)| family.contains(parent));
        let children: Vec<u32> = children.map(|(process, _)| *process).collect();
        family.extend(children);
        if family.len() == before {
            return (before - of.len()) as u64;
        }
    }
}

/// Reads a memory field of a process from /proc (proc_pid_status(5)).
pub(crate) fn memory_mib(process: u32, field: &str) -> Option<f64> {
    Some(memory_bytes(process, "status", &[field])? as f64 / f64::from(1 << 20))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ports_differ() {
        let mut ports = free_ports(6).expect("free ports");
        ports.sort_unstable();
        ports.dedup();
        assert_eq!(ports.len(), 6);
    }

    #[test]
    fn memory_and_cpu_time_of_this_process_are_read() {
        assert!(cpu_seconds(std::process::id()).is_some_and(|seconds| seconds >= 0.0));
        assert_eq!(cpu_seconds(u32::MAX), None);
        let [now, peak] = [RESIDENT, RESIDENT_PEAK].map(|field| memory_mib(std::process::id(), field));
        assert!(now.expect("a figure") > 0.5 && peak.expect("a figure") > 0.5);
        assert_eq!(memory_mib(u32::MAX, RESIDENT), None);
    }

    #[test]
    fn descendants_include_grandchildren_but_not_unrelated_processes() {
        let parents = BTreeMap::from([(2, 1), (3, 2), (4, 3), (5, 1), (6, 9)]);
        assert_eq!(descendants(&[2], &parents), 2);
        assert_eq!(descendants(&[2, 9], &parents), 3);
        assert_eq!(descendants(&[6], &parents), 0);
        assert!(super::parents().contains_key(&std::process::id()));
    }

    #[test]
    fn three_nodes_get_one_configuration_and_a_key() {
        let directory = tempfile::tempdir().expect("temporary directory");
        let nodes = Nodes::prepare(3, None, Some(directory.path())).expect("prepared");
        let text = fs::read_to_string(directory.path().join("cluster.toml")).expect("written");
        let config: toml::Table = text.parse().expect("TOML");
        assert_eq!(config["node"].as_array().map(Vec::len), Some(3));
        let connections = nodes.connections().expect("connections");
        assert_eq!(connections.len(), 3);
        let keys = Keys::load(&nodes.key_file()).expect("a key");
        let token = connections[0].token.as_deref().expect("a token");
        let principal = keys.verify(token, system::now()).expect("accepted");
        assert_eq!(principal.roles, [Role::Admin, Role::ClusterAdmin]);
    }

    #[test]
    fn the_temporary_directory_is_removed_on_drop() {
        let nodes = Nodes::prepare(1, None, None).expect("prepared");
        let directory = nodes.directory().to_owned();
        assert!(directory.exists());
        drop(nodes);
        assert!(!directory.exists());
    }
}
