//! Applies the records that move an open execution to another stage, or end it.

use std::sync::Arc;

use escapement_base::identifier::ExecutionId;

use crate::encoding::capability::Capability;
use crate::executions::state::{CancelCause, Execution, Grant, Holder, Stage, Status};
use crate::messages::event::Event;
use crate::messages::record::Record;
use crate::placement::Condition;
use crate::placement::rules::breakers::target_succeeded;
use crate::state::ClusterState;
use crate::state::accounts::size_of_value;
use crate::state::evolve::{not_handled, result_in};
use crate::tasks::state::LastExecution;
use crate::workflows::rules::undone_hosts::UndoneHosts;

impl ClusterState {
    pub(crate) fn evolve_execution(&mut self, record: &Record) {
        let at = record.header.at;
        match &record.event {
            Event::TaskStarted { execution, holder: Holder::Cluster { since }, .. } => {
                self.move_to(&record.event, *execution, Stage::RunningSteps { since: *since }, |open| {
                    open.attempts += 1;
                    open.queued_at = at;
                });
            }
            Event::TaskStarted { execution, holder, token_offset, .. } => {
                let since = holder.lent().map_or(at, |lent| lent.handled_at);
                let grant = Grant {
                    holder: holder.clone(),
                    token: holder.token(record.header.sequence + token_offset),
                    since,
                };
                self.move_to(&record.event, *execution, Stage::Running(grant), |open| open.attempts += 1);
            }
            Event::TaskRetry { execution, until, ended, .. } => {
                let since = (self.supports(Capability::HistoryFields)).then_some(at);
                if let Some((open, items)) = self.executions.get(execution).zip(ended.failed_items.as_ref()) {
                    let before = size_of_value(open.retry_items.as_ref());
                    self.accounts.executions.replace(open.tenant, before, items.size());
                }
                self.move_to(&record.event, *execution, Stage::Retrying { until: *until }, |open| {
                    open.failures += 1;
                    open.queued_at = since.unwrap_or(open.queued_at);
                    // An attempt that reports no failed items leaves its own items to be retried.
                    if ended.failed_items.is_some() {
                        open.retry_items = ended.failed_items.clone();
                    }
                });
            }
            Event::TaskRequeued { execution, cause, .. } => self.evolve_requeue(record, *execution, *cause),
            Event::TaskReleased { execution, .. } => {
                self.leave_line(*execution);
                self.move_to(&record.event, *execution, Stage::Queued, |open| {
                    // Its wait for the host begins now.
                    if open.host().is_some() {
                        open.queued_at = at;
                    }
                });
            }
            Event::TaskPriorityChanged { execution, priority, .. } => {
                let stage = self.executions.get(execution).map(|open| open.stage.clone());
                if let Some(stage) = stage {
                    self.move_to(&record.event, *execution, stage, |open| open.priority = *priority);
                }
            }
            Event::TaskCancelRequested { execution, cause, .. } => {
                if let Some(open) = self.executions.get_mut(execution) {
                    Arc::make_mut(open).cancelling = Some(*cause);
                }
            }
            Event::TaskCompleted { execution, .. } => self.close(*execution, Status::Succeeded, record),
            Event::TaskFailed { execution, .. } => self.close(*execution, Status::Failed, record),
            Event::TaskTimedOut { execution, .. } => self.close(*execution, Status::TimedOut, record),
            Event::TaskCancelled { execution, .. } => self.close(*execution, Status::Cancelled, record),
            Event::TaskLost { execution, .. } => self.close(*execution, Status::Lost, record),
            Event::TaskReopened { execution, .. } => {
                self.reopened.insert(*execution, (record.header.log_index, at));
                self.open(record, None);
            }
            other => not_handled(other),
        }
    }

