//! Transfers leadership when the leader's disk is stalled or full. Otherwise it would keep sending heartbeats
//! while nothing fires.

use std::sync::Arc;
use std::time::Duration;

use escapement_actors::disk_space::{DiskSpaceWatch, Level};
use escapement_base::codec::Since;
use escapement_base::identifier::NodeId;
use escapement_raft::{Group, Transport};

use super::peer::{PeerRequest, Reply};

/// How long a sync may take before the disk counts as stalled.
const STALL_THRESHOLD: Duration = Duration::from_secs(2);
/// Interval between checks.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// Delay before the transfer and the warning are repeated.
const RETRY_DELAY: Duration = Duration::from_secs(10);
/// Timeout for querying another node's disk status.
const QUERY_TIMEOUT: Duration = Duration::from_millis(500);

/// Watches a node's disk and finds a successor as leader.
pub(crate) struct DiskHandover {
    pub(crate) group: Group,
    pub(crate) transport: Arc<dyn Transport>,
    pub(crate) disk_space: Arc<DiskSpaceWatch>,
}

impl DiskHandover {
    /// Runs for the lifetime of the node.
    pub(crate) async fn run(self) {
        loop {
            tokio::time::sleep(CHECK_INTERVAL).await;
            let leading = self.group.leadership().borrow().leading;
            if let Some(since) = self.group.sync_pending().filter(|since| *since >= STALL_THRESHOLD) {
                let seconds = since.as_secs();
                tracing::warn!(
                    seconds,
                    "disk stalled: a Raft log sync is still pending, so this node cannot acknowledge writes"
                );
                if leading {
                    self.transfer_leadership(None).await;
                }
            } else if leading && self.disk_space.is_exhausted() {
                let Some(other) = self.voter_with_free_space().await else { continue };
                tracing::warn!(to = %other, "disk full: transferring leadership to a node with free disk space");
                self.transfer_leadership(Some(other)).await;
            } else {
                continue;
            }
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }

    async fn transfer_leadership(&self, to: Option<NodeId>) {
        if let Err(error) = self.group.transfer_leadership(to.map(|node| node.0)).await {
            tracing::warn!(%error, "leadership transfer failed");
        }
    }

    /// Another voter with free disk space.
    async fn voter_with_free_space(&self) -> Option<NodeId> {
        let status = self.group.status();
        let others = status.members.iter().filter(|(id, member)| **id != status.node && member.voter);
        for (id, _) in others {
            let peer_request = PeerRequest::Disk { since: Since };
            if let Some(Reply::Disk(disk)) =
                peer_request.send(&*self.transport, NodeId(*id), QUERY_TIMEOUT).await
                && disk.level != Level::Exhausted
            {
                return Some(NodeId(*id));
            }
        }
        None
    }
}
