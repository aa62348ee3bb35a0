//! Queries and operations on executions.

use std::sync::Arc;

use escapement_actors::intent::Intent;
use escapement_base::codec::Since;
use escapement_base::identifier::{ExecutionId, TaskId};
use escapement_boxed::boxed;
use escapement_domain::executions::state::Status;
use escapement_domain::hosts::AgentRequest;
use escapement_domain::hosts::instance::InstanceRequest;
use escapement_domain::messages::command::{Reopening, Request};
use escapement_domain::messages::event::SkipReason;
use escapement_domain::messages::response::Rejection;
use escapement_domain::placement::Condition;
use escapement_domain::starts::StartSource;
use escapement_security::Permission;

use super::ExecutionService;
use super::follow::{left_behind_notice, unreachable_notice};
use super::ping_output::ping_output;
use super::restricted_output::withheld_notice;
use crate::context::caller::{Caller, Consistency};
use crate::context::error::ServiceError;
use crate::context::read_models::{
    AttemptWorker, ExecutionPage, ExecutionQuery, ExecutionRow, HistoryError, OutputCursor, OutputLine,
    OutputQuery,
};
use crate::tasks::wait_reasons::waiting_for;

/// Counts of a tenant's executions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExecutionCounts {
    /// Counts by status.
    pub by_status: Vec<(Status, u64)>,
    /// Median lateness of the last hour's fires, in milliseconds.
    pub lateness_p50_ms: Option<u64>,
    /// 99th percentile of the same.
    pub lateness_p99_ms: Option<u64>,
    /// Workers that accept new work.
    pub workers: usize,
}

/// The live state of an open execution, which its history does not show.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OpenExecutionState {
    /// From 0 to 9.
    pub priority: u8,
    /// Why it is waiting; `None` if it is running.
    pub waiting_for: Option<String>,
    /// Whether it is the run of a workflow.
    pub is_workflow: bool,
}

/// Selects part of an execution's output.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub struct LogQuery {
    /// Only of this attempt.
    pub attempt: Option<u32>,
    /// The cursor returned with the previous page.
    pub after: Option<OutputCursor>,
    /// Maximum number of lines.
    pub limit: usize,
}

/// A page of an execution's output.
#[derive(Clone, Debug, Default)]
pub struct LogPage {
    /// The lines, in order.
    pub items: Vec<OutputLine>,
    /// The cursor for the next page; `None` if there is no more output yet.
    pub next: Option<OutputCursor>,
}

