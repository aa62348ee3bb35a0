//! A test cluster: starts, kills and restarts the nodes of a `cluster.toml`.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::time::{Duration, Instant};
use std::{fmt, fs};

use escapement_base::timestamp::Timestamp;
use escapement_security::{CustomRoles, Keys, Role};
use serde_json::Value;
use tempfile::TempDir;

use super::api::{Api, items};
use super::disk::Disk;
use super::node::Node;
use super::ports::free_port;
use super::program::{command, run_cli};
use super::wait::{eventually, now_ms, until};

/// The JWT key and master key of every test cluster.
const SECRET: &str = "a secret of more than thirty-two bytes, for tests only";
/// How long a node may take to detect a fatal error and exit.
const EXIT_TIMEOUT: Duration = Duration::from_secs(30);

/// Options of a test cluster.
#[derive(Clone, Debug, Default)]
pub(crate) struct Settings {
    /// Lines for the section `[raft]`.
    pub(crate) raft: String,
    /// Concurrent attempts per node.
    pub(crate) slots: Option<u32>,
    /// Whether to run without a master key, which stores data unencrypted.
    pub(crate) no_master_key: bool,
    /// Environment variables of every node. They override the configuration file.
    pub(crate) variables: Vec<(&'static str, &'static str)>,
    /// Where the nodes run, if not directly on this host.
    pub(crate) hosts: Option<Arc<dyn Hosts>>,
}

impl Settings {
    /// For tests that are not about elections: a busy machine causes none, and heartbeats cost little.
    pub(crate) fn slow_elections() -> Self {
        Self { raft: "heartbeat = \"250ms\"\nelection = [\"1s\", \"2s\"]\n".into(), ..Self::default() }
    }
}

/// Where nodes run, and how they are started there.
pub(crate) trait Hosts: fmt::Debug + Send + Sync {
    /// The address of a node's host.
    fn address(&self, _node: u64) -> IpAddr {
        Ipv4Addr::LOCALHOST.into()
    }

    /// Wraps a command so that it runs on a node's host.
    fn wrap_command(&self, node: u64, command: Command) -> Command;
}

#[derive(Clone, Copy, Debug)]
struct Member {
    api: SocketAddr,
    peer: SocketAddr,
}

/// The nodes of one configuration file.
#[derive(Debug)]
pub(crate) struct Cluster {
    name: &'static str,
    /// The end of the configuration file.
    extra_sections: String,
    nodes: BTreeMap<u64, Node>,
    /// Nodes that were killed or exited, each with the time this was observed, in Unix milliseconds.
    deaths: Vec<(u64, i64)>,
    members: BTreeMap<u64, Member>,
    settings: Settings,
    directory: TempDir,
    token: String,
}

impl Cluster {
    /// Starts `size` nodes and waits until all are ready.
    #[track_caller]
    pub(crate) fn start(size: u64) -> Self {
        Self::start_with(size, Settings::default())
    }

    /// Starts three nodes with a long election timeout and lease, for tests that do not time a failover. A busy
    /// machine rarely deposes their leader, and their few heartbeats take little CPU time.
    #[track_caller]
    pub(crate) fn start_steady() -> Self {
        Self::start_with(3, Settings::slow_elections())
    }

    /// Starts nodes with settings.
    #[track_caller]
    pub(crate) fn start_with(size: u64, settings: Settings) -> Self {
        let mut cluster = Self::prepare("end-to-end", size, settings);
        cluster.launch_stopped();
        cluster.await_ready();
        cluster
    }

    /// Writes the keys and the configuration, and starts no node.
    #[track_caller]
    pub(super) fn prepare(name: &'static str, size: u64, settings: Settings) -> Self {
        let directory = tempfile::tempdir().expect("a temporary directory");
        for name in ["jwt.key", "master.key"] {
            fs::write(directory.path().join(name), SECRET).expect("written");
        }
        let members = (1..=size).map(|id| (id, Member::new(&settings, id))).collect();
        let nodes = BTreeMap::new();
        let token = String::new();
        let mut cluster = Self {
            name,
            extra_sections: String::new(),
            nodes,
            deaths: Vec::new(),
            members,
            settings,
            directory,
            token,
        };
        cluster.token = cluster.mint("ann", "acme", &["admin", "cluster-admin"]);
        cluster.write_configuration();
        cluster
    }

