//! Requests from external workers: leasing from a queue, heartbeats, progress and completion.
//!
//! A worker that finds its queue empty long-polls on the node that it called, which costs one connection. The
//! lease itself is a command; the leader tracks its expiry.

use std::sync::Arc;
use std::time::Duration;

use escapement_actors::intent::{Heartbeat, HeartbeatResponse, Intent};
use escapement_actors::queue_watch::Ticket;
use escapement_base::codec::Since;
use escapement_base::identifier::{ExecutionId, TaskId};
use escapement_base::limits::{RESULT_BYTES_MAX, STEP_RESULTS_BYTES_MAX};
use escapement_base::timestamp::{Span, Timestamp};
use escapement_boxed::boxed;
use escapement_domain::executions::failure::{Failure, FailureClass};
use escapement_domain::executions::state::Execution;
use escapement_domain::messages::command::{AttemptOutcome, Request};
use escapement_domain::messages::response::{Accepted, Rejection};
use escapement_domain::starts::run_values::RunValues;
use escapement_domain::tasks::action::Action;
use escapement_domain::tasks::inputs;
use escapement_domain::tasks::parameter_kinds::concealed;
use escapement_executor::with_checked_values;
use escapement_security::Permission;
use futures::future::try_join_all;

use super::WorkerService;
use super::hand_backs::explicit_parameters;
use crate::context::caller::{Caller, Consistency};
use crate::context::error::ServiceError;
use crate::context::read_models::{ExecutionRow, HistoryError};
use crate::workers::agents::gateway::{Delivered, Delivery};

/// How often a waiting lease request checks that its caller is still authorized, and for jobs that need a particular worker.
const AUTHORIZATION_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// How long after its commit a lease is returned in full without a heartbeat, which would take about as long.
const FRESH_LEASE_AGE_MAX: Duration = Duration::from_millis(10);

/// A worker's request for work from a queue.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeaseRequest {
    /// The queue.
    pub queue: Arc<str>,
    /// The worker's self-chosen name.
    pub worker: Arc<str>,
    /// Maximum number of executions.
    pub most: u32,
    /// How long the lease lasts after each heartbeat.
    pub lease: Span,
    /// How long to wait if the queue is empty.
    pub wait: Span,
}

/// What a worker needs to run an attempt. It comes from the replicated state, so it does not wait for the read models.
#[derive(Clone, Debug)]
pub struct Job {
    /// The execution, as it was leased.
    pub execution: Arc<Execution>,
    /// The name of its task, unless that is deleted.
    pub task_name: Option<String>,
    /// The task's payload for the worker, as JSON text.
    pub payload: Option<String>,
    /// The values of its parameters as a JSON object. A step has those of its run.
    pub parameters: Option<String>,
    /// The fencing token.
    pub token: u64,
    /// How long the lease lasts from now without a heartbeat; never beyond the attempt's timeout.
    pub holds: Span,
    /// When the lease expires, by the leader's clock, or by this node's if the response may be a replay.
    pub until: Timestamp,
    /// The headers of its start as a JSON object. A step has those of its run.
    pub headers: Option<String>,
    /// The parameters that are not merely defaults, and that its task still declares.
    pub explicit_parameters: Vec<String>,
    /// Its row in the history, if that was requested.
    pub row: Option<Arc<ExecutionRow>>,
}

/// A worker's progress report.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProgressReport {
    /// How much is done, from 0 to 100.
    pub percent: Option<u8>,
    /// A human-readable message.
    pub message: Option<Arc<str>>,
}

/// The response to a heartbeat.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LeaseRenewal {
    /// How long the lease lasts from when the heartbeat was sent; beyond the attempt's timeout only with `cancel`.
    pub holds: Span,
    /// When it expires, by this node's clock.
    pub until: Timestamp,
    /// Whether the attempt must stop.
    pub cancel: bool,
}

