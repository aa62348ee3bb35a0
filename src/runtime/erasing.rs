//! Erases this node's data of deleted tenants, including tenants that were deleted while it was down.
//!
//! Invariant: event contents are erased last, so once they are gone, everything is. Whatever cannot be
//! removed while the node runs is removed at its next start.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use escapement_actors::local_replica::LocalReplica;
use escapement_base::identifier::TenantId;
use escapement_domain::state::Deletion;
use escapement_history::projection::Projections;
use escapement_raft::Group;
use escapement_store::{erase_quarantine, mark_residual_data};

/// Interval between checks for deleted tenants.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Delay after a failed erasure.
const RETRY_DELAY: Duration = Duration::from_secs(30);

/// The stores that hold tenant data on a node.
pub(super) struct Eraser {
    pub(super) replica: Arc<LocalReplica>,
    pub(super) projections: Projections,
    pub(super) group: Group,
    /// The data directory.
    pub(super) data: PathBuf,
}

impl Eraser {
    /// Erases the data of deleted tenants for the lifetime of the node.
    pub(super) async fn run(self) {
        let mut done = BTreeMap::new();
        loop {
            tokio::time::sleep(CHECK_INTERVAL).await;
            let deletions = self.replica.read(|state| state.deletions().clone());
            for (tenant, deletion) in deletions {
                if done.get(&tenant) == Some(&deletion) {
                    continue;
                }
                match self.erase(tenant, deletion).await {
                    Ok(()) => drop(done.insert(tenant, deletion)),
                    Err(error) => {
                        tracing::warn!(
                            tenant = tenant.0,
                            error,
                            "cannot erase the data of a deleted tenant; will retry"
                        );
                        tokio::time::sleep(RETRY_DELAY).await;
                    }
                }
            }
        }
    }

    async fn erase(&self, tenant: TenantId, deletion: Deletion) -> Result<(), String> {
        let failed = |failure: &dyn std::fmt::Display| failure.to_string();
        if !self.projections.is_erased(tenant, deletion).await.map_err(|error| failed(&error))? {
            // Replaying the Raft log must not restore the erased data.
            self.group.trigger_snapshot().await.map_err(|error| failed(&error))?;
            self.group.purge(deletion.log_index).await.map_err(|error| failed(&error))?;
            mark_residual_data(&self.data).map_err(|error| failed(&error))?;
        }
        if self.projections.erase(tenant, deletion).await.map_err(|error| failed(&error))? {
            erase_quarantine(&self.data).map_err(|error| failed(&error))?;
            tracing::info!(tenant = tenant.0, "erased the data of a deleted tenant");
        }
        Ok(())
    }
}