    /// Starts every node that is not running, without waiting for it.
    pub(crate) fn launch_stopped(&mut self) {
        let running = self.running();
        let stopped: Vec<u64> = self.members.keys().copied().filter(|id| !running.contains(id)).collect();
        stopped.into_iter().for_each(|id| self.restart(id));
    }

    /// Replaces the sections at the end of the configuration file, for nodes started from now on.
    pub(crate) fn set_extra_sections(&mut self, sections: &str) {
        sections.clone_into(&mut self.extra_sections);
        self.write_configuration();
    }

    fn write_configuration(&self) {
        let path = |name: &str| self.directory.path().join(name).display().to_string();
        let mut text = format!("[cluster]\nname = \"{}\"\n", self.name);
        for (id, Member { api, peer }) in &self.members {
            let data = path(&format!("data-{id}"));
            text += &format!("[[node]]\nid = {id}\napi = \"{api}\"\npeer = \"{peer}\"\ndata = \"{data}\"\n");
        }
        let raft = &self.settings.raft;
        let slots = self.settings.slots.unwrap_or(256);
        text += &format!("[raft]\n{raft}");
        if !raft.contains("election") {
            text += "heartbeat = \"50ms\"\nelection = [\"200ms\", \"400ms\"]\n";
        }
        let is_local = self.members.values().all(|member| member.api.ip().is_loopback());
        if !is_local {
            text += "[tls]\ninsecure = true\n";
        }
        text += &format!("[security]\njwt_key_file = \"{}\"\n", path("jwt.key"));
        if !self.settings.no_master_key {
            text += &format!("[storage]\nmaster_key_file = \"{}\"\n", path("master.key"));
        }
        text += &format!("[execution]\nslots = {slots}\nprocess_allow = [\"/bin/sh\", \"/bin/echo\"]\n");
        // Scripts leave their evidence in the directories of their tests.
        text += "sandbox = false\n";
        // The target is on the same network as the nodes.
        let targets = if is_local { "127.0.0.0/8" } else { "10.0.0.0/8" };
        text += &format!("egress_allow = [\"{targets}\"]\n");
        text += &self.extra_sections;
        fs::write(self.configuration(), text).expect("written");
    }

    fn launch(&mut self, id: u64, options: &[&str], disk: Option<&Disk>) {
        let configuration = self.configuration().display().to_string();
        let number = id.to_string();
        let mut arguments = vec!["server", "--config", &configuration, "--node", &number];
        arguments.extend(options);
        let log = self.directory.path().join(format!("node-{id}.log"));
        let mut command = command(&arguments);
        command.envs(self.settings.variables.iter().copied());
        if let Some(disk) = disk {
            disk.attach_to(&mut command);
        }
        if let Some(hosts) = &self.settings.hosts {
            command = hosts.wrap_command(id, command);
        }
        self.nodes.insert(id, Node::start(command, self.members[&id].api, &log));
    }

    /// The path of the configuration file.
    pub(crate) fn configuration(&self) -> PathBuf {
        self.directory.path().join("cluster.toml")
    }

    /// A node's data directory.
    pub(crate) fn data(&self, id: u64) -> PathBuf {
        self.directory.path().join(format!("data-{id}"))
    }

    /// A node's peer address.
    pub(crate) fn peer(&self, id: u64) -> SocketAddr {
        self.members[&id].peer
    }

    /// Each node's API address and peer address.
    pub(crate) fn addresses(&self) -> impl Iterator<Item = (u64, [String; 2])> {
        self.members.iter().map(|(&id, member)| (id, [member.api.to_string(), member.peer.to_string()]))
    }

    /// The temporary directory that contains the nodes' data directories.
    pub(crate) fn scratch_dir(&self) -> &Path {
        self.directory.path()
    }

    /// Waits until every running node is ready.
    #[track_caller]
    pub(crate) fn await_ready(&mut self) {
        self.nodes.values_mut().filter(|node| node.is_running()).for_each(Node::await_ready);
    }

