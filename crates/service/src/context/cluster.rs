//! The port to this node's Raft group, and the status that it reports.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use escapement_actors::disk_space::{DiskSpaceWatch, Level};
use escapement_actors::host_samples::{AgedSamples, HostSample, SAMPLE_INTERVAL, SampleQuery};
use escapement_actors::ports::{DiskUse, OtherDiskUse};
use escapement_actors::worker::clocks::TOLERANCE_MS;
use escapement_base::identifier::NodeId;
use escapement_base::timestamp::{Span, Timestamp};
use escapement_domain::hosts::AgentId;
use escapement_domain::placement::Condition;
use escapement_security::KeyId;
use futures::future::BoxFuture;
use serde::{Deserialize, Serialize};

/// The master keys of each member, the encrypting one first; `None` if the member did not respond.
pub type MemberKeys = BTreeMap<NodeId, Option<Vec<KeyId>>>;

/// Whether a worker accepts new work.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WorkerState {
    /// It accepts new work.
    Ready,
    /// It only finishes its current attempts.
    Draining,
    /// It is gone, and its attempts are being reclaimed.
    Lost,
}

impl WorkerState {
    /// The name that the API uses.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Ready => "ready",
            Self::Draining => "draining",
            Self::Lost => "lost",
        }
    }
}

impl From<Condition> for WorkerState {
    fn from(condition: Condition) -> Self {
        match condition {
            Condition::Ready => Self::Ready,
            Condition::Draining => Self::Draining,
            Condition::Lost => Self::Lost,
        }
    }
}

/// A node's status as a worker.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct NodeWork {
    /// The state of its latest incarnation; `None` if it has no worker.
    pub state: Option<WorkerState>,
    /// Its running attempts.
    pub running: usize,
    /// Whether an operator drained it.
    pub drained: bool,
}

/// This node's view of the Raft group, and the operations that change it.
pub trait Cluster: Send + Sync + 'static {
    /// Returns the members' status. Queries the leader for what this node cannot know, but also works without
    /// one.
    fn status(&self) -> BoxFuture<'static, ClusterStatus>;
    /// Whether this node has lost data that it has not recovered from its peers yet.
    fn is_recovering(&self) -> bool {
        false
    }
    /// Requests the ids of the members' master keys.
    fn master_keys(&self, _timeout: Duration) -> BoxFuture<'static, MemberKeys> {
        Box::pin(std::future::ready(BTreeMap::new()))
    }
    /// Requests the disk usage that the status has no fields for.
    fn other_disk_use(&self) -> BoxFuture<'static, BTreeMap<NodeId, OtherDiskUse>> {
        Box::pin(std::future::ready(BTreeMap::new()))
    }
    /// Keeps a host's sample on this node, and returns the time until the next one is wanted.
    fn record_sample(&self, _host: AgentId, _sample: HostSample) -> Duration {
        SAMPLE_INTERVAL
    }
    /// Requests samples from the members, and returns the newest of each host.
    fn samples(&self, _query: SampleQuery) -> BoxFuture<'static, AgedSamples> {
        Box::pin(std::future::ready(AgedSamples::new()))
    }
    /// The members' API addresses, from local state.
    fn apis(&self) -> Vec<String>;
    /// The members, from local state.
    fn members(&self) -> Vec<NodeId> {
        Vec::new()
    }
    /// Adds a learner, which receives the log but does not vote. Idempotent.
    fn add_node(
        &self,
        node: NodeId,
        api: String,
        peer: String,
    ) -> BoxFuture<'static, Result<(), ClusterError>>;
    /// Promotes a learner to a voter.
    fn promote(&self, node: NodeId) -> BoxFuture<'static, Result<(), ClusterError>>;
    /// Removes a node permanently.
    fn remove_node(&self, node: NodeId) -> BoxFuture<'static, Result<(), ClusterError>>;
    /// Transfers leadership to the named node, or else to the most up-to-date voter.
    fn transfer_leadership(&self, to: Option<NodeId>) -> BoxFuture<'static, Result<(), ClusterError>>;
}

