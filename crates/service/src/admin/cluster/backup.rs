//! Backups of the whole cluster, which any node can serve.

use std::time::Duration;

use escapement_audit::backup::{Contents, Events};
use escapement_boxed::boxed;
use escapement_domain::tenants::activity::ActivityKind;
use escapement_security::Permission;

use super::ClusterService;
use crate::context::caller::Caller;
use crate::context::error::ServiceError;
use crate::context::read_models::{EventQuery, HistoryError, ReadModels};
use crate::runs::attempt_files::{files_for_backup, uploads_for_backup};

/// Records read per batch while a backup is written.
const RECORDS_PER_BATCH: usize = 4_096;
/// How often, and at which interval, a backup reads a damaged file again, which is usually repaired by then.
const REPAIR_POLLS: u32 = 20;
const REPAIR_INTERVAL: Duration = Duration::from_millis(250);

/// Returns a reader of this node's events for a backup.
pub fn events_of(read_models: ReadModels) -> Events {
    Box::new(move |tenant, after| {
        let query = EventQuery { after, limit: RECORDS_PER_BATCH, from: None, to: None };
        let mut page = read_models.events(tenant, &query);
        for _ in 0..REPAIR_POLLS {
            if page.is_ok() || read_models.damage().is_none() {
                break;
            }
            // Backups are written on a thread of their own.
            std::thread::sleep(REPAIR_INTERVAL);
            page = read_models.events(tenant, &query);
        }
        page.map(|page| page.records).map_err(|error| read_models.damage().unwrap_or(error).to_string())
    })
}

impl<'a> ClusterService<'a> {
    /// Captures the contents of a backup: the current state and the events that led to it. The caller writes
    /// them on a separate thread. With `has_files`, they include the output and artifacts of attempts.
    ///
    /// # Errors
    /// [`ServiceError`]; [`HistoryError::Incomplete`] if the request must go to another node.
    #[boxed('a)]
    pub async fn backup(self, caller: &Caller, has_files: bool) -> Result<Contents, ServiceError> {
        caller.may(Permission::ManageCluster)?;
        if !self.deps.read_models.complete() {
            return Err(HistoryError::Incomplete.into());
        }
        if let Some(damage) = self.deps.read_models.damage() {
            return Err(damage.into());
        }
        self.await_readable(caller.consistency).await?;
        let events = events_of(self.deps.read_models.clone());
        let hold = self.deps.read_models.hold();
        let contents = Contents::freeze(&self.deps.name, self.now(), &self.deps.replica, events, hold)
            .encrypted(&self.deps.vault, self.entropy())
            .with_uploads(uploads_for_backup((*self).clone()));
        let log_index = contents.manifest().log_index;
        self.await_folded(log_index).await?;
        tracing::info!(log_index, by = caller.principal.subject, "backup started");
        self.note_cluster_activity(caller, ActivityKind::BackupTaken { log_index });
        Ok(if has_files { contents.with_files(files_for_backup((*self).clone())) } else { contents })
    }
}

#[cfg(test)]
mod tests;