    /// Kills a node with SIGKILL.
    pub(crate) fn kill(&mut self, id: u64) {
        self.node_mut(id).kill();
        self.deaths.push((id, now_ms()));
    }

    /// Restarts a stopped node without waiting for it.
    pub(crate) fn restart(&mut self, id: u64) {
        self.launch(id, &[], None);
    }

    /// Whether a node has exited. Does not block.
    pub(crate) fn has_exited(&mut self, id: u64) -> bool {
        self.node_mut(id).has_exited()
    }

    /// Replaces the environment variables of nodes started from now on.
    pub(crate) fn set_variables(&mut self, variables: &[(&'static str, &'static str)]) {
        self.settings.variables = variables.to_vec();
    }

    /// Assigns new addresses to a node, which apply when it restarts.
    pub(crate) fn relocate(&mut self, id: u64) -> String {
        let member = Member::new(&self.settings, id);
        self.members.insert(id, member);
        self.write_configuration();
        member.api.to_string()
    }

    /// Restarts a stopped node on a fault-injecting disk, without waiting for it.
    pub(crate) fn restart_on(&mut self, id: u64, disk: &Disk) {
        self.launch(id, &[], Some(disk));
    }

    /// Waits until a node exits by itself, and returns its exit code.
    #[track_caller]
    pub(crate) fn await_exit(&mut self, id: u64) -> Option<i32> {
        let code = self.node_mut(id).await_exit(EXIT_TIMEOUT);
        self.deaths.push((id, now_ms()));
        code
    }

    /// The nodes that died, each with the time this was observed (always before its restart), in Unix
    /// milliseconds.
    pub(crate) fn deaths(&self) -> &[(u64, i64)] {
        &self.deaths
    }

    /// Starts a node that waits to be added, and returns its API and peer addresses.
    pub(crate) fn join(&mut self, id: u64) -> (String, String) {
        let member = Member::new(&self.settings, id);
        self.members.insert(id, member);
        self.write_configuration();
        self.launch(id, &["--join"], None);
        (member.api.to_string(), member.peer.to_string())
    }

    /// Sends SIGTERM to a node and returns its exit code.
    #[track_caller]
    pub(crate) fn terminate(&mut self, id: u64) -> Option<i32> {
        self.node_mut(id).terminate(Duration::from_secs(12))
    }

    /// Makes a node the leader.
    #[track_caller]
    pub(crate) fn make_leader(&self, id: u64) {
        until(&format!("node {id} leads"), || {
            // The transfer is rejected while the node lags behind.
            self.leader() == id
                || run_cli(&self.any(), &["cluster", "transfer-leadership", &id.to_string()], None).code == 0
                    && self.leader() == id
        });
    }

    /// Sends SIGTERM to all running nodes at once, and returns their exit codes.
    #[track_caller]
    pub(crate) fn terminate_all(&mut self, timeout: Duration) -> Vec<Option<i32>> {
        self.nodes.values().filter(|node| node.is_running()).for_each(Node::request_shutdown);
        let running = self.nodes.values_mut().filter(|node| node.is_running());
        running.map(|node| node.await_exit(timeout)).collect()
    }

    /// A node.
    #[track_caller]
    pub(crate) fn node(&self, id: u64) -> &Node {
        self.nodes.get(&id).unwrap_or_else(|| panic!("node {id}"))
    }

    #[track_caller]
    fn node_mut(&mut self, id: u64) -> &mut Node {
        self.nodes.get_mut(&id).unwrap_or_else(|| panic!("node {id}"))
    }

    /// Mints a token with built-in roles.
    #[track_caller]
    pub(crate) fn mint(&self, subject: &str, tenant: &str, roles: &[&str]) -> String {
        let keys = Keys::load(&self.directory.path().join("jwt.key")).expect("a key");
        let roles: Vec<Role> =
            roles.iter().map(|name| CustomRoles::default().named(name).expect("a role")).collect();
        keys.mint(subject, tenant, &roles, Duration::from_hours(12), Timestamp(now_ms())).expect("minted")
    }

