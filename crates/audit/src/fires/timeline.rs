//! The timeline of one task: which definition applied when, its pauses, its manual overrides, and what the
//! log records about its occurrences.
//!
//! Whether a calendar or an override justifies an event is checked when the event is read, because both may
//! change later. Does not contain: the final status of an occurrence, which is classified at the end of the
//! log.

use std::collections::BTreeMap;
use std::sync::Arc;

use escapement_base::identifier::{ExecutionId, TaskId};
use escapement_base::timestamp::{Span, Timestamp};
use escapement_domain::executions::state::Occurrence;
use escapement_domain::hosts::AgentEvent;
use escapement_domain::messages::command::OccurrenceOverride;
use escapement_domain::messages::event::{CorrectionEvent, Event, SkipReason};
use escapement_domain::messages::record::{Record, RecordHeader};
use escapement_domain::monitoring::monitor::MonitorEvent;
use escapement_domain::tasks::change::Lineage;
use escapement_domain::tasks::definition::{Definition, Misfire};
use escapement_domain::tasks::state::Override;
use escapement_schedule::calendar::Calendar;

use super::loans::Loans;
use super::period::{Calendars, Period};
use super::{FireReason, Range, Settled};

/// The recorded outcome of one occurrence.
#[derive(Clone, Debug)]
pub(super) enum RecordedOutcome {
    /// It fired. `held` means that an earlier execution delayed it; `against` is why it should not have
    /// fired.
    Fired {
        held: bool,
        against: Option<FireReason>,
    },
    Skipped(SkipReason),
    Moved {
        to: Timestamp,
    },
    /// The log claims a manual override that does not exist.
    Unjustified,
}

/// A manual override of an occurrence.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ManualOverride {
    Skip,
    Move { to: Timestamp, ran: bool },
}

/// A range of consecutive occurrences that the log skips.
#[derive(Clone, Debug)]
pub(super) struct SkippedRange {
    pub(super) last: Timestamp,
    pub(super) settled: Settled,
    pub(super) cause: Cause,
}

/// Why they were skipped.
#[derive(Clone, Debug)]
pub(super) enum Cause {
    Missed,
    /// A calendar's name, and its content at the time if the definition referred to it.
    Forbidden(Arc<str>, Option<Arc<Calendar>>),
}

/// The outcome of a moved occurrence at its new time.
#[derive(Clone, Debug)]
pub(super) struct MovedRun {
    /// Its original time.
    pub(super) at: Timestamp,
    pub(super) to: Timestamp,
    pub(super) outcome: RecordedOutcome,
    pub(super) settled: Settled,
    pub(super) misfire: Misfire,
}

/// The timeline of one task.
#[derive(Clone, Debug)]
pub(super) struct TaskTimeline {
    created_at: Timestamp,
    pub(super) runs: u32,
    pub(super) max_runs: Option<u32>,
    pub(super) misfire: Misfire,
    /// The last settled occurrence.
    pub(super) settled: Timestamp,
    pub(super) paused_since: Option<Timestamp>,
    /// When the pause is meant to end. After an outage, its end is recorded later.
    pub(super) paused_until: Option<Timestamp>,
    pub(super) deleted_at: Option<Timestamp>,
    pub(super) overrides: BTreeMap<Timestamp, ManualOverride>,
    pub(super) queried: RangeData,
}

/// The part of a timeline that overlaps the queried range.
#[derive(Clone, Debug, Default)]
pub(super) struct RangeData {
    pub(super) periods: Vec<Period>,
    pub(super) pauses: Vec<(Timestamp, Timestamp)>,
    pub(super) outcomes: BTreeMap<Timestamp, (RecordedOutcome, Settled)>,
    /// Keyed by their first occurrence.
    pub(super) passed: BTreeMap<Timestamp, SkippedRange>,
    pub(super) moved: Vec<MovedRun>,
    pub(super) loans: Loans,
    /// A definition that applies only after the range, unless the clock turns out to have been ahead.
    later: Option<Box<Period>>,
    /// The clock corrections that rewound the task, each with the sequence of its record.
    set_back: Vec<(u64, Timestamp)>,
}

/// The queried range and the current calendars.
#[derive(Clone, Copy, Debug)]
pub(super) struct Scope<'a> {
    pub(super) range: Range,
    pub(super) calendars: &'a Calendars,
}

impl TaskTimeline {
    /// A task whose occurrences are settled up to the given time.
    pub(super) fn new(created_at: Timestamp, settled: Timestamp) -> Self {
        Self {
            created_at,
            runs: 0,
            max_runs: None,
            misfire: Misfire::default(),
            settled,
            paused_since: None,
            paused_until: None,
            deleted_at: None,
            overrides: BTreeMap::new(),
            queried: RangeData::default(),
        }
    }

