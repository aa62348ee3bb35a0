//! Negotiates the format version to write: the newest that every member can read.
//!
//! During a rolling upgrade some nodes still run an older release. The leader queries each member's newest
//! readable version and adopts the minimum through the log. Until then, nothing that needs a newer version is
//! proposed. Does not contain: which data needs which version; the domain's codec determines that.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use escapement_actors::concurrency::join_few;
use escapement_actors::local_replica::LocalReplica;
use escapement_actors::ports::Leadership;
use escapement_actors::worker::clocks::ClockWatch;
use escapement_domain::base::identifier::NodeId;
use escapement_domain::encoding::codec::Since;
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

/// Adopts new format versions.
#[derive(Clone)]
pub(crate) struct FormatNegotiator {
    pub(crate) node: NodeId,
    /// The newest version that this node advertises.
    pub(crate) newest: u8,
    pub(crate) group: Group,
    pub(crate) transport: Arc<dyn Transport>,
    pub(crate) machine: Arc<LocalReplica>,
    pub(crate) clocks: Arc<ClockWatch>,
    pub(crate) leadership: watch::Receiver<Leadership>,
}

impl FormatNegotiator {
    /// While this node leads, adopts the newest version that every member can read.
    pub(crate) async fn run(mut self) {
        while self.leadership.wait_for(|now| now.leading).await.is_ok() {
            let adopted = self.machine.read(ClusterState::format);
            if adopted >= self.newest {
                // Another leader may support a newer version. This node has nothing to do until leadership
                // changes.
                if self.leadership.changed().await.is_err() {
                    return;
                }
                continue;
            }
            let common = self.common().await;
            let pause = match common {
                Some(common) if common > adopted => {
                    if self.adopt(common).await {
                        tracing::info!(
                            format = common,
                            "upgraded the storage format version: every member supports it"
                        );
                        QUERY_RETRY_DELAY
                    } else {
                        PROPOSAL_RETRY_DELAY
                    }
                }
                Some(_) => QUERY_INTERVAL,
                None => QUERY_RETRY_DELAY,
            };
            if matches!(timeout(pause, self.leadership.changed()).await, Ok(Err(_))) {
                return;
            }
        }
    }

    /// Resolves when the version that every member can read is adopted, or at once if a member does not respond.
    pub(crate) async fn adopted(self) {
        let mut applied = self.machine.watch_applied();
        if self.machine.read(ClusterState::format) < self.newest
            && let Some(common) = self.common().await
        {
            while self.machine.read(ClusterState::format) < common && applied.changed().await.is_ok() {}
        }
    }

    /// The newest version that every member can read, or `None` if one does not respond.
    async fn common(&self) -> Option<u8> {
        let members = self.group.status().members;
        let others = members.into_keys().map(NodeId).filter(|member| *member != self.node);
        let queries = others
            .map(|member| PeerRequest::Format { since: Since }.send(&*self.transport, member, QUERY_TIMEOUT));
        let mut common = self.newest;
        for reply in join_few(queries).await {
            match reply {
                Some(Reply::Format { newest, .. }) => common = common.min(newest),
                // An older release does not understand the request.
                _ => return None,
            }
        }
        Some(common)
    }

    async fn adopt(&self, version: u8) -> bool {
        let Ok(stamp) = self.clocks.stamp(self.machine.read(ClusterState::log_time)) else { return false };
        let request = Request::AdoptFormat { version, since: Since };
        let command = Command { stamp, origin: Origin::Scheduler, request };
        // Bypass the actors' log port, which holds back commands that are newer than the adopted version.
        self.group.propose(Bytes::from(command.encode())).await.is_ok()
    }
}
