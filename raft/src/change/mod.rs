//! Membership and leadership changes.
//!
//! Invariants: a change that would lose the quorum is rejected, with the reason, before it is proposed; node
//! IDs and disks map one to one; a leader hands over before it is removed. Any node accepts a change and
//! forwards it to the leader, which lets the application veto it and applies changes one at a time. Does not
//! contain: changing two voters at once.

mod error;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use openraft::Instant as _;
use openraft::async_runtime::WatchReceiver;
use openraft::errors::{ChangeMembershipError, ClientWriteError, RaftError};
use openraft::impls::ChangeMembers;
use serde::{Deserialize, Serialize};
use tokio::time::{sleep, timeout};

use crate::consensus::{Consensus, Metrics};
use crate::group::Inner;
use crate::member::{Address, Hello, Member, NodeId};
use crate::replicated::Replicated;
use crate::runtime;
use crate::transport::{Lane, Peer, TransportError};
use crate::wire::{self, Request, Response};

pub use error::ChangeError;

/// A change of the membership or of the leader.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum GroupChange {
    /// Adds a learner, which receives the log and does not vote. For an existing member, updates its address.
    AddLearner {
        /// The node ID.
        node: NodeId,
        /// The address, where the node is queried for its disk ID.
        address: Address,
    },
    /// Lets a learner vote.
    Promote {
        /// The node ID.
        node: NodeId,
    },
    /// Removes a node permanently.
    Remove {
        /// The node ID.
        node: NodeId,
    },
    /// Hands the leadership over.
    TransferLeadership {
        /// The target; `None` picks the most up-to-date voter.
        to: Option<NodeId>,
    },
}

const RETRY_DELAY: Duration = Duration::from_millis(50);
/// How long to wait for a precondition before the change is rejected.
const PRECONDITION_TIMEOUT: Duration = Duration::from_secs(1);

impl Inner {
    /// Makes a change here or, when this node does not lead, at the leader.
    pub(crate) async fn change(&self, change: GroupChange) -> Result<(), ChangeError> {
        let deadline = runtime::now() + self.options.change_timeout;
        let mut at = self.local;
        // Whether an earlier attempt may have succeeded unseen.
        let mut repeated = false;
        // The leader cannot reach a node that has moved, so that node does not know the leader and tries each
        // member in turn.
        let has_moved = matches!(change, GroupChange::AddLearner { node, .. } if node == self.local);
        let mut asked = 0;
        loop {
            let result = if at == self.local {
                self.change_as_leader(&change).await
            } else {
                self.forward(at, &change).await
            };
            let error = match result {
                Ok(()) => return Ok(()),
                Err(ChangeError::UnknownNode { .. })
                    if repeated && matches!(change, GroupChange::Remove { .. }) =>
                {
                    return Ok(());
                }
                Err(error) => error,
            };
            if runtime::now() >= deadline {
                return Err(error);
            }
            match error {
                ChangeError::NotLeader { leader: Some(leader) } if leader != at => at = leader,
                // All changes are idempotent, so retrying is safe.
                ChangeError::Unknown { .. } if at != self.local => {
                    repeated = true;
                    at = self.local;
                    sleep(RETRY_DELAY).await;
                }
                ChangeError::NotLeader { .. } => {
                    at = self.local;
                    if has_moved {
                        let metrics = self.metrics();
                        let members: Vec<NodeId> =
                            metrics.membership_config.nodes().map(|(id, _)| *id).collect();
                        at = members.get(asked % members.len().max(1)).copied().unwrap_or(self.local);
                        asked += 1;
                    }
                    sleep(RETRY_DELAY).await;
                }
                error if error.is_transient() => sleep(RETRY_DELAY).await,
                error => return Err(error),
            }
        }
    }

    async fn forward(&self, to: NodeId, change: &GroupChange) -> Result<(), ChangeError> {
        let unknown = |reason: String| ChangeError::Unknown { reason };
        let member = self.metrics().membership_config.get_node(&to).cloned();
        let member = member.ok_or(ChangeError::NotLeader { leader: None })?;
        let request =
            wire::encode(&Request::Change(change.clone())).map_err(|error| unknown(error.to_string()))?;
        let peer = Peer { node: to, member };
        let group = self.options.group;
        let waited = self.options.change_timeout;
        let response = self.transport.call(&peer, Lane::Application, group, request, waited).await;
        match response {
            Ok(response) => match wire::decode::<Response>(&response) {
                Ok(Response::Change(result)) => result,
                Ok(_) => Err(unknown("the leader sent an unexpected response".to_owned())),
                Err(error) => Err(unknown(error.to_string())),
            },
            Err(
                error @ (TransportError::Timeout { .. }
                | TransportError::Interrupted { .. }
                | TransportError::Unreachable { .. }),
            ) => Err(unknown(error.to_string())),
            Err(_) => Err(ChangeError::NotLeader { leader: None }),
        }
    }

