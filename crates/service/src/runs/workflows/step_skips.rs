//! Lets a run go on without a step that has failed, or that waits.

use escapement_actors::intent::Intent;
use escapement_base::codec::Since;
use escapement_base::identifier::ExecutionId;
use escapement_base::limits::NAME_BYTES_MAX;
use escapement_boxed::boxed;
use escapement_domain::encoding::capability::Capability;
use escapement_domain::executions::state::Status;
use escapement_domain::messages::command::{Reopening, Request};
use escapement_domain::messages::response::Rejection;
use escapement_domain::starts::REASON_BYTES_MAX;
use escapement_domain::workflows::{SkipCause, SkipRefusal, StepEnd, StepSkip};
use escapement_formats::json::{Field, read, request_body, shown, suggestion};
use utoipa::ToSchema;

use super::WorkflowService;
use super::steps::{WholeRun, WorkflowStep};
use crate::context::caller::{Caller, Consistency};
use crate::context::error::ServiceError;
use crate::context::read_models::ExecutionRow;

request_body! {
    /// The step without which a run goes on.
    #[derive(Debug, ToSchema)]
    #[schema(as = StepSkip)]
    pub struct StepSkipBody("a skip of a step") {
        /// The step's name.
        step: String = required(read::line(NAME_BYTES_MAX)),
        /// Why it is skipped. It is recorded, and shown with the step and in the ledger.
        #[schema(max_length = 1024)]
        reason: String = required(read::line(REASON_BYTES_MAX)),
        /// Whether an ended run goes on although its occurrence is done, resolved or under way. Default: false.
        again: Option<bool> = optional(Field::boolean),
    }
}

fn invalid_step(detail: String) -> ServiceError {
    ServiceError::invalid("/step", detail)
}

/// The end of a step that a retry recalls with this status.
pub(super) fn recalled_end(run: &ExecutionRow, step: &WorkflowStep, status: Status) -> StepEnd {
    let is_by_operator = run.workflow.as_ref().is_some_and(|it| it.skip_of(step.position).is_some());
    let skip_cause = if status != Status::Skipped {
        None
    } else if is_by_operator {
        Some(SkipCause::Operator)
    } else {
        step.row.as_ref().and_then(|row| SkipCause::of(row.skip_reason()?))
    };
    StepEnd { status, skip_cause }
}

impl<'a> WorkflowService<'a> {
    /// Skips a step that waits, polls or retries. In a run that has ended, skips a step that failed, and retries the rest.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn skip_step(
        self,
        caller: &Caller,
        id: ExecutionId,
        name: &str,
        reason: &str,
    ) -> Result<WholeRun, ServiceError> {
        let as_of = self.await_history(Consistency::Linearizable).await?;
        let run = self.row_of_run(caller, id)?;
        // A runner may retry their own runs, but not leave out their work.
        caller.may_operate_task(self.find_task(caller.tenant(), run.task).as_ref())?;
        self.require(Capability::StepSkips, "skipping steps").await?;

        if run.workflow.is_none() {
            return Err(invalid_step("only a run of a workflow that has started has steps to skip".into()));
        }
        let plan = self.plan_of(&run).await?;
        let steps = self.steps_of(caller, &run, plan.as_deref()).await?;
        let Some(step) = steps.iter().find(|step| *step.name == *name) else {
            let names = Vec::from_iter(steps.iter().map(|step| &*step.name));
            let advice = suggestion(name, &names);
            return Err(invalid_step(format!("`{}` is not a step of this run; {advice}", shown(name))));
        };
        let skip = Box::new(StepSkip { step: step.position, name: step.name.clone(), reason: reason.into() });

        if run.status.is_final() {
            let prepared = self.skipping_reopening(caller, &run, step, skip, as_of).await;
            self.reopen(caller, &run, prepared, as_of).await?;
        } else {
            let request = Request::SkipStep { run: id, skip, since: Since };
            let committed = self.execute(caller, Intent::Shared(request)).await?;
            self.await_folded(committed.index).await?;
        }
        self.changed_run(caller, id).await
    }

    /// An ordinary retry has what the steps after a failed one need. The state machine then keeps that step as skipped.
    async fn skipping_reopening(
        self,
        caller: &Caller,
        run: &ExecutionRow,
        step: &WorkflowStep,
        skip: Box<StepSkip>,
        as_of: u64,
    ) -> Result<Reopening, ServiceError> {
        // A retry recalls a step that a cancellation has prevented like one that it has interrupted.
        let is_unsuccessful = step.status.is_some_and(|it| it.is_failure() || it == Status::Cancelled);
        if !is_unsuccessful || run.status == Status::Succeeded {
            let refusal = Rejection::Unskippable {
                step: step.name.clone(),
                refusal: SkipRefusal::NotFailed,
                since: Since,
            };
            return Err(refusal.into());
        }
        self.execution_service().refuse_repetition(caller, run)?;

        let mut reopening = self.workflow_reopening(caller, run, None, as_of).await?;
        reopening.workflow.as_mut().ok_or(ServiceError::NoSuchRun)?.skip = Some(skip);
        Ok(reopening)
    }
}