    /// Moves an open execution to another stage, as an event says.
    pub(crate) fn move_to(
        &mut self,
        event: &Event,
        id: ExecutionId,
        stage: Stage,
        change: impl FnOnce(&mut Execution),
    ) {
        self.detach_execution(id, target_succeeded(event));
        let Some(open) = self.executions.get_mut(&id) else { return };
        let open = Arc::make_mut(open);
        self.accounts.queues.remove(open, &self.queue);
        self.accounts.job_index.remove(open);
        open.stage = stage;
        self.accounts.returned -= usize::from(open.options().is_returned);
        change(open);
        self.accounts.job_index.add(open);
        self.accounts.queues.add(open, &self.queue);
        self.accounts.returned += usize::from(open.options().is_returned);
        match &open.stage {
            Stage::Queued => self.queue.push(open),
            Stage::Running(grant) => {
                match grant.of_node() {
                    None if grant.is_leased() => drop(self.leased.insert(id)),
                    None => {}
                    Some(key) => {
                        if let Some(worker) = self.workers.get_mut(&key) {
                            worker.held.insert(id);
                        }
                    }
                }
                self.queue.grant(open, self.logged);
                if let Some(agent) = open.agent() {
                    self.hold_on_agent(&agent, id);
                }
            }
            Stage::RunningSteps { .. } => self.queue.grant(open, self.logged),
            Stage::Held | Stage::Retrying { .. } => {}
        }
        self.update_parking(id);
    }

    /// Removes an execution from the queue or from its worker. The flag says whether its target succeeded, if
    /// known.
    pub(crate) fn detach_execution(&mut self, id: ExecutionId, succeeded: Option<bool>) {
        let Some(open) = self.executions.get(&id) else { return };
        match &open.stage {
            Stage::Queued => self.queue.remove(open),
            Stage::RunningSteps { .. } => self.queue.release(open),
            Stage::Running(grant) => {
                self.queue.release(open);
                if let Some(succeeded) = succeeded {
                    self.queue.record_target_outcome(open, succeeded, self.logged);
                }
                if let Some(agent) = open.agent() {
                    return self.release_from_agent(&agent, id);
                }
                let Some(key) = grant.of_node() else {
                    self.leased.remove(&id);
                    return;
                };
                let Some(worker) = self.workers.get_mut(&key) else { return };
                worker.held.remove(&id);
                if worker.condition == Condition::Lost && worker.held.is_empty() {
                    self.workers.remove(&key);
                }
            }
            Stage::Held | Stage::Retrying { .. } => {}
        }
    }

    fn close(&mut self, id: ExecutionId, status: Status, record: &Record) {
        self.note_agent_result(id, status, record.header.at);
        self.detach_execution(id, target_succeeded(&record.event));
        let Some(open) = self.executions.remove(&id) else { return };
        self.quotas.closed(&open);
        self.accounts.closed(&open);
        self.accounts.sources.closed(&open);
        self.accounts.queues.closed(&open, &self.queue, status, record.header.at);
        self.queue.forget_parked(&open);
        if id.is_step() {
            // For its run, a host that went offline in the queue is the same as one that was offline before.
            let is_skip = matches!(
                record.event,
                Event::TaskCancelled { cause: CancelCause::HostUnavailable { .. }, .. }
            );
            let status = if is_skip { Status::Skipped } else { status };
            return self.step_ended(&open, status, &record.event);
        }
        if status == Status::Succeeded {
            self.move_watermarks(&open, result_in(&record.event));
        }
        self.callee_ended(&open, status, &record.event);
        let undone = match self.workflows.any_run(id) {
            Some(run) => run.undone.clone(),
            None => UndoneHosts::of_action(&open, status),
        };
        if open.rules.is_workflow() {
            self.workflows.forget(id);
        }
        self.timers.closed(&open);
        self.backlogs.closed(&open);
        self.backfill_execution_ended(open.occurrence);
        self.end_in_chain(&open, status, result_in(&record.event), record.header.sequence);
        self.publications.ended(open.occurrence);
        let has_roles = self.supports(Capability::RunRoles);
        let Some(task) = self.tasks.get_mut(open.slot).filter(|task| task.id == open.task) else { return };
        let ended =
            LastExecution { id, status, scheduled_at: open.scheduled_at, finished_at: record.header.at };
        if has_roles && !task.rules.ignores(open.role()) {
            task.note_outcome(&open, ended, &undone);
        }
        match status {
            _ if task.rules.ignores(open.role()) => {}
            Status::Succeeded => task.failures = 0,
            status if status.is_failure() => task.failures = task.failures.saturating_add(1),
            _ => {}
        }
        task.activity.change(|activity| {
            activity.open.retain(|other| *other != id);
            if activity.open.is_empty() {
                activity.open = Vec::new();
            }
            activity.last_execution = Some(ended);
        });
    }
}
