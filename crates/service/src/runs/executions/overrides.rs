//! Overrides of enforced calendars, for retries and for executions that wait.

use std::sync::Arc;

use escapement_actors::intent::Intent;
use escapement_base::identifier::ExecutionId;
use escapement_boxed::boxed;
use escapement_domain::messages::command::Request;
use escapement_domain::starts::{REASON_BYTES_MAX, StartRequest};
use escapement_formats::json::{read, request_body};
use utoipa::ToSchema;

use super::ExecutionService;
use super::corrections::CORRECTION_FIELDS;
use crate::Service;
use crate::context::caller::Caller;
use crate::context::error::ServiceError;
use crate::context::read_models::ExecutionRow;

request_body! {
    /// The options of a retry.
    #[derive(Debug, ToSchema)]
    pub struct ExecutionRetry("a retry") ignoring CORRECTION_FIELDS {
        /// The reason for running despite enforced calendars. It requires the role `admin`, and is recorded.
        #[schema(max_length = 1024)]
        override_calendar: Option<String> = optional(read::line(REASON_BYTES_MAX)),
    }
}

request_body! {
    /// Why an execution runs despite enforced calendars.
    #[derive(Debug, ToSchema)]
    pub struct CalendarOverride("an override") {
        /// The reason, for the audit log.
        #[schema(max_length = 1024)]
        reason: String = required(read::line(REASON_BYTES_MAX)),
    }
}

impl Service {
    /// A copy for one request of this caller. With a reason, its retries of executions and runs override enforced calendars.
    ///
    /// # Errors
    /// [`ServiceError`] if the caller may not override calendars.
    pub fn overriding_calendars(&self, caller: &Caller, reason: Option<&str>) -> Result<Self, ServiceError> {
        if reason.is_some() {
            caller.may_override_calendars()?;
        }
        Ok(Self { override_reason: reason.map(Into::into), ..self.clone() })
    }

    /// Adds the reason of this copy to a retry.
    pub(crate) fn with_override(&self, retry: Request) -> Request {
        match (retry, self.override_reason.clone()) {
            (Request::RetryExecution(reopening), Some(reason)) => {
                StartRequest::Retry { reopening, reason }.into()
            }
            (Request::RetryRun(run), Some(reason)) => StartRequest::RetryRun { run, reason }.into(),
            (retry, _) => retry,
        }
    }
}

impl<'a> ExecutionService<'a> {
    /// Lets an execution that has not begun run despite enforced calendars.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn override_calendars(
        self,
        caller: &Caller,
        id: ExecutionId,
        reason: &str,
    ) -> Result<Arc<ExecutionRow>, ServiceError> {
        caller.may_override_calendars()?;
        let task = self.open_task_to_operate(caller, id, false).await?;

        let request = StartRequest::Override { execution: id, reason: reason.into() };
        let committed = self.execute(caller, Intent::OfTask { task, request: request.into() }).await?;
        self.task_service().recorded_execution(caller, committed.index, id).await
    }
}
