//! Negotiates the format version to write: the newest that every member can read.
//!
//! During a rolling upgrade some nodes still run the last release. The leader queries each member's newest
//! readable version and adopts the minimum through the log. Until then, nothing that needs a newer version is
//! proposed.
//!
//! No node serves in a format before that of the last release. A leader therefore adopts that one as soon as a majority
//! reads it, so that a dead member cannot stop a cluster that was upgraded as a whole.
//!
//! Does not contain: which data needs which version; the domain's codec determines that.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use escapement_actors::concurrency::join_few;
use escapement_actors::local_replica::LocalReplica;
use escapement_actors::ports::Leadership;
use escapement_actors::worker::clocks::ClockWatch;
use escapement_base::codec::{self, LAST_RELEASED, Since};
use escapement_base::identifier::NodeId;
use escapement_domain::encoding::capability::is_served;
use escapement_domain::messages::command::{Command, Origin, Request};
use escapement_domain::state::ClusterState;
use escapement_raft::{Group, Transport};
use tokio::sync::watch;
use tokio::time::timeout;

use super::peer::{PeerRequest, Reply};

/// Timeout for querying a member's version.
const QUERY_TIMEOUT: Duration = Duration::from_millis(500);
/// Interval between queries while a newer version could be adopted.
const QUERY_INTERVAL: Duration = Duration::from_secs(2);
/// Retry delay while a member does not respond.
const QUERY_RETRY_DELAY: Duration = Duration::from_millis(100);
/// Retry delay after a rejected proposal. It is short because clients are waiting: a new leader does not yet
/// know which clocks to trust.
const PROPOSAL_RETRY_DELAY: Duration = Duration::from_millis(10);

/// What a member has responded about its versions.
#[derive(Clone, Copy, Debug)]
struct Support {
    member: NodeId,
    is_voter: bool,
    /// The newest version that it reads; `None` without a response.
    newest: Option<u8>,
}

/// The next step of a leader.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Negotiation {
    /// Propose this version.
    Adopt(u8),
    /// Let one of these voters lead. They still serve in the cluster's old format, and this node does not.
    Yield(Vec<NodeId>),
    /// Too few members have responded.
    Retry,
    /// A member reads nothing newer than the adopted version.
    Settled,
}

/// Decides from the support of all members, including the leader.
fn negotiate(adopted: u8, members: &[Support]) -> Negotiation {
    // `None` is less than every version.
    let common = members.iter().map(|it| it.newest).min().flatten();
    match common {
        Some(common) if common > adopted && is_served(common) => return Negotiation::Adopt(common),
        Some(_) if is_served(adopted) => return Negotiation::Settled,
        None if is_served(adopted) => return Negotiation::Retry,
        _ => {}
    }

    let voters = || members.iter().filter(|it| it.is_voter);
    let outdated = voters().filter(|it| it.newest.is_some_and(|newest| !is_served(newest)));
    let outdated = Vec::from_iter(outdated.map(|it| it.member));
    if !outdated.is_empty() {
        return Negotiation::Yield(outdated);
    }

    // Raft alone would also count the vote of an older program that was merely slow to respond, and that then stops.
    let upgraded = voters().filter(|it| it.newest.is_some()).count();
    if upgraded > voters().count() / 2 { Negotiation::Adopt(LAST_RELEASED) } else { Negotiation::Retry }
}

/// Adopts new format versions.
#[derive(Clone)]
pub(crate) struct FormatNegotiator {
    pub(crate) node: NodeId,
    /// The newest version that this node advertises.
    pub(crate) newest: u8,
    pub(crate) group: Group,
    pub(crate) transport: Arc<dyn Transport>,
    pub(crate) replica: Arc<LocalReplica>,
    pub(crate) clocks: Arc<ClockWatch>,
    /// The Raft role, whatever the format is.
    pub(crate) leadership: watch::Receiver<Leadership>,
}

impl FormatNegotiator {
    /// While this node leads, adopts the newest version that every member can read.
    pub(crate) async fn run(mut self) {
        while self.leadership.wait_for(|now| now.leading).await.is_ok() {
            let adopted = self.replica.read(ClusterState::format);
            if adopted >= self.newest {
                // Another leader may support a newer version. This node has nothing to do until leadership
                // changes.
                if self.leadership.changed().await.is_err() {
                    return;
                }
                continue;
            }
            let pause = match negotiate(adopted, &self.survey().await) {
                Negotiation::Adopt(version) => self.adopt(version).await,
                Negotiation::Yield(voters) => self.yield_to(&voters).await,
                Negotiation::Retry => QUERY_RETRY_DELAY,
                Negotiation::Settled => QUERY_INTERVAL,
            };
            if matches!(timeout(pause, self.leadership.changed()).await, Ok(Err(_))) {
                return;
            }
        }
    }

