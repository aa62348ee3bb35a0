//! Pings of monitors. Each is one command, which the state machine always accepts.
//!
//! Does not contain: authorization, which is in `keys`.

use std::sync::Arc;

use escapement_actors::intent::{Draft, Intent, TaskChangeRequest, TaskChangeRequests};
use escapement_base::codec::Since;
use escapement_base::identifier::{TaskId, TenantId};
use escapement_base::json::quoted;
use escapement_base::timestamp::Span;
use escapement_boxed::boxed;
use escapement_domain::executions::failure::{Failure, FailureClass};
use escapement_domain::messages::command::Request;
use escapement_domain::messages::response::Rejection;
use escapement_domain::monitoring::monitor::{self, MonitorRequest, Ping, PingOutcome, QUEUE, WORKER};
use escapement_domain::state::ClusterState;
use escapement_domain::tasks::action::Action;
use escapement_domain::tasks::definition::Definition;
use escapement_domain::tasks::sealed::Sealed;
use escapement_schedule::trigger::Trigger;
use escapement_security::{Principal, Role};

use super::MonitorService;
use crate::context::caller::{Caller, Consistency};
use crate::context::error::ServiceError;

/// The most bytes of a ping's body that are kept, counted from its end.
pub const PING_BODY_BYTES_MAX: usize = 10 * 1024;
/// The most characters of the body's last line in an error message.
const REASON_CHARS_MAX: usize = 500;
/// The period of a monitor that a ping creates, as in Healthchecks.
const CREATED_PERIOD: Span = Span::hours(24);
/// The grace period of a monitor that a ping creates, as in Healthchecks.
const CREATED_GRACE: Span = Span::hours(1);
/// Tries to create a monitor while other requests create the same one.
const CREATE_ATTEMPTS_MAX: usize = 3;

/// What a ping reports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Signal {
    /// The job has started.
    Started,
    /// The job succeeded.
    Succeeded,
    /// The job failed.
    Failed {
        /// The exit code, if reported.
        code: Option<u8>,
    },
}

/// A ping as a job sends it.
#[derive(Clone, Copy, Debug)]
pub struct PingReport<'a> {
    /// The signal; `None` for a log message.
    pub signal: Option<Signal>,
    /// The job's own identifier of the run.
    pub run_id: Option<u128>,
    /// The end of the job's output.
    pub output: &'a str,
}

/// The caller that represents a pinging job.
#[must_use]
pub fn ping_caller(tenant: &str, correlation_id: Arc<str>) -> Caller {
    let principal = Principal {
        subject: WORKER.into(),
        tenant: tenant.into(),
        roles: vec![Role::Operator],
        limits: None,
    };
    Caller { principal, correlation_id, idempotency: None, consistency: Consistency::Local }
}

/// The name of the tenant that has a task.
pub(crate) fn tenant_of(state: &ClusterState, id: TaskId) -> Option<Arc<str>> {
    let mut tenants = (0..).map(TenantId).zip(state.tenants());
    tenants.find(|(number, _)| state.task(*number, id).is_some()).map(|(_, tenant)| tenant.name.clone())
}

