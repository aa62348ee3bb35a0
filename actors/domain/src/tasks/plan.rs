//! The proposer's computation of a task's due instants and the next one. It makes no decisions.
//!
//! The proposer does the time zone arithmetic and calendar checks once, and the log carries the results;
//! [`decide`](super::decide) only checks them for consistency. A long range of missed or forbidden instants
//! becomes one item with a count.

use std::cell::RefCell;
use std::sync::Arc;

use escapement_base::codec::{CodecError, Since};
use escapement_base::day::Day;
use escapement_base::identifier::TaskId;
use escapement_base::timestamp::{Span, Timestamp};
use escapement_schedule::calendar::Calendar;
use escapement_schedule::{
    CalendarLookup, DisplayedInstant, FindCalendar, OVERDUE_STEPS_MAX, Recurrence, Schedule, ScheduleError,
    jitter_of,
};

use super::clock_skew::InstantRange;
use super::definition::{Definition, MisfirePolicy};
use super::misfire;
use super::scheduling_rules::Timing;
use super::state::{Phase, Task};
use crate::messages::command::{Due, Replanned, SkippedRange, SkippedRangeCause};

pub(crate) use super::misfire::was_missed;
pub use super::misfire::{is_catch_up, may_still_fire};

/// The maximum number of instants checked in a search for one that the calendars allow.
const SEARCH_STEPS_MAX: usize = 100_000;
/// How far past the present a plan looks for an allowed instant. The decision only asks whether one is
/// already due, so this covers the time until the command is applied.
const LOOKAHEAD: Span = Span::minutes(1);

/// A task's schedule within the bounds of its definition, and the calendars that narrow it.
#[derive(Clone, Debug)]
pub struct Timetable {
    pub(super) schedule: Schedule,
    /// The second of the local day at which its business dates begin.
    pub(super) day_starts_at: u32,
    start_at: Option<Timestamp>,
    end_at: Option<Timestamp>,
    calendars: Vec<Arc<Calendar>>,
    /// Instants that ran early.
    early: Vec<InstantRange>,
}

impl Timetable {
    /// Compiles the timetable of a definition; `calendars` are those that it names, in their order.
    ///
    /// # Errors
    /// [`ScheduleError`], as [`Schedule::compile`].
    pub fn compile(
        definition: &Definition,
        task: TaskId,
        created_at: Timestamp,
        calendars: Vec<Arc<Calendar>>,
    ) -> Result<Self, ScheduleError> {
        if definition.has_business_days() {
            let names = definition.calendar_names();
            let find = |name: &str| calendars.get(names.iter().position(|known| *known == name)?).cloned();
            return Self::with_calendars(definition, task, created_at, &find);
        }
        Ok(Self::new(Schedule::compile(&definition.trigger, task, created_at)?, definition, calendars))
    }

    /// As [`Timetable::compile`]. A calendar that is not found has no effect.
    ///
    /// # Errors
    /// [`ScheduleError`], as [`Schedule::compile`].
    pub fn with_calendars(
        definition: &Definition,
        task: TaskId,
        created_at: Timestamp,
        find: FindCalendar<'_>,
    ) -> Result<Self, ScheduleError> {
        let schedule = Schedule::compile_with_dates(
            &definition.trigger,
            &definition.date_rules(),
            task,
            created_at,
            find,
        )?;
        Ok(Self::new(
            schedule,
            definition,
            definition.calendars.iter().filter_map(|name| find(name)).collect(),
        ))
    }

    fn new(schedule: Schedule, definition: &Definition, calendars: Vec<Arc<Calendar>>) -> Self {
        Self {
            schedule,
            day_starts_at: definition.day_starts_at(),
            start_at: definition.start_at,
            end_at: definition.end_at,
            calendars,
            early: Vec::new(),
        }
    }