    /// Mints a token that expired an hour ago.
    pub(crate) fn expired_token(&self) -> String {
        let keys = Keys::load(&self.directory.path().join("jwt.key")).expect("a key");
        let then = Timestamp(now_ms() - 7_200_000);
        let token = keys.mint("ann", "acme", &[Role::Admin], Duration::from_secs(3_600), then);
        token.expect("minted")
    }

    /// A node's API, as the administrator of acme and of the cluster.
    #[track_caller]
    pub(crate) fn api(&self, id: u64) -> Api {
        self.node(id).api(&self.token)
    }

    /// The API of any running node.
    #[track_caller]
    pub(crate) fn any(&self) -> Api {
        let (&id, _) = self.nodes.iter().find(|(_, node)| node.is_running()).expect("a node runs");
        self.api(id)
    }

    /// The ids of the running nodes.
    pub(crate) fn running(&self) -> Vec<u64> {
        self.nodes.iter().filter(|(_, node)| node.is_running()).map(|(&id, _)| id).collect()
    }

    /// Waits until all running nodes agree on a running leader, and returns it.
    #[track_caller]
    pub(crate) fn leader(&self) -> u64 {
        eventually("the nodes agree on a leader", || {
            let running = self.running();
            let mut leaders: Vec<u64> = running.iter().filter_map(|&id| self.leader_seen_by(id)).collect();
            let all = leaders.len() == running.len();
            leaders.dedup();
            leaders.first().copied().filter(|leader| all && leaders.len() == 1 && running.contains(leader))
        })
    }

    /// Waits until the nodes hold leases of this length. A new cluster first grants default leases, and they stay in force
    /// until their next renewal.
    #[track_caller]
    pub(crate) fn await_leases_of(&self, length: &str) {
        until("the lease is recorded", || {
            let events = items(&self.any().get("/api/audit/events?tenant=$cluster&limit=1000"));
            events.iter().any(|event| event["type"] == "NodeLeaseChanged" && event["data"]["lease"] == length)
        });
        let recorded = Instant::now();
        until("no default lease is left", || recorded.elapsed() > escapement_actors::worker::LEASE);
    }

    /// The leader according to one node.
    pub(crate) fn leader_seen_by(&self, id: u64) -> Option<u64> {
        let path = "/api/cluster/status?consistency=local";
        let reply = self.api(id).try_send("GET", path, &[], None).ok()?;
        if reply.status == 200 { reply.json()["leader"].as_u64() } else { None }
    }

    /// A running follower.
    #[track_caller]
    pub(crate) fn follower(&self) -> u64 {
        let leader = self.leader();
        self.running().into_iter().find(|&id| id != leader).expect("a follower")
    }

    /// A running follower that is not `other`.
    #[track_caller]
    pub(crate) fn follower_except(&self, other: u64) -> u64 {
        let leader = self.leader();
        self.running().into_iter().find(|id| ![leader, other].contains(id)).expect("another follower")
    }

    /// The cluster status according to one node.
    #[track_caller]
    pub(crate) fn status(&self, id: u64) -> Value {
        self.api(id).get("/api/cluster/status")
    }

    /// Waits until a node has reached the leader's current applied index.
    #[track_caller]
    pub(crate) fn await_caught_up(&self, id: u64) {
        // The leader may change between the two requests.
        let goal = eventually("the leader reports its applied index", || {
            let leader = self.leader();
            applied(&self.status(leader), leader)
        });
        until(&format!("node {id} has applied {goal}"), || {
            let reply = self.api(id).try_send("GET", "/api/cluster/status?consistency=local", &[], None);
            reply.is_ok_and(|reply| reply.status == 200 && applied(&reply.json(), id) >= Some(goal))
        });
    }
}

impl Member {
    fn new(settings: &Settings, id: u64) -> Self {
        let host = settings.hosts.as_ref().map_or(Ipv4Addr::LOCALHOST.into(), |hosts| hosts.address(id));
        Self { api: (host, free_port()).into(), peer: (host, free_port()).into() }
    }
}

/// A node's applied index in a cluster status response.
pub(crate) fn applied(status: &Value, id: u64) -> Option<u64> {
    let nodes = status["nodes"].as_array()?;
    nodes.iter().find(|node| node["id"] == id)?["applied"].as_u64()
}
