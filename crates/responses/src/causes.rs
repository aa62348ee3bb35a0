//! Why an execution or a run has failed.

use escapement_service::runs::executions::causes;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The hosts or items that one cause lists.
const PLACES_MAX: usize = 100;

/// Executions of one step that failed in the same way: with the same error, and a last line of output that differs only in
/// long numbers and in the host's name.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct FailureCause {
    /// One line that names the step, the hosts or items, and the error.
    pub summary: String,
    /// The step, after those that called it, as in `build/compile`. Null if the task has no steps.
    #[schema(required = true)]
    pub step: Option<String>,
    /// The number of executions.
    pub count: usize,
    /// Their hosts or matrix items, up to 100.
    pub places: Vec<String>,
    /// The first of them.
    #[schema(format = "uuid")]
    pub execution_id: String,
    /// Their error.
    pub error: String,
    /// The last lines of the first. Only the output of a run's first 100 failures is read.
    pub output: Vec<String>,
    /// Present and true if the step, or one that called it, has `allow_failure`. Such failures are listed last.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_allowed: bool,
    /// How the first attempt of that execution failed, if its error or its last line differs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub first_cause: Option<String>,
}

impl From<causes::FailureCause> for FailureCause {
    fn from(cause: causes::FailureCause) -> Self {
        Self {
            summary: cause.heading(),
            count: cause.rows.len(),
            places: cause.places.iter().take(PLACES_MAX).cloned().collect(),
            execution_id: cause.rows.first().map(|row| row.id.to_string()).unwrap_or_default(),
            step: Some(cause.step).filter(|step| !step.is_empty()),
            error: cause.error,
            output: cause.output,
            is_allowed: cause.is_allowed,
            first_cause: cause.first_cause,
        }
    }
}