impl<'a> ExecutionService<'a> {
    /// Lists executions, newest first.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn executions(
        self,
        caller: &Caller,
        query: &ExecutionQuery,
    ) -> Result<ExecutionPage, ServiceError> {
        caller.may_on_some_tasks(Permission::Read)?;
        self.await_history(caller.consistency).await?;
        let Some(tenant) = self.tenant_number(caller.tenant()) else { return Ok(ExecutionPage::default()) };
        let mut query = *query;
        loop {
            let mut page = self.deps.read_models.executions(tenant, &query)?;
            page.items.retain(|row| self.reaches_task(caller, row.task));
            // Skip empty pages, so that a match is found however many rows before it are filtered out.
            if !page.items.is_empty() || page.next.is_none() {
                return Ok(page);
            }
            query.before = page.next;
            tokio::task::yield_now().await;
        }
    }

    /// Pages through a query until it has `wanted` executions.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn latest_executions(
        self,
        caller: &Caller,
        mut query: ExecutionQuery,
        wanted: usize,
    ) -> Result<Vec<Arc<ExecutionRow>>, ServiceError> {
        let mut rows = Vec::new();
        let mut caller = caller.clone();
        while rows.len() < wanted {
            let page = self.executions(&caller, &query).await?;
            rows.extend(page.items);
            let Some(next) = page.next else { break };
            query.before = Some(next);
            // The first page has already caught up with the leader.
            caller.consistency = Consistency::Local;
        }
        Ok(rows)
    }

    /// Whether retention has not yet removed an execution of the caller's tenant.
    #[must_use]
    pub fn is_retained(self, caller: &Caller, id: ExecutionId) -> bool {
        self.find_readable_execution(caller, id).is_ok()
    }

    /// Returns the live state of an execution; `None` if it has ended.
    #[must_use]
    pub fn standing(self, caller: &Caller, id: ExecutionId) -> Option<OpenExecutionState> {
        self.deps.replica.read(|state| {
            let open = state.execution(id)?;
            Some(OpenExecutionState {
                priority: open.priority,
                waiting_for: waiting_for(caller, open, state),
                is_workflow: open.rules.is_workflow() && !id.is_step(),
            })
        })
    }

    /// Returns an execution.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn execution(
        self,
        caller: &Caller,
        id: ExecutionId,
    ) -> Result<Arc<ExecutionRow>, ServiceError> {
        caller.may_on_some_tasks(Permission::Read)?;
        self.await_history(caller.consistency).await?;
        let row = self.find_readable_execution(caller, id)?;
        Ok(self.workflow_service().with_whole_item(&row).unwrap_or(row))
    }

    pub(crate) fn find_readable_execution(
        self,
        caller: &Caller,
        id: ExecutionId,
    ) -> Result<Arc<ExecutionRow>, ServiceError> {
        let row = self.find_execution(caller, id)?;
        self.require_readable(caller, row.task).map_err(|_| ServiceError::NoSuchExecution)?;
        Ok(row)
    }

    /// Reads the output of an execution's attempts, in order.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn execution_logs(
        self,
        caller: &Caller,
        id: ExecutionId,
        query: LogQuery,
    ) -> Result<LogPage, ServiceError> {
        let row = self.execution(caller, id).await?;
        let page = self.read_logs(caller, &row, query).await?;
        if !page.items.is_empty() {
            self.note_execution_read(caller, &row, false);
        }
        Ok(page)
    }

    /// As [`Self::execution_logs`], without a record of the read.
    pub(crate) async fn read_logs(
        self,
        caller: &Caller,
        row: &ExecutionRow,
        query: LogQuery,
    ) -> Result<LogPage, ServiceError> {
        let id = row.id;
        let begin = query
            .after
            .map_or(0, |after| if is_end_of_attempt(after) { after.attempt + 1 } else { after.attempt });
        let wanted = |number: u32| query.attempt.is_none_or(|only| only == number) && number >= begin;
        let mut page = LogPage::default();
        if self.is_output_withheld(caller, row).await? {
            let attempts = row.attempts.iter().filter(|attempt| wanted(attempt.number));
            page.items.extend(attempts.map(withheld_notice));
            return Ok(page);
        }
        for attempt in row.attempts.iter().filter(|attempt| wanted(attempt.number)) {
            let after = query.after.filter(|after| after.attempt == attempt.number);
            let limit = query.limit.saturating_sub(page.items.len());
            let read = match attempt.worker {
                // The output of a workflow is that of its steps.
                AttemptWorker::Cluster(_) => continue,
                AttemptWorker::Outside(_) if ping_output(row, attempt, after, 1).lines.is_empty() => {
                    continue;
                }
                AttemptWorker::Agent { stored_on: None, .. } => continue,
                _ if limit == 0 => {
                    // The next page begins with this attempt.
                    page.next = Some(end_of_attempt(attempt.number.saturating_sub(1)));
                    break;
                }
                AttemptWorker::Outside(_) => Ok(ping_output(row, attempt, after, limit)),
                AttemptWorker::Node(node)
                | AttemptWorker::OutsideWithOutput { stored_on: node, .. }
                | AttemptWorker::Agent { stored_on: Some(node), .. } => {
                    let output = OutputQuery { execution: id, attempt: attempt.number, node, after, limit };
                    self.attempt_file_service()
                        .read_output(row.tenant, attempt, output)
                        .await
                        .map(|found| found.page)
                }
            };
            match read {
                Ok(of_attempt) if of_attempt.lines.is_empty() && after.is_none() => {
                    page.items.extend(left_behind_notice(&self, row.tenant, attempt));
                    page.next = of_attempt.next;
                }
                Ok(of_attempt) => {
                    page.items.extend(of_attempt.lines);
                    page.next = of_attempt.next;
                }
                Err(HistoryError::Elsewhere) => {
                    page.items.push(unreachable_notice(&self, row.tenant, attempt))
                }
                Err(error) => return Err(error.into()),
            }
            if page.next.is_some() {
                break;
            }
        }
        Ok(page)
    }

    /// Requests cancellation of an execution.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn cancel_execution(
        self,
        caller: &Caller,
        id: ExecutionId,
    ) -> Result<Arc<ExecutionRow>, ServiceError> {
        let task = self.open_task_to_operate(caller, id, true).await?;
        self.cancel_with(
            caller,
            id,
            Intent::OfTask { task, request: Request::CancelExecution { execution: id } },
        )
        .await
    }

    /// Cancels an execution, and ends its attempts on hosts without waiting for them.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn abandon_execution(
        self,
        caller: &Caller,
        id: ExecutionId,
    ) -> Result<Arc<ExecutionRow>, ServiceError> {
        caller.may(Permission::ManageAgents)?;
        self.open_task_to_operate(caller, id, true).await?;
        let request = AgentRequest::Instance(InstanceRequest::Abandon(id), Since);
        self.cancel_with(caller, id, Intent::Shared(Request::Agent(request, Since))).await
    }

    async fn cancel_with(
        self,
        caller: &Caller,
        id: ExecutionId,
        intent: Intent,
    ) -> Result<Arc<ExecutionRow>, ServiceError> {
        match self.execute(caller, intent).await {
            Ok(committed) => self.task_service().recorded_execution(caller, committed.index, id).await,
            Err(ServiceError::NoSuchExecution) => {
                // It ended in the meantime.
                self.await_history(caller.consistency).await?;
                let status = self.find_execution(caller, id)?.status;
                Err(ServiceError::Rejected(Rejection::WrongStatus { status }))
            }
            Err(error) => Err(error),
        }
    }

    /// Gives an ended execution another attempt. If that is forced, a step that was skipped by its condition runs
    /// regardless, and so does an occurrence that was made up or resolved.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn retry_execution(
        self,
        caller: &Caller,
        id: ExecutionId,
        is_forced: bool,
    ) -> Result<Arc<ExecutionRow>, ServiceError> {
        let as_of = self.await_history(crate::Consistency::Linearizable).await?;
        let row = self.find_readable_execution(caller, id)?;
        self.may_control(caller, &row)?;
        // Forcing a step of a workflow ignores its condition, for whatever reason it was skipped.
        let overrides_condition =
            is_forced && row.skip_reason().is_some_and(|reason| id.is_step() || reason.is_condition());
        if overrides_condition && self.may_operate(caller, row.task).is_err() {
            let reason = "a runner cannot force a skipped step: retry the run, or ask an operator".into();
            return Err(ServiceError::Forbidden { reason });
        }

        if id.is_step() {
            if !is_forced && row.skip_reason().is_some_and(SkipReason::is_condition) {
                return Err(ServiceError::Rejected(Rejection::ConditionNotMet { since: Since }));
            }
            return self.workflow_service().retry_step(caller, &row, is_forced, as_of).await;
        }
        let allowed = row.status.is_final() && row.status != Status::Succeeded;
        // A retry repeated with its idempotency key gets its original response, whatever the execution's
        // status is now.
        if !allowed && caller.idempotency.is_none() {
            return Err(ServiceError::Rejected(Rejection::WrongStatus { status: row.status }));
        }
        let prepared = self.prepare_retry(caller, &row, is_forced, as_of).await;
        self.workflow_service().reopen(caller, &row, prepared, as_of).await
    }

    /// Loads what the state no longer holds of an ended execution.
    pub(super) async fn prepare_retry(
        self,
        caller: &Caller,
        row: &ExecutionRow,
        is_forced: bool,
        as_of: u64,
    ) -> Result<Reopening, ServiceError> {
        self.refuse_other_date(caller, row).await?;
        if !is_forced {
            if row.status != Status::Succeeded {
                self.refuse_repetition(caller, row)?;
            }
            self.workflow_service().refuse_unfiltered(caller, row)?;
        }
        let mut retry = Reopening {
            cause: self.workflow_service().cause_of(row)?,
            run: self.workflow_service().recalled_run_of(caller, row, as_of).await?.map(Box::new),
            skip: self.workflow_service().recalled_skip(row, is_forced),
            ..self.workflow_service().recalled_execution(caller, row, None, as_of).await?
        };
        if is_forced {
            self.mark_again(&mut retry);
        }
        Ok(retry)
    }

    /// Returns the task of an open execution that the caller may cancel or reprioritize. Neither is possible
    /// once it has ended. A runner may only cancel.
    pub(crate) async fn open_task_to_operate(
        self,
        caller: &Caller,
        id: ExecutionId,
        is_cancel: bool,
    ) -> Result<TaskId, ServiceError> {
        let authorize = async |task: TaskId| match self.may_operate(caller, task) {
            Err(_) if is_cancel && caller.principal.grants().next().is_some() => {
                self.await_history(caller.consistency).await?;
                self.may_control(caller, &*self.find_readable_execution(caller, id)?)
            }
            allowed => allowed,
        };
        let mut open = self.open_task_of(caller, id);
        if open.is_none() {
            // A write acknowledged by another node may not be applied here yet.
            self.await_history(caller.consistency).await?;
            open = self.open_task_of(caller, id);
        }
        let Some(task) = open else {
            let row = self.find_execution(caller, id)?;
            authorize(row.task).await?;
            // A request repeated with its idempotency key gets its original response, whatever the
            // execution's status is now.
            if caller.idempotency.is_some() {
                return Ok(row.task);
            }
            return Err(ServiceError::Rejected(Rejection::WrongStatus { status: row.status }));
        };
        authorize(task).await?;
        Ok(task)
    }

    /// Requires the right to operate a task. Editors have it for their own tasks; a deleted task requires an
    /// operator.
    pub(crate) fn may_operate(self, caller: &Caller, task: TaskId) -> Result<(), ServiceError> {
        caller.may_operate_task(self.find_task(caller.tenant(), task).as_ref())
    }

    /// Requires the right to cancel and retry an execution: that to operate its task, or to start it if the caller
    /// requested this run.
    ///
    /// # Errors
    /// [`ServiceError::Denied`] or [`ServiceError::Forbidden`].
    pub fn may_control(self, caller: &Caller, row: &ExecutionRow) -> Result<(), ServiceError> {
        let task = self.find_task(caller.tenant(), row.task);
        if caller.may_operate_task(task.as_ref()).is_ok() {
            return Ok(());
        }
        caller.may_start(StartSource::Retry, task.as_ref())?;
        let first = self.find_execution(caller, row.run());
        if first.is_ok_and(|first| first.requesters().contains(&*caller.principal.subject)) {
            return Ok(());
        }
        Err(ServiceError::Forbidden {
            reason: "a runner can only cancel and retry the runs that they started".into(),
        })
    }

    /// Counts the executions of the caller's tenant.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn execution_counts(self, caller: &Caller) -> Result<ExecutionCounts, ServiceError> {
        caller.may(Permission::Read)?;
        self.await_history(caller.consistency).await?;
        let statistics = self
            .tenant_number(caller.tenant())
            .map(|tenant| self.deps.read_models.statistics(tenant))
            .unwrap_or_default();
        Ok(ExecutionCounts {
            by_status: Status::ALL.into_iter().map(|status| (status, statistics.count(status))).collect(),
            lateness_p50_ms: statistics.lateness(500).map(|span| span.0),
            lateness_p99_ms: statistics.lateness(990).map(|span| span.0),
            workers: self.workers_ready(),
        })
    }

    /// The number of workers that accept new work.
    fn workers_ready(self) -> usize {
        self.deps.replica.read(|state| {
            state.workers().values().filter(|worker| worker.condition == Condition::Ready).count()
        })
    }
}

/// The cursor after all output of an attempt.
pub(crate) fn end_of_attempt(attempt: u32) -> OutputCursor {
    OutputCursor { attempt, pack: u32::MAX, line: u32::MAX }
}

pub(crate) fn is_end_of_attempt(place: OutputCursor) -> bool {
    place == end_of_attempt(place.attempt) && place.attempt < u32::MAX
}

/// Builds a retry request from an execution's row as of a log index, without its cause or run.
pub(crate) fn reopening(row: &ExecutionRow, as_of: u64) -> Result<Reopening, ServiceError> {
    if row.lacks_parameters() {
        let reason = format!(
            "cannot retry: this node lost the parameters of execution {} with a damaged event file. Try another \
             node, or start the task again",
            row.id
        );
        return Err(ServiceError::Unprepared { reason });
    }
    Ok(Reopening {
        execution: row.id,
        task: row.task,
        occurrence: row.occurrence,
        scheduled_at: row.scheduled_at,
        status: row.status,
        attempts: row.attempt,
        retry_items: row.retry_items.clone(),
        cause: None,
        as_of,
        run: None,
        binding: row.binding.clone(),
        workflow: None,
        skip: None,
    })
}
