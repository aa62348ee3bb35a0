//! Cluster status and membership changes, available on any node.
//!
//! Only the leader knows each member's replication progress. Other nodes query it, and fall back to their
//! local view if it does not respond. Each node is queried for its own zone data version, clock, disk and
//! history status.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use escapement_actors::concurrency::join_few;
use escapement_actors::disk_space::DiskSpaceWatch;
use escapement_actors::host_samples::{AgedSamples, HostSample, HostSamples, SampleQuery};
use escapement_actors::ports::{Clock, OtherDiskUse};
use escapement_base::codec::Since;
use escapement_base::collecting::CollectTree as _;
use escapement_base::identifier::{NodeId, TenantId};
use escapement_domain::hosts::{AgentId, node_host};
use escapement_raft::{Formation, Group, Transport};
use escapement_schedule::{zone_data_source, zone_data_version};
use escapement_security::Vault;
use escapement_service::context::cluster::{
    Cluster, ClusterError, ClusterStatus, DiskStatus, MemberKeys, NodeStatus,
};
use escapement_service::context::ports::Configuration;
use futures::future::{BoxFuture, join, join4};
use serde::{Deserialize, Serialize};

use super::peer::{PeerRequest, Reply};
use super::recovery::recovery_warnings;
use super::repairer::damage_warnings;
use crate::history_guard::{HistoryGuard, HistoryStatus};

/// Timeout for querying the leader's status.
const STATUS_TIMEOUT: Duration = Duration::from_millis(500);
/// Timeout for per-node details, such as the zone data version. The status is useful without them.
const DETAIL_TIMEOUT: Duration = Duration::from_millis(100);
/// The known roles. An unknown role from a peer of another version maps to the last one.
const ROLES: [&str; 6] = ["leader", "follower", "learner", "candidate", "stopped", "unknown"];

/// One node's view of the cluster, in wire format.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct WireClusterStatus {
    leader: Option<NodeId>,
    term: u64,
    nodes: Vec<WireNodeStatus>,
}

#[derive(Debug, Serialize, Deserialize)]
struct WireNodeStatus {
    id: NodeId,
    role: String,
    voter: bool,
    api: String,
    peer: String,
    applied: Option<u64>,
    lag: Option<u64>,
}

impl From<ClusterStatus> for WireClusterStatus {
    fn from(status: ClusterStatus) -> Self {
        let to_wire = |node: NodeStatus| WireNodeStatus {
            id: node.id,
            role: node.role.to_owned(),
            voter: node.voter,
            api: node.api,
            peer: node.peer,
            applied: node.applied,
            lag: node.lag,
        };
        Self {
            leader: status.leader,
            term: status.term,
            nodes: status.nodes.into_iter().map(to_wire).collect(),
        }
    }
}

impl From<WireClusterStatus> for ClusterStatus {
    fn from(reported: WireClusterStatus) -> Self {
        let from_wire = |node: WireNodeStatus| NodeStatus {
            id: node.id,
            role: ROLES.into_iter().find(|role| *role == node.role).unwrap_or("unknown"),
            voter: node.voter,
            api: node.api,
            peer: node.peer,
            applied: node.applied,
            lag: node.lag,
            // The node that reports the status queries each node for these.
            zone_data: None,
            zone_data_source: None,
            clock_offset_ms: None,
            history_complete: None,
            history_index: None,
            disk: None,
        };
        let nodes = reported.nodes.into_iter().map(from_wire).collect();
        Self { leader: reported.leader, term: reported.term, nodes, ..Self::default() }
    }
}

/// The cluster, as seen from any node.
pub(crate) struct NodeCluster {
    pub(crate) formation: Formation,
    pub(crate) group: Group,
    pub(crate) history_guard: HistoryGuard,
    pub(crate) disk_space: Arc<DiskSpaceWatch>,
    pub(crate) samples: Arc<HostSamples>,
    /// This node's warnings.
    pub(crate) warnings: Vec<String>,
    /// Has newer warnings after a reload.
    pub(crate) configuration: Option<Arc<dyn Configuration>>,
    pub(crate) vault: Vault,
}

/// The leader's view of the cluster, or the local view if the leader does not respond.
async fn leader_view(transport: &dyn Transport, node: NodeId, here: ClusterStatus) -> ClusterStatus {
    match here.leader {
        Some(leader) if leader == node => return here,
        Some(leader) => match PeerRequest::Status.send(transport, leader, STATUS_TIMEOUT).await {
            Some(Reply::Status(reported)) if reported.term >= here.term => return reported.into(),
            _ => {}
        },
        None => {}
    }
    without_this_node(transport, node, &here).await.unwrap_or(here)
}