    /// Makes a change as the leader.
    pub(crate) async fn change_as_leader(&self, change: &GroupChange) -> Result<(), ChangeError> {
        if let Some(failure) = self.latch.get() {
            return Err(ChangeError::Stopped { reason: failure.to_string() });
        }
        let metrics = self.metrics();
        if !metrics.state.is_leader() {
            let leader = metrics.current_leader.filter(|leader| *leader != self.local);
            return Err(ChangeError::NotLeader { leader });
        }
        if let GroupChange::TransferLeadership { to } = change {
            return self.transfer(*to).await;
        }
        // Keeps the membership from changing between validation and proposal.
        let _one = self.changing.lock().await;
        if is_joint(&self.metrics()) {
            self.propose(leave_joint_change()).await?;
        }
        match change {
            GroupChange::AddLearner { node, address } => self.add_learner(*node, address).await,
            GroupChange::Promote { node } => self.promote(*node).await,
            GroupChange::Remove { node } => self.remove(*node).await,
            GroupChange::TransferLeadership { .. } => Ok(()),
        }
    }

    async fn add_learner(&self, node: NodeId, address: &Address) -> Result<(), ChangeError> {
        let found = self.query_identity(node, address).await?;
        if found.node != node {
            return Err(ChangeError::WrongNode { node, address: address.peer.clone(), found: found.node });
        }
        let metrics = self.metrics();
        let mut disks = self.progress.disks();
        disks.extend(metrics.membership_config.nodes().map(|(id, member)| (*id, member.disk)));
        match disks.get(&node) {
            Some(disk) if *disk != found.disk => return Err(ChangeError::DiskLost { node }),
            Some(_) => {}
            None => {
                if let Some((holder, _)) = disks.iter().find(|(_, disk)| **disk == found.disk) {
                    return Err(ChangeError::DiskTaken { node, holder: *holder });
                }
                if found.pristine != Some(true) {
                    return Err(ChangeError::NotPristine { node });
                }
            }
        }
        self.barrier.expect_peers();
        let member = address.with_disk(found.disk);
        match metrics.membership_config.get_node(&node) {
            Some(known) if *known == member => Ok(()),
            // The node has moved. The disk ID matches, so it is the same node.
            Some(_) => self.propose(ChangeMembers::SetNodes([(node, member)].into())).await,
            None => self.propose(ChangeMembers::AddNodes([(node, member)].into())).await,
        }
    }

    /// Queries a node's identity, waiting for it if it has only just started.
    async fn query_identity(&self, node: NodeId, address: &Address) -> Result<Hello, ChangeError> {
        let deadline = runtime::now() + self.options.request_timeout;
        loop {
            let left = deadline.saturating_duration_since(runtime::now());
            let found = self.transport.hello(&address.peer, self.options.group, left).await;
            let error = match found {
                Ok(hello) if hello.pristine.is_some() => return Ok(hello),
                Ok(_) => ChangeError::Starting { node },
                Err(error) => {
                    let is_transient = matches!(
                        error,
                        TransportError::Timeout { .. }
                            | TransportError::Interrupted { .. }
                            | TransportError::Unreachable { .. }
                    );
                    let error = ChangeError::Unreachable { node, reason: error.to_string() };
                    if !is_transient {
                        return Err(error);
                    }
                    error
                }
            };
            if runtime::now() + RETRY_DELAY >= deadline {
                return Err(error);
            }
            sleep(RETRY_DELAY).await;
        }
    }

    fn application(&self) -> Result<Arc<dyn Replicated>, ChangeError> {
        let ended = || ChangeError::Stopped { reason: "the state machine has stopped".to_owned() };
        self.replicated.upgrade().ok_or_else(ended)
    }

