//! Finds out whether `finally` steps may have removed what a retry needs.
//!
//! A retry keeps the steps that succeeded. If one of them started a database that a `finally` step has stopped, only a retry
//! from that step can succeed.

use escapement_boxed::boxed;
use escapement_domain::executions::state::Status;
use escapement_domain::workflows::{Plan, Workspace};

use super::WorkflowService;
use super::steps::{WorkflowStep, WorkflowView};
use crate::context::caller::Caller;

/// A `finally` step that has run, and where a retry would have to begin to make up for it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CleanUp {
    /// The `finally` step, after those that called it, as in `test/stop`.
    pub step: String,
    /// The first step that succeeded before those that a retry repeats, or the call in which that happened.
    pub retry_from: String,
}

impl<'a> WorkflowService<'a> {
    /// The clean-up that a plain retry of a run would not make up for. It is only advice, so a run that cannot be read has none.
    #[boxed('a)]
    pub async fn clean_up_of(self, caller: &Caller, run: &WorkflowView) -> Option<CleanUp> {
        if !run.row.status.is_failure() && run.row.status != Status::Cancelled {
            return None;
        }
        // That error names the step to retry from.
        if run.row.error.as_ref().is_some_and(|error| error.contains(Workspace::LOST)) {
            return None;
        }
        let plan = self.plan_of(&run.row).await.ok()??;
        if let Some(own) = own_clean_up(&plan, run) {
            return Some(own);
        }

        // A retry continues a call, and so keeps the steps that succeeded there too.
        let (call, callee) = unfinished_steps(&plan, run).find_map(|step| {
            let mut unsuccessful = step.rows().filter(|row| row.status != Status::Succeeded);
            Some((step, unsuccessful.find_map(|row| row.callee())?))
        })?;
        let called = self.workflow_run(caller, callee).await.ok()??;
        let inner = self.clean_up_of(caller, &called).await?;
        Some(CleanUp { step: format!("{}/{}", call.name, inner.step), retry_from: call.name.to_string() })
    }
}

/// The steps other than `finally` that kept a run from succeeding.
fn unfinished_steps<'a>(plan: &'a Plan, run: &'a WorkflowView) -> impl Iterator<Item = &'a WorkflowStep> {
    let steps = plan.steps.iter().zip(&run.steps).filter(|(planned, step)| {
        let has_failed = step.status.is_some_and(Status::is_failure) && !planned.step.options.allows_failure;
        !planned.step.is_finally
            && (has_failed || step.status == Some(Status::Cancelled) || step.was_stopped())
    });
    steps.map(|(_, step)| step)
}

fn own_clean_up(plan: &Plan, run: &WorkflowView) -> Option<CleanUp> {
    let steps = || plan.steps.iter().zip(&run.steps);
    let (_, last) = steps().find(|(planned, step)| {
        planned.step.is_finally && step.status.is_some_and(|status| status != Status::Skipped)
    })?;

    let repeated: Vec<_> =
        unfinished_steps(plan, run).map(|it| &plan.steps[usize::from(it.position)]).collect();
    // An approval prepares nothing, and a rollout's failed host starts over by itself.
    let (_, first) = steps().find(|(planned, step)| {
        step.status == Some(Status::Succeeded)
            && !planned.is_by_host()
            && planned.step.approval().is_none()
            && !planned.is_set_up()
            && repeated.iter().any(|later| later.ancestors.contains(&usize::from(step.position)))
    })?;
    Some(CleanUp { step: last.name.to_string(), retry_from: first.name.to_string() })
}
