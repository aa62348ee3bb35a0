//! What became of each due occurrence, as far as that is known without the ledger and the list of problems.
//!
//! The schedules supply the due occurrences, the records who chose what, and the witness the effects. *lost* checks that the
//! records leave out no occurrence.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use escapement_base::identifier::{ExecutionId, TaskId, TenantId};
use escapement_base::timestamp::{Span, Timestamp};
use escapement_domain::dependencies::by_date::DateEvent;
use escapement_domain::executions::state::{CancelCause, Occurrence};
use escapement_domain::messages::command::OccurrenceOverride;
use escapement_domain::messages::event::{CorrectionEvent, Event, SkipReason};
use escapement_domain::messages::record::Record;
use escapement_domain::tasks::open_failures::RunOrder;
use escapement_domain::tasks::scheduling_rules::Timing;
use escapement_schedule::trigger::Trigger;

use super::step_cases::StepCases;
use super::task_history::{TaskHistories, TaskHistory};
use crate::evidence::{Ended, Evidence};
use crate::profile::STARTED_WITHIN;

/// What the task's earlier work was doing when an occurrence gave way to an overlap.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum WorkAhead {
    /// Nothing ran, and some work had waited for [`STARTED_WITHIN`].
    Stuck,
    /// All of it had started, or was younger than that.
    UnderWay,
    /// Neither is certain.
    Mixed,
}

/// An execution that has not ended.
pub(super) struct OpenWork {
    pub(super) scheduled_at: Timestamp,
    pub(super) opened_at: Timestamp,
    pub(super) has_started: bool,
    /// Whether it is the first run of an occurrence, or a step that needs only a worker.
    is_expected: bool,
    order: RunOrder,
}

/// What is known about one task's occurrences.
#[derive(Default)]
pub(super) struct Truth {
    /// The due occurrences, each with whether somebody chose that it does not run.
    pub(super) due: BTreeMap<Timestamp, bool>,
    /// The first and the last time at which a record has said that an occurrence did not run, or did not succeed.
    pub(super) undone_at: BTreeMap<Timestamp, (Timestamp, Timestamp)>,
    /// The executions that work for a scheduled time.
    pub(super) executions: BTreeMap<ExecutionId, Timestamp>,
    completed: BTreeSet<ExecutionId>,
    /// The open executions of every kind.
    pub(super) open: BTreeMap<ExecutionId, OpenWork>,
    last_start: Option<Timestamp>,
    /// The occurrences that were skipped for an overlap, or superseded before they started.
    pub(super) overlaps: BTreeMap<Timestamp, WorkAhead>,
    pub(super) resolved: BTreeSet<Timestamp>,
    /// The unresolved failed runs of every kind, until the success of an occurrence ends their failure.
    pub(super) failures: Vec<RunOrder>,
    pub(super) cases: StepCases,
    pauses: Vec<(Timestamp, Timestamp)>,
    /// The instants whose occurrence is due at another time.
    moved: BTreeSet<Timestamp>,
    next: Option<Timestamp>,
    pub(super) creator: Arc<str>,
    /// When it was created, if its interval is at least an hour. A backfill makes an earlier instant of such a task due.
    rare_since: Option<Timestamp>,
    has_steps: bool,
    is_monitor: bool,
    pub(super) is_deleted: bool,
    /// Whether `due` cannot be compared: the task follows others, or one time was due twice.
    pub(super) is_uncountable: bool,
}

impl Truth {
    pub(super) fn is_paused(&self, at: Timestamp) -> bool {
        self.pauses.iter().any(|(after, through)| *after < at && at <= *through)
    }

    fn note_undone(&mut self, at: Timestamp, now: Timestamp) {
        self.undone_at.entry(at).or_insert((now, now)).1 = now;
    }

    fn end_pauses(&mut self, now: Timestamp) {
        self.pauses.iter_mut().for_each(|(_, through)| *through = now.min(*through));
    }

    /// Whether nothing runs, and expected work has waited for at least this long. The run of a workflow does no work itself.
    pub(super) fn has_waited(&self, span: Span, now: Timestamp) -> bool {
        let is_running =
            |(id, work): (&ExecutionId, &OpenWork)| work.has_started && (id.is_step() || !self.has_steps);
        let is_old =
            |work: &OpenWork| work.is_expected && !work.has_started && now.since(work.opened_at) >= span;
        !self.open.iter().any(is_running) && self.open.values().any(is_old)
    }

    fn work_ahead(&self, now: Timestamp) -> WorkAhead {
        let is_recent = |since: Timestamp| now.since(since) < STARTED_WITHIN;
        let is_under_way =
            |work: &OpenWork| work.has_started || is_recent(work.opened_at.min(work.scheduled_at));
        if self.open.values().all(is_under_way) {
            WorkAhead::UnderWay
        } else if self.has_waited(STARTED_WITHIN, now) && !self.last_start.is_some_and(is_recent) {
            WorkAhead::Stuck
        } else {
            WorkAhead::Mixed
        }
    }

