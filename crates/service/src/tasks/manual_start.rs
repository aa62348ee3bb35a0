//! Starts a task manually, with values for its parameters.

use std::sync::Arc;

use escapement_actors::intent::Intent;
use escapement_boxed::boxed;
use escapement_documents::tasks::run_values;
use escapement_domain::codec::Since;
use escapement_domain::command::Request;
use escapement_domain::identifier::TaskId;
use escapement_domain::response::Accepted;
use escapement_domain::task::sealed::Sealed;
use escapement_domain::workflow::WorkflowRequest;
use escapement_formats::json::Node;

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
