//! Starts a task manually, with values for its parameters.

use std::sync::Arc;

use escapement_actors::intent::Intent;
use escapement_boxed::boxed;
use escapement_documents::tasks::{bulk_run_values, run_values};
use escapement_domain::codec::Since;
use escapement_domain::command::Request;
use escapement_domain::execution::state::Occurrence;
use escapement_domain::identifier::{ExecutionId, TaskId};
use escapement_domain::replica::backlog::job_occurrence;
use escapement_domain::response::Accepted;
use escapement_domain::task::sealed::Sealed;
use escapement_domain::workflow::WorkflowRequest;
use escapement_formats::json::{Node, ValidationError};

use super::TaskService;
use crate::caller::{Caller, Consistency};
use crate::error::ServiceError;
use crate::offloading::are_slow_values;
use crate::read_models::ExecutionRow;

impl<'a> TaskService<'a> {
    /// As [`TaskService::run_task`]. `body` is the request, such as `{"parameters": {"database": "crm"}}`.
    ///
    /// # Errors
    /// [`ServiceError::Invalid`] if a value is missing, unknown or rejected by its schema.
    #[boxed('a)]
    pub async fn run_task_with(
        self,
        caller: &Caller,
        id: TaskId,
        body: Option<Node<'_>>,
    ) -> Result<Arc<ExecutionRow>, ServiceError> {
        let mut checked = self.check_run(caller, id, body).await;
        // This node may not have applied the change that declared a parameter yet.
        if matches!(checked, Err(ServiceError::Invalid { .. }))
            && caller.consistency == Consistency::Linearizable
        {
            self.barrier().await?;
            checked = self.check_run(caller, id, body).await;
        }
        let request = match checked? {
            None => Request::RunTask { task: id },
            Some(values) => {
                let parameters = Sealed::in_clear(values.into_bytes());
                Request::Workflow(WorkflowRequest::Run { task: id, parameters }, Since)
            }
        };
        let committed = self.execute(caller, Intent::OfTask(id, request)).await?;
        let Accepted::Execution { execution, .. } = committed.accepted else {
            return Err(ServiceError::internal("unexpected response to a run command"));
        };
        self.recorded_execution(caller, committed.index, execution).await
    }

    /// Starts all jobs of a request or none, and returns their executions in order. `body` is such as
    /// `{"runs": [{"parameters": {"to": "ann"}}]}`.
    ///
    /// # Errors
    /// [`ServiceError::Invalid`] if a value is invalid, or if the task does not take jobs.
    #[boxed('a)]
    pub async fn run_task_many(
        self,
        caller: &Caller,
        id: TaskId,
        body: Node<'_>,
    ) -> Result<Vec<ExecutionId>, ServiceError> {
        self.barrier().await?;
        let task = self.require_task(caller, id).await?;
        caller.may_start_task(&task)?;
        if !task.takes_jobs() || task.is_metered() {
            let detail = match task.takes_jobs() {
                true => "the task's definition is too large for a bulk start: start its jobs singly",
                false => "a bulk start needs a task with `overlap: allow` and without steps",
            };
            return Err(ServiceError::Invalid {
                faults: vec![ValidationError { pointer: String::new(), detail: detail.into() }],
            });
        }
        let declared = task.definition.open_definition()?.parameters;
        let values = self.validate(caller, body, true, move |body| bulk_run_values(&declared, body)).await;
        // As in a single start, the history must name the requester of a runner's executions.
        let empty = caller.may_operate_task(&task).is_err().then(|| "{}".to_owned());
        let sealed = |values: Option<String>| Some(Sealed::in_clear(values.or(empty.clone())?.into_bytes()));
        let parameters: Vec<_> =
            values.map_err(|faults| ServiceError::Invalid { faults })?.into_iter().map(sealed).collect();
        let count = parameters.len();
        let request =
            Request::Workflow(WorkflowRequest::RunMany { task: id, parameters, since: Since }, Since);
        let committed = self.execute(caller, Intent::OfTask(id, request)).await?;
        let unexpected = || ServiceError::internal("unexpected response to a run command");
        let Accepted::Execution { execution, .. } = committed.accepted else { return Err(unexpected()) };
        // The response may be that of an earlier command with the same idempotency key.
        let first = self.recorded_execution(caller, committed.index, execution).await?;
        let Occurrence::Manual(command) = first.occurrence else { return Err(unexpected()) };
        Ok((0..count)
            .map(|it| ExecutionId::of(id, job_occurrence(command, it), first.scheduled_at))
            .collect())
    }

    async fn check_run(
        self,
        caller: &Caller,
        id: TaskId,
        body: Option<Node<'_>>,
    ) -> Result<Option<String>, ServiceError> {
        let task = self.require_task(caller, id).await?;
        caller.may_start_task(&task)?;
        let definition = task.rules.has_parameters.then(|| task.definition.open_definition()).transpose()?;
        let parameters = definition.map(|definition| definition.parameters).unwrap_or_default();
        let values = match body {
            None => run_values(&parameters, None),
            Some(body) => {
                let is_slow = are_slow_values(&parameters, body);
                self.validate(caller, body, is_slow, move |body| run_values(&parameters, Some(body))).await
            }
        };
        let values = values.map_err(|faults| ServiceError::Invalid { faults })?;
        // The history names the requester of an execution that has values, and a runner may retry only their own.
        Ok(values.or_else(|| caller.may_operate_task(&task).is_err().then(|| "{}".into())))
    }
}
