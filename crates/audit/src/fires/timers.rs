//! Reconciles timers: each one that was due in a range, and how it ended.
//!
//! Invariant: every timer that was set is reported once, and so is every fire or cancellation of a timer that was
//! not. The result depends only on the records of these timers, and on the pauses and deletions of their tasks.

use std::collections::BTreeMap;
use std::sync::Arc;

use escapement_base::identifier::{TaskId, TenantId};
use escapement_base::timestamp::Timestamp;
use escapement_domain::executions::state::Occurrence;
use escapement_domain::messages::event::{Event, SkipReason};
use escapement_domain::messages::record::Record;
use escapement_domain::state::ClusterState;
use escapement_domain::timers::{TimerEvent, TimerId};

use super::classification::{Classification, classified};
use super::timeline::settled_by;
use super::{Fire, FireReason, FireStatus, ON_TIME, Range, ReconciliationError, Settled};

/// Identifies the timer of a [`Fire`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FireTimer {
    /// Its key.
    pub key: Arc<str>,
    /// The sequence of the record that set it, or of the one that ended it if none did.
    pub sequence: u64,
}

/// The reason for a timer's status.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TimerReason {
    /// A client cancelled it.
    Cancelled,
    /// A client set another timer under its key.
    Replaced,
    /// It was dropped with its task.
    TaskDeleted,
    /// A restore skipped it.
    Restored,
    /// It is due and still pending.
    Overdue,
    /// It has no outcome, although a later timer of its task has fired.
    Overtaken,
    /// It fired before it was due.
    Early,
    /// No record set it.
    NeverSet,
}

