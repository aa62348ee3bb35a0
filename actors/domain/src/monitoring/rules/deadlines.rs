//! The watched occurrences of the tasks that have a [deadline](crate::monitoring::deadline), and their timers.
//!
//! Every occurrence is watched, unless it is a backfill, an extra run or was withheld on purpose. A watch ends
//! when its execution succeeds, when a later one succeeds after it has failed or was not run, or at its deadline.
//!
//! Invariants: only a task with a deadline has an entry; every watch has exactly one timer.

mod overdue;
mod reaching_back;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use escapement_base::codec::Since;
use escapement_base::footprint;
use escapement_base::identifier::{ExecutionId, TaskId, TenantId};
use escapement_base::limits::{DEADLINES_PER_COMMAND_MAX, WATCHES_PER_TASK_MAX};
use escapement_base::planted::Bug;
use escapement_base::timestamp::{Span, Timestamp};
use serde::{Deserialize, Serialize};

use crate::encoding::capability::Capability;
use crate::executions::inputs::{ExecutionInputs, StartOptions};
use crate::executions::state::{Occurrence, Status};
use crate::messages::event::{Event, SkipReason};
use crate::messages::record::Record;
use crate::messages::response::{Accepted, Rejection};
use crate::monitoring::deadline::{Deadline, DeadlineCheck, DeadlineEvent, DeadlineRule, Progress, Watch};
use crate::monitoring::monitor::MonitorEvent;
use crate::starts::counting::RunRole;
use crate::state::ClusterState;
use crate::state::apply::{ApplyContext, check_limit};
use crate::state::assertions::Asserted as _;
use crate::state::footprint::{Counted, account};
use crate::tenants::rules::shards::Transfer;

/// The latest successful attempt makes up one in this many parts of the usual duration.
const USUAL_DURATION_PARTS: u64 = 4;
/// What the timer of a watch counts for.
const TIMER_BYTES: usize = 112;

type TaskKey = (TenantId, TaskId);

/// The part of [`Deadlines`] that a snapshot stores.
pub(crate) type DeadlinesSnapshot = BTreeMap<TaskKey, Arc<WatchedTask>>;

/// The deadlines of all tasks.
#[derive(Clone, Debug, Default)]
pub struct Deadlines {
    tasks: Counted<TaskKey, Arc<WatchedTask>>,
    timers: BTreeSet<(Timestamp, TaskKey, ExecutionId)>,
}

account! {
    Deadlines {
        counted: tasks;
        free: timers = "counted with the watches";
    }
}

/// A task that has a deadline.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct WatchedTask {
    rule: DeadlineRule,
    /// A moving average of the durations of its successful attempts.
    usual: Option<Span>,
    watches: BTreeMap<ExecutionId, Watch>,
    /// The task's open runs of a workflow.
    #[serde(with = "Since::<25>")]
    runs: BTreeMap<ExecutionId, BusyTime>,
    /// The scheduled time of the latest occurrence that was warned of before it started.
    #[serde(with = "Since::<25>")]
    warned: Option<Timestamp>,
}

/// The usual duration after one more success.
pub(crate) fn moving_average(usual: Option<Span>, took: Span) -> Span {
    let sum = |usual: Span| usual.0.saturating_mul(USUAL_DURATION_PARTS - 1).saturating_add(took.0);
    usual.map_or(took, |usual| Span(sum(usual) / USUAL_DURATION_PARTS))
}

/// The time in which a run has had a running step. Waits for hosts, slots and approvals say nothing about the next run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct BusyTime {
    running_steps: u32,
    counted_until: Timestamp,
    total: Span,
}

impl BusyTime {
    fn change(&mut self, steps: i32, at: Timestamp) {
        if self.running_steps > 0 {
            self.total = Span(self.total.0.saturating_add(at.since(self.counted_until).0));
        }
        self.counted_until = at;
        self.running_steps = self.running_steps.saturating_add_signed(steps);
    }
}

footprint! {
    BusyTime, 24 {
        flat: running_steps, counted_until, total;
    }
}