    /// Starts a definition's period. A first occurrence that was already in the past (`if_past`: `run`) still
    /// counts.
    pub(super) fn define(
        &mut self,
        task: TaskId,
        definition: &Definition,
        since: Timestamp,
        first: Option<Timestamp>,
        scope: Scope<'_>,
    ) {
        self.max_runs = definition.max_runs;
        self.misfire = definition.misfire;
        if self.is_exhausted() {
            self.drop_pending_moves();
            return;
        }
        if let Some(period) = Period::new(definition, task, self.created_at, since, first, scope.calendars) {
            self.add_period(period, scope.range);
        }
    }

    fn add_period(&mut self, period: Period, range: Range) {
        // A later change of its calendar can move an occurrence into the range.
        let may_gain = period.has_business_days() && period.since < range.to;
        if may_gain || period.next(Timestamp(range.from.0 - 1), range).is_some() {
            self.queried.periods.push(period);
        } else if period.since >= range.to {
            self.queried.later = Some(Box::new(period));
        }
    }

    /// The current definition, if it overlaps the range.
    pub(super) fn current(&self) -> Option<&Period> {
        self.queried.periods.last().filter(|period| period.until.is_none())
    }

    /// Follows a change of a calendar.
    pub(super) fn follow_calendar(&mut self, name: &str, calendars: &Calendars) {
        if let Some(period) = self.queried.periods.last_mut().filter(|period| period.until.is_none()) {
            period.follow(name, calendars);
        }
    }

    /// Ends the current definition for occurrences after `until`.
    pub(super) fn end(&mut self, until: Timestamp) {
        self.queried.later = None;
        if let Some(period) = self.queried.periods.last_mut() {
            period.until = period.until.or(Some(until));
        }
    }

    pub(super) fn pause(&mut self, at: Timestamp) {
        self.paused_since = self.paused_since.or(Some(at));
    }

    pub(super) fn resume(&mut self, at: Timestamp) {
        let at = self.paused_until.take().map_or(at, |until| at.min(until.plus(Span(1))));
        if let Some(since) = self.paused_since.take()
            && !(self.queried.periods.is_empty() && self.overrides.is_empty())
        {
            self.queried.pauses.push((since, at));
        }
    }

    pub(super) fn delete(&mut self, at: Timestamp) {
        self.end(at);
        self.deleted_at = Some(at);
    }

    /// Continues after a deletion. The next event has the definition.
    pub(super) fn restore(&mut self, lineage: &Lineage, at: Timestamp) {
        (self.created_at, self.runs, self.deleted_at) = (lineage.created_at, lineage.runs, None);
        self.settled = self.settled.max(at);
        self.overrides.retain(|instant, _| *instant <= at);
        for (instant, change) in lineage.overrides.iter().flatten().filter(|(instant, _)| **instant > at) {
            match *change {
                Override::Skip => self.overrides.insert(*instant, ManualOverride::Skip),
                Override::Move { to, done: true } => {
                    self.overrides.insert(*instant, ManualOverride::Move { to, ran: true })
                }
                Override::Move { .. } => None,
            };
        }
    }

    /// The number of items held for the range.
    pub(super) fn weight(&self) -> usize {
        let RangeData { periods, outcomes, passed, moved, loans, .. } = &self.queried;
        periods.len() + outcomes.len() + passed.len() + moved.len() + loans.weight()
    }

    /// Whether there is nothing to report.
    pub(super) fn is_empty(&self) -> bool {
        self.weight() == 0 && self.overrides.is_empty() && self.queried.loans.is_empty()
    }

