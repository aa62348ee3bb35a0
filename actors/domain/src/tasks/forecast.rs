//! Forecasts the number of fires per time step, to reveal load peaks.
//!
//! Tasks with identical instants are iterated once and counted together, so a group costs as much as one
//! task. Intervals count as identical when the steps cannot distinguish them. Invariants: a task is either
//! counted fully or omitted, and omissions are reported; instants before `now` are not counted.
//!
//! Does not contain: decisions made at fire time (overlap, misfires, future pauses), or manual starts, events
//! and retries, which are unpredictable.

use std::collections::BTreeMap;
use std::sync::Arc;

use escapement_base::identifier::TaskId;
use escapement_base::timestamp::{Span, Timestamp};
use escapement_schedule::calendar::Calendar;
use escapement_schedule::{CalendarLookup, Recurrence, jitter_of};

use super::plan::{Timetable, TimetableError};
use super::scheduling_rules::Timing;
use super::state::Task;

/// The number of series that are collected before they are counted.
const COLLECTED_MAX: usize = 1 << 16;
/// The number of instants after which [`Forecast::count_some`] yields.
const INSTANTS_PER_TURN: u64 = 20_000;

/// A future period, divided into equal steps.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Steps {
    /// Where the first one begins.
    pub from: Timestamp,
    /// The length of a step; greater than zero.
    pub step: Span,
    /// How many there are.
    pub count: usize,
}

impl Steps {
    /// The steps that cover `horizon`, starting with the one that contains `now`. They are aligned to the
    /// epoch.
    #[must_use]
    pub fn from_now(now: Timestamp, horizon: Span, step: Span) -> Self {
        let step = step.max(Span(1));
        let from = now.floor(step);
        Self { from, step, count: usize::try_from(horizon.0.div_ceil(step.0)).unwrap_or(usize::MAX) }
    }

    /// Where a step begins.
    #[must_use]
    pub fn begin(&self, index: usize) -> Timestamp {
        self.from.plus(Span(self.step.0.saturating_mul(index as u64)))
    }

    /// The first instant after the last step.
    #[must_use]
    pub fn end(&self) -> Timestamp {
        self.begin(self.count)
    }

    /// The step that contains an instant.
    fn of(&self, instant: Timestamp) -> Option<usize> {
        let index = usize::try_from(instant.since(self.from).0 / self.step.0).ok()?;
        (instant >= self.from && index < self.count).then_some(index)
    }
}

/// The step with the most fires, the first of them, and how many.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Peak {
    /// Where the step begins.
    pub at: Timestamp,
    /// The peak's fires.
    pub fires: u64,
}

impl Peak {
    /// The peak of a row of counts; none where nothing fires.
    #[must_use]
    pub fn of(steps: &Steps, counts: &[u64]) -> Option<Self> {
        let fires = counts.iter().copied().max().filter(|&most| most > 0)?;
        let index = counts.iter().position(|&count| count == fires)?;
        Some(Self { at: steps.begin(index), fires })
    }
}

/// The instants of some tasks, all the same.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Series {
    recurrence: Recurrence,
    calendars: Vec<Arc<str>>,
    first: Timestamp,
    /// The exclusive end of the series.
    until: Timestamp,
    left: u32,
    /// The task and its maximum jitter. A jittered series is unique to its task.
    jitter: Option<(TaskId, Span)>,
    /// Skipped or moved instants, and the new times of the moved ones, in order.
    changed: Vec<Timestamp>,
    moved: Vec<Timestamp>,
}

impl Series {
    fn has_overrides(&self) -> bool {
        !(self.changed.is_empty() && self.moved.is_empty())
    }
}

/// Tasks with the same series.
#[derive(Debug)]
struct SeriesGroup {
    timetable: Option<Timetable>,
    tasks: u64,
}

/// Counts fires.
#[derive(Debug)]
pub struct Forecast {
    now: Timestamp,
    steps: Steps,
    counts: Vec<u64>,
    tasks: u64,
    left_out: u64,
    instants_left: u64,
    collected: BTreeMap<Series, SeriesGroup>,
    /// Sorted with the largest groups last.
    waiting: Vec<(Series, SeriesGroup)>,
}

impl Forecast {
    /// An empty forecast with a budget of `instants_max` instants.
    #[must_use]
    pub fn new(now: Timestamp, steps: Steps, instants_max: u64) -> Self {
        Self {
            now,
            steps,
            counts: vec![0; steps.count],
            tasks: 0,
            left_out: 0,
            instants_left: instants_max,
            collected: BTreeMap::new(),
            waiting: Vec::new(),
        }
    }