footprint! {
    WatchedTask, 72 {
        heap: rule, runs;
        flat: usual, warned;
        estimated: watches = watches.heap() + watches.len() * TIMER_BYTES;
    }
}

impl Deadlines {
    /// When the first timer expires.
    #[must_use]
    pub fn next(&self) -> Option<Timestamp> {
        self.timers.first().map(|(at, ..)| *at)
    }

    /// The expired timers that fit in one command. Only for proposers, because it reads time zone data.
    #[must_use]
    pub fn due(&self, now: Timestamp) -> Vec<DeadlineCheck> {
        let expired = self.timers.iter().take_while(|(at, ..)| *at <= now).take(DEADLINES_PER_COMMAND_MAX);
        let checks = expired.filter_map(|&(_, (tenant, task), execution)| {
            let watched = self.tasks.get(&(tenant, task))?;
            let Watch { scheduled_at, due, .. } = *watched.watches.get(&execution)?;
            let due = due.unwrap_or_else(|| watched.rule.plan(scheduled_at));
            Some(DeadlineCheck { tenant, task, execution, scheduled_at, due })
        });
        checks.collect()
    }

    pub(crate) fn to_snapshot(&self) -> DeadlinesSnapshot {
        (*self.tasks).clone()
    }

    pub(crate) fn restore(tasks: DeadlinesSnapshot) -> Self {
        let timers = tasks.iter().flat_map(|(key, watched)| {
            watched.watches.iter().map(|(execution, watch)| (watch.timer(), *key, *execution))
        });
        Self { timers: timers.collect(), tasks: tasks.into() }
    }

    pub(crate) fn forget(&mut self, key: TaskKey) {
        let Some(watched) = self.tasks.remove(&key) else { return };
        for (execution, watch) in &watched.watches {
            self.timers.remove(&(watch.timer(), key, *execution)).asserted("every watch has a timer");
        }
    }

    /// Rewinds the instants after `to` that came from a clock that ran ahead.
    pub(crate) fn set_back(&mut self, to: Timestamp, by: Span) {
        let back = |at: Timestamp| if at > to { at.minus(by) } else { at };
        let mut tasks = std::mem::take(&mut self.tasks).into_map();
        for watched in tasks.values_mut() {
            Arc::make_mut(watched).watches.retain(|_, watch| {
                if let Progress::Running { since: at } | Progress::Retrying { until: at } =
                    &mut watch.progress
                {
                    *at = back(*at);
                }
                let is_ahead = watch.scheduled_at > to;
                if is_ahead && !watch.is_from_schedule {
                    watch.scheduled_at = back(watch.scheduled_at);
                    watch.due = None;
                    return true;
                }
                // An occurrence that did not run under the wrong clock is settled again.
                !is_ahead || !matches!(watch.progress, Progress::Missed | Progress::Ended(Status::Skipped))
            });
        }
        *self = Self::restore(tasks);
    }

    fn watch(&self, key: TaskKey, execution: ExecutionId) -> Option<Watch> {
        self.tasks.get(&key)?.watches.get(&execution).copied()
    }

    /// Sets or removes a watch, together with its timer.
    fn put(&mut self, key: TaskKey, execution: ExecutionId, watch: Option<Watch>) {
        let Some(watched) = self.tasks.get_mut(&key) else {
            return;
        };
        let watches = &mut Arc::make_mut(watched).watches;
        if let Some(before) = watches.remove(&execution) {
            self.timers.remove(&(before.timer(), key, execution)).asserted("every watch has a timer");
        }
        if let Some(watch) = watch {
            watches.insert(execution, watch);
            self.timers.insert((watch.timer(), key, execution));
        }
    }

    fn change(&mut self, key: TaskKey, execution: ExecutionId, change: impl FnOnce(&mut Watch)) {
        let Some(mut watch) = self.watch(key, execution) else { return };
        change(&mut watch);
        self.put(key, execution, Some(watch));
    }