    async fn promote(&self, node: NodeId) -> Result<(), ChangeError> {
        let metrics = self.metrics();
        if voters(&metrics).contains(&node) {
            return Ok(());
        }
        if let Some(others) = others(&metrics, node) {
            let agreed = self.application()?.may_vote(node, &others).await;
            agreed.map_err(|reason| ChangeError::Withheld { reason })?;
        }
        self.await_precondition(|metrics, reachable| {
            if metrics.membership_config.get_node(&node).is_none() {
                return Err(ChangeError::UnknownNode { node });
            }
            let lag = lag(metrics, node);
            let allowed = self.options.promote_lag;
            if lag > allowed {
                return Err(ChangeError::Lagging { node, lag, allowed });
            }
            let mut after = voters(metrics);
            check_quorum(reachable, &after)?;
            after.insert(node);
            check_quorum(reachable, &after)
        })
        .await?;
        self.propose(ChangeMembers::AddVoterIds([node].into())).await
    }

    async fn remove(&self, node: NodeId) -> Result<(), ChangeError> {
        let metrics = self.metrics();
        let Some(others) = others(&metrics, node) else {
            return Err(ChangeError::UnknownNode { node });
        };
        let before = voters(&metrics);
        if before.len() == 1 && before.contains(&node) {
            return Err(ChangeError::LastVoter { node });
        }
        let agreed = self.application()?.may_leave(node, &others).await;
        agreed.map_err(|reason| ChangeError::Withheld { reason })?;
        if !before.contains(&node) {
            return self.propose(ChangeMembers::RemoveNodes([node].into())).await;
        }
        self.await_precondition(|metrics, reachable| {
            let mut after = voters(metrics);
            check_quorum(reachable, &after)?;
            after.remove(&node);
            check_quorum(reachable, &after)
        })
        .await?;
        if node == self.local {
            self.transfer(None).await?;
            // The new leader performs the removal.
            return Err(ChangeError::NotLeader { leader: self.metrics().current_leader });
        }
        self.propose(ChangeMembers::RemoveVoters([node].into())).await
    }

    async fn transfer(&self, to: Option<NodeId>) -> Result<(), ChangeError> {
        if to == Some(self.local) {
            return Ok(());
        }
        let target = self
            .await_precondition(|metrics, reachable| {
                let voters = voters(metrics);
                match to {
                    Some(node) if metrics.membership_config.get_node(&node).is_none() => {
                        Err(ChangeError::UnknownNode { node })
                    }
                    Some(node) if !voters.contains(&node) => Err(ChangeError::NotVoter { node }),
                    Some(node) if !reachable.contains(&node) => Err(ChangeError::Unreachable {
                        node,
                        reason: "it does not respond to heartbeats, or is recovering lost data".to_owned(),
                    }),
                    Some(node) => Ok(node),
                    None => {
                        let others =
                            voters.into_iter().filter(|id| *id != self.local && reachable.contains(id));
                        others.min_by_key(|id| lag(metrics, *id)).ok_or(ChangeError::NoSuccessor)
                    }
                }
            })
            .await?;
        let stopped = |reason: String| ChangeError::Stopped { reason };
        self.raft.trigger().transfer_leader(target).await.map_err(|error| stopped(error.to_string()))?;
        let transferred = async {
            let mut metrics = self.raft.metrics();
            loop {
                let now = metrics.borrow_watched().clone();
                if !now.state.is_leader() && now.current_leader.is_some_and(|leader| leader != self.local) {
                    return Ok(());
                }
                metrics.changed().await.map_err(|_| stopped("the Raft core has stopped".to_owned()))?;
            }
        };
        match timeout(self.options.election_max * 2 + PRECONDITION_TIMEOUT, transferred).await {
            Ok(result) => result,
            Err(_) => {
                Err(ChangeError::Unknown { reason: format!("node {target} did not take over in time") })
            }
        }
    }

    /// Commits a change of the membership.
    async fn propose(&self, members: ChangeMembers<NodeId, Member>) -> Result<(), ChangeError> {
        let proposed =
            timeout(self.options.change_timeout, self.raft.change_membership(members, false)).await;
        let Ok(written) = proposed else {
            return Err(ChangeError::Unknown { reason: "no majority responded in time".to_owned() });
        };
        match written {
            Ok(_) => Ok(()),
            Err(RaftError::Fatal(fatal)) => Err(ChangeError::Stopped { reason: fatal.to_string() }),
            Err(RaftError::APIError(error)) => Err(to_change_error(error)),
        }
    }

