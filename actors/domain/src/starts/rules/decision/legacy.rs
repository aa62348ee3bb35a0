//! How formats below 24 start work. Nodes of release 0.3.0 decide the same, so nothing here may change.

use std::borrow::Cow;
use std::sync::Arc;

use super::Start;
use crate::base::identifier::{ExecutionId, TaskId};
use crate::base::limits::{JOBS_PER_TASK_MAX, OPEN_EXECUTIONS_PER_TASK_MAX, STARTS_PER_COMMAND_MAX};
use crate::base::timestamp::Timestamp;
use crate::encoding::capability::Capability;
use crate::encoding::codec::Since;
use crate::executions::inputs::ExecutionInputs;
use crate::executions::state::{Execution, Occurrence, Status};
use crate::messages::event::{Event, SkipReason};
use crate::messages::response::{Accepted, Rejection};
use crate::placement::ConcurrencyLimit;
use crate::starts::StartSource;
use crate::starts::rules::backlog::{LISTED_JOBS_MAX, job_occurrence};
use crate::state::apply::{ApplyContext, check_limit};
use crate::state::assertions::Asserted as _;
use crate::tasks::decide as task_rules;
use crate::tasks::definition::Overlap;
use crate::tasks::sealed::Sealed;
use crate::tasks::state::Task;

