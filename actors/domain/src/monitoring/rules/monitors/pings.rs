//! Commands on monitors: pings and expired deadlines, which are recorded as executions of the task.
//!
//! These executions bypass overlap policies, limits and quotas, and are never retried: they report work that
//! has already happened elsewhere.

use std::sync::Arc;

use escapement_base::codec::Since;
use escapement_base::identifier::{ExecutionId, TaskId, TenantId};
use escapement_base::planted::Bug;
use escapement_base::timestamp::Span;

use crate::executions::failure::FailureClass;
use crate::executions::state::{Holder, Occurrence, Stage};
use crate::messages::event::{AttemptEnded, Event, GiveUpCause};
use crate::messages::response::{Accepted, Rejection};
use crate::monitoring::monitor::{
    Expectation, MONITORS_PER_COMMAND_MAX, Monitor, MonitorEvent, MonitorRequest, MonitorRun, MonitorTimer,
    Ping, PingOutcome, RUNS_MAX, WORKER, decide,
};
use crate::state::apply::{ApplyContext, check_limit};
use crate::tasks::state::{Phase, Task};

impl ApplyContext<'_> {
    pub(crate) fn monitor(&mut self, request: &MonitorRequest) -> Result<Accepted, Rejection> {
        match request {
            MonitorRequest::Ping { task, ping, .. } => self.ping(*task, ping),
            MonitorRequest::Expire { timers, .. } => {
                check_limit("monitors in one command", timers.len(), MONITORS_PER_COMMAND_MAX)?;
                for timer in timers {
                    self.expire_runs(timer.tenant, timer.task);
                    self.expire_expectation(timer);
                }
                Ok(Accepted::Done)
            }
            MonitorRequest::IssueKeys { task, generation, digests, .. } => {
                self.issue_ping_keys(*task, *generation, digests)
            }
        }
    }

    /// A monitor and its task.
    pub(super) fn monitored(&self, tenant: TenantId, task: TaskId) -> Option<(Arc<Monitor>, &Task)> {
        Some((self.replica.monitors.get(tenant, task)?.clone(), self.replica.task(tenant, task)?))
    }

    /// Records the expected ping, if it differs from the present one.
    pub(super) fn expect_ping(&mut self, tenant: TenantId, task: TaskId, expectation: Option<Expectation>) {
        if self.replica.monitors.get(tenant, task).is_some_and(|monitor| monitor.expectation != expectation) {
            self.record(tenant, Event::Monitor(MonitorEvent::Expecting { task, expectation, since: Since }));
        }
    }

    fn ping(&mut self, id: TaskId, ping: &Ping) -> Result<Accepted, Rejection> {
        let tenant = self.tenant;
        if self.replica.monitors.unmigrated.contains(&(tenant, id)) {
            self.as_scheduler(|step| step.configure_monitor(tenant, id));
        }
        let (monitor, task) = self.monitored(tenant, id).ok_or(Rejection::NoSuchTask)?;
        let Ping { outcome, run_id } = ping;
        let kind = outcome.kind();
        let run = decide::run_of(&monitor, kind, *run_id);
        let expectation = decide::after_ping(&monitor, task, kind, self.at);
        let may_start = run.is_none() && task.phase() != Phase::Paused && monitor.runs.len() < RUNS_MAX;
        let pinged = |started, ends_run, message| {
            let run_id = *run_id;
            Event::Monitor(MonitorEvent::Pinged {
                task: id,
                kind,
                run_id,
                started,
                ends_run,
                message,
                since: Since,
            })
        };
        match outcome {
            PingOutcome::Started(_) if Bug::RefusedPing.is_planted() && run.is_some() => {
                return Err(Rejection::Outdated);
            }
            PingOutcome::Started(message) if may_start => {
                let execution = self.start_run(tenant, id, monitor.settings.run_limit);
                let run =
                    execution.map(|execution| MonitorRun { execution, run_id: *run_id, started_at: self.at });
                self.record(tenant, pinged(run, false, message.clone()));
            }
            PingOutcome::Started(message) | PingOutcome::Logged(message) => {
                self.record(tenant, pinged(None, false, message.clone()));
            }
            PingOutcome::Succeeded(_) | PingOutcome::Failed(_) => {
                self.record(tenant, pinged(None, run.is_some(), None));
                let execution =
                    run.map(|run| run.execution).or_else(|| self.start_run(tenant, id, Span::ZERO));
                execution.into_iter().for_each(|execution| self.end_run(execution, outcome));
            }
        }
        self.expect_ping(tenant, id, expectation);
        Ok(Accepted::Done)
    }

    /// Starts the task's oldest queued execution, such as one of a manual start, or else a new one.
    fn start_run(&mut self, tenant: TenantId, task: TaskId, limit: Span) -> Option<ExecutionId> {
        let open = self.replica.task(tenant, task)?.activity.open.iter();
        let queued =
            open.filter_map(|id| self.replica.executions.get(id)).find(|open| open.stage == Stage::Queued);
        let (execution, attempts) = match queued {
            Some(open) => (open.id, open.attempts),
            None => (self.open_execution(tenant, task)?, 0),
        };
        let holder = Holder::Outside { worker: WORKER.into(), lease: limit };
        let attempt = attempts.saturating_add(1);
        self.record_attempt(tenant, task, execution, attempt, holder);
        Some(execution)
    }

    /// Opens an execution that is scheduled for now, so that it is never late.
    fn open_execution(&mut self, tenant: TenantId, id: TaskId) -> Option<ExecutionId> {
        let task = self.replica.task(tenant, id)?;
        let sequence = self.replica.tenants.get(tenant.0 as usize)?.head.sequence + 1;
        let occurrence = Occurrence::Monitor { sequence, since: Since };
        let execution = occurrence.execution_id(id, self.at);
        let event = Event::TaskScheduled {
            slot: task.slot,
            task: id,
            execution,
            occurrence,
            scheduled_at: self.at,
            task_version: task.version,
            next: task.next,
            held: false,
            binding: None,
            number: 0,
        };
        self.record(tenant, event);
        Some(execution)
    }

    fn end_run(&mut self, execution: ExecutionId, outcome: &PingOutcome) {
        self.end_execution(execution, |task, ended| match outcome {
            PingOutcome::Failed(failure) => Event::TaskFailed {
                task,
                execution,
                ended: AttemptEnded {
                    failure: Some(failure.class),
                    error: Some(failure.error.clone()),
                    ..ended
                },
                result: failure.result.clone(),
                cause: GiveUpCause::AttemptsUsedUp,
            },
            PingOutcome::Succeeded(result) | PingOutcome::Started(result) | PingOutcome::Logged(result) => {
                Event::TaskCompleted { task, execution, ended, result: result.clone() }
            }
        });
    }

    fn time_out(&mut self, execution: ExecutionId, cause: GiveUpCause, reason: String) {
        self.end_execution(execution, |task, ended| {
            let ended =
                AttemptEnded { failure: Some(FailureClass::TimedOut), error: Some(reason.into()), ..ended };
            Event::TaskTimedOut { task, execution, ended: Some(ended), cause }
        });
    }

    /// Records the final event of an execution, and starts the work that waited for it.
    pub(super) fn end_execution(
        &mut self,
        id: ExecutionId,
        event: impl FnOnce(TaskId, AttemptEnded) -> Event,
    ) {
        let Some(open) = self.replica.executions.get(&id).cloned() else { return };
        let ended = AttemptEnded {
            token: open.grant().map_or(0, |grant| grant.token),
            started_at: open.grant().map_or(self.at, |grant| grant.since),
            finished_at: self.at,
            failure: None,
            error: None,
            failed_items: None,
            usage: None,
            artifacts: Vec::new(),
            error_line: None,
        };
        self.record(open.tenant, event(open.task, ended));
        self.continue_after(&open);
    }

    fn expire_runs(&mut self, tenant: TenantId, task: TaskId) {
        let Some((monitor, _)) = self.monitored(tenant, task) else { return };
        let now = self.at;
        for run in monitor.runs.iter().filter(|run| monitor.end_of(run) <= now) {
            let reason = decide::endless_run_reason(&monitor, run);
            self.time_out(run.execution, GiveUpCause::AttemptsUsedUp, reason);
        }
    }

    /// A timer that a ping overtook changes nothing, because the deadlines are read from the state.
    fn expire_expectation(&mut self, timer: &MonitorTimer) {
        let MonitorTimer { tenant, task: id, postponed } = *timer;
        let now = self.at;
        let Some((monitor, task)) = self.monitored(tenant, id) else { return };
        let Some(ping) = monitor.expectation.filter(|ping| ping.at <= now) else { return };
        let next = if !ping.is_overdue {
            let later = postponed.filter(|(from, _)| *from == ping.at).map(|(_, to)| to);
            Some(Expectation { at: later.unwrap_or(ping.at), recorded_at: now, is_overdue: later.is_none() })
        } else if monitor.grace_ends_at().is_some_and(|end| end <= now) {
            let next = decide::after_miss(&monitor, task, ping.at, now);
            if let Some(execution) = self.open_execution(tenant, id) {
                let reason = decide::missed_ping_reason(&monitor, ping.at);
                self.time_out(execution, GiveUpCause::NoPing { since: Since }, reason);
            }
            next
        } else {
            return;
        };
        self.expect_ping(tenant, id, next);
    }
}
