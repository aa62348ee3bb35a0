//! A run of a workflow or chain with its steps.

use std::collections::BTreeMap;

use escapement_formats::string_enum;
use escapement_service::context::scope::ScopedNames;
use escapement_service::runs::workflows::host_grid::HostGrid;
use escapement_service::runs::workflows::runs;
use escapement_service::runs::workflows::runs::{RunView, StepView};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::steps::{MatrixProgress, host_reason};
use crate::OpenEnum;
use crate::executions::Status;

/// A run of a workflow or chain: a root execution and all executions that follow from it.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct Run {
    /// The run's id: the `run_id` of all its executions, and the id of the first.
    #[schema(format = "uuid")]
    pub id: String,
    /// The task that started the run.
    #[schema(format = "uuid")]
    pub task_id: String,
    /// `running` while any execution is unfinished; then `failed` if a step failed permanently, otherwise
    /// `cancelled` if a step or the whole run was cancelled, otherwise `succeeded`. `skipped` if the first
    /// execution was skipped.
    #[schema(value_type = RunStatus)]
    pub status: OpenEnum<RunStatus>,
    /// When its first execution was queued.
    #[schema(required = true)]
    pub started_at: Option<String>,
    /// When its last execution ended; null while it runs.
    #[schema(required = true)]
    pub finished_at: Option<String>,
    /// The steps of its workflow, then the tasks of its chain, each in dependency order and including those
    /// that were not reached.
    pub steps: Vec<Step>,
    /// For an unsuccessful run: a `finally` step that has run, and may have removed what a retry needs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cleaned_up_by: Option<String>,
    /// With `cleaned_up_by`: the `from` of a retry that also repeats the steps that succeeded before the failure.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retry_from: Option<String>,
    /// The columns of `host_grid`: the steps that have an item for each host.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub host_steps: Vec<String>,
    /// All hosts that the run has reached, grouped by their statuses. Unsuccessful hosts come first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schema(inline)]
    pub host_grid: Vec<HostGridRow>,
    /// For a run that is unsuccessful or being retried: a later run whose work a retry may undo.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub later_run_id: Option<String>,
    /// With `later_run_id`: a sentence that names that run, and the step that it has passed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub later_run: Option<String>,
}

/// The hosts of a run that have the same status in every step.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct HostGridRow {
    /// Their names.
    pub hosts: Vec<String>,
    /// For each of `host_steps`, the status of their executions; `none` if they have none.
    pub statuses: Vec<String>,
    /// Why they failed, were skipped or cancelled, or are unreachable.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
}

impl HostGridRow {
    /// The status of a step that has not reached a host, or does not select it.
    pub const NO_STATUS: &'static str = "none";
}

impl Run {
    /// Adds `host_steps` and `host_grid`.
    pub fn add_host_grid(&mut self, grid: &HostGrid<'_>, names: ScopedNames<'_>) {
        self.host_steps = grid.steps.iter().map(|step| step.name.to_string()).collect();

        let rows = &mut self.host_grid;
        let mut positions = BTreeMap::new();
        for host in &grid.hosts {
            let statuses =
                host.cells.iter().map(|cell| cell.map_or(HostGridRow::NO_STATUS, |row| row.status.name()));
            let statuses: Vec<String> = statuses.map(str::to_owned).collect();
            let reason = host.cause.and_then(|row| match &row.error {
                Some(error) if row.status.is_failure() => {
                    names.error(error).lines().next().map(str::to_owned)
                }
                _ => host_reason(row),
            });
            let position = *positions.entry(format!("{statuses:?} {reason:?}")).or_insert(rows.len());
            if position == rows.len() {
                rows.push(HostGridRow { hosts: Vec::new(), statuses, reason });
            }
            rows[position].hosts.push(host.name.to_string());
        }
    }
}

