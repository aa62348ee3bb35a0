//! Pings of tasks that are not monitors, but wait in a worker's queue.
//!
//! A ping acts as an external worker. It takes a queued execution, and completes it.

use std::time::Duration;

use escapement_actors::intent::Intent;
use escapement_base::codec::Since;
use escapement_base::identifier::{ExecutionId, TaskId};
use escapement_base::timestamp::Span;
use escapement_domain::executions::state::{Holder, Stage};
use escapement_domain::messages::command::{AttemptOutcome, ExecutionClaim, OccurrenceOverride, Request};
use escapement_domain::messages::response::{Accepted, Rejection};
use escapement_domain::monitoring::monitor::WORKER;
use escapement_domain::state::ClusterState;
use escapement_domain::tasks::scheduling_rules::Requirement;
use escapement_domain::tasks::state::Task;
use escapement_security::Permission;

use super::pings::{PingReport, Signal, failure, stored};
use super::{MonitorService, NOT_A_MONITOR};
use crate::context::caller::Caller;
use crate::context::error::ServiceError;

/// How early a job may ping for an occurrence, since its clock may differ. An earlier ping starts a separate
/// execution.
const EARLY_PING_MAX: Span = Span::minutes(10);
/// The delay before an occurrence that is brought forward fires, and how long to wait for it.
const BRING_FORWARD_DELAY: Span = Span(100);
const BRING_FORWARD_TIMEOUT: Duration = Duration::from_secs(5);

impl MonitorService<'_> {
    /// Starts or ends an execution of a task with a `queue` action.
    pub(super) async fn ping_queued(
        self,
        caller: &Caller,
        task: &Task,
        report: PingReport<'_>,
    ) -> Result<(), ServiceError> {
        if !matches!(task.rules.requirement, Requirement::Queue(_)) {
            return Err(ServiceError::NoSuchTask);
        }
        let Some(signal) = report.signal else {
            let reason = format!("only a monitor stores log messages: {NOT_A_MONITOR}");
            return Err(ServiceError::Unprepared { reason });
        };
        let id = task.id;
        let execution = match self.waiting(caller, id) {
            Some(execution) => execution,
            None => self.bring_forward(caller, id).await?,
        };
        let (execution, token) = self.ensure_started(caller, id, execution).await?;
        let outcome = match signal {
            Signal::Started => return Ok(()),
            Signal::Succeeded => AttemptOutcome::Succeeded(stored(report.output)),
            Signal::Failed { code } => AttemptOutcome::Failed(failure(code, report.output)),
        };
        let request = Request::CompleteAttempt { execution, token, outcome };
        self.execute(caller, Intent::OfTask { task: id, request }).await.map(drop)
    }

    /// The oldest execution of a task that waits for a ping.
    fn waiting(self, caller: &Caller, id: TaskId) -> Option<ExecutionId> {
        let is_waiting = |state: &ClusterState, execution: &ExecutionId| {
            state.execution(*execution).is_some_and(|open| match &open.stage {
                Stage::Queued => true,
                Stage::Running(grant) => {
                    matches!(&grant.holder, Holder::Outside { worker, .. } if **worker == *WORKER)
                }
                Stage::Held | Stage::Retrying { .. } | Stage::RunningSteps { .. } => false,
            })
        };
        self.deps.replica.read(|state| {
            let task = state.task(state.tenant_number(caller.tenant())?, id)?;
            task.activity.open.iter().find(|execution| is_waiting(state, execution)).copied()
        })
    }

    /// Creates an execution for an early ping: brings the next occurrence forward or, if that is too far
    /// away, starts a manual one.
    async fn bring_forward(self, caller: &Caller, id: TaskId) -> Result<ExecutionId, ServiceError> {
        let now = self.now();
        let task = self.task_service().task(caller, id).await?;
        let Some(next) = task.next_fire_at.filter(|next| next.since(now) <= EARLY_PING_MAX && *next > now)
        else {
            return Ok(self.task_service().start_job(caller, id, None).await?.first.id);
        };
        let mut applied = self.deps.replica.watch_applied();
        match self
            .schedule_service()
            .change_occurrence(
                caller,
                id,
                next,
                OccurrenceOverride::Move { to: now.plus(BRING_FORWARD_DELAY) },
            )
            .await
        {
            // The occurrence has fired in the meantime.
            Ok(()) | Err(ServiceError::Rejected(Rejection::OccurrencePassed { .. })) => {}
            Err(error) => return Err(error),
        }
        let arrival = async {
            loop {
                if let Some(execution) = self.waiting(caller, id) {
                    return Some(execution);
                }
                applied.changed().await.ok()?;
            }
        };
        tokio::time::timeout(BRING_FORWARD_TIMEOUT, arrival).await.ok().flatten().ok_or(ServiceError::Behind)
    }

    /// Starts an execution unless it is running, and returns it with its fencing token.
    async fn ensure_started(
        self,
        caller: &Caller,
        task: TaskId,
        execution: ExecutionId,
    ) -> Result<(ExecutionId, u64), ServiceError> {
        caller.may(Permission::Work)?;
        let (token, lease) = self.deps.replica.read(|state| {
            let open = state.execution(execution);
            let token = open.and_then(|open| open.grant()).map(|grant| grant.token);
            (token, open.map_or(Span::ZERO, |open| open.rules.timeout))
        });
        if let Some(token) = token {
            return Ok((execution, token));
        }
        let taking = ExecutionClaim { execution, worker: WORKER.into(), lease, since: Since };
        match self.execute(caller, Intent::OfTask { task, request: Request::Take(taking) }).await?.accepted {
            Accepted::Leased(leased) => leased.first().copied().ok_or(ServiceError::Behind),
            _ => Err(ServiceError::internal("unexpected response to a ping command")),
        }
    }
}
