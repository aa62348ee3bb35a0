//! Response types for legal holds.

use escapement_service::insight::audit::legal_holds::LegalHoldView;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// A legal hold.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct LegalHold {
    /// The name, from the path.
    pub name: String,
    /// The task whose history is retained; null if the hold covers the whole tenant.
    #[schema(required = true, format = "uuid")]
    pub task_id: Option<String>,
    /// The task's name, if it still exists.
    #[schema(required = true)]
    pub task_name: Option<String>,
    /// A human-readable reason.
    pub reason: String,
    /// When the hold was placed.
    pub placed_at: String,
    /// Who placed the hold.
    pub placed_by: String,
}

impl From<LegalHoldView> for LegalHold {
    fn from(view: LegalHoldView) -> Self {
        let LegalHoldView { name, placed, task_name } = view;
        Self {
            name: name.to_string(),
            task_id: placed.hold.task.map(|task| task.to_string()),
            task_name,
            reason: placed.hold.reason.to_string(),
            placed_at: placed.placed_at.to_string(),
            placed_by: placed.placed_by.to_string(),
        }
    }
}
