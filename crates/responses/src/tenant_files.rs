//! The import of a tenant, and the end of its pause.

use escapement_service::admin::shards::ImportView;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::secrets::Undecryptable;

/// The state of an import after a step.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct TenantImport {
    /// Identifies this import. Send it with each following step.
    pub epoch: u64,
    /// Whether this was the last step, so that the tenant now exists.
    pub complete: bool,
    /// After the last step, the secrets, notifications and hooks that the node's master keys cannot decrypt.
    pub undecryptable: Vec<Undecryptable>,
    /// After the last step without `again`, the work that will not run by itself, for up to 1,000 tasks.
    #[serde(default)]
    pub left_out: Vec<LeftOutWork>,
}

/// The work of an imported task that the original may have done since the export.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct LeftOutWork {
    /// The task's name.
    pub task: String,
    /// Its occurrences from this time until the import are recorded as missed.
    pub missed_since: Option<String>,
    /// The number of its timers that are recorded as skipped.
    pub timers: usize,
    /// The number of its executions and steps that have ended as lost.
    pub executions: usize,
}

impl From<ImportView> for TenantImport {
    fn from(ImportView { epoch, is_complete, undecryptable, left_out }: ImportView) -> Self {
        let left_out = left_out.into_iter().map(|(task, work)| LeftOutWork {
            task,
            missed_since: work.first_occurrence.map(|at| at.to_string()),
            timers: work.timers,
            executions: work.executions,
        });
        Self {
            epoch,
            complete: is_complete,
            undecryptable: undecryptable.into_iter().map(Into::into).collect(),
            left_out: left_out.collect(),
        }
    }
}

/// A tenant that is not paused any more.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct ResumedTenant {
    /// The tenant's name.
    pub name: String,
    /// Whether it was paused. If not, the request changed nothing.
    pub was_paused: bool,
}