/// A snapshot of the cluster's status.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct ClusterStatus {
    /// The node that produced this status.
    pub told_by: Option<NodeId>,
    /// The leader, if known.
    pub leader: Option<NodeId>,
    /// The term.
    pub term: u64,
    /// The members, by id.
    pub nodes: Vec<NodeStatus>,
    /// The members' workload, according to this node's state.
    pub work: BTreeMap<NodeId, NodeWork>,
    /// The members that do not respond.
    pub silent: BTreeSet<NodeId>,
    /// The responding node's warnings about itself.
    pub own_warnings: Vec<String>,
    /// The members that are recovering lost data, and accept no work meanwhile.
    pub recovering: BTreeSet<NodeId>,
    /// The program version of each member that reported one.
    pub versions: BTreeMap<NodeId, String>,
    /// The most recent correction of log time, as (from, to), if it was recent.
    pub clock_corrected: Option<(Timestamp, Timestamp)>,
}

/// One member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeStatus {
    /// Its id.
    pub id: NodeId,
    /// Its Raft role: `leader`, `follower`, `candidate`, `learner` or `stopped`.
    pub role: &'static str,
    /// Whether it votes.
    pub voter: bool,
    /// Where its HTTP API listens.
    pub api: String,
    /// Where it listens for its peers.
    pub peer: String,
    /// The last entry that it is known to hold; only the leader, or the node itself, knows.
    pub applied: Option<u64>,
    /// How many entries it is behind; only the leader knows.
    pub lag: Option<u64>,
    /// The version of its time zone data, if reported.
    pub zone_data: Option<String>,
    /// The source of its time zone data, for display, if reported.
    pub zone_data_source: Option<String>,
    /// How far its wall clock is ahead of the members' median, in ms, if reported.
    pub clock_offset_ms: Option<i64>,
    /// Whether it holds the full event history and not just the state, if reported.
    pub history_complete: Option<bool>,
    /// The log index up to which its event history is on its disk, if reported.
    pub history_index: Option<u64>,
    /// Its disk status, if reported.
    pub disk: Option<DiskStatus>,
}

/// A node's disk usage.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DiskStatus {
    /// Space used by the node's data, by kind.
    pub used: DiskUse,
    /// Free bytes, if the system reports them.
    pub free: Option<u64>,
    /// Whether the free space is sufficient.
    pub level: Level,
}

impl DiskStatus {
    /// Measures the disk.
    #[must_use]
    pub fn of(watch: &DiskSpaceWatch) -> Self {
        let disk = watch.disk();
        Self { used: disk.used(), free: disk.space().ok().map(|space| space.free), level: watch.level() }
    }

    /// The bytes of all kinds.
    #[must_use]
    pub fn used_bytes(&self, besides: Option<&OtherDiskUse>) -> u64 {
        let DiskUse { raft_log, snapshots, event_log, read_models, output } = self.used;
        let OtherDiskUse { workspaces, other } = besides.copied().unwrap_or_default();
        raft_log + snapshots + event_log + read_models + output + workspaces + other
    }
}

impl ClusterStatus {
    /// The version of the time zone data used for scheduling: the leader's, or else that of any node that
    /// reported one.
    #[must_use]
    pub fn zone_data(&self) -> Option<&str> {
        let leader = self.nodes.iter().find(|node| Some(node.id) == self.leader);
        leader.into_iter().chain(&self.nodes).find_map(|node| node.zone_data.as_deref())
    }

    /// Warnings for the operator.
    #[must_use]
    pub fn warnings(&self) -> Vec<String> {
        let mut warnings: Vec<String> = self.unresponsive_warning().into_iter().collect();
        warnings.extend(self.clock_warnings());
        warnings.extend(self.clock_corrected.map(|(from, to)| {
            let ahead = Span(from.since(to).0 / 1_000 * 1_000);
            format!(
                "most nodes' clocks were {ahead} ahead until they were corrected at {to}: occurrences that \
                 had already run will not run again, and those that were only skipped will still run"
            )
        }));
        warnings.extend(self.zone_data_warning());
        warnings.extend(self.drain_warnings());
        warnings.extend(self.history_warnings());
        warnings.extend(self.disk_warnings());
        warnings.extend(self.own_warnings.iter().cloned());
        warnings
    }

