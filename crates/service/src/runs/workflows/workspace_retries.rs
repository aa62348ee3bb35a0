//! What the retry of a workflow keeps of its workspace.

use std::sync::Arc;

use escapement_base::codec::Since;
use escapement_domain::executions::state::{Occurrence, Status};
use escapement_domain::workflows::{KeptStep, Plan};

use super::WorkflowService;
use super::steps::WorkflowStep;
use crate::context::error::ServiceError;
use crate::context::read_models::ExecutionRow;

impl WorkflowService<'_> {
    /// The set-up of a workspace, with the host and the result of its last success in any round.
    pub(super) fn recalled_set_up(
        self,
        run: &ExecutionRow,
        step: &WorkflowStep,
    ) -> Result<KeptStep, ServiceError> {
        let row = self.last_set_up(run, run.attempt)?;
        Ok(KeptStep {
            step: 0,
            status: step.status,
            items: None,
            succeeded: Vec::new(),
            results: Vec::from_iter(row.as_ref().and_then(|row| Some((0, row.result.clone()?)))),
            hosts: Vec::from_iter(row.as_ref().and_then(|row| row.host()).map(Arc::from)),
            calls: Vec::new(),
            retry_items: Vec::new(),
            matrix: None,
            skip_cause: None,
        })
    }

    /// The last set-up that has succeeded up to a round. `row` is the run, or one of its steps.
    pub(crate) fn last_set_up(
        self,
        row: &ExecutionRow,
        round: u32,
    ) -> Result<Option<Arc<ExecutionRow>>, ServiceError> {
        let run = if row.id.is_step() { row.run() } else { row.id };
        for round in (1..=round).rev() {
            let occurrence = Occurrence::Step { run, round, step: 0, item: None, since: Since };
            let id = occurrence.execution_id(row.task, row.scheduled_at);
            let found = self.deps.read_models.execution(row.tenant, id)?;
            if let Some(found) = found.filter(|found| found.status == Status::Succeeded) {
                return Ok(Some(found));
            }
        }
        Ok(None)
    }
}

/// Refuses a retry that could only turn a success into a failure.
pub(super) fn check_workspace(
    run: &ExecutionRow,
    plan: &Plan,
    kept: &[KeptStep],
) -> Result<(), ServiceError> {
    let needs_directory = (0..).zip(&plan.steps).any(|(position, planned)| {
        planned.step.shares_workspace() && kept.iter().all(|it| it.step != position)
    });
    if run.status == Status::Succeeded && needs_directory && plan.keeps_workspace(kept) {
        let reason = "the run has succeeded, so its workspace was removed with the files of the earlier steps. \
                      `--from workspace` repeats all steps with the same commit";
        return Err(ServiceError::Unprepared { reason: reason.into() });
    }
    Ok(())
}