    /// Follows the task and its executions from their beginning to their end.
    fn follow_work(&mut self, record: &Record) {
        let now = record.header.at;
        let work = |order: RunOrder, is_expected| OpenWork {
            scheduled_at: order.scheduled_at,
            opened_at: now,
            has_started: false,
            is_expected,
            order,
        };
        match record.event {
            Event::TaskCreated { ref owner, ref definition, created_at, .. } => {
                let trigger = definition.open_definition().map(|definition| definition.trigger);
                let is_rare =
                    matches!(trigger, Ok(Trigger::Interval { every, .. }) if every >= Span::hours(1));
                self.rare_since = is_rare.then_some(created_at);
                self.creator = owner.clone();
                self.is_deleted = false;
            }
            Event::TaskDeleted { .. } => self.is_deleted = true,
            Event::TaskScheduled { execution, occurrence, scheduled_at, held, ref binding, .. } => {
                if matches!(occurrence, Occurrence::Backfill { .. }) && Some(scheduled_at) < self.rare_since {
                    self.due.insert(scheduled_at, false);
                }
                let is_expected =
                    matches!(occurrence, Occurrence::Scheduled(_)) || execution.is_step() && !held;
                let order = RunOrder::of(occurrence, scheduled_at, binding.as_deref());
                self.open.insert(execution, work(order, is_expected));
            }
            Event::TaskReopened { execution, occurrence, scheduled_at, ref binding, .. } => {
                let order = RunOrder::of(occurrence, scheduled_at, binding.as_deref());
                self.open.insert(execution, work(order, false));
            }
            Event::TaskStarted { execution, .. } => {
                self.last_start = Some(now);
                if let Some(work) = self.open.get_mut(&execution) {
                    work.has_started = true;
                }
            }
            Event::TaskCompleted { execution, .. } => {
                let ended = self.open.remove(&execution);
                if let Some(work) = ended.filter(|work| work.is_expected && !execution.is_step()) {
                    self.failures.retain(|failed| failed.outlasts(work.order, now));
                }
            }
            Event::TaskCancelled { execution, cause, .. } => {
                // The superseded run is itself the work that has waited.
                let is_unstarted = self.open.get(&execution).is_some_and(|work| !work.has_started);
                if let Some(at) = self.executions.get(&execution)
                    && cause == CancelCause::Superseded
                    && is_unstarted
                {
                    self.overlaps.insert(*at, self.work_ahead(now));
                }
                self.open.remove(&execution);
                if let Some(at) = self.executions.get(&execution).copied() {
                    self.note_undone(at, now);
                }
            }
            Event::TaskFailed { execution, .. }
            | Event::TaskTimedOut { execution, .. }
            | Event::TaskLost { execution, .. } => {
                if let Some(work) = self.open.remove(&execution).filter(|_| !execution.is_step()) {
                    self.failures.push(work.order);
                }
                if let Some(at) = self.executions.get(&execution).copied() {
                    self.note_undone(at, now);
                }
            }
            _ => {}
        }
    }