    /// Applies an event about occurrences.
    pub(super) fn apply(&mut self, record: &Record, scope: Scope<'_>) {
        let settled = |execution| settled_by(&record.header, execution);
        match &record.event {
            Event::Agent(AgentEvent::Loan(event), _) => self.apply_loan(event, scope),
            Event::TaskLost { execution, .. } => self.queried.loans.lose(*execution, record.header.sequence),
            Event::TaskScheduled { scheduled_at, execution, .. } if record.event.lent().is_some() => {
                self.settle_lent(&record.event, *scheduled_at, settled(Some(*execution)), scope);
                self.count_run();
            }
            Event::TaskSkipped { scheduled_at, execution, .. } if record.event.lent().is_some() => {
                self.settle_lent(&record.event, *scheduled_at, settled(Some(*execution)), scope);
            }
            Event::TaskScheduled { occurrence, scheduled_at, execution, held, .. } => {
                let held = *held;
                let settled = settled(Some(*execution));
                match occurrence {
                    Occurrence::Scheduled(instant) => {
                        let against = self.against(*instant, scope);
                        self.settle(*instant, RecordedOutcome::Fired { held, against }, settled, scope.range);
                    }
                    Occurrence::Moved(at) => {
                        let outcome = RecordedOutcome::Fired { held, against: None };
                        self.settle_moved(*at, *scheduled_at, outcome, settled, scope.range);
                    }
                    // These count towards `max_runs`, but are not scheduled occurrences.
                    Occurrence::Event(_) | Occurrence::After { .. } | Occurrence::Joined { .. } => {}
                    Occurrence::Manual(_)
                    | Occurrence::Backfill { .. }
                    | Occurrence::Monitor { .. }
                    | Occurrence::Timer { .. }
                    | Occurrence::Called { .. }
                    | Occurrence::Step { .. } => return,
                }
                self.count_run();
            }
            Event::TaskSkipped { occurrence, scheduled_at, execution, reason, .. } => {
                let settled = settled(Some(*execution));
                match occurrence {
                    Occurrence::Scheduled(instant) => {
                        let is_justified = *reason != SkipReason::ByHand
                            || self.overrides.get(instant) == Some(&ManualOverride::Skip);
                        let skipped = || RecordedOutcome::Skipped(reason.clone());
                        let outcome = if is_justified { skipped() } else { RecordedOutcome::Unjustified };
                        self.settle(*instant, outcome, settled, scope.range);
                    }
                    Occurrence::Moved(at) => {
                        let outcome = RecordedOutcome::Skipped(reason.clone());
                        self.settle_moved(*at, *scheduled_at, outcome, settled, scope.range);
                    }
                    Occurrence::Manual(_)
                    | Occurrence::Monitor { .. }
                    | Occurrence::Timer { .. }
                    | Occurrence::Called { .. }
                    | Occurrence::Backfill { .. }
                    | Occurrence::Event(_)
                    | Occurrence::After { .. }
                    | Occurrence::Joined { .. }
                    | Occurrence::Step { .. } => {}
                }
            }
            Event::Monitor(MonitorEvent::Due { occurrence, scheduled_at, .. }) => {
                if let Occurrence::Moved(at) = occurrence {
                    let outcome = RecordedOutcome::Fired { held: false, against: None };
                    self.settle_moved(*at, *scheduled_at, outcome, settled(None), scope.range);
                } else {
                    let outcome =
                        RecordedOutcome::Fired { held: false, against: self.against(*scheduled_at, scope) };
                    self.settle(*scheduled_at, outcome, settled(None), scope.range);
                }
                self.count_run();
            }
            Event::TaskMoved { at, to, .. } => {
                let is_justified = matches!(self.overrides.get(at), Some(ManualOverride::Move { to: requested, .. }) if requested == to);
                let outcome = if is_justified {
                    RecordedOutcome::Moved { to: *to }
                } else {
                    RecordedOutcome::Unjustified
                };
                self.settle(*at, outcome, settled(None), scope.range);
            }
            Event::TaskMissed { first, last, .. } => {
                self.record_skipped_range(*first, *last, Cause::Missed, settled(None), scope.range);
            }
            Event::TaskSuppressed { first, last, calendar, .. } => {
                let content = self.current().and_then(|period| period.calendar(calendar, scope.calendars));
                let cause = Cause::Forbidden(calendar.clone(), content);
                self.record_skipped_range(*first, *last, cause, settled(None), scope.range);
            }
            Event::TaskOccurrenceChanged { at, change, .. } => self.change(*at, *change),
            Event::TaskReplanned { before, next, .. } => self.replan(*before, *next, scope.range),
            Event::Corrected(CorrectionEvent::Task { next, .. }) => {
                self.set_back(&record.header, *next, scope.range);
            }
            _ => {}
        }
    }

    /// The reason why an occurrence that fires now should not have.
    pub(super) fn against(&self, instant: Timestamp, scope: Scope<'_>) -> Option<FireReason> {
        if !scope.range.holds(instant) {
            return None;
        }
        self.changed(instant)
            .or_else(|| self.current()?.forbidden_by(instant, scope.calendars).map(FireReason::forbidden))
    }

    /// The manual override of an occurrence, if any.
    pub(super) fn changed(&self, instant: Timestamp) -> Option<FireReason> {
        Some(match self.overrides.get(&instant)? {
            ManualOverride::Skip => FireReason::Skip(SkipReason::ByHand),
            ManualOverride::Move { to, .. } => FireReason::Moved { to: *to },
        })
    }

