//! The cluster's members and leader.

use escapement_actors::ports::DiskUse;
use escapement_service::admin::cluster::master_keys::MasterKeyStatus;
use escapement_service::context::cluster::{ClusterStatus, DiskStatus, NodeStatus, NodeWork, WorkerState};
use escapement_service::context::ports::Reloaded;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::secrets::MasterKey;

/// If an authenticated request has this header, its response has it too, with the API addresses of the members.
pub const MEMBERS_HEADER: &str = "x-escapement-members";

/// The cluster's members and leader.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct Cluster {
    /// The responding node. If it is not among the members, it was removed or has not been added yet.
    #[schema(required = true)]
    pub node: Option<u64>,
    /// The node's process ID.
    pub process: u32,
    /// The leader; null if none is known, or if it has lost its quorum.
    #[schema(required = true)]
    pub leader: Option<u64>,
    /// The Raft term.
    pub term: u64,
    /// Whether a majority of voters responds. Without one, nothing fires and nothing can be changed.
    pub majority: bool,
    /// The members.
    pub nodes: Vec<Node>,
    /// The program's version.
    pub version: String,
    /// The leader's version of the IANA time zone data, which is used for scheduling; null if unknown.
    #[schema(required = true, example = "2025b")]
    pub zone_data: Option<String>,
    /// Problems that need attention, such as differing time zone data.
    pub warnings: Vec<String>,
    /// The master keys that a member has or the state needs. Only in the response of `get_cluster_status`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub master_keys: Option<Vec<MasterKey>>,
}

impl Cluster {
    /// Adds the status of the master keys.
    pub fn with_master_keys(self, keys: &MasterKeyStatus) -> Self {
        Self { master_keys: Some(MasterKey::all(keys)), ..self }
    }
}

/// One member.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct Node {
    /// The node ID.
    pub id: u64,
    /// `leader`, `follower`, `candidate`, `learner` or `stopped`.
    pub role: String,
    /// Whether the node is a voter.
    pub voter: bool,
    /// Whether the node is reachable from the responding node.
    #[serde(rename = "answers")]
    pub is_reachable: bool,
    /// The address of the node's HTTP API.
    pub api: String,
    /// The node's address for peer traffic.
    pub peer: String,
    /// The last log entry that the node is known to have; null if unknown.
    #[schema(required = true)]
    pub applied: Option<u64>,
    /// The number of log entries that the node is behind; null if unknown.
    #[schema(required = true)]
    pub lag: Option<u64>,
    /// The version of its program. Absent if the node does not respond or runs 0.1.0.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false, example = "0.2.0")]
    pub version: Option<String>,
    /// The version of the node's IANA time zone data; null if not reported.
    #[schema(required = true, example = "2025b")]
    pub zone_data: Option<String>,
    /// The source of that data: `the program`, `the system`, or the configured directory; null if not
    /// reported.
    #[schema(required = true, example = "the system")]
    pub zone_data_source: Option<String>,
    /// How far the node's wall clock is ahead of the members' median, in milliseconds; null if not reported.
    #[schema(required = true)]
    pub clock_offset_ms: Option<i64>,
    /// Whether the node has the full event history, not just the state; null if not reported.
    #[schema(required = true)]
    pub history_complete: Option<bool>,
    /// The log index up to which the node has written the event history to its disk. Absent if not reported.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub history_index: Option<u64>,
    /// The worker state: `ready`, `draining` (finishing its work and accepting no more), `lost`, or
    /// `recovering` (fetching lost data from its peers); null if the node is not a worker.
    #[schema(required = true, example = "ready")]
    pub work: Option<String>,
    /// The number of attempts on the node, across all tenants.
    pub running: usize,
    /// Whether the node was drained. This persists across restarts until it is undrained.
    pub drained: bool,
    /// Disk usage and free space; null if not reported.
    #[schema(required = true)]
    pub disk: Option<Disk>,
}