    /// Compiles the timetable of a task; `calendars` are those that it names.
    ///
    /// # Errors
    /// [`TimetableError`], which only a different release can resolve.
    pub fn of(task: &Task, calendars: Vec<Arc<Calendar>>) -> Result<Self, TimetableError> {
        let definition = task.definition.open_definition()?;
        let timetable = Self::compile(&definition, task.id, task.created_at, calendars)?;
        Ok(Self { early: task.ran_early().to_vec(), ..timetable })
    }

    /// Whether every search for an allowed instant takes a few steps, so that a thread that serves all tenants may run it.
    #[must_use]
    pub fn is_quick(&self) -> bool {
        // A new field must be judged here.
        let Self { schedule, calendars, day_starts_at: _, start_at: _, end_at: _, early: _ } = self;
        schedule.is_quick() && calendars.is_empty()
    }

    /// The first instant strictly after `after`, within `start_at` and `end_at`, whatever the calendars say;
    /// none that ran early.
    #[must_use]
    pub fn next_after(&self, after: Timestamp) -> Option<Timestamp> {
        let mut after = match self.start_at {
            Some(start) if start > after => Timestamp(start.0 - 1),
            _ => after,
        };
        loop {
            let next = self.within(self.schedule.next_after(after))?;
            match self.early.iter().find(|run| run.holds(next)) {
                None => return Some(next),
                Some(run) => after = run.last,
            }
        }
    }

    /// The first instant strictly after `after` that no calendar forbids. `None` too when none is found among
    /// the next hundred thousand.
    #[must_use]
    pub fn next_allowed_after(&self, after: Timestamp) -> Option<Timestamp> {
        self.next_allowed_with(&mut CalendarLookup::default(), after)
    }

    /// As [`Timetable::next_allowed_after`], for a caller that searches repeatedly.
    pub(super) fn next_allowed_with(
        &self,
        lookup: &mut CalendarLookup,
        after: Timestamp,
    ) -> Option<Timestamp> {
        self.search(after, Timestamp::MAX, |instant| self.allows(lookup, instant))
    }

    /// The last instant strictly before `before` that no calendar forbids, even if it is before `start_at`. `None` too when
    /// none is found among a hundred thousand.
    #[must_use]
    pub(crate) fn last_allowed_before(&self, before: Timestamp) -> Option<Timestamp> {
        let mut lookup = CalendarLookup::default();
        let mut steps = 0..SEARCH_STEPS_MAX;

        // A schedule only searches forwards, so ever longer periods before the instant are scanned.
        let mut to = Timestamp(before.0 - 1);
        let mut length = 1_000;
        while to >= Timestamp::MIN {
            let from = Timestamp(to.0 - length);
            let mut last = None;
            for instant in self.schedule.between(from, to) {
                steps.next()?;
                if self.allows(&mut lookup, instant) {
                    last = Some(instant);
                }
            }
            if last.is_some() {
                return last;
            }
            to = from;
            length *= 2;
        }
        None
    }

    /// Whether no calendar forbids an instant.
    pub(super) fn allows(&self, lookup: &mut CalendarLookup, instant: Timestamp) -> bool {
        lookup.allows(&self.calendars, instant, self.schedule.zone())
    }

    fn search(
        &self,
        after: Timestamp,
        until: Timestamp,
        mut predicate: impl FnMut(Timestamp) -> bool,
    ) -> Option<Timestamp> {
        let next = |instant: &Timestamp| self.next_after(*instant);
        std::iter::successors(self.next_after(after), next)
            .take(SEARCH_STEPS_MAX)
            .take_while(|instant| *instant <= until)
            .find(|instant| predicate(*instant))
    }

    /// How the schedule's instants follow each other.
    pub(super) fn recurrence(&self) -> Recurrence {
        self.schedule.recurrence()
    }

    /// When the last instant may be, if that is bounded.
    pub(super) fn end_at(&self) -> Option<Timestamp> {
        self.end_at
    }

    /// The instants from `from` to `to`, both included, that no calendar forbids.
    pub fn allowed(&self, from: Timestamp, to: Timestamp) -> impl Iterator<Item = Timestamp> {
        let mut lookup = CalendarLookup::default();
        let mut next =
            move |after: Timestamp| self.search(after, to, |instant| self.allows(&mut lookup, instant));
        std::iter::successors(next(Timestamp(from.0.saturating_sub(1))), move |instant| next(*instant))
    }