/// The view of a leader that does not list this node as a member. Replication to a removed node stops, so it
/// may never see its own removal. Only a leader is trusted, because a follower may not yet know of a new
/// node.
async fn without_this_node(
    transport: &dyn Transport,
    node: NodeId,
    here: &ClusterStatus,
) -> Option<ClusterStatus> {
    let others = here.nodes.iter().map(|other| other.id).filter(|other| *other != node);
    let query = others.map(|other| async move {
        match PeerRequest::Status.send(transport, other, DETAIL_TIMEOUT).await {
            Some(Reply::Status(reported)) if reported.leader == Some(other) && reported.term >= here.term => {
                Some(reported)
            }
            _ => None,
        }
    });
    let latest = join_few(query).await.into_iter().flatten().max_by_key(|reported| reported.term)?;
    latest.nodes.iter().all(|member| member.id != node).then(|| latest.into())
}

/// A node's zone data version, or `None` if it does not respond.
pub(crate) async fn zone_data(transport: &dyn Transport, here: NodeId, node: NodeId) -> Option<String> {
    if node == here {
        return Some(zone_data_version().to_owned());
    }
    match PeerRequest::ZoneData.send(transport, node, DETAIL_TIMEOUT).await {
        Some(Reply::ZoneData(version)) => Some(version),
        _ => None,
    }
}

/// A node's disk status, or `None` if it does not respond in time.
async fn disk(
    transport: &dyn Transport,
    disk_space: &DiskSpaceWatch,
    here: NodeId,
    node: NodeId,
) -> Option<DiskStatus> {
    if node == here {
        return Some(DiskStatus::of(disk_space));
    }
    match (PeerRequest::Disk { since: Since }).send(transport, node, DETAIL_TIMEOUT).await {
        Some(Reply::Disk(disk)) => Some(disk),
        _ => None,
    }
}

/// The source of a node's zone data, for display, or `None` if it does not respond.
async fn zone_data_from(transport: &dyn Transport, here: NodeId, node: NodeId) -> Option<String> {
    if node == here {
        return Some(zone_data_source().to_owned());
    }
    match (PeerRequest::ZoneDataSource { since: Since }).send(transport, node, DETAIL_TIMEOUT).await {
        Some(Reply::ZoneDataSource(source)) => Some(source),
        _ => None,
    }
}

/// The program version of each member that reports one in time.
async fn versions(
    transport: &dyn Transport,
    here: NodeId,
    members: &[NodeStatus],
) -> BTreeMap<NodeId, String> {
    let requests = members.iter().map(|member| async move {
        if member.id == here {
            return Some((here, env!("CARGO_PKG_VERSION").to_owned()));
        }
        match (PeerRequest::Version { since: Since }).send(transport, member.id, DETAIL_TIMEOUT).await {
            Some(Reply::Version { version, .. }) => Some((member.id, version)),
            _ => None,
        }
    });
    join_few(requests).await.into_iter().flatten().collect_tree()
}

/// How far a node's wall clock is ahead of this one's in ms, or `None` if it does not respond in time.
async fn clock_ahead(
    transport: &dyn Transport,
    clock: &dyn Clock,
    here: NodeId,
    node: NodeId,
) -> Option<i64> {
    if node == here {
        return Some(0);
    }
    let query = clock.monotonic();
    let Some(Reply::Clock(shown)) = PeerRequest::Clock.send(transport, node, DETAIL_TIMEOUT).await else {
        return None;
    };
    let took = clock.monotonic().saturating_sub(query);
    let half = i64::try_from(took.as_millis() / 2).unwrap_or(i64::MAX);
    Some(shown.0.saturating_add(half).saturating_sub(clock.now().0))
}

/// A warning if this node is not a member. A node that is waiting to be added knows no members and gets no
/// warning.
fn removal_warning(node: NodeId, members: &[NodeStatus]) -> Option<String> {
    let others: Vec<&str> = members.iter().map(|member| member.api.as_str()).collect();
    let is_removed = !members.is_empty() && members.iter().all(|member| member.id != node);
    is_removed.then(|| {
        format!("node {node} was removed from the cluster: stop it, and use {}", others.join(" or "))
    })
}

/// How far each node has come that fetches the event history from one that has it.
fn fetch_progress(histories: &[(NodeId, HistoryStatus)]) -> Vec<String> {
    let complete = histories.iter().filter(|(_, held)| held.complete);
    let Some(all) = complete.map(|(_, held)| held.records).max() else { return Vec::new() };
    let fetching = histories.iter().filter(|(_, held)| !held.complete && held.records < all);
    fetching.map(|(node, held)| format!("node {node} has fetched {} of {all} events", held.records)).collect()
}