    fn settle(&mut self, instant: Timestamp, outcome: RecordedOutcome, settled: Settled, range: Range) {
        self.settled = self.settled.max(instant);
        if range.holds(instant) {
            self.queried.outcomes.insert(instant, (outcome, settled));
        } else if self.overrides.get(&instant) == Some(&ManualOverride::Skip) {
            self.overrides.remove(&instant);
        }
    }

    fn settle_moved(
        &mut self,
        at: Timestamp,
        to: Timestamp,
        outcome: RecordedOutcome,
        settled: Settled,
        range: Range,
    ) {
        let outcome = match self.overrides.get_mut(&at) {
            Some(ManualOverride::Move { to: queried, ran }) if *queried == to && !*ran => {
                *ran = true;
                outcome
            }
            _ => RecordedOutcome::Unjustified,
        };
        if range.holds(to) {
            self.queried.moved.push(MovedRun { at, to, outcome, settled, misfire: self.misfire });
        }
    }

    /// The skipped range that covers an instant.
    pub(super) fn skipped_range_at(&self, instant: Timestamp) -> Option<&SkippedRange> {
        let (_, skipped) = self.queried.passed.range(..=instant).next_back()?;
        (instant <= skipped.last).then_some(skipped)
    }

    fn record_skipped_range(
        &mut self,
        first: Timestamp,
        last: Timestamp,
        cause: Cause,
        settled: Settled,
        range: Range,
    ) {
        self.settled = self.settled.max(last);
        if last >= range.from && first < range.to {
            self.queried.passed.insert(first, SkippedRange { last, settled, cause });
        }
    }

    /// Applies or reverts a manual override.
    pub(super) fn change(&mut self, at: Timestamp, change: OccurrenceOverride) {
        match change {
            OccurrenceOverride::Skip => self.overrides.insert(at, ManualOverride::Skip),
            OccurrenceOverride::Move { to } => {
                self.overrides.insert(at, ManualOverride::Move { to, ran: false })
            }
            OccurrenceOverride::Covered { by, .. } => {
                self.overrides.insert(at, ManualOverride::Move { to: by, ran: true })
            }
            OccurrenceOverride::Restore => self.overrides.remove(&at),
        };
    }

    /// From here on, unsettled occurrences follow newer time zone data, starting with `next`.
    fn replan(&mut self, before: Timestamp, next: Option<Timestamp>, range: Range) {
        // The change of its calendar has been followed already.
        if self.current().is_some_and(Period::has_business_days) {
            return;
        }
        let following =
            self.current().zip(next).map(|(period, next)| period.by_newer_zone_data(before, next));
        self.end(self.settled);
        if let Some(period) = following {
            self.add_period(period, range);
        }
    }

    /// Rewinds after the clock was ahead: skipped occurrences after the correction are due again, and
    /// those that ran do not run again.
    fn set_back(&mut self, header: &RecordHeader, next: Option<Timestamp>, range: Range) {
        let now = CorrectionEvent::rewound_to(next, header.at);
        for passed in self.queried.passed.values_mut() {
            passed.last = passed.last.min(now);
        }
        let current = self.queried.later.take().or_else(|| self.current().cloned().map(Box::new));
        self.end(now.min(self.settled));
        self.settled = self.settled.min(now);
        self.queried.set_back.push((header.sequence, now));
        if let Some(period) = current {
            self.add_period(period.set_back(now), range);
        }
    }

    /// Whether an occurrence was settled early because the clock was ahead.
    pub(super) fn was_early(&self, instant: Timestamp, settled: Settled) -> bool {
        self.queried.set_back.iter().any(|(sequence, now)| settled.sequence < *sequence && instant > *now)
    }

    fn is_exhausted(&self) -> bool {
        self.max_runs.is_some_and(|most| self.runs >= most)
    }

    fn count_run(&mut self) {
        self.runs = self.runs.saturating_add(1);
        if self.is_exhausted() {
            self.end(self.settled);
            self.drop_pending_moves();
        }
    }

    /// Drops moved occurrences that have not run, because `max_runs` is reached.
    fn drop_pending_moves(&mut self) {
        self.overrides.retain(|_, change| !matches!(change, ManualOverride::Move { ran: false, .. }));
    }
}

/// The settlement recorded by the event with this header.
pub(super) fn settled_by(header: &RecordHeader, execution: Option<ExecutionId>) -> Settled {
    Settled { at: header.at, log_index: header.original_log_index(), sequence: header.sequence, execution }
}