    /// Sets a task's rule. Occurrences that already have a deadline keep it, unless the rule is removed.
    fn set_rule(&mut self, key: TaskKey, rule: Option<&DeadlineRule>) {
        let Some(rule) = rule.cloned() else { return self.forget(key) };
        if let Some(watched) = self.tasks.get_mut(&key) {
            Arc::make_mut(watched).rule = rule;
        } else {
            self.tasks.insert(
                key,
                Arc::new(WatchedTask {
                    rule,
                    usual: None,
                    watches: BTreeMap::new(),
                    runs: BTreeMap::new(),
                    warned: None,
                }),
            );
        }
    }

    fn begin(&mut self, key: TaskKey, occurrence: Occurrence, scheduled_at: Timestamp, progress: Progress) {
        self.begin_from(scheduled_at, key, occurrence, scheduled_at, progress);
    }

    /// A deadline that is a duration counts from `start`.
    fn begin_from(
        &mut self,
        start: Timestamp,
        key: TaskKey,
        occurrence: Occurrence,
        scheduled_at: Timestamp,
        progress: Progress,
    ) {
        let Some(watched) = self.tasks.get(&key) else { return };
        let due = match watched.rule.deadline {
            Deadline::After(span) => Some(start.plus(span)),
            Deadline::TimeOfDay(_) => None,
        };
        let is_from_schedule = matches!(occurrence, Occurrence::Scheduled(_) | Occurrence::Moved(_));
        // A time of day is planned from the watch, and must follow a job's delay.
        let counted_from =
            if due.is_none() && matches!(occurrence, Occurrence::Manual(_)) { start } else { scheduled_at };
        let usual = watched.usual.filter(|_| watched.warned != Some(scheduled_at));
        let watch = Watch { scheduled_at: counted_from, is_from_schedule, due, progress, usual };
        if watched.watches.len() >= WATCHES_PER_TASK_MAX {
            // The newest failure matters least: a success that satisfies it satisfies the older ones too.
            let ended = watched.watches.iter().filter(|(_, watch)| !watch.progress.is_open());
            let newest = ended.max_by_key(|(_, watch)| watch.scheduled_at).map(|(execution, _)| *execution);
            newest.into_iter().for_each(|execution| self.put(key, execution, None));
        }
        self.put(key, occurrence.execution_id(key.1, scheduled_at), Some(watch));
    }

    /// Ends the watches that a success satisfies, and updates the usual duration.
    fn succeed(&mut self, key: TaskKey, execution: ExecutionId, scheduled_at: Timestamp, took: Span) {
        let Some(watched) =
            self.tasks.get_mut(&key).map(Arc::make_mut).asserted("only a task with a deadline is followed")
        else {
            return;
        };
        watched.usual = Some(moving_average(watched.usual, took));
        let satisfied = watched.watches.iter().filter(|(other, watch)| {
            **other == execution || (!watch.progress.is_open() && watch.scheduled_at <= scheduled_at)
        });
        for execution in satisfied.map(|(execution, _)| *execution).collect::<Vec<_>>() {
            self.put(key, execution, None);
        }
    }

    pub(crate) fn evolve(&mut self, tenant: TenantId, event: &DeadlineEvent) {
        let key = (tenant, event.task());
        match event {
            DeadlineEvent::Planned { execution, due, .. } => {
                self.change(key, *execution, |watch| watch.due = Some(*due));
            }
            DeadlineEvent::Overdue { execution, prediction: Some(_), .. } => {
                self.change(key, *execution, |watch| watch.usual = None);
            }
            DeadlineEvent::Overdue { execution, .. } => self.put(key, *execution, None),
        }
    }

    pub(crate) fn transfer(&mut self, source: &Self, transfer: Transfer) {
        let copied = Self::restore(transfer.entries(&source.tasks).collect());
        self.tasks.extend(copied.tasks.into_map());
        self.timers.extend(copied.timers);
    }
}

impl ClusterState {
    /// The deadlines of all tasks.
    #[must_use]
    pub fn deadlines(&self) -> &Deadlines {
        &self.deadlines
    }

