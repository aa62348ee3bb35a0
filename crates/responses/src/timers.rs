//! Timers in responses.

use escapement_base::identifier::TaskId;
use escapement_domain::timers;
use escapement_formats::json;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use utoipa::ToSchema;

/// A pending timer.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct Timer {
    /// The id of its task.
    pub task_id: String,
    /// Its key.
    pub key: String,
    /// When it fires.
    pub at: String,
    /// When the first of the pending timers that it replaced was set, or else when it was. `max_delay` counts from here.
    pub(crate) first_set_at: String,
    /// Who set it.
    pub set_by: String,
    /// The given values of the task's parameters, without defaults. Null if none was given.
    #[schema(value_type = Option<Object>)]
    pub parameters: Option<Box<RawValue>>,
    /// The id that its execution will have, unless it is replaced or cancelled.
    pub execution_id: String,
}

impl Timer {
    /// The response for a timer of a task.
    #[must_use]
    pub fn of(task: TaskId, timer: &timers::Timer) -> Self {
        Self {
            task_id: task.to_string(),
            key: timer.key().to_owned(),
            at: timer.id().at.to_string(),
            first_set_at: timer.first_set_at().to_string(),
            set_by: timer.set_by().to_owned(),
            parameters: timer.parameters().and_then(json::raw),
            execution_id: timer.id().execution(task).to_string(),
        }
    }
}

/// The result of setting many timers.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct TimersSet {
    /// Timers whose key was not pending.
    pub created: usize,
    /// Timers that replaced a pending one.
    pub replaced: usize,
}
