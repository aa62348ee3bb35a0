//! Response types for atomic changes to several tasks.

use escapement_base::identifier::TaskId;
use escapement_service::tasks::apply::AppliedTasks;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The changes that were applied, or would be in a dry run.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct TaskChangesResult {
    /// The ids of the new tasks; those of a dry run are never used.
    pub created: Vec<String>,
    /// The ids of the tasks that were replaced.
    pub changed: Vec<String>,
    /// The ids of the tasks that were deleted.
    pub deleted: Vec<String>,
    /// Warnings about input that was accepted but is probably unintended.
    pub warnings: Vec<String>,
}

impl From<AppliedTasks> for TaskChangesResult {
    fn from(AppliedTasks { changed, warnings }: AppliedTasks) -> Self {
        let ids = |tasks: &[TaskId]| tasks.iter().map(ToString::to_string).collect::<Vec<_>>();
        Self {
            created: ids(&changed.created),
            changed: ids(&changed.updated),
            deleted: ids(&changed.deleted),
            warnings,
        }
    }
}
