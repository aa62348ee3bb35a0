//! Starts of tasks below format 24, which have no table of rules. Only the overlap policy, the owner and the quota decide.

use std::borrow::Cow;
use std::sync::Arc;

use escapement_base::codec::Since;
use escapement_base::identifier::{CommandId, ExecutionId, TaskId};
use escapement_base::json::Json;
use escapement_base::limits::{JOBS_PER_TASK_MAX, OPEN_EXECUTIONS_PER_TASK_MAX, STARTS_PER_COMMAND_MAX};
use escapement_base::timestamp::Timestamp;

use crate::encoding::capability::Capability;
use crate::executions::inputs::ExecutionInputs;
use crate::executions::state::{Execution, Occurrence, Stage, Status};
use crate::messages::event::{Event, ReleaseCause, SkipReason};
use crate::messages::response::{Accepted, Rejection};
use crate::starts::StartSource;
use crate::starts::rules::backlog::{LISTED_JOBS_MAX, job_occurrence};
use crate::state::apply::{ApplyContext, check_limit};
use crate::tasks::decide::{self as task_rules, Following, OpenExecutions, overlapping};
use crate::tasks::sealed::Sealed;
use crate::tasks::state::{Phase, Task};

impl ApplyContext<'_> {
    pub(crate) fn old_decide_scheduled(
        &self,
        task: &Task,
        next_after_skip: Option<Timestamp>,
        fire: impl FnOnce(&Task, &OpenExecutions) -> Vec<Event>,
    ) -> Vec<Event> {
        let events = fire(&self.old_with_host_overlap(task), &self.replica.executions);
        self.old_skip_if_blocked(task, events, next_after_skip)
    }

    /// Returns no events if the event does not match, or if the task is not active.
    pub(crate) fn old_decide_event(
        &self,
        task: &Task,
        event: CommandId,
        at: Timestamp,
        payload: &Json,
    ) -> Vec<Event> {
        // This charges for work, so it runs for an event that does not match too.
        let listener = self.old_with_host_overlap(task);
        let is_match = task.rules.listens.as_ref().is_some_and(|listening| listening.is_met_by(payload, at));
        if !is_match || task.phase() != Phase::Active {
            return Vec::new();
        }

        let events = start_under_policy(&listener, &self.replica.executions, Occurrence::Event(event), at);
        self.old_skip_if_blocked(task, events, task.next)
    }

    pub(crate) fn old_run(
        &mut self,
        task: TaskId,
        source: StartSource,
        values: &[Option<Sealed>],
    ) -> Result<Accepted, Rejection> {
        match values {
            [parameters] if source == StartSource::Manual => self.old_run_one(task, parameters.as_ref()),
            _ => self.old_run_many(task, values),
        }
    }

    fn old_run_one(&mut self, task: TaskId, parameters: Option<&Sealed>) -> Result<Accepted, Rejection> {
        let current = self.own_task(task)?;
        self.require_enabled_owner(task)?;
        self.replica.check_open_quota(self.tenant, 1)?;
        if !self.can_afford_start(current) {
            // The proposer repeats it in a later entry.
            return Err(Rejection::Overdue { due: self.at });
        }
        if self.replica.supports(Capability::Backlogs) {
            if current.takes_jobs() {
                return self.record_jobs(task, [parameters].into_iter());
            }
            check_limit(
                "open executions of one task",
                current.activity.open.len() + 1,
                OPEN_EXECUTIONS_PER_TASK_MAX,
            )?;
        }
        let budget = self.replica.start_budget(current);
        let command = self.client.map(|client| client.command).ok_or(Rejection::NoSuchTask)?;
        let occurrence = Occurrence::Manual(command);
        let execution = occurrence.execution_id(task, self.at);
        let mut events = start_under_policy(
            &self.old_with_host_overlap(current),
            &self.replica.executions,
            occurrence,
            self.at,
        );
        for event in &mut events {
            if let Event::TaskScheduled { binding, .. } | Event::TaskSkipped { binding, .. } = event {
                let given = |values: &Sealed| ExecutionInputs {
                    parameters: Some(values.clone()),
                    ..ExecutionInputs::default()
                };
                *binding = parameters.map(given).map(Arc::new);
            }
        }
        self.record_start(self.tenant, budget, events);
        let status = self.replica.executions.get(&execution).map_or(Status::Skipped, |open| open.status());
        Ok(Accepted::Execution { execution, status })
    }

    /// Starts all jobs or none. The response names the first.
    fn old_run_many(&mut self, id: TaskId, values: &[Option<Sealed>]) -> Result<Accepted, Rejection> {
        let task = self.own_task(id)?;
        self.require_enabled_owner(id)?;
        let starts_max = if task.takes_jobs() && !task.is_metered() { STARTS_PER_COMMAND_MAX } else { 0 };
        check_limit("bulk starts of this task in one request", values.len().max(1), starts_max)?;
        self.replica.check_open_quota(self.tenant, values.len())?;
        self.record_jobs(id, values.iter().map(Option::as_ref))
    }

    fn record_jobs<'v>(
        &mut self,
        id: TaskId,
        values: impl ExactSizeIterator<Item = Option<&'v Sealed>>,
    ) -> Result<Accepted, Rejection> {
        let task = self.own_task(id)?;
        check_limit(
            "open executions of one task",
            self.replica.open_count(task) + values.len(),
            JOBS_PER_TASK_MAX,
        )?;
        let command = self.client.map(|client| client.command).ok_or(Rejection::NoSuchTask)?;
        let Task { slot, version: task_version, next, .. } = *task;
        let (listed, scheduled_at) = (task.activity.open.len(), self.at);
        let budget = self.replica.start_budget(task);
        let events = values.enumerate().map(|(position, parameters)| {
            let occurrence = job_occurrence(command, position);
            let is_backlog = listed + position >= LISTED_JOBS_MAX;
            let binding = (is_backlog || parameters.is_some()).then(|| {
                Arc::new(ExecutionInputs {
                    parameters: parameters.cloned(),
                    is_backlog,
                    ..ExecutionInputs::default()
                })
            });
            let execution = occurrence.execution_id(id, scheduled_at);
            Event::TaskScheduled {
                slot,
                task: id,
                execution,
                occurrence,
                scheduled_at,
                task_version,
                next,
                held: false,
                binding,
                number: 0,
            }
        });
        self.record_start(self.tenant, budget, events);
        let execution = job_occurrence(command, 0).execution_id(id, scheduled_at);
        Ok(Accepted::Execution { execution, status: Status::Queued })
    }

    /// Turns a start into a skip if its task's owner is disabled or its tenant is at its quota. `next` is the instant that follows.
    pub(super) fn old_skip_if_blocked(
        &self,
        task: &Task,
        events: Vec<Event>,
        next: Option<Timestamp>,
    ) -> Vec<Event> {
        if self.replica.security.is_disabled(task.tenant, &task.owner) {
            return skip_run(events, next, SkipReason::OwnerDisabled { since: Since });
        }
        if self.replica.check_open_quota(task.tenant, 1).is_err() {
            return skip_run(events, next, SkipReason::QuotaReached { since: Since });
        }
        events
    }

    /// The task with the policy that decides about its next run as a whole: the run starts if any host can take part.
    pub(super) fn old_with_host_overlap<'t>(&self, task: &'t Task) -> Cow<'t, Task> {
        let Some(overlap) = self.overlap_of_run(task, task.rules.overlap, None) else {
            return Cow::Borrowed(task);
        };
        let mut task = task.clone();
        Arc::make_mut(&mut task.rules).overlap = overlap;
        Cow::Owned(task)
    }

    pub(crate) fn old_release_after(&mut self, ended: &Execution) {
        let current = self.replica.tasks.get(ended.slot).filter(|current| current.id == ended.task);
        let released = current.and_then(|current| release(current, &self.replica.executions, ended.id));
        if let Some(event) = released {
            self.record(ended.tenant, event);
        }
    }
}