/// Why this node knows no members.
async fn formation_warning(formation: &Formation, group: &Group, transport: &dyn Transport) -> String {
    let Formation::Together(nodes) = formation else {
        return format!(
            "node {} is not a member yet: waiting for `escapement cluster add-node`",
            group.node()
        );
    };

    let mut missing = Vec::new();
    for (id, address) in nodes {
        if *id != group.node() && transport.hello(&address.peer, group.id(), STATUS_TIMEOUT).await.is_err() {
            missing.push(format!("node {id} ({})", address.peer));
        }
    }
    if missing.is_empty() {
        return "the cluster has not formed, although all nodes respond: if this lasts, see their logs"
            .into();
    }
    format!("the cluster has not formed: waiting for {}", missing.join(", "))
}

/// The median, or 0 for no numbers.
fn median(numbers: impl Iterator<Item = i64>) -> i64 {
    let mut numbers: Vec<i64> = numbers.collect();
    numbers.sort_unstable();
    let upper = numbers.get(numbers.len() / 2).copied().unwrap_or(0);
    let lower = numbers.get(numbers.len().saturating_sub(1) / 2).copied().unwrap_or(0);
    lower + (upper - lower) / 2
}

impl NodeCluster {
    /// Applies a membership change, unless this node was removed from the cluster.
    fn as_member(
        &self,
        change: BoxFuture<'static, Result<(), ClusterError>>,
    ) -> BoxFuture<'static, Result<(), ClusterError>> {
        let group = self.group.clone();
        let node = self.history_guard.node;
        let transport = self.history_guard.transport.clone();
        Box::pin(async move {
            let status = leader_view(&*transport, node, Cluster::status(&group).await).await;
            match removal_warning(node, &status.nodes) {
                Some(reason) => Err(ClusterError::Refused { reason }),
                None => change.await,
            }
        })
    }
}