    /// The index, among the definition's calendars, of the first that forbids an instant.
    #[must_use]
    pub fn forbidden_by(&self, instant: Timestamp) -> Option<u8> {
        self.forbidden_with(&mut CalendarLookup::default(), instant)
    }

    fn forbidden_with(&self, lookup: &mut CalendarLookup, instant: Timestamp) -> Option<u8> {
        let place = lookup.forbidden_by(&self.calendars, instant, self.schedule.zone());
        place.and_then(|place| u8::try_from(place).ok())
    }

    /// The first instant of a task that is created or changed now: an instant of a `once` trigger that has
    /// passed is still due when its definition says so.
    #[must_use]
    pub fn first(&self, timing: Timing, now: Timestamp) -> Option<Timestamp> {
        match timing {
            Timing::Once { at, run_if_past: true } => Some(at),
            _ => self.next_after(now),
        }
    }

    pub(super) fn moved_from(&self, at: Timestamp) -> Option<Day> {
        self.schedule.moved_from(at)
    }

    /// Adds a note to each instant that business days have moved.
    pub fn note_moves(&self, instants: &mut [DisplayedInstant]) {
        for instant in instants {
            if let Some(source) = self.moved_from(instant.at) {
                let moved = format!("moved from {}", source.date().format("%a %-d %b"));
                instant.note =
                    Some(instant.note.take().map_or(moved.clone(), |note| format!("{moved}; {note}")));
            }
        }
    }

    /// The correction of a task's next instant, if its business days have changed since that was planned.
    #[must_use]
    pub fn correction(&self, task: &Task, revision: u64) -> Option<Replanned> {
        let edited_at = self.schedule.edited_at()?;
        let before = task.next.unwrap_or(Timestamp::MAX);

        // No change affects the instants before it, and those of a loan belong to its host.
        let lent_until = task.activity.lent.as_ref().map_or(Timestamp::MIN, |window| window.until);
        let planned_from = edited_at.max(task.updated_at).max(lent_until).min(Timestamp(before.0 - 1));
        let is_exhausted = task.rules.max_runs.is_some_and(|most| task.runs >= most);
        let next = if is_exhausted { task.next } else { self.next_after(planned_from.max(task.settled)) };
        (next != task.next).then_some(Replanned { slot: task.slot, revision, before, next })
    }

    fn within(&self, next: Option<Timestamp>) -> Option<Timestamp> {
        next.filter(|next| self.end_at.is_none_or(|end| *next <= end))
    }
}