impl<'a> MonitorService<'a> {
    /// Handles a ping for a task of any tenant, with the text that the job sent.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn ping(self, id: TaskId, signal: Signal, output: &str) -> Result<(), ServiceError> {
        self.barrier().await?;
        let tenant = self.deps.replica.read(|state| tenant_of(state, id)).ok_or(ServiceError::NoSuchTask)?;
        let caller = ping_caller(&tenant, format!("ping-{id}").into());
        self.record_ping(&caller, id, PingReport { signal: Some(signal), run_id: None, output }).await
    }

    /// Records a ping for a task of the caller's tenant.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn record_ping(
        self,
        caller: &Caller,
        id: TaskId,
        report: PingReport<'_>,
    ) -> Result<(), ServiceError> {
        let task = self.require_task(caller, id).await?;
        caller.may_operate_task(&task)?;
        if monitor::grace_of(&task.rules).is_none() {
            return self.ping_queued(caller, &task, report).await;
        }
        let outcome = match report.signal {
            None => PingOutcome::Logged(stored(report.output)),
            Some(Signal::Started) => PingOutcome::Started(stored(report.output)),
            Some(Signal::Succeeded) => PingOutcome::Succeeded(stored(report.output)),
            Some(Signal::Failed { code }) => PingOutcome::Failed(failure(code, report.output)),
        };
        let ping =
            MonitorRequest::Ping { task: id, ping: Ping { outcome, run_id: report.run_id }, since: Since };
        // The task's actor would run simultaneous pings one by one, and reject those that overflow its mailbox.
        self.execute(caller, Intent::Shared(Request::Monitor(ping))).await.map(drop)
    }

    /// Returns the monitor with a slug, and whether it was created for this call.
    ///
    /// # Errors
    /// [`ServiceError::NoSuchTask`] if there is none and `create` is not set; [`ServiceError::SeveralNamed`] if
    /// the slug is ambiguous, or is the name of a task that is not a monitor and cannot be created.
    #[boxed('a)]
    pub async fn monitor_with_slug(
        self,
        caller: &Caller,
        slug: &str,
        create: bool,
    ) -> Result<(TaskId, bool), ServiceError> {
        let ambiguous = |tasks| ServiceError::SeveralNamed { name: slug.into(), tasks };
        for _ in 0..CREATE_ATTEMPTS_MAX {
            let (seen, found) = self.deps.replica.read(|state| {
                let tenant = state.tenant_number(caller.tenant());
                let found = tenant.into_iter().flat_map(|tenant| state.monitors().with_slug(tenant, slug));
                (state.revisions(), found.take(2).collect::<Vec<_>>())
            });
            match found[..] {
                [only] => return Ok((only, false)),
                [] if create => {}
                [] => return Err(ServiceError::NoSuchTask),
                _ => return Err(ambiguous(found)),
            }
            let named = self.task_service().tasks_named(caller, vec![slug.to_owned()]).await;
            if let Some(id) = named.into_values().flatten().next() {
                // Another ping may have created it since the first lookup.
                let task = self.find_task(caller.tenant(), id);
                let is_monitor = task.is_some_and(|task| monitor::grace_of(&task.rules).is_some());
                return if is_monitor { Ok((id, false)) } else { Err(ambiguous(vec![id])) };
            }
            match self.create_monitor(caller, slug, seen).await {
                Err(ServiceError::Rejected(Rejection::Overtaken { .. })) => drop(self.barrier().await?),
                created => return created.map(|task| (task, true)),
            }
        }
        Err(ServiceError::Busy)
    }

    /// Creates a monitor, unless a task took its name after revision `seen`.
    async fn create_monitor(self, caller: &Caller, name: &str, seen: u64) -> Result<TaskId, ServiceError> {
        let trigger = Trigger::Interval { every: CREATED_PERIOD, anchor: None };
        let action = Action::Queue { queue: QUEUE.into(), payload: None };
        let definition =
            Definition { queue_timeout: Some(CREATED_GRACE), ..Definition::new(name, trigger, action) };
        let task = self.fresh_task();
        let create = TaskChangeRequest::Create(Box::new(Draft { task, definition, paused: false }));
        let changes = TaskChangeRequests { items: vec![("".into(), create)], seen, since: Since };
        self.task_service().change_tasks(caller, changes).await.map_err(|unchanged| unchanged.error)?;
        Ok(task)
    }
}

/// A body as the result of an execution.
pub(super) fn stored(output: &str) -> Option<Sealed> {
    (!output.is_empty()).then(|| Sealed::in_clear(quoted(output).into_bytes()))
}

/// The failure that a job reported. Its reason is the end of the last line of its output.
pub(super) fn failure(code: Option<u8>, output: &str) -> Failure {
    let last = output.rsplit(['\n', '\r']).map(str::trim).find(|line| !line.is_empty()).unwrap_or_default();
    let last = last.char_indices().nth_back(REASON_CHARS_MAX - 1).map_or(last, |(start, _)| &last[start..]);
    let what =
        code.map_or_else(|| "the job reported a failure".to_owned(), |code| format!("exit code {code}"));
    let error = if last.is_empty() { what } else { format!("{what}: {last}") };
    Failure {
        class: code.map_or(FailureClass::Other, |code| FailureClass::ExitCode(code.into())),
        result: stored(output),
        ..Failure::new(error)
    }
}