impl Cluster for NodeCluster {
    fn status(&self) -> BoxFuture<'static, ClusterStatus> {
        let group = self.group.clone();
        let history_guard = self.history_guard.clone();
        let disk_space = self.disk_space.clone();
        let formation = self.formation.clone();
        let own = self.configuration.as_ref().and_then(|configuration| configuration.warnings());
        let own = own.unwrap_or_else(|| self.warnings.clone());
        Box::pin(async move {
            let HistoryGuard { node, transport, clock, .. } = &history_guard;
            let node = *node;
            let here = Cluster::status(&group).await;
            let mut status = leader_view(&**transport, node, here).await;
            let has_learner = status.nodes.iter().any(|other| !other.voter);
            let query = status.nodes.iter().map(|other| {
                // `add-node` compares the history on a learner's disk with the leader's, so both sync theirs.
                let is_compared = has_learner && (!other.voter || Some(other.id) == status.leader);
                let wanted = if is_compared { history_guard.replica.applied() } else { 0 };
                let zone_data = join(
                    zone_data(&**transport, node, other.id),
                    zone_data_from(&**transport, node, other.id),
                );
                let ahead = clock_ahead(&**transport, &**clock, node, other.id);
                let disk = disk(&**transport, &disk_space, node, other.id);
                join4(zone_data, ahead, history_guard.held(other.id, wanted, DETAIL_TIMEOUT), disk)
            });
            let (reported, versions) =
                join(join_few(query), versions(&**transport, node, &status.nodes)).await;
            status.versions = versions;
            let middle = median(reported.iter().filter_map(|(_, ahead, ..)| *ahead));
            let histories =
                status.nodes.iter().zip(&reported).filter_map(|(other, it)| Some((other.id, it.2?)));
            let progress = fetch_progress(&histories.collect::<Vec<_>>());
            for (other, (zone_data, ahead, held, disk)) in status.nodes.iter_mut().zip(reported) {
                (other.zone_data, other.zone_data_source) = zone_data;
                other.clock_offset_ms = ahead.map(|ahead| ahead.saturating_sub(middle));
                other.history_complete = held.map(|held| held.complete);
                other.history_index = held.map(|held| held.synced);
                other.disk = disk;
            }
            // A node that missed the short timeouts above gets one more query with a longer one.
            let unresponsive = status.nodes.iter().filter(|other| {
                other.id != node
                    && other.zone_data.is_none()
                    && other.clock_offset_ms.is_none()
                    && other.disk.is_none()
            });
            let silent = unresponsive.map(|other| async move {
                let reply = PeerRequest::Clock.send(&**transport, other.id, STATUS_TIMEOUT).await;
                reply.is_none().then_some(other.id)
            });
            status.silent = join_few(silent).await.into_iter().flatten().collect();
            status.leader = status.leader.filter(|leader| !status.silent.contains(leader));
            // An unresponsive leader may have lost its leadership.
            let silent = &status.silent;
            let led = |other: &&mut NodeStatus| other.role == "leader" && silent.contains(&other.id);
            status.nodes.iter_mut().filter(led).for_each(|other| other.role = "unknown");
            status.told_by = Some(node);
            status.recovering = group.recovering_members().into_keys().map(NodeId).collect();
            status.own_warnings = own.iter().map(|warning| format!("node {node}: {warning}")).collect();
            status
                .own_warnings
                .extend(removal_warning(node, &status.nodes).into_iter().chain(recovery_warnings(&group)));
            status.own_warnings.extend(progress);
            if status.nodes.is_empty() {
                // Clients take the first warning of a node without members as the cause.
                status.own_warnings.insert(0, formation_warning(&formation, &group, &**transport).await);
            }
            let responsive =
                status.nodes.iter().map(|other| other.id).filter(|other| !status.silent.contains(other));
            let responsive = responsive.collect();
            status
                .own_warnings
                .extend(damage_warnings(&**transport, &history_guard.projections, node, responsive).await);
            status
        })
    }

    fn is_recovering(&self) -> bool {
        self.group.recovery().borrow().is_some()
    }

    fn master_keys(&self, timeout: Duration) -> BoxFuture<'static, MemberKeys> {
        let here = self.history_guard.node;
        let own = self.vault.key_ids();
        let others = self.group.status().members.into_keys().map(NodeId).filter(|member| *member != here);
        let query = join_few(others.map(|member| {
            let transport = self.history_guard.transport.clone();
            async move {
                match (PeerRequest::MasterKeys { since: Since }).send(&*transport, member, timeout).await {
                    Some(Reply::MasterKeys { keys, .. }) => (member, Some(keys)),
                    _ => (member, None),
                }
            }
        }));
        Box::pin(async move { query.await.into_iter().chain([(here, Some(own))]).collect_tree() })
    }

    fn other_disk_use(&self) -> BoxFuture<'static, BTreeMap<NodeId, OtherDiskUse>> {
        let here = self.history_guard.node;
        let own = self.disk_space.disk().used_besides();
        let others = self.group.status().members.into_keys().map(NodeId).filter(|member| *member != here);
        let query = join_few(others.map(|member| {
            let transport = self.history_guard.transport.clone();
            async move {
                match (PeerRequest::OtherDiskUse { since: Since })
                    .send(&*transport, member, DETAIL_TIMEOUT)
                    .await
                {
                    Some(Reply::OtherDiskUse { used, .. }) => Some((member, used)),
                    _ => None,
                }
            }
        }));
        Box::pin(async move { query.await.into_iter().flatten().chain([(here, own)]).collect_tree() })
    }

    fn record_sample(&self, host: AgentId, sample: HostSample) -> Duration {
        self.samples.record(host, sample, self.history_guard.clock.monotonic())
    }

    fn samples(&self, query: SampleQuery) -> BoxFuture<'static, AgedSamples> {
        let HistoryGuard { node: here, transport, clock, .. } = self.history_guard.clone();
        let mut found = self.samples.select(&query, clock.monotonic());
        // A node keeps its own samples, so no other node is asked for them.
        let may_have = |member: &NodeId| match &query {
            SampleQuery::Host((TenantId::CLUSTER, name)) => node_host(*member) == *name,
            _ => true,
        };
        let others =
            Vec::from_iter(Cluster::members(self).into_iter().filter(|it| *it != here && may_have(it)));

        Box::pin(async move {
            let request = PeerRequest::Samples { query, since: Since };
            for reply in
                join_few(others.iter().map(|it| request.send(&*transport, *it, STATUS_TIMEOUT))).await
            {
                let Some(Reply::Samples { samples, .. }) = reply else { continue };
                for (host, (age, sample)) in samples {
                    if found.get(&host).is_none_or(|(known, _)| age < *known) {
                        found.insert(host, (age, sample));
                    }
                }
            }
            found
        })
    }

    fn members(&self) -> Vec<NodeId> {
        Cluster::members(&self.group)
    }

    fn apis(&self) -> Vec<String> {
        self.group.apis()
    }

    fn add_node(
        &self,
        node: NodeId,
        api: String,
        peer: String,
    ) -> BoxFuture<'static, Result<(), ClusterError>> {
        self.as_member(self.group.add_node(node, api, peer))
    }

    fn promote(&self, node: NodeId) -> BoxFuture<'static, Result<(), ClusterError>> {
        self.as_member(Cluster::promote(&self.group, node))
    }

    fn remove_node(&self, node: NodeId) -> BoxFuture<'static, Result<(), ClusterError>> {
        self.as_member(Cluster::remove_node(&self.group, node))
    }

    fn transfer_leadership(&self, to: Option<NodeId>) -> BoxFuture<'static, Result<(), ClusterError>> {
        self.as_member(Cluster::transfer_leadership(&self.group, to))
    }
}