/// Why a task has no timetable. Its definition was accepted once, so this node is older than the one that
/// accepted it, or its zone data is.
#[derive(Debug, thiserror::Error)]
pub enum TimetableError {
    /// The task's definition cannot be read.
    #[error(transparent)]
    Unreadable(#[from] CodecError),
    /// The task's definition cannot be scheduled.
    #[error(transparent)]
    Unschedulable(#[from] ScheduleError),
}

/// How long after its instant an occurrence is due.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Delay {
    /// As long as the task's jitter says.
    Jittered,
    /// No delay: the definition is about to change, and instants due under the current one are settled first.
    Waived,
}

/// Lists a task's due instants at `now`, oldest first, in at most `limit` items. The remainder stays due.
/// Nothing is due while its next instant awaits a correction for changed business days.
#[must_use]
pub fn due(
    task: &Task,
    revision: u64,
    timetable: &Timetable,
    now: Timestamp,
    delay: Delay,
    limit: usize,
) -> Vec<Due> {
    let plan = Plan { task, revision, timetable, now, lookup: RefCell::default() };
    let mut items = Vec::new();
    let is_planned = timetable.correction(task, revision).is_none();
    let mut candidate = task.next.filter(|_| task.phase() == Phase::Active && is_planned);
    while let Some(instant) = candidate.filter(|_| items.len() < limit) {
        let jitter = match delay {
            Delay::Jittered => jitter_of(task.id, instant, task.rules.jitter),
            Delay::Waived => Span(0),
        };
        if instant.plus(jitter) > now {
            break;
        }
        let item = plan.item(instant);
        candidate = item.next;
        items.push(item);
    }
    items
}

/// The instants that passed during a pause, to be settled before the definition changes: one item for
/// everything up to the next overridden occurrence, or that occurrence itself.
#[must_use]
pub fn gap(task: &Task, revision: u64, timetable: &Timetable, now: Timestamp) -> Option<Due> {
    let first = task.next.filter(|next| task.phase() == Phase::Paused && *next <= now)?;
    timetable.correction(task, revision).is_none().then_some(())?;
    let plan = Plan { task, revision, timetable, now, lookup: RefCell::default() };
    if let Some(lent) = plan.lent(first) {
        return Some(lent);
    }
    let bound = match task.activity.overrides.range(first..).next() {
        Some((at, _)) if *at == first => return Some(plan.single(first)),
        Some((at, _)) => now.min(Timestamp(at.0 - 1)),
        None => now,
    };
    let bound = timetable.end_at.map_or(bound, |end| end.min(bound));
    if !timetable.early.is_empty() {
        let (last, count) = plan.walk(first, bound, |_| true);
        return Some(plan.run(first, last, count, SkippedRangeCause::Missed, timetable.next_after(last)));
    }
    let passed = timetable.schedule.overdue(first, bound);
    let (last, count) = passed.last.map_or((first, 1), |last| (last, passed.count));
    Some(plan.run(first, last, count, SkippedRangeCause::Missed, timetable.within(passed.next)))
}

/// The next instant of a task that is rewound to `now` after a clock correction, if any.
#[must_use]
pub fn set_back(task: &Task, timetable: &Timetable, now: Timestamp) -> Option<Timestamp> {
    let overdue = task.next.is_some_and(|next| next <= now);
    if task.rules.timing != Timing::Recurring || overdue {
        return task.next;
    }
    let exhausted = task.rules.max_runs.is_some_and(|most| task.runs >= most);
    let timetable = Timetable { early: task.early_at(now), ..timetable.clone() };
    if exhausted { None } else { timetable.next_after(now) }
}

/// One computation of a task's due instants.
struct Plan<'a> {
    task: &'a Task,
    revision: u64,
    timetable: &'a Timetable,
    now: Timestamp,
    lookup: RefCell<CalendarLookup>,
}