    /// Whether a majority of voters responds. Without one, nothing can be changed.
    #[must_use]
    pub fn has_majority(&self) -> bool {
        let voters = || self.nodes.iter().filter(|node| node.voter);
        let responding = voters().filter(|node| !self.silent.contains(&node.id)).count();
        responding * 2 > voters().count()
    }

    fn unresponsive_warning(&self) -> Option<String> {
        let silent: Vec<String> = self.silent.iter().map(ToString::to_string).collect();
        let message = match &silent[..] {
            [] => return None,
            [only] => format!("node {only} does not respond"),
            [several @ .., last] => format!("nodes {} and {last} do not respond", several.join(", ")),
        };
        if self.has_majority() {
            return Some(message);
        }
        Some(format!("{message}: without a quorum, no task fires and nothing can be changed"))
    }

    fn drain_warnings(&self) -> impl Iterator<Item = String> {
        let drained =
            self.nodes.iter().filter(|node| self.work.get(&node.id).is_some_and(|work| work.drained));
        drained.map(|node| {
            let id = node.id;
            format!("node {id} is drained: nothing new starts there until `escapement cluster undrain {id}`")
        })
    }

    fn history_warnings(&self) -> impl Iterator<Item = String> {
        let without = self.nodes.iter().filter(|node| node.history_complete == Some(false));
        without.map(|node| {
            let id = node.id;
            format!("node {id} does not hold the whole history of events yet: do not remove another node until it does")
        })
    }

    fn disk_warnings(&self) -> impl Iterator<Item = String> {
        self.nodes.iter().filter_map(|node| {
            let id = node.id;
let disk = node.disk?;
            let left = disk.free.map_or_else(String::new, |free| format!(" ({} MiB left)", free >> 20));
            match disk.level {
                Level::Ample => None,
                Level::Scarce => Some(format!("the disk of node {id} is filling up{left}: free some space or enlarge the disk")),
                Level::Exhausted => Some(format!(
                    "the disk of node {id} is full{left}: while it is the leader, no new work is accepted and no task fires until space is freed"
                )),
            }
        })
    }

    fn clock_warnings(&self) -> Vec<String> {
        let is_off = |offset: &i64| offset.abs() > TOLERANCE_MS;
        let off = self.nodes.iter().filter_map(|node| Some((node.id, node.clock_offset_ms.filter(is_off)?)));
        off.map(|(node, offset)| {
            let side = if offset > 0 { "ahead of" } else { "behind" };
            format!(
                "the clock of node {node} is {:.1} s {side} the others': it will not be the leader while \
                 another node can be; fix its time synchronization",
                Duration::from_millis(offset.unsigned_abs()).as_secs_f32()
            )
        })
        .collect()
    }

    fn zone_data_warning(&self) -> Option<String> {
        let mut versions = BTreeMap::<&str, Vec<String>>::new();
        for node in &self.nodes {
            if let Some(version) = node.zone_data.as_deref() {
                versions.entry(version).or_default().push(node.id.to_string());
            }
        }
        if versions.len() < 2 {
            return None;
        }
        let each: Vec<String> = versions
            .iter()
            .map(|(version, nodes)| format!("{version} on node {}", nodes.join(", ")))
            .collect();
        Some(format!(
            "the nodes' time zone data differ: {}; the state stays consistent because only the leader \
             computes schedules, but fire times may change with the leader: update Escapement and the \
             system's time zone data on all nodes",
            each.join("; ")
        ))
    }
}

