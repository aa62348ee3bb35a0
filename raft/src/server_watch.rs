//! Watches the core's role, vote, leader and membership.
//!
//! openraft publishes these together with the time of the leader's last message, so on a follower its channel
//! changes with every heartbeat and append. Invariant: that time alone never counts as a change.

use openraft::async_runtime::WatchReceiver as _;
use openraft::async_runtime::watch::RecvError;
use openraft::type_config::alias::WatchReceiverOf;

use crate::consensus::{Consensus, ServerMetrics};
use crate::group::Raft;

/// A subscription to the server metrics of one core.
pub(crate) struct ServerWatch {
    receiver: WatchReceiverOf<Consensus, ServerMetrics>,
    seen: ServerMetrics,
}

impl ServerWatch {
    pub(crate) fn new(raft: &Raft) -> Self {
        let receiver = raft.server_metrics();
        let seen = without_contact(&receiver.borrow_watched());
        Self { receiver, seen }
    }

    /// The metrics as of the last change that was returned.
    pub(crate) fn seen(&self) -> &ServerMetrics {
        &self.seen
    }

    /// Waits for the next change. Cancelling the future loses none.
    ///
    /// # Errors
    /// [`RecvError`] when the core has ended.
    pub(crate) async fn changed(&mut self) -> Result<(), RecvError> {
        loop {
            self.receiver.changed().await?;
            let now = without_contact(&self.receiver.borrow_watched());
            if now != self.seen {
                self.seen = now;
                return Ok(());
            }
        }
    }
}

fn without_contact(metrics: &ServerMetrics) -> ServerMetrics {
    ServerMetrics { last_leader_contact: None, ..metrics.clone() }
}