    /// Repeats a check while fresh heartbeat responses arrive. Only peers that respond after this call count
    /// as reachable, because a peer that just died still has a recent heartbeat.
    async fn await_precondition<T>(
        &self,
        check: impl Fn(&Metrics, &BTreeSet<NodeId>) -> Result<T, ChangeError>,
    ) -> Result<T, ChangeError> {
        let asked = runtime::now();
        let max_wait = PRECONDITION_TIMEOUT.max(self.options.heartbeat * HEARTBEATS_AWAITED);
        loop {
            let waited = runtime::now().saturating_duration_since(asked);
            let metrics = self.metrics();
            let result = check(&metrics, &self.responded_within(&metrics, waited));
            if result.is_ok() || waited >= max_wait {
                return result;
            }
            sleep(RETRY_DELAY).await;
        }
    }

    /// The members that can vote and responded to the leader within the given window, including the leader.
    fn responded_within(&self, metrics: &Metrics, window: Duration) -> BTreeSet<NodeId> {
        let recovering = self.guard.recovering_peers();
        let all =
            metrics.membership_config.nodes().map(|(id, _)| *id).filter(|id| !recovering.contains_key(id));
        let responded = all.filter(|id| silent(metrics, *id).is_some_and(|silent| silent <= window));
        responded.chain([self.local]).collect()
    }
}

/// Number of heartbeats within which a live node is expected to respond.
const HEARTBEATS_AWAITED: u32 = 6;

fn check_quorum(reachable: &BTreeSet<NodeId>, voters: &BTreeSet<NodeId>) -> Result<(), ChangeError> {
    let reachable: BTreeSet<NodeId> = voters.intersection(reachable).copied().collect();
    let needed = voters.len() / 2 + 1;
    if reachable.len() >= needed {
        return Ok(());
    }
    Err(ChangeError::QuorumAtRisk { voters: voters.clone(), reachable, needed })
}

/// Time since a node last responded to the leader; `None` if it never has.
pub(crate) fn silent(metrics: &Metrics, node: NodeId) -> Option<Duration> {
    metrics.heartbeat.as_ref()?.get(&node)?.map(|at| at.elapsed())
}

/// All members except `node`; `None` if it is not a member.
fn others(metrics: &Metrics, node: NodeId) -> Option<BTreeSet<NodeId>> {
    metrics.membership_config.get_node(&node)?;
    let members = metrics.membership_config.nodes().map(|(id, _)| *id);
    Some(members.filter(|id| *id != node).collect())
}

pub(crate) fn voters(metrics: &Metrics) -> BTreeSet<NodeId> {
    metrics.membership_config.voter_ids().collect()
}

/// How many entries a node is behind, as seen by the leader.
pub(crate) fn lag(metrics: &Metrics, node: NodeId) -> u64 {
    let last = metrics.last_log_index.map_or(0, |index| index + 1);
    if node == metrics.id {
        return 0;
    }
    let matched = metrics.replication.as_ref().and_then(|progress| progress.get(&node).copied().flatten());
    last.saturating_sub(matched.map_or(0, |id| id.index + 1))
}

fn to_change_error(error: ClientWriteError<Consensus>) -> ChangeError {
    match error {
        ClientWriteError::ForwardToLeader(forward) => ChangeError::NotLeader { leader: forward.leader_id },
        ClientWriteError::LogEntryDiscarded(_) => {
            ChangeError::Unknown { reason: "the leader changed meanwhile".to_owned() }
        }
        ClientWriteError::ChangeMembershipError(error) => match error {
            ChangeMembershipError::InProgress(_) | ChangeMembershipError::UncommittedLeaderLog(_) => {
                ChangeError::InProgress
            }
            ChangeMembershipError::LearnerNotFound(missing) => {
                ChangeError::UnknownNode { node: missing.node_id }
            }
            other => ChangeError::Unknown { reason: other.to_string() },
        },
        // A concurrent request finished the change or modified the membership.
        ClientWriteError::PreconditionFailed(_) => ChangeError::InProgress,
    }
}

/// Whether the group is in joint consensus: between the two entries of a change, or indefinitely if the
/// leader died between them.
pub(crate) fn is_joint(metrics: &Metrics) -> bool {
    metrics.membership_config.membership().get_joint_config().len() > 1
}

/// An empty change that leaves joint consensus (Raft dissertation, section 4.3).
pub(crate) fn leave_joint_change() -> ChangeMembers<NodeId, Member> {
    ChangeMembers::AddVoterIds(BTreeSet::new())
}