    fn take(&mut self, record: &Record, task: TaskId, history: &TaskHistory) {
        let now = record.header.at;
        self.follow_work(record);
        self.cases.take(&record.event);
        if let Event::TaskOccurrenceChanged { at, change, .. } = record.event {
            self.moved.remove(&at);
            self.moved.extend(matches!(change, OccurrenceOverride::Move { .. }).then_some(at));
        }
        match record.event {
            Event::TaskCreated { ref rules, next, .. } | Event::TaskUpdated { ref rules, next, .. } => {
                self.has_steps |= rules.is_workflow();
                self.is_uncountable |= rules.chained().is_some();
                // A new one-off time can lie within a pause that is over, but nobody chose to skip it. Other updates keep such a
                // pause, because a host may report its occurrences much later.
                if matches!(rules.timing, Timing::Once { .. }) && next != self.next {
                    self.pauses.retain(|(_, through)| *through > now);
                }
                self.next = next;
                if matches!(record.event, Event::TaskCreated { paused: true, .. }) {
                    self.pauses.push((Timestamp::MIN, Timestamp::MAX));
                }
            }
            Event::TaskPaused { ref terms, .. } => {
                self.end_pauses(now);
                self.pauses.push((now, terms.until.unwrap_or(Timestamp::MAX)));
            }
            Event::TaskResumed { .. } | Event::TaskDeleted { .. } => self.end_pauses(now),
            Event::Resolved { at, .. } => {
                self.resolved.insert(at);
                self.failures.retain(|failed| failed.scheduled_at != at);
            }
            Event::Monitor(_) => self.is_monitor = true,
            Event::Corrected(CorrectionEvent::Task { .. }) => self.is_uncountable = true,
            Event::TaskScheduled { execution, occurrence, scheduled_at, next, .. } => {
                self.next = next;
                match occurrence {
                    Occurrence::Scheduled(_) | Occurrence::Moved(_) => self.settle(scheduled_at, false),
                    Occurrence::Backfill { .. } if self.moved.contains(&scheduled_at) => return,
                    // The occurrences of a pause are due before any record says so.
                    Occurrence::Backfill { .. } if next.is_some_and(|next| next <= scheduled_at) => {
                        self.due.insert(scheduled_at, self.is_paused(scheduled_at));
                    }
                    Occurrence::Backfill { .. } | Occurrence::After { .. } | Occurrence::Joined { .. } => {}
                    _ => return,
                }
                self.executions.insert(execution, scheduled_at);
            }
            Event::TaskSkipped {
                occurrence: Occurrence::Scheduled(_) | Occurrence::Moved(_),
                scheduled_at,
                ref reason,
                next,
                ..
            } => {
                let is_chosen =
                    matches!(reason, SkipReason::ByHand | SkipReason::Forbidden { .. } | SkipReason::Paused);
                self.settle(
                    scheduled_at,
                    is_chosen || *reason == SkipReason::Missed && self.is_paused(scheduled_at),
                );
                self.note_undone(scheduled_at, now);
                if matches!(reason, SkipReason::Overlap | SkipReason::OverlapQueueFull) {
                    self.overlaps.insert(scheduled_at, self.work_ahead(now));
                }
                self.next = next;
            }
            Event::TaskMissed { first, next, .. } | Event::TaskSuppressed { first, next, .. } => {
                let is_forbidden = matches!(record.event, Event::TaskSuppressed { .. });
                let range =
                    history.settled.iter().find(|it| (it.first, it.stamp) == (first, now) && it.count > 0);
                let instants =
                    range.and_then(|range| Some(range.instants(&history.timetable(task, range.segment)?)));
                for at in instants.unwrap_or_default() {
                    self.due.insert(at, is_forbidden || self.is_paused(at));
                    self.note_undone(at, now);
                }
                self.next = next;
            }
            // A skipped occurrence can be retried too.
            Event::TaskReopened {
                execution,
                occurrence:
                    Occurrence::Scheduled(_)
                    | Occurrence::Moved(_)
                    | Occurrence::After { .. }
                    | Occurrence::Joined { .. },
                scheduled_at,
                ..
            } => drop(self.executions.insert(execution, scheduled_at)),
            Event::TaskMoved { next, .. } => self.next = next,
            Event::TaskOccurrenceChanged { at, change: OccurrenceOverride::Skip, .. }
                if self.next.is_none_or(|next| at < next) =>
            {
                self.due.insert(at, true);
            }
            Event::TaskCompleted { execution, .. } => drop(self.completed.insert(execution)),
            _ => {}
        }
    }

    fn settle(&mut self, at: Timestamp, is_excused: bool) {
        self.is_uncountable |= self.due.insert(at, is_excused).is_some();
    }
}

/// The truth about all tasks, up to some record.
pub(super) struct Truths<'a> {
    histories: &'a TaskHistories,
    /// The executions whose success the witness saw.
    succeeded: BTreeSet<ExecutionId>,
    tasks: BTreeMap<(TenantId, TaskId), Truth>,
    /// A part of the work of these tenants happens on another cluster, with another witness.
    moved: BTreeSet<TenantId>,
}

impl<'a> Truths<'a> {
    /// The truth before the first record.
    pub(super) fn new(evidence: &Evidence, histories: &'a TaskHistories) -> Self {
        let successes = evidence.attempts.iter().filter(|attempt| attempt.how == Ended::Succeeded);
        let succeeded = successes.map(|attempt| attempt.execution).collect();
        Self { histories, succeeded, tasks: BTreeMap::new(), moved: BTreeSet::new() }
    }

    /// Follows the next record.
    pub(super) fn take(&mut self, record: &Record) {
        let tenant = record.header.tenant;
        if record.header.origin.is_some() || record.event.shard_fact().is_some() {
            self.moved.insert(tenant);
        }
        if let Some(DateEvent::RerunStarted { rerun, entries, .. }) = record.event.date_event()
            && rerun.withdraws(entries)
        {
            for start in &rerun.starts {
                let Truth { completed, executions, .. } = self.tasks.entry((tenant, start.task)).or_default();
                completed.retain(|execution| executions.get(execution) != Some(&start.scheduled_at));
            }
        }
        if let Some(task) = record.event.task()
            && let Some(history) = self.histories.get(&(tenant, task))
        {
            self.tasks.entry((tenant, task)).or_default().take(record, task, history);
        }
    }

    /// The tasks whose work the witness sees.
    pub(super) fn witnessed(&self) -> impl Iterator<Item = (TenantId, TaskId, &Truth)> {
        let tasks = self.tasks.iter().map(|((tenant, task), truth)| (*tenant, *task, truth));
        tasks.filter(|(tenant, _, truth)| !self.moved.contains(tenant) && !truth.is_monitor)
    }

    /// The times for which the cluster has accepted a success that really happened.
    pub(super) fn worked(&self, truth: &Truth) -> BTreeSet<Timestamp> {
        let real =
            truth.completed.iter().filter(|execution| truth.has_steps || self.succeeded.contains(execution));
        real.filter_map(|execution| truth.executions.get(execution).copied()).collect()
    }
}