impl Task {
    /// Decides the execution of one instant of a backfill, under no overlap policy but the backfill's own
    /// concurrency.
    pub(crate) fn old_backfill_start(&self, backfill: CommandId, instant: Timestamp) -> Event {
        let occurrence = Occurrence::Backfill { backfill, instant };
        Event::TaskScheduled {
            slot: self.slot,
            task: self.id,
            execution: occurrence.execution_id(self.id, instant),
            occurrence,
            scheduled_at: instant,
            task_version: self.version,
            next: self.next,
            held: false,
            binding: None,
            number: 0,
        }
    }
}

/// Decides a start outside the schedule, which leaves the task's next instant unchanged.
pub(super) fn start_under_policy(
    task: &Task,
    open: &OpenExecutions,
    occurrence: Occurrence,
    at: Timestamp,
) -> Vec<Event> {
    let following = Following { after_run: task.next, after_skip: task.next };
    task_rules::start(task, open, occurrence, at, following)
}

/// Replaces a scheduled execution and its side effects with a skip, for a reason external to the task.
fn skip_run(events: Vec<Event>, following: Option<Timestamp>, reason: SkipReason) -> Vec<Event> {
    let run = events.iter().find(|event| matches!(event, Event::TaskScheduled { .. }));
    let Some(Event::TaskScheduled { slot, task, execution, occurrence, scheduled_at, task_version, .. }) =
        run
    else {
        return events;
    };
    vec![Event::TaskSkipped {
        slot: *slot,
        task: *task,
        execution: *execution,
        occurrence: *occurrence,
        scheduled_at: *scheduled_at,
        task_version: *task_version,
        next: following,
        reason,
        binding: None,
    }]
}

/// Decides which execution of the task may stop waiting, now that `earlier` ended.
fn release(task: &Task, open: &OpenExecutions, earlier: ExecutionId) -> Option<Event> {
    let mut waiting = None;
    for other in overlapping(task, open) {
        if other.stage != Stage::Held {
            return None;
        }
        waiting = waiting.or(Some(other));
    }
    let cause = ReleaseCause::Ended { earlier };
    waiting.map(|other| Event::TaskReleased { task: other.task, execution: other.id, cause })
}
