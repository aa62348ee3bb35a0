//! External events.

use escapement_service::runs::workflows::publications::Published as View;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// An event that was written to the log.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct Published {
    /// The event's id.
    #[schema(format = "uuid")]
    pub id: String,
    /// The event name.
    pub name: String,
    /// When it was published.
    pub at: String,
    /// The number of tasks matched so far. Each has started, failed or skipped an execution.
    pub matched: u32,
    /// The first 20 executions started so far.
    pub executions: Vec<String>,
    /// Whether the event was matched against every listening task. If not, the rest follows without another
    /// request.
    pub complete: bool,
    /// The tasks whose filter could not be evaluated. Each has a failed execution. With `skipped`, it lists at most 20.
    #[serde(default)]
    #[schema(required = true)]
    pub failed: Vec<UnstartedTask>,
    /// The tasks that have skipped the event, for example because they are paused.
    #[serde(default)]
    #[schema(required = true)]
    pub skipped: Vec<UnstartedTask>,
}

/// A task that an event has reached, but not started.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct UnstartedTask {
    /// The task's id.
    #[schema(format = "uuid")]
    pub task_id: String,
    /// The task's name; null if the publisher may not read the task.
    #[schema(required = true)]
    pub task_name: Option<String>,
    /// The execution that records the failure or the skip.
    #[schema(format = "uuid")]
    pub execution_id: String,
    /// Why it did not start.
    pub reason: String,
}

impl From<escapement_service::runs::workflows::publications::UnstartedTask> for UnstartedTask {
    fn from(view: escapement_service::runs::workflows::publications::UnstartedTask) -> Self {
        Self {
            task_id: view.task.to_string(),
            task_name: view.name,
            execution_id: view.execution.to_string(),
            reason: view.reason,
        }
    }
}

impl Published {
    /// Converts the result of publishing the event `name`.
    pub fn of(name: &str, view: View) -> Self {
        Self {
            id: view.id.to_string(),
            name: name.to_owned(),
            at: view.at.to_string(),
            matched: view.met,
            executions: view.executions.iter().map(ToString::to_string).collect(),
            complete: view.complete,
            failed: view.failed.into_iter().map(Into::into).collect(),
            skipped: view.skipped.into_iter().map(Into::into).collect(),
        }
    }
}
