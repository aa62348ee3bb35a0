//! Commands on the leases of external workers: lease, report and end.
//!
//! An external worker pulls from a queue; nothing is granted to it without a request. Its lease is renewed
//! outside the log, but expiry and attempt timeouts are commands.
//!
//! Does not contain: the time of a worker's last heartbeat.

use std::sync::Arc;

use escapement_base::codec::Since;
use escapement_base::identifier::{ExecutionId, TaskId, TenantId};
use escapement_base::limits::{
    ATTENDANCE_GRACE, ATTENDANCES_PER_COMMAND_MAX, ERROR_BYTES_MAX, GRANTS_PER_COMMAND_MAX,
    LEASE_ENDS_PER_COMMAND_MAX, LEASES_PER_COMMAND_MAX, RESULTS_PER_COMMAND_MAX,
};
use escapement_base::planted::Bug;
use escapement_base::timestamp::{Span, Timestamp};

use super::lease_matching::{Isolation, worker_of};
use crate::encoding::capability::Capability;
use crate::executions::artifact::Artifact;
use crate::executions::decide as execution_rules;
use crate::executions::failure::{Failure, FailureClass};
use crate::executions::state::{Execution, Grant, Holder, Stage};
use crate::executions::test_history;
use crate::hosts::AgentEvent;
use crate::messages::command::{AttemptOutcome, AttemptResult, ExecutionClaim, LeaseEnd};
use crate::messages::event::{Event, PlacementEvent, RequeueCause};
use crate::messages::response::{Accepted, Rejection};
use crate::placement::lease::LeaseEvent;
use crate::state::ClusterState;
use crate::state::apply::{ApplyContext, check_limit};
use crate::state::assertions::Asserted as _;
use crate::state::budget::Work;
use crate::tasks::scheduling_rules::Requirement;
use crate::tasks::sealed::Sealed;

/// How long an execution waits that a worker has returned without starting it. It doubles with each attempt.
const RETURN_DELAY_MIN: Span = Span::seconds(1);
const RETURN_DELAY_MAX: Span = Span::minutes(1);
/// How long a job that runs alone lets others pass before workers drain for it again.
const ISOLATION_DELAY: Span = Span::minutes(1);

impl ClusterState {
    /// Whether a leased attempt is kept after its timeout, because its retry or the next execution would otherwise run beside it.
    #[must_use]
    pub fn outlasts_timeout(&self, open: &Execution) -> bool {
        let Some(grant) = open.grant().filter(|_| self.supports(Capability::LeaseRules)) else {
            return false;
        };
        let timeout = result_of(open, grant, AttemptOutcome::TimedOut, self.logged);
        let is_retried =
            matches!(execution_rules::report(open, &timeout, self.logged), Event::TaskRetry { .. });
        let is_awaited = || self.supports(Capability::AwaitedOverruns) && self.is_awaited(open);
        open.has_overrun() || (is_retried || is_awaited()) && !Bug::HastyRetry.is_planted()
    }
}

fn result_of(open: &Execution, grant: &Grant, outcome: AttemptOutcome, at: Timestamp) -> AttemptResult {
    AttemptResult {
        execution: open.id,
        tenant: open.tenant,
        token: grant.token,
        started_at: grant.since,
        finished_at: at,
        outcome,
        usage: None,
        artifacts: Vec::new(),
    }
}