impl<'a> WorkerService<'a> {
    /// Leases executions from a queue, waiting for the first one. Returns an empty list if none arrives in time, or once
    /// `is_authorized` returns false.
    ///
    /// # Errors
    /// [`ServiceError`].
    pub async fn lease_jobs(
        self,
        caller: &Caller,
        request: &LeaseRequest,
        with_rows: bool,
        is_authorized: &impl Fn() -> bool,
    ) -> Result<Vec<Job>, ServiceError> {
        caller.may(Permission::Work)?;
        // Without complete read models, this node could not return what it leased.
        if with_rows && !self.deps.read_models.complete() {
            return Err(HistoryError::Incomplete.into());
        }
        let clock = self.clock();
        let deadline = clock.monotonic() + Duration::from(request.wait);
        let mut woken_by: Option<Ticket> = None;
        loop {
            let requested_at = clock.monotonic();
            // Join the wait list before contacting the leader, so that work that arrives in between is not
            // missed.
            let waits = request.wait > Span::ZERO;
            let join = || self.deps.queues.join(caller.tenant(), &request.queue, &request.worker);
            let ticket = waits.then(join);
            let left = deadline.saturating_sub(requested_at).as_millis();
            let intent = Intent::Shared(Request::Lease {
                queue: request.queue.clone(),
                worker: request.worker.clone(),
                most: request.most,
                lease: request.lease,
                wait: Span(u64::try_from(left).unwrap_or(u64::MAX)),
            });
            let (leadership, applied) = (*self.deps.log.leadership().borrow(), self.deps.replica.applied());
            let committed = self.execute(caller, intent).await?;
            // Only the leader can tell that a response is no replay of an earlier one with the same key.
            let has_led = leadership.leading && *self.deps.log.leadership().borrow() == leadership;
            let fresh_since = match caller.idempotency {
                None => Some(requested_at),
                Some(_) => (has_led && committed.index > applied).then(|| clock.monotonic()),
            };
            if let Some(ticket) = &mut woken_by {
                ticket.served();
            }
            let Accepted::Leased(leased) = committed.accepted else {
                return Err(ServiceError::internal("unexpected response to a lease command"));
            };
            if !leased.is_empty() {
                // Each job has a future of its own. Boxing the rare calls keeps it small.
                let jobs = leased.into_iter().map(async |(id, token)| {
                    let row = if with_rows {
                        let row = self.task_service().recorded_execution(caller, committed.index, id);
                        Some(Box::pin(row).await?)
                    } else {
                        None
                    };
                    self.job(caller, row, id, token, request.lease, fresh_since).await
                });
                return Ok(try_join_all(jobs).await?.into_iter().flatten().collect());
            }
            let left = deadline.saturating_sub(clock.monotonic());
            let Some(mut ticket) = ticket.filter(|_| !left.is_zero()) else { return Ok(Vec::new()) };
            let mut leadership = self.deps.log.leadership();
            let log_ended = async move { while leadership.changed().await.is_ok() {} };
            let checked = async {
                loop {
                    tokio::time::sleep(AUTHORIZATION_CHECK_INTERVAL).await;
                    let is_awaited = self.deps.replica.read(|state| {
                        let tenant = state.tenant_number(caller.tenant());
                        tenant.is_some_and(|it| state.awaits_request(it, &request.queue, &request.worker))
                    });
                    if is_awaited || !is_authorized() {
                        break;
                    }
                }
            };
            tokio::select! {
                () = ticket.woken() => woken_by = Some(ticket),
                () = checked => {}
                () = tokio::time::sleep(left) => return Ok(Vec::new()),
                // This node is stopping. The worker will poll another one.
                () = log_ended => return Ok(Vec::new()),
            }
            // Dropping the ticket unserved wakes the next worker in line.
            if !is_authorized() {
                return Ok(Vec::new());
            }
        }
    }