    /// Adds a task that is active, with the calendars that it names. Its definition is decoded only if
    /// needed.
    ///
    /// # Errors
    /// [`TimetableError`].
    pub fn add(&mut self, task: &Task, calendars: Vec<Arc<Calendar>>) -> Result<(), TimetableError> {
        let jitter = task.rules.jitter;
        let end = self.steps.end();
        let mut series = Series {
            recurrence: Recurrence::Once,
            calendars: Vec::new(),
            first: task.next.unwrap_or(end),
            until: end,
            left: task.rules.max_runs.map_or(u32::MAX, |most| most.saturating_sub(task.runs)),
            jitter: (jitter > Span::ZERO).then_some((task.id, jitter)),
            changed: task.activity.overrides.keys().copied().filter(|at| *at < end).collect(),
            moved: task.moved().map(|(to, _)| to).filter(|to| (self.now..end).contains(to)).collect(),
        };
        series.moved.sort_unstable();
        // Instants due before this fire immediately, if at all.
        let earliest = self.now.minus(jitter);
        let mut timetable = None;
        let narrowed = !calendars.is_empty();
        if (task.rules.timing == Timing::Recurring || narrowed) && series.first < end {
            let compiled = Timetable::of(task, calendars)?;
            if series.first < earliest || narrowed {
                let before = Timestamp(earliest.max(series.first).0 - 1);
                series.first = compiled.next_allowed_after(before).unwrap_or(end);
            }
            series.until = compiled.end_at().map_or(end, |last| end.min(last.plus(Span(1))));
            series.recurrence = compiled.recurrence();
            series.calendars.clone_from(&task.rules.calendars);
            timetable = Some(compiled);
        }
        if !(earliest..series.until).contains(&series.first) {
            if series.moved.is_empty() {
                self.tasks += 1;
                return Ok(());
            }
            // Only its moved occurrences remain.
            series.until = series.first;
        }
        self.align(&mut series);
        self.collected.entry(series).or_insert(SeriesGroup { timetable, tasks: 0 }).tasks += 1;
        Ok(())
    }

    /// Aligns an unbounded interval with all others that the steps cannot distinguish from it. An instant's
    /// step does not depend on its remainder modulo a common divisor of step and interval.
    fn align(&self, series: &mut Series) {
        let Recurrence::Every(every) = series.recurrence else { return };
        let is_bounded = series.until < self.steps.end() || series.left < u32::MAX;
        let is_changed = !series.calendars.is_empty() || series.has_overrides();
        if is_bounded || series.jitter.is_some() || is_changed {
            return;
        }
        let past = series.first.since(self.steps.from).0 % common_divisor(every.0, self.steps.step.0);
        series.first = series.first.minus(Span(past));
    }

    /// Whether the collected series must be counted before more are added.
    #[must_use]
    pub fn is_full(&self) -> bool {
        self.collected.len() >= COLLECTED_MAX
    }

    /// Counts for a few milliseconds and returns whether work remains. The largest groups come first, so
    /// omissions matter least.
    pub fn count_some(&mut self) -> bool {
        if self.waiting.is_empty() {
            self.waiting = std::mem::take(&mut self.collected).into_iter().collect();
            self.waiting.sort_by_key(|(_, group)| group.tasks);
        }
        let turn_ends = self.instants_left.saturating_sub(INSTANTS_PER_TURN);
        while let Some((series, group)) = self.waiting.pop() {
            match self.steps_of(&series, group.timetable.as_ref()) {
                Some(steps) => {
                    self.tasks += group.tasks;
                    steps.into_iter().for_each(|step| self.counts[step] += group.tasks);
                }
                None => self.left_out += group.tasks,
            }
            if self.instants_left < turn_ends {
                break;
            }
        }
        !(self.waiting.is_empty() && self.collected.is_empty())
    }

    /// The steps in which a series fires; `None` if it exceeds the remaining budget of instants.
    fn steps_of(&mut self, series: &Series, timetable: Option<&Timetable>) -> Option<Vec<usize>> {
        let mut found = Vec::new();
        let mut lookup = CalendarLookup::default();
        let mut upcoming = Some(series.first);
        let mut left = series.left;
        let mut moved = series.moved.iter().copied().peekable();
        while left > 0 {
            let scheduled = upcoming.filter(|instant| *instant < series.until);
            if let Some(to) = moved.next_if(|to| scheduled.is_none_or(|instant| *to <= instant)) {
                self.instants_left = self.instants_left.checked_sub(1)?;
                left -= 1;
                found.extend(self.steps.of(to));
                continue;
            }
            let Some(instant) = scheduled else { break };
            self.instants_left = self.instants_left.checked_sub(1)?;
            if series.changed.binary_search(&instant).is_err() {
                left -= 1;
                let fire = series.jitter.map(|(task, bound)| instant.plus(jitter_of(task, instant, bound)));
                // A past instant may still fire after its jitter, and an aligned one may only appear to be
                // past.
                if fire.is_none_or(|fire| fire >= self.now) {
                    found.extend(self.steps.of(fire.unwrap_or(instant)));
                }
            }
            upcoming = match series.recurrence {
                Recurrence::Once => None,
                Recurrence::Every(every) if series.calendars.is_empty() => Some(instant.plus(every)),
                Recurrence::Every(_)
                | Recurrence::Cron(..)
                | Recurrence::Rule(..)
                | Recurrence::Business(..)
                | Recurrence::Several(_) => {
                    timetable.and_then(|table| table.next_allowed_with(&mut lookup, instant))
                }
            };
        }
        Some(found)
    }

    /// The remaining budget of instants.
    #[must_use]
    pub fn instants_left(&self) -> u64 {
        self.instants_left
    }

    /// The fires of each step.
    #[must_use]
    pub fn counts(&self) -> &[u64] {
        &self.counts
    }

    /// How many tasks are counted, including those that do not fire.
    #[must_use]
    pub fn tasks(&self) -> u64 {
        self.tasks
    }

    /// How many tasks were omitted because the budget ran out.
    #[must_use]
    pub fn left_out(&self) -> u64 {
        self.left_out
    }
}

fn common_divisor(mut one: u64, mut other: u64) -> u64 {
    while other != 0 {
        (one, other) = (other, one % other);
    }
    one.max(1)
}

#[cfg(test)]
mod tests;