impl TimerReason {
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Cancelled => "cancelled",
            Self::Replaced => "replaced",
            Self::TaskDeleted => "task_deleted",
            Self::Restored => "restored",
            Self::Overdue => "overdue",
            Self::Overtaken => "overtaken",
            Self::Early => "early",
            Self::NeverSet => "never_set",
        }
    }

    pub(super) fn explanation(self) -> &'static str {
        match self {
            Self::Cancelled => "it was cancelled",
            Self::Replaced => "it was replaced by another timer with the same key",
            Self::TaskDeleted => "its task was deleted",
            Self::Restored => {
                "it was due before a backup was restored, so the original cluster may have fired it"
            }
            Self::Overdue => "it is due and has not fired yet",
            Self::Overtaken => {
                "a later timer of the task has fired, and the log records no outcome for this one"
            }
            Self::Early => "it fired before it was due",
            Self::NeverSet => "the log records its outcome, but not that it was set with this key and time",
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum TimerOutcome {
    Pending,
    Fired,
    Duplicate,
    Other(FireStatus, TimerReason),
}

/// One timer. There can be millions, so its [`Fire`] is built only when it is listed.
#[derive(Clone, Debug)]
struct TimerEntry {
    task: TaskId,
    id: TimerId,
    key: Arc<str>,
    /// It cannot fire before it is set, even if `max_delay` has put its time in the past.
    due: Timestamp,
    outcome: TimerOutcome,
    settled: Option<Settled>,
}

impl TimerEntry {
    fn pending(task: TaskId, id: TimerId, key: Arc<str>) -> Self {
        Self { task, id, key, due: id.at, outcome: TimerOutcome::Pending, settled: None }
    }

    fn end(&mut self, outcome: TimerOutcome, settled: Settled) {
        self.outcome = if self.settled.is_some() { TimerOutcome::Duplicate } else { outcome };
        // Of two outcomes, the one with an execution is the one to investigate.
        self.settled = self.settled.filter(|_| settled.execution.is_none()).or(Some(settled));
    }
}

/// The pauses of each task. One that continues ends at the maximum timestamp.
type Pauses = BTreeMap<TaskId, Vec<Range>>;

/// A reconciliation of timers in progress: consumes a tenant's records in order.
#[derive(Debug)]
pub struct TimerLedger {
    range: Range,
    only: Option<TaskId>,
    most: usize,
    /// Ordered by sequence.
    timers: Vec<TimerEntry>,
    never_set: Vec<TimerEntry>,
    /// The tasks with timers in the range, each with its deletion.
    deletions: BTreeMap<TaskId, Option<Settled>>,
    pauses: Pauses,
}

impl TimerLedger {
    /// A ledger for at most `most` timers in a range, of one task or of all.
    #[must_use]
    pub fn new(range: Range, only: Option<TaskId>, most: usize) -> Self {
        let (timers, never_set, deletions, pauses) = Default::default();
        Self { range, only, most, timers, never_set, deletions, pauses }
    }

    /// Seeds the ledger with the timers that were pending at the start of a pruned log.
    ///
    /// # Errors
    /// [`ReconciliationError`] if there are too many, or the log starts after the start of the range.
    pub fn begin(&mut self, tenant: TenantId, state: &ClusterState) -> Result<(), ReconciliationError> {
        let Self { range, only, .. } = *self;
        if range.from < state.logged() {
            return Err(ReconciliationError::LetGo { begin: state.logged() });
        }
        for task in state.tasks_of(tenant, None).filter(|task| task.rules.has_timers && task.paused.is_some())
        {
            self.pause(task.id, state.logged());
        }
        let before = TimerId { at: range.from, sequence: 0 };
        for (task, pending) in
            state.timers_of(tenant).filter(|(task, _)| only.is_none_or(|only| only == *task))
        {
            for timer in pending.after(Some(before)).take_while(|timer| timer.id().at < range.to) {
                self.set(TimerEntry::pending(task, timer.id(), timer.key().into()));
                self.check_limit()?;
            }
        }
        self.timers.sort_unstable_by_key(|timer| timer.id.sequence);
        Ok(())
    }

    /// Whether it has no timers so far.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.timers.is_empty() && self.never_set.is_empty()
    }

    /// Consumes a record.
    ///
    /// # Errors
    /// [`ReconciliationError::TooMany`].
    pub fn take(&mut self, record: &Record) -> Result<(), ReconciliationError> {
        let Record { header, event, .. } = record;
        let Some(task) = event.task().filter(|task| self.only.is_none_or(|only| only == *task)) else {
            return Ok(());
        };
        let settled = settled_by(header, event.execution());
        let skipped = |reason| TimerOutcome::Other(FireStatus::Skipped, reason);
        match event {
            Event::Timer(TimerEvent::Set { key, at, replaces, .. }, _) => {
                if let Some(replaced) = replaces {
                    self.end(task, *replaced, key, skipped(TimerReason::Replaced), settled);
                }
                let id = TimerId { sequence: header.sequence, at: *at };
                self.set(TimerEntry {
                    due: header.at.max(*at),
                    ..TimerEntry::pending(task, id, key.clone())
                });
            }
            Event::Timer(TimerEvent::Cancelled { key, timer, .. }, _) => {
                self.end(task, *timer, key, skipped(TimerReason::Cancelled), settled);
            }
            Event::TaskScheduled { occurrence: Occurrence::Timer { sequence, .. }, scheduled_at, .. }
            | Event::TaskSkipped {
                occurrence: Occurrence::Timer { sequence, .. },
                scheduled_at,
                reason: SkipReason::Missed,
                ..
            } => {
                let outcome = match event {
                    Event::TaskSkipped { .. } => {
                        TimerOutcome::Other(FireStatus::Missed, TimerReason::Restored)
                    }
                    _ if header.at < *scheduled_at => {
                        TimerOutcome::Other(FireStatus::Unexpected, TimerReason::Early)
                    }
                    _ => TimerOutcome::Fired,
                };
                let key = event.timer().map_or("", |timer| &timer.key);
                self.end(task, TimerId { sequence: *sequence, at: *scheduled_at }, key, outcome, settled);
            }
            Event::TaskCreated { rules, paused: true, .. } if rules.has_timers => self.pause(task, header.at),
            Event::TaskPaused { .. } => self.pause(task, header.at),
            Event::TaskResumed { .. } => {
                if let Some(pause) = self.pauses.get_mut(&task).and_then(|pauses| pauses.last_mut()) {
                    pause.to = pause.to.min(header.at);
                }
            }
            Event::TaskDeleted { .. } => {
                self.deletions.entry(task).and_modify(|deletion| *deletion = Some(settled));
            }
            _ => {}
        }
        self.check_limit()
    }

    fn set(&mut self, timer: TimerEntry) {
        if self.range.holds(timer.id.at) {
            self.deletions.entry(timer.task).or_default();
            self.timers.push(timer);
        }
    }

    fn end(&mut self, task: TaskId, id: TimerId, key: &str, outcome: TimerOutcome, settled: Settled) {
        if !self.range.holds(id.at) {
            return;
        }
        let index = self.timers.partition_point(|timer| timer.id.sequence < id.sequence);
        match self
            .timers
            .get_mut(index)
            .filter(|timer| (timer.task, timer.id, &*timer.key) == (task, id, key))
        {
            Some(timer) => timer.end(outcome, settled),
            None => {
                let mut timer =
                    TimerEntry::pending(task, TimerId { sequence: settled.sequence, ..id }, key.into());
                timer.end(TimerOutcome::Other(FireStatus::Unexpected, TimerReason::NeverSet), settled);
                self.never_set.push(timer);
            }
        }
    }

    fn pause(&mut self, task: TaskId, from: Timestamp) {
        let pauses = self.pauses.entry(task).or_default();
        if pauses.last().is_none_or(|last| last.to != Timestamp::MAX) {
            pauses.push(Range { from, to: Timestamp::MAX });
        }
    }

    fn check_limit(&self) -> Result<(), ReconciliationError> {
        let most = self.most;
        if self.timers.len() + self.never_set.len() > most {
            Err(ReconciliationError::TooMany { most })
        } else {
            Ok(())
        }
    }

    /// Returns the status of each timer as of a time after the last record.
    #[must_use]
    pub fn close(self, as_of: Timestamp) -> ReconciledTimers {
        let Self { mut timers, never_set, deletions, pauses, .. } = self;
        timers.extend(never_set);
        timers.sort_unstable_by_key(|timer| (timer.id.at, timer.id.sequence));
        // A timer has no grace period that could expire. But those of one task fire in order, so one is lost if a
        // later one fired while it was pending.
        let mut last_fires = BTreeMap::<TaskId, u64>::new();
        for timer in timers.iter_mut().rev() {
            let last_fire = last_fires.entry(timer.task).or_default();
            match (timer.settled, deletions.get(&timer.task).copied().flatten()) {
                (None, _) if *last_fire > timer.id.sequence => {
                    timer.outcome = TimerOutcome::Other(FireStatus::Missed, TimerReason::Overtaken);
                }
                (settled, Some(deletion)) if settled.is_none_or(|it| it.sequence > deletion.sequence) => {
                    timer.end(TimerOutcome::Other(FireStatus::Skipped, TimerReason::TaskDeleted), deletion);
                }
                (Some(fire), _) if timer.outcome == TimerOutcome::Fired => {
                    *last_fire = fire.sequence.max(*last_fire)
                }
                _ => {}
            }
        }
        ReconciledTimers { timers, pauses, as_of }
    }
}

