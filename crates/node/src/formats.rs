//! Negotiates the format version to write: the newest that every member can read.
//!
//! During a rolling upgrade some nodes still run the last release. The leader queries each member's newest
//! readable version and adopts the minimum through the log. Until then, nothing that needs a newer version is
//! proposed.
//!
//! No node serves in a format before that of the last release. A leader therefore adopts that one without the members
//! that do not respond, so that a dead member cannot stop a cluster that was upgraded as a whole.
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

/// What the members have responded about their versions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Survey {
    /// All have responded, and read this version.
    Complete { common: u8 },
    /// Some have not responded. The others read the format of the last release.
    Incomplete,
    /// This member runs a program from before the last release.
    Outdated { member: NodeId },
}

impl Survey {
    /// Combines the leader's own version with that of each other member, which is `None` without a response.
    fn of(own: u8, others: impl IntoIterator<Item = (NodeId, Option<u8>)>) -> Self {
        let mut common = Some(own);
        for (member, newest) in others {
            if newest.is_some_and(|newest| newest < LAST_RELEASED) {
                return Self::Outdated { member };
            }
            common = common.zip(newest).map(|(common, newest)| common.min(newest));
        }
        common.map_or(Self::Incomplete, |common| Self::Complete { common })
    }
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
            let pause = match self.survey().await {
                Survey::Complete { common } if common > adopted => self.adopt(common).await,
                Survey::Complete { .. } => QUERY_INTERVAL,
                Survey::Incomplete if adopted < LAST_RELEASED => self.adopt(LAST_RELEASED).await,
                Survey::Incomplete => QUERY_RETRY_DELAY,
                Survey::Outdated { member } if adopted < LAST_RELEASED => self.yield_to(member).await,
                Survey::Outdated { .. } => QUERY_INTERVAL,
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
            && let Survey::Complete { common } = self.survey().await
        {
            while self.replica.read(ClusterState::format) < common && applied.changed().await.is_ok() {}
        }
    }

    async fn survey(&self) -> Survey {
        let members = self.group.status().members;
        let others = Vec::from_iter(members.into_keys().map(NodeId).filter(|member| *member != self.node));
        let queries = others.iter().map(|member| {
            PeerRequest::Format { since: Since }.send(&*self.transport, *member, QUERY_TIMEOUT)
        });
        let versions = join_few(queries).await.into_iter().map(|reply| match reply {
            Some(Reply::Format { newest, .. }) => Some(newest),
            _ => None,
        });
        Survey::of(self.newest, others.iter().copied().zip(versions))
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

    /// Lets a member lead that still serves in the cluster's old format, and returns the time until the next survey.
    async fn yield_to(&self, member: NodeId) -> Duration {
        tracing::error!(
            "this node cannot serve, because node {member} supports only formats below {LAST_RELEASED}: stop all nodes and start \
             them with this program, or upgrade to the last release first (docs/operations/upgrading.md)"
        );
        if let Err(error) = self.group.transfer_leadership(Some(member.0)).await {
            tracing::warn!(%error, "cannot transfer leadership to node {member}");
        }
        QUERY_INTERVAL
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn survey(versions: [Option<u8>; 2]) -> Survey {
        Survey::of(LAST_RELEASED + 1, [NodeId(2), NodeId(3)].into_iter().zip(versions))
    }

    #[test]
    fn the_common_version_needs_a_response_from_every_member() {
        let newer = Some(LAST_RELEASED + 2);
        assert_eq!(survey([newer, newer]), Survey::Complete { common: LAST_RELEASED + 1 });
        assert_eq!(survey([Some(LAST_RELEASED), newer]), Survey::Complete { common: LAST_RELEASED });
        assert_eq!(survey([None, newer]), Survey::Incomplete);
    }

    #[test]
    fn a_member_from_before_the_last_release_is_found_beside_a_silent_one() {
        assert_eq!(survey([None, Some(LAST_RELEASED - 1)]), Survey::Outdated { member: NodeId(3) });
    }
}