/// Why a membership change failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ClusterError {
    /// Not applied: there is no leader. Retry.
    #[error(
        "there is no leader to make the change; if most nodes have lost their disks, `escapement recover` \
         rebuilds a cluster from a surviving node"
    )]
    NoLeader,
    /// There is no such member.
    #[error("node {0} is not a member")]
    UnknownNode(NodeId),
    /// Not applied, and not allowed now. The reason says what to do first.
    #[error("{reason}")]
    Refused {
        /// Why.
        reason: String,
    },
    /// Not applied: the node does not respond.
    #[error("{reason}")]
    Unreachable {
        /// Why.
        reason: String,
    },
    /// The previous change has not finished. Retry.
    #[error("another change is in progress")]
    InProgress,
    /// The change may have been applied. Check the status, then retry.
    #[error("the outcome of the change is not known yet; check the cluster status, then retry")]
    Unknown,
    /// This node is stopping. Try another node.
    #[error("this node is stopping")]
    Stopped,
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A status with nodes numbered from 1 that have these versions. Node 2 is the leader.
    fn status(versions: &[Option<&str>]) -> ClusterStatus {
        let node = |(id, version): (u64, &Option<&str>)| NodeStatus {
            id: NodeId(id),
            role: "follower",
            voter: true,
            api: String::new(),
            peer: String::new(),
            applied: None,
            lag: None,
            zone_data: version.map(str::to_owned),
            zone_data_source: None,
            clock_offset_ms: None,
            history_complete: None,
            history_index: None,
            disk: None,
        };
        let nodes = (1..).zip(versions).map(node).collect();
        ClusterStatus { leader: Some(NodeId(2)), term: 1, nodes, ..ClusterStatus::default() }
    }

    #[test]
    fn unresponsive_nodes_and_a_lost_majority_are_warnings() {
        let mut status = status(&[None, None, None]);
        assert!(status.has_majority() && status.warnings().is_empty());
        status.silent = BTreeSet::from([NodeId(3)]);
        assert_eq!(status.warnings(), ["node 3 does not respond"]);
        status.silent.insert(NodeId(1));
        let warnings = status.warnings();
        assert!(
            !status.has_majority()
                && warnings[0].starts_with("nodes 1 and 3 do not respond: without a quorum")
        );
    }

    #[test]
    fn a_drained_node_is_a_warning() {
        let mut status = status(&[None, None]);
        let drained = NodeWork { drained: true, ..NodeWork::default() };
        status.work = BTreeMap::from([(NodeId(1), NodeWork::default()), (NodeId(2), drained)]);
        let warnings = status.warnings();
        assert_eq!(warnings.len(), 1);
        assert!(warnings[0].contains("node 2 is drained"), "{warnings:?}");
    }

    #[test]
    fn a_node_without_the_whole_history_is_a_warning() {
        let mut status = status(&[None, None, None]);
        (status.nodes[0].history_complete, status.nodes[1].history_complete) = (Some(false), Some(true));
        let warnings = status.warnings();
        assert_eq!(warnings.len(), 1);
        assert!(warnings[0].contains("node 1 does not hold the whole history"), "{warnings:?}");
    }

    #[test]
    fn a_disk_that_fills_up_is_a_warning() {
        let mut status = status(&[None, None, None]);
        for (node, level) in status.nodes.iter_mut().zip([Level::Ample, Level::Scarce, Level::Exhausted]) {
            node.disk = Some(DiskStatus { used: DiskUse::default(), free: Some(5 << 20), level });
        }
        let warnings = status.warnings();
        assert_eq!(warnings.len(), 2);
        assert!(warnings[0].contains("node 2 is filling up (5 MiB left)"), "{warnings:?}");
        assert!(warnings[1].contains("node 3 is full"), "{warnings:?}");
    }

    #[test]
    fn the_leaders_zone_data_are_the_clusters() {
        assert_eq!(status(&[Some("2025b"), Some("2026f")]).zone_data(), Some("2026f"));
        assert_eq!(status(&[Some("2025b"), None]).zone_data(), Some("2025b"));
        assert_eq!(status(&[None, None]).zone_data(), None);
    }

    #[test]
    fn a_clock_that_is_off_is_a_warning() {
        let mut status = status(&[None, None, None]);
        for (node, offset) in status.nodes.iter_mut().zip([0, 1_000, -3_600_000]) {
            node.clock_offset_ms = Some(offset);
        }
        let warnings = status.warnings();
        assert_eq!(warnings.len(), 1);
        assert!(warnings[0].contains("node 3 is 3600.0 s behind the others'"), "{warnings:?}");
    }

    #[test]
    fn zone_data_that_differ_are_a_warning() {
        let warnings = status(&[Some("2026f"), Some("2025b"), Some("2026f"), None]).warnings();
        assert_eq!(warnings.len(), 1);
        assert!(warnings[0].contains("2025b on node 2; 2026f on node 1, 3"), "{warnings:?}");
        assert!(status(&[Some("2025b"), None, Some("2025b")]).warnings().is_empty());
    }
}