/// A member's disk usage, in bytes.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct Disk {
    /// Free space; null if the operating system does not report it.
    #[schema(required = true)]
    pub free: Option<u64>,
    /// Size of the Raft log.
    pub raft_log: u64,
    /// Size of the state snapshots.
    pub snapshots: u64,
    /// Size of the event log.
    pub event_log: u64,
    /// Size of the read models.
    pub read_models: u64,
    /// Size of the captured output of attempts.
    pub output: u64,
    /// Size of the workspaces of runs. Only in the response of `get_cluster_status`, and absent for a node of 0.4.0 or earlier.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub workspaces: Option<u64>,
    /// Size of everything else in the data directory. Present if `workspaces` is.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub other: Option<u64>,
}

/// A part of the handover of a node's output and artifacts.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct NodeHandover {
    /// The executions that this part has checked.
    pub checked: u64,
    /// An estimate of the executions of all parts.
    pub total: u64,
    /// The files that this part has copied.
    pub copied: u64,
    /// Pass it as `cursor` to continue; null after the last part.
    #[schema(required = true)]
    pub next_cursor: Option<String>,
    /// In the last part: the files that the removal would lose, and the agents that it would strand.
    pub warnings: Vec<String>,
}

/// The result of a configuration reload.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct ReloadedConfiguration {
    /// The node that reloaded its configuration.
    pub node: u64,
    /// The file.
    #[schema(example = "/etc/escapement/cluster.toml")]
    pub file: String,
    /// The keys whose new values are now in effect.
    #[schema(example = json!(["telemetry.level"]))]
    #[serde(rename = "taken_over")]
    pub applied: Vec<String>,
    /// The keys whose new values take effect after a restart.
    #[schema(example = json!(["raft.heartbeat"]))]
    pub needs_restart: Vec<String>,
    /// Problems with the configuration and the TLS files that are now in effect.
    pub warnings: Vec<String>,
}

impl ReloadedConfiguration {
    /// Converts the result of a reload, and adds the warnings.
    pub fn new(reloaded: Reloaded, warnings: Vec<String>) -> Self {
        let Reloaded { node, file, taken_over, needs_restart } = reloaded;
        Self { node: node.0, file, applied: taken_over, needs_restart, warnings }
    }
}

impl From<ClusterStatus> for Cluster {
    fn from(status: ClusterStatus) -> Self {
        let zone_data = status.zone_data().map(str::to_owned);
        let warnings = status.warnings();
        let majority = status.has_majority();
        let unreachable = status.silent;
        let mut work = status.work;
        // The replicated state only tracks a node's status while there is a majority.
        work.iter_mut()
            .filter(|(node, work)| unreachable.contains(node) && work.state.is_some())
            .for_each(|(_, work)| work.state = Some(WorkerState::Lost));
        let node = |node: NodeStatus| {
            let is_reachable = !unreachable.contains(&node.id);
            let is_recovering = status.recovering.contains(&node.id);
            let version = status.versions.get(&node.id).cloned();
            let node = Node::of(work.get(&node.id).copied().unwrap_or_default(), is_reachable, version, node);
            if is_recovering { Node { work: Some("recovering".into()), ..node } } else { node }
        };
        Self {
            node: status.told_by.map(|node| node.0),
            process: std::process::id(),
            majority,
            zone_data,
            warnings,
            master_keys: None,
            leader: status.leader.map(|node| node.0),
            term: status.term,
            nodes: status.nodes.into_iter().map(node).collect(),
            version: env!("CARGO_PKG_VERSION").into(),
        }
    }
}

impl Node {
    fn of(work: NodeWork, is_reachable: bool, version: Option<String>, node: NodeStatus) -> Self {
        Self {
            id: node.id.0,
            role: node.role.into(),
            voter: node.voter,
            is_reachable,
            api: node.api,
            peer: node.peer,
            applied: node.applied,
            lag: node.lag,
            version,
            zone_data: node.zone_data,
            zone_data_source: node.zone_data_source,
            clock_offset_ms: node.clock_offset_ms,
            history_complete: node.history_complete,
            history_index: node.history_index,
            work: work.state.map(|state| state.name().into()),
            running: work.running,
            drained: work.drained,
            disk: node.disk.map(Disk::from),
        }
    }
}

impl From<DiskStatus> for Disk {
    fn from(DiskStatus { used, free, .. }: DiskStatus) -> Self {
        let DiskUse { raft_log, snapshots, event_log, read_models, output } = used;
        Self { free, raft_log, snapshots, event_log, read_models, output, workspaces: None, other: None }
    }
}