/// The outcomes of the timers in a range.
#[derive(Debug, Default)]
pub struct ReconciledTimers {
    timers: Vec<TimerEntry>,
    pauses: Pauses,
    as_of: Timestamp,
}

impl ReconciledTimers {
    /// Their number.
    #[must_use]
    pub fn count(&self) -> usize {
        self.timers.len()
    }

    /// The timers in order, after a [position](Fire::position).
    pub fn after(&self, position: Option<(Timestamp, TaskId)>) -> impl Iterator<Item = Fire> {
        let first = self.timers.partition_point(|timer| Some(self.fire(timer).position()) <= position);
        self.timers[first..].iter().map(|timer| self.fire(timer))
    }

    fn fire(&self, entry: &TimerEntry) -> Fire {
        let timer = Some(FireTimer { key: entry.key.clone(), sequence: entry.id.sequence });
        Fire { timer, ..classified(entry.task, entry.id.at, self.classify(entry)) }
    }

    fn classify(&self, timer: &TimerEntry) -> Classification {
        let until = timer.settled.map_or(self.as_of, |settled| settled.at);
        let is_late = until.since(timer.due) > ON_TIME;
        let pauses = self.pauses.get(&timer.task).map_or(&[][..], Vec::as_slice);
        let (status, reason) = match timer.outcome {
            TimerOutcome::Fired if is_late => {
                let was_paused = pauses.iter().any(|pause| pause.from < until && timer.due < pause.to);
                (FireStatus::Late, was_paused.then_some(FireReason::Paused))
            }
            TimerOutcome::Fired => (FireStatus::OnTime, None),
            TimerOutcome::Pending if pauses.last().is_some_and(|pause| pause.to == Timestamp::MAX) => {
                (FireStatus::Pending, Some(FireReason::Paused))
            }
            TimerOutcome::Pending => {
                (FireStatus::Pending, is_late.then_some(FireReason::Timer(TimerReason::Overdue)))
            }
            TimerOutcome::Duplicate => (FireStatus::Unexpected, Some(FireReason::Duplicate)),
            TimerOutcome::Other(status, reason) => (status, Some(FireReason::Timer(reason))),
        };
        (status, reason, timer.settled)
    }
}