    /// Follows the records of tasks that have a deadline. It runs before the record changes the rest of the
    /// state, while an execution that ends is still open.
    pub(crate) fn follow_deadlines(&mut self, record: &Record) {
        let tenant = record.header.tenant;
        if let Event::TaskCreated { task, rules, .. } | Event::TaskUpdated { task, rules, .. } = &record.event
        {
            return self.deadlines.set_rule((tenant, *task), rules.deadline.as_deref());
        }
        if self.deadlines.tasks.is_empty() {
            return;
        }
        let key = record.event.task().map(|task| (tenant, task));
        let Some(key) = key.filter(|key| self.deadlines.tasks.contains_key(key)) else { return };
        let busy_time = self.follow_busy_time(key, record);
        if record.event.is_of_step() || self.is_of_ignored_run(key, &record.event) {
            return;
        }
        let watches_pings = self.supports(Capability::ExpectedPings);
        let expected = self.monitors.get(key.0, key.1).and_then(|monitor| monitor.expectation);
        let overdue_ping = expected.filter(|ping| watches_pings && ping.is_overdue);
        let overdue_ping =
            overdue_ping.map(|ping| Occurrence::Scheduled(ping.at).execution_id(key.1, ping.at));
        match &record.event {
            Event::Monitor(MonitorEvent::Expecting { expectation, .. }) if watches_pings => {
                overdue_ping.into_iter().for_each(|previous| self.deadlines.put(key, previous, None));
                if let Some(ping) = expectation.filter(|ping| ping.is_overdue) {
                    self.deadlines.begin(key, Occurrence::Scheduled(ping.at), ping.at, Progress::Missed);
                }
            }
            // The run, or the record of the missed ping, inherits the deadline unless that has passed.
            Event::TaskScheduled { occurrence: Occurrence::Monitor { .. }, execution, .. }
                if let Some(ping) = overdue_ping =>
            {
                let watch = self.deadlines.watch(key, ping);
                self.deadlines.put(key, ping, None);
                self.deadlines.put(key, *execution, watch);
            }
            Event::TaskScheduled { occurrence: Occurrence::Backfill { .. }, .. } => {}
            Event::TaskScheduled { occurrence, execution, .. }
            | Event::TaskSkipped { occurrence, execution, .. }
                if let Some(date) = occurrence.date() =>
            {
                let Some(expected_at) = self.by_date.expected_at(key, date) else { return };
                let progress = match &record.event {
                    Event::TaskSkipped { reason, .. } if is_intended(*occurrence, reason) => None,
                    Event::TaskSkipped { .. } => Some(Progress::Ended(Status::Skipped)),
                    _ => Some(Progress::Queued),
                };
                self.deadlines.start_join(key, expected_at, *execution, progress);
            }
            Event::TaskScheduled { occurrence, .. } | Event::TaskSkipped { occurrence, .. }
                if self.is_unwatched_step(tenant, *occurrence) => {}
            Event::TaskScheduled { binding: Some(binding), .. } if self.is_called_by_backfill(binding) => {}
            Event::TaskScheduled { occurrence, scheduled_at, binding, .. } => {
                let delay = StartOptions::of(binding.as_deref()).delay.unwrap_or(Span::ZERO);
                let start = triggered_at(record, *occurrence, *scheduled_at).plus(delay);
                self.deadlines.begin_from(start, key, *occurrence, *scheduled_at, Progress::Queued);
            }
            Event::TaskSkipped { occurrence, scheduled_at, reason, .. } => {
                let start = triggered_at(record, *occurrence, *scheduled_at);
                if !is_intended(*occurrence, reason) && !self.was_paused(key, start) {
                    self.deadlines.begin_from(
                        start,
                        key,
                        *occurrence,
                        *scheduled_at,
                        Progress::Ended(Status::Skipped),
                    );
                }
            }
            // The instants in between are not recorded, and their deadlines are between those of these two.
            Event::TaskMissed { first, last, .. } => {
                for instant in [*first, *last] {
                    if !self.was_paused(key, instant) {
                        self.deadlines.begin(key, Occurrence::Scheduled(instant), instant, Progress::Missed);
                    }
                }
            }
            Event::TaskCompleted { execution, ended, .. } => {
                let Some(open) = self.executions.get(execution) else { return };
                let took = busy_time.unwrap_or(ended.finished_at.since(ended.started_at));
                self.deadlines.succeed(key, *execution, open.scheduled_at, took);
            }
            Event::TaskFailed { execution, .. } if Bug::ForgottenDeadline.is_planted() => {
                self.deadlines.put(key, *execution, None);
            }
            event => {
                if let Some((execution, progress)) = event.execution().zip(progress_after(record)) {
                    self.deadlines.change(key, execution, |watch| watch.progress = progress);
                }
            }
        }
    }