impl ApplyContext<'_> {
    pub(super) fn legacy_run(
        &mut self,
        task: TaskId,
        parameters: Option<&Sealed>,
    ) -> Result<Accepted, Rejection> {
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
        let execution = ExecutionId::of(task, occurrence, self.at);
        let mut events =
            task_rules::run(&self.with_host_overlap(current), &self.replica.executions, occurrence, self.at)?;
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
    pub(super) fn legacy_bulk_run(
        &mut self,
        id: TaskId,
        values: &[Option<Sealed>],
    ) -> Result<Accepted, Rejection> {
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
            let execution = ExecutionId::of(id, occurrence, scheduled_at);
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
        let execution = ExecutionId::of(id, job_occurrence(command, 0), scheduled_at);
        Ok(Accepted::Execution { execution, status: Status::Queued })
    }

    /// Turns a start into a skip if its task's owner is disabled or its tenant is at its quota. `next` is the instant that follows.
    pub(super) fn skip_if_blocked(
        &self,
        task: &Task,
        events: Vec<Event>,
        next: Option<Timestamp>,
    ) -> Vec<Event> {
        if self.replica.security.is_disabled(task.tenant, &task.owner) {
            return task_rules::skip_run(events, next, SkipReason::OwnerDisabled { since: Since });
        }
        if self.replica.check_open_quota(task.tenant, 1).is_err() {
            return task_rules::skip_run(events, next, SkipReason::QuotaReached { since: Since });
        }
        events
    }

    /// The task with the policy that decides about its next run as a whole: the run starts if any host can take part.
    pub(super) fn with_host_overlap<'t>(&self, task: &'t Task) -> Cow<'t, Task> {
        let Some(overlap) = self.overlap_of_run(task, None) else { return Cow::Borrowed(task) };
        let mut task = task.clone();
        Arc::make_mut(&mut task.rules).overlap = overlap;
        Cow::Owned(task)
    }

    /// Starts or skips a due step of a chain.
    pub(crate) fn legacy_follow(&mut self, slot: u32, occurrence: Occurrence, unmet: Option<SkipReason>) {
        let Some(current) = self.replica.tasks.get(slot).asserted("a deleted task has no due steps") else {
            return;
        };
        let tenant = current.tenant;
        let events = self.start_of_step(current, occurrence, unmet);
        let events = self.skip_if_blocked(current, events, current.next);
        // If it replaces executions behind which steps of a backfill wait, their turn has come.
        let has_backfills = current.activity.open.iter().any(|id| self.is_backfill_step(*id));
        let replaced =
            events.iter().filter(|event| has_backfills && matches!(event, Event::TaskCancelled { .. }));
        let replaced: Vec<Arc<Execution>> =
            replaced.filter_map(|event| self.replica.executions.get(&event.execution()?).cloned()).collect();
        for event in events {
            self.record(tenant, event);
        }
        replaced.iter().for_each(|ended| self.continue_after(ended));
    }

    /// Decides a due step. Steps of a backfill wait for earlier executions. Other steps wait for those of a
    /// backfill, and their overlap policy applies only among themselves.
    fn start_of_step(&self, task: &Task, occurrence: Occurrence, unmet: Option<SkipReason>) -> Vec<Event> {
        let (chains, open) = (&self.replica.chains, &self.replica.executions);
        // A clock correction may have left the run's time in the future.
        let scheduled_at =
            chains.origin_of(occurrence).map_or(self.at, |origin| origin.scheduled_at.min(self.at));
        let is_backfill = chains.is_backfill_step(occurrence);
        let meets_backfill = is_backfill || task.activity.open.iter().any(|id| self.is_backfill_step(*id));
        let is_full = task.activity.open.len() >= OPEN_EXECUTIONS_PER_TASK_MAX;
        if !meets_backfill || is_full || task.rules.overlap == Overlap::Allow {
            return task_rules::follow(&self.with_host_overlap(task), open, occurrence, unmet, scheduled_at);
        }
        let mut task = task.clone();
        if is_backfill {
            Arc::make_mut(&mut task.rules).overlap = Overlap::QueueAll;
            return task_rules::follow(&task, open, occurrence, unmet, scheduled_at);
        }
        task.activity.change(|activity| activity.open.retain(|id| !self.is_backfill_step(*id)));
        let mut events = task_rules::follow(&task, open, occurrence, unmet, scheduled_at);
        if let Some(Event::TaskScheduled { held, .. }) = events.last_mut() {
            *held = true;
        }
        events
    }

    pub(crate) fn legacy_release_after(&mut self, ended: &Execution) {
        let current = self.replica.tasks.get(ended.slot).filter(|current| current.id == ended.task);
        let released =
            current.and_then(|current| task_rules::release(current, &self.replica.executions, ended.id));
        if let Some(event) = released {
            self.record(ended.tenant, event);
        }
    }

    fn is_backfill_step(&self, execution: ExecutionId) -> bool {
        self.replica
            .executions
            .get(&execution)
            .is_some_and(|open| self.replica.chains.is_backfill_step(open.occurrence))
    }

    pub(super) fn legacy_check_call(&self, task: &Task) -> Result<(), String> {
        if task.activity.open.len() >= OPEN_EXECUTIONS_PER_TASK_MAX {
            return Err(format!("the called task has {OPEN_EXECUTIONS_PER_TASK_MAX} open executions"));
        }
        if self.replica.holds_too_many_values(task.tenant) {
            return Err("the tenant's open executions have too many bytes of parameter values".into());
        }
        Ok(())
    }

    pub(super) fn legacy_call(
        &self,
        whole: &Execution,
        step: ExecutionId,
        task: &Task,
        binding: ExecutionInputs,
    ) -> Event {
        let may_wait = !task.activity.open.is_empty() && !self.may_wait_for(task, whole);
        let is_held = may_wait && task.rules.overlap != Overlap::Allow && self.rivals(task).next().is_some();
        let start = Start::new(StartSource::Call, task, Occurrence::Called { step, since: Since }, self.at);
        Start { binding: Some(Arc::new(binding)), ..start }.scheduled(task, is_held)
    }

    /// Whether another execution of a task may be waiting for something that a run or its callers hold. A call from that run
    /// must not wait for it in turn.
    fn may_wait_for(&self, task: &Task, run: &Execution) -> bool {
        let holders = self.replica.callers_from(run.caller()).chain([run]);
        let held: Vec<_> = holders.filter_map(|run| run.rules.claims.as_ref()).collect();
        let is_limited = |label: &Arc<str>| {
            self.replica.queue.limit(task.tenant, &ConcurrencyLimit::Label(label.clone())).is_some()
        };
        let needs_held = |task: &Task| {
            let mut labels = task.rules.claims.iter().flat_map(|claims| &claims.labels);
            task.rules.pools().any(|pool| held.iter().any(|it| it.resources.contains_key(pool)))
                || labels.any(|label| held.iter().any(|it| it.labels.contains(label)) && is_limited(label))
        };
        let called = || self.called_levels(task.tenant, [task.id].into()).into_iter().flatten();
        !held.is_empty() && called().filter_map(|id| self.replica.task(task.tenant, id)).any(needs_held)
    }
}
