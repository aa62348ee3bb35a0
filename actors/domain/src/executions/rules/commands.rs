//! Commands on executions: cancel, manual retry, timers and attempt results.

use escapement_base::codec::Since;
use escapement_base::identifier::{ExecutionId, TenantId};
use escapement_base::limits::{RESULTS_PER_COMMAND_MAX, WAITS_PER_COMMAND_MAX};

use crate::encoding::capability::Capability;
use crate::executions::decide as execution_rules;
use crate::executions::state::{CancelCause, Execution, Occurrence, Stage, Status};
use crate::executions::waits::Wait;
use crate::messages::command::{Reopening, Report};
use crate::messages::event::{Event, RequeueCause};
use crate::messages::record::Record;
use crate::messages::response::{Accepted, Rejection};
use crate::starts::StartSource;
use crate::state::ClusterState;
use crate::state::apply::{ApplyContext, check_limit};
use crate::state::assertions::Asserted as _;
use crate::tasks::scheduling_rules::Requirement;
use crate::workflows::WorkflowRejection;

impl ClusterState {
    /// Puts an open execution back into the queue.
    pub(crate) fn evolve_requeue(&mut self, record: &Record, execution: ExecutionId, cause: RequeueCause) {
        // A revoked attempt keeps its turn, so it goes to the head of its priority.
        // So does a job that is offered to a worker before its delay has passed.
        let is_offered = self.executions.get(&execution).is_some_and(|open| {
            open.options().is_returned
                && matches!(open.stage, Stage::Retrying { until } if until > record.header.at)
        });
        let back_of_queue = cause == RequeueCause::RetryDue && !is_offered;
        self.turns += u64::from(back_of_queue);
        let turns = self.turns;
        let is_loss = self.supports(Capability::CountedLosses) && cause.lost_token().is_some();
        let is_unstarted = self.has_start_rules() && matches!(cause, RequeueCause::NotStarted { .. });
        self.move_to(&record.event, execution, Stage::Queued, |open| {
            // A job that workers hand back has waited all along, so its `queue_timeout` keeps running.
            if open.options().is_returned {
                open.change_options(|options| options.is_returned = false);
            } else if !is_unstarted || !matches!(open.rules.requirement, Requirement::Queue(_)) {
                open.queued_at = record.header.at;
            }
            open.losses += u32::from(is_loss);
            if back_of_queue {
                open.turn = turns;
            }
        });
    }
}

