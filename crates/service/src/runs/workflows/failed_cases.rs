//! Retries that repeat only the test cases that failed. They are the retry items of each execution.

use escapement_base::codec;
use escapement_base::identifier::ExecutionId;
use escapement_boxed::boxed;
use escapement_domain::executions::state::Status;
use escapement_domain::messages::command::Reopening;
use escapement_domain::messages::response::Rejection;
use escapement_domain::workflows::KeptStep;

use super::WorkflowService;
use super::step_retries::check_size;
use super::steps::WholeRun;
use crate::context::caller::{Caller, Consistency};
use crate::context::error::ServiceError;
use crate::context::read_models::ExecutionRow;
use crate::runs::executions::causes::allows_failure;

fn refusal(cause: &str) -> ServiceError {
    ServiceError::Unprepared { reason: format!("cannot retry only the failed cases: {cause}") }
}

fn has_failed_cases(row: &ExecutionRow) -> bool {
    row.status != Status::Succeeded && row.retry_items.is_some()
}

impl<'a> WorkflowService<'a> {
    /// Whether a retry of a run could repeat only its failed cases.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn knows_failed_cases(self, run: &ExecutionRow) -> Result<bool, ServiceError> {
        let steps = self.read_step_rows(run.tenant, run.id).await?;
        let plan = self.plan_of(run).await?;
        let is_repeated = |row: &ExecutionRow| has_failed_cases(row) && !allows_failure(plan.as_deref(), row);
        Ok(has_failed_cases(run) || steps.iter().any(|row| is_repeated(row)))
    }

    /// As [`Self::retry_whole_run`], but executions whose failed test cases are known repeat only those.
    ///
    /// # Errors
    /// [`ServiceError`], also if no failed case is known.
    #[boxed('a)]
    pub async fn retry_failed_cases(
        self,
        caller: &Caller,
        id: ExecutionId,
        from: Option<&str>,
    ) -> Result<WholeRun, ServiceError> {
        let as_of = self.await_history(Consistency::Linearizable).await?;
        let run = self.row_of_run(caller, id)?;
        self.execution_service().may_control(caller, &run)?;
        let prepared = self.narrowed_reopening(caller, &run, from, as_of).await;
        self.reopen(
            caller,
            &run,
            prepared.and_then(|it| self.execution_service().refuse_repetition(caller, &run).map(|()| it)),
            as_of,
        )
        .await?;
        self.changed_run(caller, id).await
    }

    #[boxed('a)]
    async fn narrowed_reopening(
        self,
        caller: &Caller,
        run: &ExecutionRow,
        from: Option<&str>,
        as_of: u64,
    ) -> Result<Reopening, ServiceError> {
        match run.status {
            Status::Succeeded | Status::Skipped => return Err(Rejection::NothingToRetry.into()),
            status if !status.is_final() => return Err(Rejection::RunOpen.into()),
            _ => {}
        }
        let mut request = self.workflow_reopening(caller, run, None, as_of).await?;
        if !self.narrow(caller, &mut request, from.is_some()).await? {
            return Err(refusal(
                "no failed step has a list of them. A list needs a complete report, and at most 16 KiB of names; \
                 `escapement logs` says why there is none. Retry the whole run",
            ));
        }
        if let Some(name) = from {
            let narrowed = request.workflow.take().map(|workflow| workflow.steps).unwrap_or_default();
            request =
                self.workflow_reopening(caller, run, Some(self.step_named(run, name).await?), as_of).await?;
            let Some((workflow, row)) = request.workflow.as_mut().zip(run.workflow.as_ref()) else {
                return Ok(request);
            };
            // The steps that are missing would start over.
            let is_repeated = |step: &KeptStep| workflow.steps.iter().all(|kept| kept.step != step.step);
            let narrowed =
                narrowed.into_iter().filter(|step| !step.retry_items.is_empty() && is_repeated(step));
            let narrowed: Vec<_> =
                narrowed.map(|it| KeptStep { matrix: row.matrices.get(&it.step).copied(), ..it }).collect();
            if narrowed.is_empty()
                || narrowed.iter().any(|step| step.items.is_some() && step.matrix.is_none())
            {
                return Err(refusal(&format!("they are not known for a step from `{name}` on")));
            }
            workflow.steps.extend(narrowed);
        }
        check_size(codec::encode(&request).len())
            .map_err(|_| refusal("there are too many. Retry the whole run"))?;
        Ok(request)
    }

    /// Passes the retry items of a run's failed steps to their next executions. Returns whether there are any. Only a retry
    /// from a step repeats allowed failures.
    #[boxed('a)]
    async fn narrow(
        self,
        caller: &Caller,
        request: &mut Reopening,
        has_from: bool,
    ) -> Result<bool, ServiceError> {
        // An execution without steps keeps its items in any retry.
        let Some(workflow) = &mut request.workflow else { return Ok(request.retry_items.is_some()) };
        let run = self.find_execution(caller, request.execution)?;
        let (steps, mut has_items) = (self.steps_of(caller, &run, None).await?, false);
        let plan = if has_from { None } else { self.plan_of(&run).await? };
        for kept in workflow.steps.iter_mut().filter(|kept| kept.status != Some(Status::Succeeded)) {
            let step = steps.iter().filter(|step| step.position == kept.step);
            let rows = step.flat_map(|step| step.row.iter().map(|row| (&0, row)).chain(&step.items));
            let failed =
                rows.filter(|(_, row)| has_failed_cases(row) && !allows_failure(plan.as_deref(), row));
            kept.retry_items =
                failed.filter_map(|(item, row)| Some((*item, row.retry_items.clone()?))).collect();
            has_items |= !kept.retry_items.is_empty();
            for (_, call) in &mut kept.calls {
                has_items |= self.narrow(caller, call, false).await?;
            }
        }
        Ok(has_items)
    }
}