    /// Whether an event begins or completes an extra run that neither has a watch nor satisfies one.
    fn is_of_ignored_run(&self, (tenant, task): TaskKey, event: &Event) -> bool {
        let binding = match event {
            Event::TaskScheduled { binding, .. } | Event::TaskSkipped { binding, .. } => binding.as_deref(),
            Event::TaskCompleted { execution, .. } => {
                self.executions.get(execution).and_then(|open| open.binding.as_deref())
            }
            _ => None,
        };
        self.task(tenant, task).is_some_and(|task| task.rules.ignores(RunRole::of(binding)))
    }

    /// Counts the running steps of a workflow. Returns the busy time of a run that ends.
    fn follow_busy_time(&mut self, key: TaskKey, record: &Record) -> Option<Span> {
        let open = self.executions.get(&record.event.execution()?)?;
        let is_running = match progress_after(record) {
            Some(progress) => matches!(progress, Progress::Running { .. }),
            None if matches!(record.event, Event::TaskCompleted { .. }) => false,
            None => return None,
        };
        let change = i32::from(is_running) - i32::from(open.status() == Status::Running);
        if change == 0
            || !(open.id.is_step() || open.rules.is_workflow())
            || !self.supports(Capability::BusyDurations)
        {
            return None;
        }

        let runs = &mut Arc::make_mut(self.deadlines.tasks.get_mut(&key)?).runs;
        if open.id.is_step() {
            runs.get_mut(&open.run())?.change(change, record.header.at);
        } else if is_running {
            runs.insert(open.id, BusyTime::default());
        } else {
            return runs.remove(&open.id).map(|run| run.total);
        }
        None
    }

    /// Whether a call has the past scheduled time of a backfill.
    pub(crate) fn is_called_by_backfill(&self, binding: &ExecutionInputs) -> bool {
        self.has_start_rules()
            && self.callers_from(binding.caller.as_deref()).any(|run| {
                matches!(run.occurrence, Occurrence::Backfill { .. })
                    || self.makes_up_for_date((run.tenant, run.task), run.occurrence)
                    || self.is_unwatched_step(run.tenant, run.occurrence)
            })
    }

    /// Whether it is the run of a join for a backfill or a rerun.
    pub(crate) fn makes_up_for_date(&self, key: TaskKey, occurrence: Occurrence) -> bool {
        occurrence.date().is_some_and(|date| {
            occurrence != Occurrence::for_date(date, 0) || self.by_date.expected_at(key, date).is_none()
        })
    }

    /// Whether it is a step of a chain whose scheduled time may be long past.
    fn is_unwatched_step(&self, tenant: TenantId, occurrence: Occurrence) -> bool {
        let origin = self.chains.origin_of(occurrence);
        let first = self.chains.first_task_of(occurrence).map(|task| (tenant, task));
        self.chains.is_backfill_step(occurrence)
            || origin.zip(first).is_some_and(|(origin, key)| self.makes_up_for_date(key, origin.occurrence))
    }

    /// Whether an occurrence that is settled now was due during a pause.
    fn was_paused(&self, (tenant, task): TaskKey, instant: Timestamp) -> bool {
        self.task(tenant, task)
            .is_some_and(|task| task.paused.is_some() || instant <= task.activity.resumed_at)
    }
}