impl Plan<'_> {
    fn forbidden_by(&self, instant: Timestamp) -> Option<u8> {
        self.timetable.forbidden_with(&mut self.lookup.borrow_mut(), instant)
    }

    /// The range of instants from `first` that are left to the task's host, if `first` is one.
    fn lent(&self, first: Timestamp) -> Option<Due> {
        let window = self.task.lent_at(first)?;
        let is_left = |instant| !window.is_exact || self.is_allowed(instant);
        let (last, count) = is_left(first).then(|| self.walk(first, self.now.min(window.until), is_left))?;
        let cause = SkippedRangeCause::Lent { since: Since };
        Some(self.run(first, last, count, cause, self.timetable.next_after(last)))
    }

    fn item(&self, instant: Timestamp) -> Due {
        if let Some(lent) = self.lent(instant) {
            return lent;
        }
        if self.task.activity.overrides.contains_key(&instant) {
            return self.single(instant);
        }
        if let Some(calendar) = self.forbidden_by(instant) {
            let alike = |other| self.forbidden_by(other) == Some(calendar);
            let (last, count) = self.walk(instant, self.now, alike);
            let cause = SkippedRangeCause::Forbidden { calendar };
            return self.run(instant, last, count, cause, self.timetable.next_after(last));
        }
        let missed_before = misfire::missed_before(self.task, self.now);
        if self.task.rules.timing != Timing::Recurring || instant >= missed_before {
            return self.single(instant);
        }
        self.missed(instant, Timestamp(missed_before.0 - 1)).unwrap_or_else(|| self.single(instant))
    }

    /// The range of missed instants from `first` to `bound`. If the last one is caught up, it is excluded and
    /// follows as its own item. `None` if the range is then empty.
    fn missed(&self, first: Timestamp, bound: Timestamp) -> Option<Due> {
        // Instants after the task's end were never missed.
        let bound = self.timetable.end_at.map_or(bound, |end| end.min(bound));
        let (last, count) = self.run_of_missed(first, bound)?;
        let next = self.timetable.next_after(last);
        let due_later = |instant: Option<Timestamp>| instant.is_none_or(|instant| instant > self.now);
        let latest_is_run = self.task.rules.misfire.policy == MisfirePolicy::RunLatest
            && due_later(self.next_allowed(last, next));
        if !latest_is_run {
            return Some(self.run(first, last, count, SkippedRangeCause::Missed, next));
        }
        if first >= last {
            return None;
        }
        let (before, count) = self.run_of_missed(first, Timestamp(last.0 - 1))?;
        Some(self.run(first, before, count, SkippedRangeCause::Missed, Some(last)))
    }

    fn run_of_missed(&self, first: Timestamp, bound: Timestamp) -> Option<(Timestamp, u64)> {
        if self.is_regular() {
            let run = self.timetable.schedule.overdue(first, bound);
            return run.last.map(|last| (last, run.count));
        }
        let allowed = |instant| self.is_allowed(instant);
        Some(self.walk(first, bound, allowed))
    }

    /// The last and the count of the consecutive instants from `first` to `bound` that are `alike` and not
    /// overridden.
    fn walk(
        &self,
        first: Timestamp,
        bound: Timestamp,
        alike: impl Fn(Timestamp) -> bool,
    ) -> (Timestamp, u64) {
        // A range also must not span an override from an earlier definition, even if it is not an instant of
        // this one.
        let bound = self
            .task
            .activity
            .overrides
            .range(first..)
            .next()
            .map_or(bound, |(at, _)| bound.min(Timestamp(at.0 - 1)));
        let mut last = first;
        let mut count = 1;
        while let Some(instant) = self.timetable.next_after(last).filter(|instant| *instant <= bound) {
            if count == OVERDUE_STEPS_MAX || !alike(instant) {
                break;
            }
            last = instant;
            count += 1;
        }
        (last, count)
    }

    /// Whether no calendar, override or clock correction affects the schedule.
    fn is_regular(&self) -> bool {
        let timetable = self.timetable;
        timetable.calendars.is_empty()
            && timetable.early.is_empty()
            && self.task.activity.overrides.is_empty()
    }

    fn is_allowed(&self, instant: Timestamp) -> bool {
        !self.task.activity.overrides.contains_key(&instant)
            && self.timetable.allows(&mut self.lookup.borrow_mut(), instant)
    }

    fn next_allowed(&self, after: Timestamp, next: Option<Timestamp>) -> Option<Timestamp> {
        if self.is_regular() {
            next
        } else {
            self.timetable.search(after, self.now.plus(LOOKAHEAD), |instant| self.is_allowed(instant))
        }
    }

    fn single(&self, instant: Timestamp) -> Due {
        let next = self.timetable.next_after(instant);
        Due {
            slot: self.task.slot,
            revision: self.revision,
            due: instant,
            passed: None,
            next,
            next_allowed: self.next_allowed(instant, next),
            dates: Some(self.timetable.dates_of(instant)),
        }
    }

    fn run(
        &self,
        first: Timestamp,
        last: Timestamp,
        count: u64,
        cause: SkippedRangeCause,
        next: Option<Timestamp>,
    ) -> Due {
        let count = u32::try_from(count).unwrap_or(u32::MAX);
        Due {
            slot: self.task.slot,
            revision: self.revision,
            due: first,
            passed: Some(SkippedRange { last, count, cause }),
            next,
            next_allowed: self.next_allowed(last, next),
            dates: None,
        }
    }
}