    /// Builds the worker's view of a leased execution; `None` if another command has ended it meanwhile.
    async fn job(
        self,
        caller: &Caller,
        row: Option<Arc<ExecutionRow>>,
        id: ExecutionId,
        token: u64,
        lease: Span,
        fresh_since: Option<Duration>,
    ) -> Result<Option<Job>, ServiceError> {
        let held = self.deps.replica.read(|state| {
            let open = state.execution(id)?;
            let grant = open.grant().filter(|grant| grant.token == token && !open.has_overrun())?;
            let lease = lease.min(open.rules.timeout);
            let whole = if id.is_step() { state.execution(open.run())? } else { open };
            let changed = state
                .tasks()
                .get(whole.slot)
                .filter(|it| it.id == whole.task && it.version != whole.task_version);
            let values = state.values_of(open);
            let run = RunValues::of(state, open, self.start_service().site());
            Some((
                open.clone(),
                state.cause_of(open),
                run.and_then(|run| run.with_references(values.as_ref())).or(values),
                whole.clone(),
                changed.map(|task| task.definition.clone()),
                lease,
                grant.since,
            ))
        });
        let Some((execution, cause, values, whole, current, lease, since)) = held else { return Ok(None) };
        let Some((holds, until)) = self.remaining_lease(caller, id, token, lease, since, fresh_since).await?
        else {
            return Ok(None);
        };
        if (id.is_step() || execution.caller().is_some())
            && let Err(failure) = Box::pin(self.start_service().check_attempt(id)).await
        {
            self.end_unstarted(caller, execution.task, id, token, failure).await?;
            return Ok(None);
        }

        let definition = execution.definition.open_definition()?;
        let opened = (!id.is_step()).then_some(&definition);
        let explicit_parameters = explicit_parameters(&whole, opened, current.as_ref())?;
        let parameters = whole.parameters().map(|values| concealed(values).into_owned());
        let headers = whole.options().headers.as_ref().and_then(|it| it.text()).map(str::to_owned);
        let action = match (inputs::action_of(definition, cause.as_deref()), values) {
            (Ok(action), Some(values)) => with_checked_values(action, &values),
            (action, _) => action.map_err(|error| error.to_string()),
        };
        let payload = match action {
            Ok(Action::Queue { payload, .. }) => payload,
            Ok(_) => None,
            Err(error) => {
                let failure = Failure { class: FailureClass::Inputs, ..Failure::new(error) };
                self.end_unstarted(caller, execution.task, id, token, failure).await?;
                return Ok(None);
            }
        };
        let task_name = self.names_for(caller).of_leased_job(execution.task);
        Ok(Some(Job {
            execution,
            task_name,
            payload,
            parameters,
            token,
            holds,
            until,
            headers,
            explicit_parameters,
            row,
        }))
    }

