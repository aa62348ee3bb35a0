//! Compacts the Raft log when the disk is near its reserve.
//!
//! Otherwise a snapshot waits for more entries, which a full disk does not admit, and the log keeps entries that it covers.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use escapement_actors::disk_space::DiskSpaceWatch;
use escapement_actors::local_replica::LocalReplica;
use escapement_node::assembly::Node;
use escapement_raft::{Group, Options, ReadError};

use super::disk::raft_log_bytes;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// A purge waits while the entries are being sent to a follower. The next check repeats it.
const COMPACTION_TIMEOUT: Duration = Duration::from_secs(60);
/// The copies of a snapshot.
const SNAPSHOT_COPIES: u64 = 2;

/// See the [module](self).
pub(super) struct LogCompaction {
    group: Group,
    replica: Arc<LocalReplica>,
    disk_space: Arc<DiskSpaceWatch>,
    /// The data directory.
    data: PathBuf,
    /// The size of one file of the log. The last one always stays.
    file_bytes: u64,
}

impl LogCompaction {
    pub(super) fn new(node: &Node, data: &Path, disk_space: Arc<DiskSpaceWatch>, options: &Options) -> Self {
        let file_bytes = options.log_file_bytes as u64;
        Self {
            group: node.group.clone(),
            replica: node.replica.clone(),
            disk_space,
            data: data.to_owned(),
            file_bytes,
        }
    }

    /// Runs until the group stops.
    pub(super) async fn run(self) {
        loop {
            tokio::time::sleep(CHECK_INTERVAL).await;
            if self.disk_space.is_near_reserve()
                && let Ok(Err(_)) = tokio::time::timeout(COMPACTION_TIMEOUT, self.compact()).await
            {
                return;
            }
        }
    }

    async fn compact(&self) -> Result<(), ReadError> {
        let removable = raft_log_bytes(&self.data).saturating_sub(self.file_bytes);
        if removable == 0 {
            return Ok(());
        }

        // A snapshot must free more than it takes, and must fit: a node that cannot write it exits.
        let snapshot = SNAPSHOT_COPIES * self.replica.read(|state| state.memory_usage(None).total());
        let fits = self.disk_space.disk().space().is_ok_and(|space| space.free > snapshot);
        let status = self.group.status();
        if fits && removable > snapshot && status.snapshot.unwrap_or(0) < status.applied {
            self.group.trigger_snapshot().await?;
        }

        let status = self.group.status();
        if let Some(covered) = status.snapshot.filter(|_| status.purged < status.snapshot) {
            self.group.purge(covered).await?;
            tracing::info!(index = covered, "disk space is low: compacted the Raft log");
        }
        Ok(())
    }
}
