//! Dependencies by date: checking them, continuing without a success, reruns, and reading earlier successes.

mod continuing;
mod passing;
mod recalling;
mod reruns;
mod values;

use escapement_base::identifier::TaskId;
use escapement_domain::dependencies::rules::chains::tasks_document;
use escapement_domain::monitoring::ledger::Day;
use escapement_domain::state::ClusterState;
use escapement_domain::tasks::definition::Definition;
use escapement_domain::workflows::{Axis, Plan};

pub use self::passing::pass_waits_while_leading;
pub use self::recalling::recall_while_leading;
pub use self::reruns::{ListedRerun, RerunRequest};
use crate::context::error::ServiceError;
use crate::context::feature::feature_service;
use crate::context::read_models::ExecutionRow;

feature_service! {
    /// Joins and waits by date.
    DateService, date_service
}

/// Whether a join or a wait of the task `own` reads the result of a task.
fn reads_result(own: TaskId, definition: &Definition, task: TaskId) -> bool {
    let result = format!("/tasks/{task}/result");
    let steps = definition.action.steps();
    let axes = steps.iter().flat_map(|step| step.matrix.values());
    let mut pointers = (definition.inputs.values())
        .chain(definition.parameters.values().filter_map(|parameter| parameter.from.as_ref()))
        .chain(steps.iter().flat_map(|step| step.condition.keys()))
        .chain(axes.filter_map(|axis| if let Axis::From(pointer) = axis { Some(pointer) } else { None }));
    let is_awaited = |step: &escapement_domain::workflows::Step| {
        step.wait().and_then(|wait| wait.awaited_task(own)) == Some(task)
    };

    pointers.any(|pointer| pointer.starts_with(&result) || result.starts_with(pointer))
        || Plan::of(definition).steps.iter().any(|planned| planned.is_read && is_awaited(&planned.step))
}

impl DateService<'_> {
    /// The outcomes that the retry of a join gets for its date.
    ///
    /// # Errors
    /// [`ServiceError::Unprepared`] if one is missing, or if the parameters that the retry keeps came from an earlier one.
    pub(crate) fn outcomes_for_retry(
        self,
        row: &ExecutionRow,
        date: Day,
    ) -> Result<Option<String>, ServiceError> {
        let read = |state: &ClusterState| {
            let Some(after) = state.chains().graph().after(row.tenant, row.task) else { return Ok(None) };
            let outcome = |task: &TaskId| Some((*task, state.outcome_for_date(row.tenant, *task, date)?));
            let outcomes = after.tasks.iter().map(outcome).collect::<Option<Vec<_>>>();
            outcomes.map(|it| Some(tasks_document(it))).ok_or_else(|| ServiceError::Unprepared {
                reason: format!(
                    "cannot retry: not all of its predecessors have a success for {date} any more; use `task rerun --date {date}`"
                ),
            })
        };
        let Some(cause) = self.deps.replica.read(read)? else { return Ok(None) };

        let task = self.deps.replica.read(|state| state.task(row.tenant, row.task).cloned());
        let definition = task.map(|task| task.definition.open_definition()).transpose()?;
        if let Some(name) = definition.and_then(|it| values::outdated_parameter(row, &it, &cause)) {
            let reason = format!(
                "cannot retry: a predecessor has succeeded again for {date}, but a retry would keep the earlier value of `{name}`; \
                 use `task rerun --date {date}`"
            );
            return Err(ServiceError::Unprepared { reason });
        }
        Ok(Some(cause))
    }
}