impl ApplyContext<'_> {
    /// Leases queued executions to a worker of the client's tenant.
    pub(crate) fn lease(
        &mut self,
        queue: &Arc<str>,
        holder: &Holder,
        most: u32,
        wait: Span,
    ) -> Result<Accepted, Rejection> {
        let most = most as usize;
        let mut leased = self.take(queue, most, holder)?;
        if leased.len() < most && self.attend(queue, wait) {
            // The queue may now be first in line at a limit that has free capacity.
            leased.extend(self.take(queue, most - leased.len(), holder)?);
        }
        if !leased.is_empty() {
            self.end_report(self.tenant, queue);
        }
        Ok(Accepted::Leased(leased))
    }

    /// Records the progress of an attempt, identified by execution, token, and whether a node holds it.
    pub(crate) fn progress(
        &mut self,
        execution: ExecutionId,
        token: u64,
        of_node: bool,
        percent: Option<u8>,
        message: Option<Arc<str>>,
    ) -> Result<Accepted, Rejection> {
        let (open, _) = self.held(execution, token, of_node)?;
        let event = Event::TaskProgress { task: open.task, execution, token, percent, message };
        self.record(self.tenant, event);
        Ok(Accepted::Done)
    }

    /// Leases the next executions in a queue of the client's tenant.
    fn take(
        &mut self,
        queue: &Arc<str>,
        most: usize,
        holder: &Holder,
    ) -> Result<Vec<(ExecutionId, u64)>, Rejection> {
        check_limit("executions in one lease", most, LEASES_PER_COMMAND_MAX)?;
        self.as_scheduler(ApplyContext::renew_rate_limits);
        let mut leased = Vec::new();
        let Holder::Outside { worker, .. } = holder else { return Ok(leased) };
        if self.replica.is_reserved(self.tenant, queue, worker) {
            return Ok(leased);
        }

        for open in self.replica.offers(self.tenant, queue, worker, most) {
            self.record(self.tenant, LeaseEvent::Offered(worker.clone()).about(&open));
            let cause = RequeueCause::RetryDue;
            self.record(self.tenant, Event::TaskRequeued { task: open.task, execution: open.id, cause });
            self.continue_after(&open);
        }

        let mut load = None;
        for _ in 0..GRANTS_PER_COMMAND_MAX {
            // A worker that got nothing would wait although there is work.
            if leased.len() == most || !leased.is_empty() && self.budget_left(Work::Leases) == 0 {
                break;
            }
            let Some(execution) = self.replica.queue.next_of(self.tenant, queue) else { break };
            if self.dequeue_if_disallowed(execution) {
                continue;
            }
            let Some(open) = self.replica.executions.get(&execution).asserted("a queued execution is open")
            else {
                break;
            };
            let task = open.task;
            let attempt = open.attempts.saturating_add(1);

            let runs_alone = self.replica.runs_alone(open);
            if runs_alone {
                if !leased.is_empty() {
                    break;
                }
                let load = *load.get_or_insert_with(|| self.replica.load(self.tenant, queue, worker));
                match self.replica.isolation(open, queue, load, self.at) {
                    Isolation::Lease => {}
                    Isolation::Drain => break,
                    Isolation::SetAside => {
                        self.set_aside(task, execution, ISOLATION_DELAY);
                        continue;
                    }
                }
            }

            self.metered(Work::Leases, |it| {
                it.record_attempt(it.tenant, task, execution, attempt, holder.clone())
            });
            let granted = self.replica.executions.get(&execution).and_then(|open| open.grant());
            let Some(grant) = granted.asserted("the attempt was just granted") else { break };
            leased.push((execution, grant.token));
            if runs_alone {
                break;
            }
        }
        Ok(leased)
    }

    /// Leases one queued execution regardless of queue order, because its work has already started.
    pub(crate) fn take_one(&mut self, claim: &ExecutionClaim) -> Result<Accepted, Rejection> {
        let id = claim.execution;
        let open = self.replica.executions.get(&id).filter(|open| open.tenant == self.tenant);
        let open = open.ok_or(Rejection::NoSuchExecution)?;
        if open.stage != Stage::Queued || !matches!(open.rules.requirement, Requirement::Queue(_)) {
            return Err(Rejection::WrongStatus { status: open.status() });
        }
        self.require_enabled_owner(open.task)?;
        let task = open.task;
        let attempt = open.attempts.saturating_add(1);
        let holder = Holder::Outside { worker: claim.worker.clone(), lease: claim.lease };
        self.record_attempt(self.tenant, task, id, attempt, holder);
        let grant = self.replica.executions.get(&id).and_then(|open| open.grant());
        Ok(Accepted::Leased(grant.map(|grant| (id, grant.token)).into_iter().collect()))
    }

    /// Records that a worker is waiting at a queue, if that gives the queue's executions a place in the wait
    /// lists of their limits. Returns whether it did.
    fn attend(&mut self, queue: &Arc<str>, wait: Span) -> bool {
        let wait_end = self.at.plus(wait);
        let wanted = self.replica.queue.wants_attendance(self.tenant, queue, wait_end);
        if wanted {
            let until = wait_end.plus(ATTENDANCE_GRACE);
            let event = Event::Placement(PlacementEvent::QueueAttended { queue: queue.clone(), until });
            self.record(self.tenant, event);
        }
        wanted
    }

    /// Removes queues at which no worker waits any more from the wait lists of limits.
    pub(crate) fn end_attendance(
        &mut self,
        over: &[(TenantId, Arc<str>, Timestamp)],
    ) -> Result<Accepted, Rejection> {
        check_limit("queues in one command", over.len(), ATTENDANCES_PER_COMMAND_MAX)?;
        for (tenant, queue, until) in over {
            if *until <= self.at && self.replica.queue.attendance(*tenant, queue) == Some(*until) {
                let queue = queue.clone();
                // The queue may be empty by now, or its worker may be busy.
                let event = if self.replica.supports(Capability::UnattendedQueues) {
                    PlacementEvent::QueueAttendanceExpired { queue, since: Since }
                } else {
                    PlacementEvent::QueueUnattended { queue }
                };
                self.record(*tenant, Event::Placement(event));
            }
        }
        Ok(Accepted::Done)
    }

    /// The open execution that an external worker or a node holds under this token, and its grant.
    ///
    /// An invalid or stale token is recorded, because it means either late work or a false claim. For an
    /// execution that is not open, this is proposed only after it was found among the ended ones.
    fn held(
        &mut self,
        id: ExecutionId,
        token: u64,
        of_node: bool,
    ) -> Result<(Arc<Execution>, Grant), Rejection> {
        let open = self.replica.executions.get(&id).cloned();
        if open.as_ref().is_some_and(|open| open.tenant != self.tenant) {
            return Err(Rejection::NoSuchExecution);
        }
        let grant = open.as_ref().and_then(|open| open.grant()).cloned();
        let current = grant.as_ref().map(|grant| grant.token);
        match open.zip(grant) {
            Some((open, grant))
                if grant.token == token && open.agent().is_none() && grant.of_node().is_some() == of_node =>
            {
                Ok((open, grant))
            }
            _ => {
                self.record(self.tenant, Event::TaskResultRefused { execution: id, token, current });
                Err(Rejection::StaleLease)
            }
        }
    }

    pub(crate) fn complete(
        &mut self,
        id: ExecutionId,
        token: u64,
        outcome: &AttemptOutcome,
        artifacts: &[Artifact],
    ) -> Result<Accepted, Rejection> {
        if *outcome == AttemptOutcome::NotStarted {
            return self.hand_back(id, token, None);
        }
        let (open, grant) = self.held(id, token, false)?;
        self.refuse_if_late(&open, &grant, outcome)?;
        self.end_attempt(&open, &grant, outcome.clone(), artifacts);
        Ok(Accepted::Done)
    }

    /// After the timeout, any other outcome shows only that the attempt has stopped: a cancelled handler may return
    /// without having done its work.
    fn refuse_if_late(
        &mut self,
        open: &Execution,
        grant: &Grant,
        outcome: &AttemptOutcome,
    ) -> Result<(), Rejection> {
        if !open.has_overrun()
            || matches!(outcome, AttemptOutcome::Failed(it) if it.class == FailureClass::TimedOut)
        {
            return Ok(());
        }
        self.end_attempt(open, grant, AttemptOutcome::TimedOut, &[]);
        self.record(
            open.tenant,
            Event::TaskResultRefused { execution: open.id, token: grant.token, current: None },
        );
        Err(Rejection::StaleLease)
    }

    /// Takes back an attempt that its worker has not started.
    pub(crate) fn hand_back(
        &mut self,
        id: ExecutionId,
        token: u64,
        error: Option<&Arc<str>>,
    ) -> Result<Accepted, Rejection> {
        check_limit("bytes of an error", error.map_or(0, |error| error.len()), ERROR_BYTES_MAX)?;
        let (open, grant) = self.held(id, token, false)?;
        self.refuse_if_late(&open, &grant, &AttemptOutcome::NotStarted)?;

        if self.replica.supports(Capability::LeaseRules)
            && open.cancelling.is_none()
            && let Some(worker) = worker_of(&open)
        {
            let was_declined = self.replica.has_declined_jobs(open.tenant, open.task);
            self.record(
                open.tenant,
                LeaseEvent::HandedBack { worker: worker.clone(), error: error.cloned() }.about(&open),
            );
            if !was_declined && self.replica.has_declined_jobs(open.tenant, open.task) {
                let reason = match error {
                    Some(error) => format!("worker {worker}: {error}"),
                    None => format!("worker {worker} gave no reason; it may have no handler for this task"),
                };
                self.record(open.tenant, LeaseEvent::Declined(reason.into()).about(&open));
            }
        }

        self.end_attempt(&open, &grant, AttemptOutcome::NotStarted, &[]);
        let is_queued = self.replica.executions.get(&id).is_some_and(|open| open.stage == Stage::Queued);
        if is_queued && self.replica.supports(Capability::Backlogs) {
            // The same worker would lease it again at once.
            let delay = RETURN_DELAY_MIN.0 << open.attempts.saturating_sub(1).min(u8::BITS);
            self.set_aside(open.task, id, Span(delay).min(RETURN_DELAY_MAX));
        }
        Ok(Accepted::Done)
    }

    /// Takes a job of the client's tenant out of its queue for some time.
    fn set_aside(&mut self, task: TaskId, execution: ExecutionId, delay: Span) {
        let until = self.at.plus(delay);
        self.record_agent(self.tenant, AgentEvent::Deferred { task, execution, until, since: Since });
    }

    pub(crate) fn complete_all(
        &mut self,
        completions: &[(ExecutionId, u64, AttemptOutcome)],
    ) -> Result<Accepted, Rejection> {
        check_limit("results in one report", completions.len(), RESULTS_PER_COMMAND_MAX)?;
        let mut completed = Vec::with_capacity(completions.len());
        for (id, token, outcome) in completions {
            // The proposer repeats the others singly, which records their refusal.
            let grant = self.replica.executions.get(id).and_then(|open| open.grant());
            if grant.is_some_and(|grant| grant.token == *token && grant.is_leased())
                && self.complete(*id, *token, outcome, &[]).is_ok()
            {
                completed.push((*id, *token));
            }
        }
        Ok(Accepted::Leased(completed))
    }

    pub(crate) fn end_leases(&mut self, ends: &[LeaseEnd]) -> Result<Accepted, Rejection> {
        check_limit("leases in one command", ends.len(), LEASE_ENDS_PER_COMMAND_MAX)?;
        for end in ends {
            let Some(open) = self.replica.executions.get(&end.execution).cloned() else { continue };
            let Some(grant) = open.grant().filter(|grant| grant.token == end.token).cloned() else {
                continue;
            };
            if !grant.is_leased() {
                continue;
            }
            if end.timed_out && self.replica.outlasts_timeout(&open) {
                // The leader repeats a timeout until it has applied it.
                if !open.has_overrun() {
                    self.record(open.tenant, LeaseEvent::Overran(grant.token).about(&open));
                }
            } else if end.timed_out || open.has_overrun() {
                self.end_attempt(&open, &grant, AttemptOutcome::TimedOut, &[]);
            } else {
                let cause = RequeueCause::LeaseExpired { token: grant.token };
                self.record(open.tenant, execution_rules::revoked(&open, cause));
                self.continue_after(&open);
            }
        }
        Ok(Accepted::Done)
    }

    fn end_attempt(
        &mut self,
        open: &Execution,
        grant: &Grant,
        outcome: AttemptOutcome,
        artifacts: &[Artifact],
    ) {
        let owes_report = self.replica.supports(Capability::TestHistory)
            && open.retry_items.as_ref().and_then(Sealed::text).is_some_and(test_history::names_cases);
        let outcome = match outcome {
            AttemptOutcome::Succeeded(result) if owes_report && !test_history::has_results(artifacts) => {
                AttemptOutcome::Failed(Failure { result, ..Failure::new(test_history::UNREPORTED_RETRY) })
            }
            outcome => outcome,
        };
        let result =
            AttemptResult { artifacts: artifacts.to_vec(), ..result_of(open, grant, outcome, self.at) };
        self.conclude(open, execution_rules::report(open, &result, self.at));
        self.continue_after(open);
    }
}