/// When an occurrence became due. A step of a chain and a call have their run's scheduled time, but cannot start
/// before their predecessors end.
fn triggered_at(record: &Record, occurrence: Occurrence, scheduled_at: Timestamp) -> Timestamp {
    if matches!(occurrence, Occurrence::After { .. } | Occurrence::Called { .. }) {
        record.header.at
    } else {
        scheduled_at
    }
}

/// Whether nobody expects a skipped occurrence to succeed.
fn is_intended(occurrence: Occurrence, reason: &SkipReason) -> bool {
    match reason {
        SkipReason::Forbidden { .. }
        | SkipReason::ByHand
        | SkipReason::Closed(_)
        | SkipReason::Paused
        | SkipReason::Exhausted
        | SkipReason::NoneFailed
        | SkipReason::NeedUnsuccessful { .. }
        | SkipReason::ValuesDiffer { .. }
        | SkipReason::ExpressionFalse(..)
        | SkipReason::NoWorkspace(_)
        | SkipReason::NotApproved { .. }
        | SkipReason::RunOutcome { .. }
        | SkipReason::RunStopped { .. } => true,
        // The response to a manual start already reports the skip.
        SkipReason::Overlap
        | SkipReason::OverlapQueueFull
        | SkipReason::TooManyOpen
        | SkipReason::Missed
        | SkipReason::Unsuccessful { .. }
        | SkipReason::OwnerDisabled { .. }
        | SkipReason::HostUnavailable { .. }
        | SkipReason::FailureLimit { .. }
        | SkipReason::MemoryFull(_)
        | SkipReason::QuotaReached { .. } => matches!(occurrence, Occurrence::Manual(_)),
    }
}

/// The progress of an execution after a record, if the record changes it.
fn progress_after(record: &Record) -> Option<Progress> {
    Some(match &record.event {
        Event::TaskStarted { .. } => Progress::Running { since: record.header.at },
        Event::TaskRetry { until, .. } => Progress::Retrying { until: *until },
        Event::TaskRequeued { .. } | Event::TaskReopened { .. } => Progress::Queued,
        Event::TaskFailed { .. } => Progress::Ended(Status::Failed),
        Event::TaskTimedOut { .. } => Progress::Ended(Status::TimedOut),
        Event::TaskCancelled { .. } => Progress::Ended(Status::Cancelled),
        Event::TaskLost { .. } => Progress::Ended(Status::Lost),
        _ => return None,
    })
}

impl ApplyContext<'_> {
    /// Decides watches whose timers have expired. A repeated or outdated check changes nothing.
    pub(crate) fn check_deadlines(&mut self, checks: &[DeadlineCheck]) -> Result<Accepted, Rejection> {
        check_limit("deadlines in one command", checks.len(), DEADLINES_PER_COMMAND_MAX)?;
        for &DeadlineCheck { tenant, task, execution, scheduled_at, due } in checks {
            let Some(mut watch) = self.replica.deadlines.watch((tenant, task), execution) else { continue };
            if watch.due.is_none() && watch.scheduled_at == scheduled_at {
                watch.due = Some(due);
                let planned = DeadlineEvent::Planned { task, execution, scheduled_at, due, since: Since };
                self.record(tenant, Event::Deadline(planned));
            }
            if let Some(event) = watch.decide(task, execution, self.at) {
                self.record(tenant, Event::Deadline(event));
            }
        }
        Ok(Accepted::Done)
    }

    /// Records a task's deadlines that have passed, before a success ends their watches. A result can reach
    /// the log ahead of the timer, for example under a new leader.
    pub(crate) fn record_passed_deadlines(&mut self, tenant: TenantId, task: TaskId) {
        let Some(watched) = self.replica.deadlines.tasks.get(&(tenant, task)) else { return };
        let now = self.at;
        let passed = watched.watches.iter().filter(|(_, watch)| watch.due.is_some_and(|due| due <= now));
        let events: Vec<_> =
            passed.filter_map(|(execution, watch)| watch.decide(task, *execution, now)).collect();
        self.as_scheduler(|step| {
            events.into_iter().for_each(|event| step.record(tenant, Event::Deadline(event)))
        });
    }
}