    /// Returns how long a lease still lasts and when it expires; `None` if it has ended.
    ///
    /// A fresh lease started no earlier than its request, whatever this node's clock says. Otherwise
    /// the response may be a replay, so only the leader knows the expiry. A worker that
    /// repeats its request is alive, so the request counts as a heartbeat.
    async fn remaining_lease(
        self,
        caller: &Caller,
        execution: ExecutionId,
        token: u64,
        lease: Span,
        since: Timestamp,
        fresh_since: Option<Duration>,
    ) -> Result<Option<(Span, Timestamp)>, ServiceError> {
        match fresh_since.map(|at| self.clock().monotonic().saturating_sub(at)) {
            Some(took) if caller.idempotency.is_none() => {
                let took = u64::try_from(took.as_millis()).unwrap_or(u64::MAX);
                return Ok(Some((Span(lease.0.saturating_sub(took)), since.plus(lease))));
            }
            // The SDKs take a shortened lease for the attempt's timeout.
            Some(took) if took <= FRESH_LEASE_AGE_MAX => return Ok(Some((lease, since.plus(lease)))),
            Some(_) | None => {}
        }
        match self.heartbeat(caller, execution, token).await {
            Ok(extension) if extension.holds == Span::ZERO => Ok(None),
            Ok(extension) => Ok(Some((extension.holds.min(lease), extension.until))),
            Err(ServiceError::Rejected(Rejection::StaleLease) | ServiceError::NoSuchExecution) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Fails an attempt that is never handed to its worker.
    #[boxed('a)]
    async fn end_unstarted(
        self,
        caller: &Caller,
        task: TaskId,
        execution: ExecutionId,
        token: u64,
        failure: Failure,
    ) -> Result<(), ServiceError> {
        let outcome = AttemptOutcome::Failed(failure);
        let intent = Intent::OfTask { task, request: Request::CompleteAttempt { execution, token, outcome } };
        match self.execute_with_key(caller, None, intent).await {
            // It ended in another way meanwhile.
            Ok(_) | Err(ServiceError::Rejected(Rejection::StaleLease)) => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// Extends the lease of an attempt.
    ///
    /// # Errors
    /// [`Rejection::StaleLease`] if the attempt has ended or another worker holds the execution.
    #[boxed('a)]
    pub async fn heartbeat(
        self,
        caller: &Caller,
        execution: ExecutionId,
        token: u64,
    ) -> Result<LeaseRenewal, ServiceError> {
        caller.may(Permission::Work)?;
        let now = self.now();
        let heartbeat = Heartbeat { tenant: caller.tenant().into(), execution, token };
        match self.deps.leader.heartbeat(heartbeat).await? {
            HeartbeatResponse::Until { lease_millis, cancel } => {
                let holds = Span(lease_millis);
                Ok(LeaseRenewal { holds, until: now.plus(holds), cancel })
            }
            HeartbeatResponse::Stale => Err(Rejection::StaleLease.into()),
            HeartbeatResponse::NoSuchExecution => Err(self.not_held(caller, execution).await),
        }
    }

    /// Records an attempt's progress.
    ///
    /// # Errors
    /// [`Rejection::StaleLease`] if the attempt has ended or another worker holds the execution.
    #[boxed('a)]
    pub async fn report_progress(
        self,
        caller: &Caller,
        execution: ExecutionId,
        token: u64,
        report: ProgressReport,
    ) -> Result<Arc<ExecutionRow>, ServiceError> {
        caller.may(Permission::Work)?;
        let task = self.held_task(caller, execution).await?;
        let ProgressReport { percent, message } = report;
        let intent = Intent::OfTask {
            task,
            request: Request::ReportProgress { execution, token, percent, message, of_node: false },
        };
        self.submit_for_execution(caller, execution, intent).await
    }

    /// Bytes of the result that a worker or a target may report for an execution.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn result_bytes_max(self, execution: ExecutionId) -> Result<usize, ServiceError> {
        if !execution.is_step() {
            return Ok(RESULT_BYTES_MAX);
        }
        let known =
            || self.deps.replica.read(|state| Some(state.result_bytes_max(state.execution(execution)?)));
        if let Some(bytes_max) = known() {
            return Ok(bytes_max);
        }
        self.barrier().await?;
        // The step has ended, so its result will not be stored. A repeated report must still get its response.
        Ok(known().unwrap_or(STEP_RESULTS_BYTES_MAX))
    }

    /// Starts receiving the files of a leased attempt; `None` if the caller does not hold it.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn begin_delivery(
        self,
        caller: &Caller,
        execution: ExecutionId,
        token: u64,
    ) -> Result<Option<Delivery>, ServiceError> {
        caller.may(Permission::Work)?;
        self.barrier().await?;
        let is_leased = self.deps.replica.read(|state| {
            let open = state
                .execution(execution)
                .filter(|it| Some(it.tenant) == state.tenant_number(caller.tenant()));
            open.and_then(|open| open.grant()).is_some_and(|grant| grant.token == token && grant.is_leased())
        });
        if is_leased { self.agent_service().begin_delivery(execution, token).await } else { Ok(None) }
    }

    /// Completes an attempt, with the files of `delivery`.
    ///
    /// # Errors
    /// [`Rejection::StaleLease`] if the attempt has already ended or another worker holds the execution.
    #[boxed('a)]
    pub async fn complete_attempt(
        self,
        caller: &Caller,
        execution: ExecutionId,
        token: u64,
        outcome: AttemptOutcome,
        delivery: Option<Delivery>,
    ) -> Result<Arc<ExecutionRow>, ServiceError> {
        caller.may(Permission::Work)?;
        let task = self.held_task(caller, execution).await?;
        let (request, _turn) = match delivery {
            None => (Request::CompleteAttempt { execution, token, outcome }, None),
            Some(delivery) => {
                let Delivered { outcome, artifacts, turn } = delivery.finish(outcome).await;
                (
                    Request::CompleteWithArtifacts(Box::new((execution, token, outcome, artifacts)), Since),
                    Some(turn),
                )
            }
        };
        self.submit_for_execution(caller, execution, Intent::OfTask { task, request }).await
    }

    pub(super) async fn submit_for_execution(
        self,
        caller: &Caller,
        execution: ExecutionId,
        intent: Intent,
    ) -> Result<Arc<ExecutionRow>, ServiceError> {
        let committed = self.execute(caller, intent).await?;
        self.task_service().recorded_execution(caller, committed.index, execution).await
    }

    /// Returns the task of a leased execution. An ended execution is looked up in the read models, so that a
    /// completion repeated with its idempotency key gets its original response.
    pub(super) async fn held_task(
        self,
        caller: &Caller,
        execution: ExecutionId,
    ) -> Result<TaskId, ServiceError> {
        if let Some(task) = self.open_task_of(caller, execution) {
            return Ok(task);
        }
        self.await_history(Consistency::Linearizable).await?;
        match self.open_task_of(caller, execution) {
            Some(task) => Ok(task),
            None => Ok(self.find_execution(caller, execution)?.task),
        }
    }

    /// The error for an execution that is not leased: it does not exist or has ended.
    async fn not_held(self, caller: &Caller, execution: ExecutionId) -> ServiceError {
        match self.await_history(Consistency::Linearizable).await {
            Ok(_) => match self.find_execution(caller, execution) {
                Ok(_) => Rejection::StaleLease.into(),
                Err(error) => error,
            },
            Err(error) => error,
        }
    }
}