    /// Resolves when the version that every member can read is adopted, or at once if a member does not respond.
    pub(crate) async fn adopted(self) {
        let mut applied = self.replica.watch_applied();
        if self.replica.read(ClusterState::format) < self.newest
            && let Some(common) =
                self.survey().await.iter().try_fold(self.newest, |common, it| Some(common.min(it.newest?)))
        {
            while self.replica.read(ClusterState::format) < common && applied.changed().await.is_ok() {}
        }
    }

    async fn survey(&self) -> Vec<Support> {
        let members = self.group.status().members;
        join_few(members.iter().map(|(id, member)| self.support_of(NodeId(*id), member.voter))).await
    }

    async fn support_of(&self, member: NodeId, is_voter: bool) -> Support {
        if member == self.node {
            return Support { member, is_voter, newest: Some(self.newest) };
        }
        let request = PeerRequest::Format { since: Since };
        let newest = match request.send(&*self.transport, member, QUERY_TIMEOUT).await {
            Some(Reply::Format { newest, .. }) => Some(newest),
            _ => None,
        };
        Support { member, is_voter, newest }
    }

    /// Proposes a version, and returns the time until the next survey.
    async fn adopt(&self, version: u8) -> Duration {
        let Ok(stamp) = self.clocks.stamp(self.replica.read(ClusterState::log_time)) else {
            return PROPOSAL_RETRY_DELAY;
        };
        let request = Request::AdoptFormat { version, since: Since };
        let command = Command { stamp, origin: Origin::Scheduler, request };

        // The command has the version that it adopts. A member that returns with an older program thus stops before it,
        // instead of deciding later commands by its own rules.
        let command = Bytes::from(codec::encode_since(version, &command));
        // Bypass the actors' log port, which holds back commands that are newer than the adopted version.
        if self.group.propose(command).await.is_err() {
            return PROPOSAL_RETRY_DELAY;
        }
        tracing::info!(format = version, "upgraded the storage format version");
        QUERY_RETRY_DELAY
    }

    /// Transfers leadership to the first of these voters that accepts it, and returns the time until the next survey.
    async fn yield_to(&self, voters: &[NodeId]) -> Duration {
        for voter in voters {
            tracing::error!(
                "this node cannot serve, because node {voter} supports only formats below {LAST_RELEASED}: remove its storage.format, \
                 or stop all nodes and start them with this program (docs/operations/upgrading.md)"
            );
            match self.group.transfer_leadership(Some(voter.0)).await {
                Ok(()) => break,
                Err(error) => tracing::warn!(%error, "cannot transfer leadership to node {voter}"),
            }
        }
        QUERY_INTERVAL
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const OLD: u8 = LAST_RELEASED - 1;
    const NEW: u8 = LAST_RELEASED + 1;

    /// Node 1 leads and reads `NEW`. The others are numbered from 2, and the learners come last.
    fn next_step(adopted: u8, voters: &[Option<u8>], learners: &[Option<u8>]) -> Negotiation {
        let versions = [&[Some(NEW)], voters, learners].concat();
        let members = (1..).zip(versions).map(|(id, newest)| Support {
            member: NodeId(id),
            is_voter: id <= 1 + voters.len() as u64,
            newest,
        });
        negotiate(adopted, &Vec::from_iter(members))
    }

    #[test]
    fn the_newest_format_needs_every_member() {
        assert_eq!(next_step(LAST_RELEASED, &[Some(NEW), Some(NEW + 1)], &[]), Negotiation::Adopt(NEW));
        assert_eq!(next_step(LAST_RELEASED, &[Some(NEW), None], &[]), Negotiation::Retry);
        assert_eq!(next_step(LAST_RELEASED, &[], &[Some(LAST_RELEASED)]), Negotiation::Settled);
    }

    #[test]
    fn the_format_of_the_last_release_needs_the_responses_of_a_majority() {
        assert_eq!(next_step(OLD, &[Some(NEW), None], &[]), Negotiation::Adopt(LAST_RELEASED));
        assert_eq!(next_step(OLD, &[None, None], &[Some(NEW)]), Negotiation::Retry);
        assert_eq!(next_step(OLD, &[None], &[]), Negotiation::Retry);
    }

    #[test]
    fn a_leader_yields_to_older_voters_but_not_to_a_learner() {
        assert_eq!(next_step(OLD, &[None, Some(OLD)], &[Some(OLD)]), Negotiation::Yield(vec![NodeId(3)]));
        assert_eq!(next_step(OLD - 1, &[Some(NEW), Some(OLD)], &[]), Negotiation::Yield(vec![NodeId(3)]));
        assert_eq!(next_step(OLD, &[], &[Some(OLD)]), Negotiation::Adopt(LAST_RELEASED));
    }
}