impl ApplyContext<'_> {
    pub(crate) fn cancel(&mut self, execution: ExecutionId) -> Result<Accepted, Rejection> {
        let open = self.replica.executions.get(&execution).filter(|open| open.tenant == self.tenant);
        let open = open.ok_or(Rejection::NoSuchExecution)?.clone();
        if let Some(event) = execution_rules::stop(&open, CancelCause::Requested) {
            self.record(self.tenant, event);
            self.continue_after(&open);
        }
        let status = self.replica.executions.get(&execution).map_or(Status::Cancelled, |open| open.status());
        Ok(Accepted::Execution { execution, status })
    }

    /// As [`ApplyContext::reopen`], for a request that its proposer repeats in a later entry if this one is full.
    pub(crate) fn retry(&mut self, reopening: &Reopening) -> Result<Accepted, Rejection> {
        let task = self.own_task(reopening.task)?;
        if !self.replica.supports(Capability::BoundedDecisions) {
            return self.reopen(reopening);
        }
        if !self.can_afford_start(task) {
            return Err(Rejection::Overdue { due: self.at });
        }

        let budget = self.replica.start_budget(task);
        let outcome = self.reopen(reopening);
        self.charge_start(self.tenant, budget, self.work.get());
        outcome
    }

    pub(crate) fn reopen(&mut self, reopening: &Reopening) -> Result<Accepted, Rejection> {
        self.check_start(self.own_task(reopening.task)?, StartSource::Retry, 1)?;
        let id = reopening.execution;
        if let Some(open) = self.replica.executions.get(&id) {
            return Err(Rejection::WrongStatus { status: open.status() });
        }
        if reopening.occurrence.execution_id(reopening.task, reopening.scheduled_at) != id {
            return Err(Rejection::NoSuchExecution);
        }
        require_uncalled(reopening)?;
        self.check_resumable(reopening)?;
        let repeats_step = reopening.workflow.as_ref().is_some_and(|workflow| workflow.from.is_some());
        if reopening.status == Status::Succeeded && !repeats_step || !reopening.status.is_final() {
            return Err(Rejection::WrongStatus { status: reopening.status });
        }
        if self.replica.reopened.get(&id).is_some_and(|(index, _)| *index > reopening.as_of) {
            return Err(Rejection::Outdated);
        }
        self.check_retry_unclaimed(reopening)?;
        if !self.reopen_in_run(reopening)? {
            self.record_reopened(reopening);
        }
        Ok(Accepted::Execution { execution: id, status: Status::Queued })
    }

    /// Gives an ended execution of a task that exists another attempt.
    pub(crate) fn record_reopened(&mut self, reopening: &Reopening) {
        let Some(task) = self.own_task(reopening.task).ok().asserted("only an existing task is retried")
        else {
            return;
        };
        let event = Event::TaskReopened {
            slot: task.slot,
            task: task.id,
            execution: reopening.execution,
            occurrence: reopening.occurrence,
            scheduled_at: reopening.scheduled_at,
            task_version: reopening.workflow.as_ref().map_or(task.version, |workflow| workflow.version),
            attempts: reopening.attempts,
            status: reopening.status,
            retry_items: reopening.retry_items.clone(),
            cause: reopening.cause.clone(),
            binding: self.reopened_binding(task, reopening),
        };
        self.resume_workflow(reopening);
        self.record(self.tenant, event);
        if let Some(skip) = reopening.workflow.as_ref().and_then(|workflow| workflow.skip.as_deref()) {
            self.record_skip_of_step(reopening.task, reopening.execution, skip);
        }
        self.admit_reopened(reopening.execution);
    }

    pub(crate) fn waits_over(&mut self, waits: &[(ExecutionId, Wait)]) -> Result<Accepted, Rejection> {
        check_limit("waits in one command", waits.len(), WAITS_PER_COMMAND_MAX)?;
        for (execution, wait) in waits {
            let Some(open) = self.replica.executions.get(execution).cloned() else { continue };
            let Some(event) = execution_rules::timer_expired(&open, *wait, self.at) else { continue };
            // The leader proposes the timeout again.
            if self.replica.has_event_under_way(&open) {
                continue;
            }
            if open.is_delayed() && !open.id.is_step() {
                self.end_delay(&open);
            } else if matches!(wait, Wait::Retry { .. }) || !self.replica.are_timeouts_suspended(&open) {
                let event = self.replica.as_end_of_wait(&open, event, self.at);
                let event = self.replica.as_absence(&open, event, self.at);
                self.record(open.tenant, self.as_missed_ping(open.tenant, event));
                self.continue_after(&open);
            }
        }
        Ok(Accepted::Done)
    }

    pub(crate) fn report(&mut self, report: &Report) -> Result<Accepted, Rejection> {
        check_limit("results in one report", report.results.len(), RESULTS_PER_COMMAND_MAX)?;
        let key = (report.node, report.incarnation);
        let known = self.replica.workers.get(&key).map(|worker| worker.reports);
        if known.is_some_and(|last_report| report.sequence <= last_report) {
            return Ok(Accepted::Done);
        }
        for result in &report.results {
            match self.replica.executions.get(&result.execution).cloned() {
                Some(open) => {
                    let event = execution_rules::report(&open, result, self.at);
                    self.conclude(&open, event);
                    self.continue_after(&open);
                }
                None if self
                    .replica
                    .attempt(result.execution)
                    .is_some_and(|it| it.grant.token == result.token) =>
                {
                    self.end_departed_attempt(result.execution, Some(result));
                }
                // It was killed when its tenant was deleted.
                None if self.replica.is_gone(result.tenant) => {}
                // After a handover, this cluster decides nothing more for the tenant.
                None if self
                    .replica
                    .tenant_name(result.tenant)
                    .is_some_and(|name| self.replica.check_resident(name).is_err()) => {}
                None => {
                    let execution = result.execution;
                    let token = result.token;
                    let event = Event::TaskResultRefused { execution, token, current: None };
                    self.record(result.tenant, event);
                }
            }
        }
        if known.is_some() {
            let node = report.node;
            let incarnation = report.incarnation;
            let sequence = report.sequence;
            self.record(TenantId::CLUSTER, Event::WorkerReported { node, incarnation, sequence });
            Ok(Accepted::Done)
        } else {
            Err(Rejection::UnknownWorker)
        }
    }

    /// If the execution has ended, starts the work that waited for it: the next execution of its task, or the
    /// next instant of its backfill.
    pub(crate) fn continue_after(&mut self, ended: &Execution) {
        if self.replica.executions.contains_key(&ended.id) {
            if self.replica.queue.is_parked(ended) {
                self.overtake_parked((ended.tenant, ended.task));
            }
            return;
        }
        self.as_scheduler(|step| {
            if ended.id.is_step() { step.release_on_host(ended) } else { step.release_waiting(ended) }
        });
    }

    fn release_waiting(&mut self, ended: &Execution) {
        if self.replica.tasks.get(ended.slot).is_some_and(|task| task.id == ended.task) {
            self.pause_if_failing(ended.slot);
        }
        if self.replica.has_start_rules() {
            self.release_after(ended);
        }
        if let Occurrence::Backfill { backfill, .. } = ended.occurrence {
            self.continue_backfill(backfill);
        } else if !self.replica.has_start_rules() {
            self.old_release_after(ended);
        }
    }
}

/// A called execution is reopened only by its step, which waits for it.
pub(crate) fn require_uncalled(reopening: &Reopening) -> Result<(), Rejection> {
    match reopening.binding.as_ref().and_then(|binding| binding.caller.as_ref()) {
        Some(caller) => Err(Rejection::Workflow(WorkflowRejection::CalledRetry(caller.run, Since), Since)),
        None => Ok(()),
    }
}