/// One step of a workflow, or one task of a chain.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct Step {
    /// The step's name; null for a task of a chain.
    #[schema(required = true)]
    pub name: Option<String>,
    /// The names of the steps that it needs.
    pub needs: Vec<String>,
    /// The items of its matrix; null if it has none, or until they are determined.
    #[schema(required = true)]
    pub matrix: Option<MatrixProgress>,
    /// Why its last attempt failed.
    #[schema(required = true)]
    pub error: Option<String>,
    /// The task.
    #[schema(format = "uuid")]
    pub task_id: String,
    /// The task's name, or `TASK/STEP` for a step of a workflow; null if the task was deleted.
    #[schema(required = true)]
    pub task_name: Option<String>,
    /// Its last execution in the run; null if it was not reached, and for a matrix.
    #[schema(required = true, format = "uuid")]
    pub execution_id: Option<String>,
    /// The execution that it has called, if it is a call.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub called_execution_id: Option<String>,
    /// Its status; null if it was not reached.
    #[schema(required = true, value_type = Option<Status>)]
    pub status: Option<OpenEnum<Status>>,
    /// Why it was skipped, cancelled, lost or abandoned.
    #[schema(required = true)]
    pub reason: Option<String>,
    /// When it was queued.
    #[schema(required = true)]
    pub started_at: Option<String>,
    /// The end time.
    #[schema(required = true)]
    pub finished_at: Option<String>,
    /// The tasks of the chain that it waits for.
    pub after: Vec<String>,
}

string_enum! {
    /// The status of a run.
    #[derive(Debug, Serialize, ToSchema)]
    #[schema(as = RunStanding)]
    pub enum RunStatus {
        /// A step is unfinished.
        Running = "running",
        /// No step failed or was cancelled.
        Succeeded = "succeeded",
        /// A step failed permanently.
        Failed = "failed",
        /// The run or one of its steps was cancelled.
        Cancelled = "cancelled",
        /// The first execution was skipped.
        Skipped = "skipped",
    }
}

impl Run {
    pub(super) fn of_chain(run: &RunView, names: ScopedNames<'_>) -> Self {
        Self {
            id: run.id.to_string(),
            task_id: run.task.to_string(),
            status: RunStatus::from(run.status).into(),
            started_at: run.started_at.map(|instant| instant.to_string()),
            finished_at: run.finished_at.map(|instant| instant.to_string()),
            steps: run.steps.iter().map(|step| Step::of_chain(step, names)).collect(),
            cleaned_up_by: None,
            retry_from: None,
            host_steps: Vec::new(),
            host_grid: Vec::new(),
            later_run_id: None,
            later_run: None,
        }
    }
}

impl Step {
    fn of_chain(step: &StepView, names: ScopedNames<'_>) -> Self {
        let row = step.row.as_deref();
        Self {
            name: None,
            needs: Vec::new(),
            matrix: None,
            error: row.and_then(|row| Some(names.error(row.error.as_ref()?))),
            task_id: step.task.to_string(),
            task_name: step.name.clone(),
            execution_id: row.map(|row| row.id.to_string()),
            called_execution_id: None,
            status: row.map(|row| Status::from(row.status).into()),
            reason: row.and_then(|row| Some(row.reason.as_ref()?.explanation().into_owned())),
            started_at: row.and_then(|row| Some(row.fired_at?.to_string())),
            finished_at: row.and_then(|row| Some(row.finished_at?.to_string())),
            after: step.after.iter().map(ToString::to_string).collect(),
        }
    }
}

impl From<runs::RunStatus> for RunStatus {
    fn from(status: runs::RunStatus) -> Self {
        match status {
            runs::RunStatus::Running => Self::Running,
            runs::RunStatus::Succeeded => Self::Succeeded,
            runs::RunStatus::Failed => Self::Failed,
            runs::RunStatus::Cancelled => Self::Cancelled,
            runs::RunStatus::Skipped => Self::Skipped,
        }
    }
}
