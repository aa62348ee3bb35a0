//! Business dates, and schedules that follow the business days of a calendar.
//!
//! A rule judges the business date of each occurrence, and drops it or moves it by whole days. An edit of the calendar
//! applies only to occurrences that were not yet due. So the instants are a function of the calendar and its recent edits,
//! and every reader finds the same ones without knowing what has fired.
//!
//! Invariant: an edit changes no instant at or before its own time, and gives no occurrence a second instant.

mod moves;

use std::sync::{Arc, Mutex, PoisonError};

use chrono_tz::Tz;
use escapement_base::day::{DAY_MILLIS, Day};
use escapement_base::enum_names;
use escapement_base::identifier::TaskId;
use escapement_base::timestamp::{Span, Timestamp};
use serde::{Deserialize, Serialize};

use self::moves::{Move, MoveSearch};
use super::open_days::OpenDays;
use super::zone::Zone;
use super::{Calendar, LocalClock, Plan, Schedule, ScheduleError};
use crate::trigger::Trigger;

/// Finds a calendar by its name.
pub type FindCalendar<'a> = &'a dyn Fn(&str) -> Option<Arc<Calendar>>;

/// How a part of a trigger relates to dates.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DateRules {
    /// The second of the local day at which a business date begins.
    pub day_starts_at: u32,
    /// What happens on closed days.
    pub business_days: Option<BusinessDays>,
    /// The zone of an `after` trigger.
    pub timezone: Option<String>,
    /// Whether an `after` trigger has `by: date`.
    pub is_by_date: bool,
}

impl DateRules {
    /// Those of a trigger without such fields.
    pub const NONE: Self = Self { day_starts_at: 0, business_days: None, timezone: None, is_by_date: false };
}

/// The rule for the occurrences of a schedule.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct BusinessDays {
    /// The name of the calendar.
    pub calendar: String,
    /// What happens to an occurrence on a closed day.
    pub roll: Roll,
    /// The business days by which each occurrence moves afterwards.
    pub offset: i8,
}

/// What happens to an occurrence on a closed day.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Roll {
    /// It is dropped.
    #[default]
    Skip,
    /// It moves to the business day before.
    Previous,
    /// It moves to the business day after.
    Next,
}

enum_names!(Roll { "skip" => Skip, "previous" => Previous, "next" => Next });

/// A clock on which each business date begins at zero.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BusinessClock {
    clock: LocalClock,
    start_millis: i64,
}

impl BusinessClock {
    /// The clock of days that begin at this second of the local day.
    #[must_use]
    pub fn new(clock: LocalClock, day_starts_at: u32) -> Self {
        Self { clock, start_millis: i64::from(day_starts_at) * 1_000 }
    }

    /// The clock of its zone.
    #[must_use]
    pub fn local_clock(self) -> LocalClock {
        self.clock
    }

    /// The second of the local day at which a date begins.
    #[must_use]
    pub fn day_starts_at(self) -> u32 {
        u32::try_from(self.start_millis / 1_000).unwrap_or(0)
    }

    /// The business date of an instant.
    #[must_use]
    pub fn date(self, at: Timestamp) -> Day {
        Day::in_utc(Timestamp(self.reading(at)))
    }

    /// A time in the middle of a date, at which no schedule with local times is due.
    #[must_use]
    pub fn midday(self, date: Day) -> Timestamp {
        self.instant(date.start().0 + DAY_MILLIS / 2).plus(Span(1))
    }

    /// The instant at which a date begins.
    #[must_use]
    pub fn first_instant(self, date: Day) -> Timestamp {
        self.instant(date.start().0)
    }

    /// Whether a clock change can have moved an occurrence to this instant, so that only its schedule knows its date.
    pub fn follows_gap(self, at: Timestamp) -> bool {
        self.clock.gap_before(at).is_some()
    }

    /// The last instant before a date.
    pub fn before(self, date: Day) -> Timestamp {
        Timestamp(self.first_instant(date).0 - 1)
    }

    /// The instant of a date at which the local clock shows this second of the day.
    pub(crate) fn time_on(self, date: Day, second: u32) -> Timestamp {
        self.instant(date.start().0 + (i64::from(second) * 1_000 - self.start_millis).rem_euclid(DAY_MILLIS))
    }

    /// The first instant, at or after `from`, at which the local clock shows this second of the day.
    pub fn time_from(self, from: Timestamp, second: u32) -> Timestamp {
        let date = self.date(from);
        let same_date = self.time_on(date, second);
        if same_date >= from { same_date } else { self.time_on(Day(date.0 + 1), second) }
    }

    /// The instant with the same time of day, this many dates later.
    pub fn shifted(self, at: Timestamp, days: i32) -> Timestamp {
        self.instant(self.reading(at) + i64::from(days) * DAY_MILLIS)
    }

    fn reading(self, at: Timestamp) -> i64 {
        self.clock.face(at).0 - self.start_millis
    }

    /// The first instant with this reading, or a later one.
    fn instant(self, reading: i64) -> Timestamp {
        let local = reading + self.start_millis;
        let second = Zone::of(self.clock.zone()).first_instant_from(local.div_euclid(1_000));
        Timestamp(second * 1_000 + local.rem_euclid(1_000))
    }
}

/// An occurrence of a schedule on business days. Of several at one instant, one that has not moved comes first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct DatedInstant {
    pub(super) at: Timestamp,
    /// The date from which it has moved, if it has.
    moved_from: Option<Day>,
    pub(super) date: Day,
}

/// A cron expression or a recurrence rule on business days. Dates are day numbers.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct BusinessSchedule {
    pub(super) base: Schedule,
    /// The base without clock changes. An occurrence that leaves the day of a change gets its regular time back.
    regular: Schedule,
    pub(super) rule: BusinessDays,
    pub(super) day_starts_at: u32,
    days: OpenDays,
    recent: RecentMoves,
}

/// The moves around the date of the latest search, which the other occurrences of that date need too. It is only a cache.
#[derive(Debug, Default)]
struct RecentMoves(Mutex<Option<(Day, Vec<Move>)>>);

impl PartialEq for RecentMoves {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for RecentMoves {}

impl BusinessSchedule {
    fn clock(&self) -> BusinessClock {
        BusinessClock::new(LocalClock(self.base.zone()), self.day_starts_at)
    }

    /// The reading of the first regular occurrence at or after a reading.
    fn regular_from(&self, reading: i64) -> Option<i64> {
        let start = self.clock().start_millis;
        Some(self.regular.next_after(Timestamp(reading + start - 1))?.0 - start)
    }

    /// The dates with occurrences, from this one on.
    fn sources_from(&self, first: i64) -> impl Iterator<Item = i64> {
        let from = |date: i64| Some(self.regular_from(date * DAY_MILLIS)?.div_euclid(DAY_MILLIS));
        std::iter::successors(from(first), move |date| from(date + 1))
    }

    /// The first instant after `after` that the occurrences of a move get.
    fn first_of(&self, moved: &Move, after: Timestamp) -> Option<DatedInstant> {
        let clock = self.clock();
        let own = Day(i32::try_from(moved.source).ok()?);
        let date = Day(i32::try_from(moved.target).ok()?);
        let start = moved.source * DAY_MILLIS + moved.times.start;
        let end = moved.source * DAY_MILLIS + moved.times.end;

        let at = if date == own {
            // A clock change can put the last occurrence of a date after the start of the next one.
            let start_of = |date| self.base.start_of(date, self.day_starts_at);
            let until =
                if moved.times.end == DAY_MILLIS { start_of(Day(own.0 + 1)) } else { clock.instant(end) };
            if until <= after {
                return None;
            }
            let from = clock.instant(start).max(start_of(own));
            self.base.next_after(after.max(Timestamp(from.0 - 1))).filter(|at| *at < until)?
        } else {
            let shift = (moved.target - moved.source) * DAY_MILLIS;
            let first = self.regular_from(start.max(clock.reading(after) - shift + 1));
            let readings = std::iter::successors(first, |reading| self.regular_from(reading + 1));
            readings
                .take_while(|reading| *reading < end)
                .map(|it| clock.instant(it + shift))
                .find(|at| *at > after)?
        };
        (at <= Timestamp::MAX).then_some(DatedInstant { at, moved_from: (date != own).then_some(own), date })
    }

    /// The first occurrence after `after`.
    pub(super) fn next_after(&self, after: Timestamp) -> Option<DatedInstant> {
        let after = after.clamp(Timestamp(Timestamp::MIN.0 - 1), Timestamp::MAX);
        let today = self.clock().date(after);

        let mut recent = self.recent.0.lock().unwrap_or_else(PoisonError::into_inner);
        recent.take_if(|(date, _)| *date != today);
        let (_, moves) = recent.get_or_insert_with(|| (today, MoveSearch::new(self).around(today)));

        let mut best: Option<DatedInstant> = None;
        for moved in moves.iter() {
            // After a clock change, the instants of two adjacent dates can overlap.
            if best.is_some_and(|best| moved.target > i64::from(best.date.0) + 1) {
                break;
            }
            best = best.into_iter().chain(self.first_of(moved, after)).min();
        }
        best
    }
}

impl Schedule {
    /// As [`Schedule::compile`], with the rules of each part of the trigger. A rule whose calendar is unknown has no effect.
    ///
    /// # Errors
    /// As [`Schedule::compile`].
    pub fn compile_with_dates(
        trigger: &Trigger,
        dates: &[DateRules],
        task: TaskId,
        created_at: Timestamp,
        find: FindCalendar<'_>,
    ) -> Result<Self, ScheduleError> {
        let plain = Self::compile(trigger, task, created_at)?;
        if dates.iter().all(|rules| rules.business_days.is_none()) {
            return Ok(plain);
        }

        // Only a part whose years have passed can fail here.
        let part = |(part, rules)| {
            Some(Self::compile(part, task, created_at).ok()?.on_business_days(rules, created_at, find))
        };
        Ok(Self(Plan::Several {
            parts: trigger.parts().iter().zip(dates).filter_map(part).collect(),
            tz: plain.zone(),
        }))
    }

    fn on_business_days(self, rules: &DateRules, created_at: Timestamp, find: FindCalendar<'_>) -> Self {
        let Some(((rule, calendar), regular)) = rules
            .business_days
            .as_ref()
            .and_then(|rule| Some((rule, find(&rule.calendar)?)))
            .zip(self.in_utc())
        else {
            return self;
        };
        let days = OpenDays::with_edits(&calendar, created_at);
        let day_starts_at = rules.day_starts_at;
        Self(Plan::Business(Arc::new(BusinessSchedule {
            base: self,
            regular,
            rule: rule.clone(),
            day_starts_at,
            days,
            recent: RecentMoves::default(),
        })))
    }

    /// The schedule without clock changes, whose instants are its local times.
    pub(super) fn in_utc(&self) -> Option<Self> {
        match &self.0 {
            Plan::Cron { cron, rules, .. } => {
                Some(Self(Plan::Cron { cron: *cron, tz: Tz::UTC, rules: *rules }))
            }
            Plan::Rule { set, .. } => Some(Self(Plan::Rule { set: set.clone(), tz: Tz::UTC })),
            _ => None,
        }
    }

    /// Whether it names times of day, which business days can move.
    #[must_use]
    pub fn has_local_times(&self) -> bool {
        self.in_utc().is_some()
    }

    fn business_parts(&self) -> impl Iterator<Item = &BusinessSchedule> {
        let parts = if let Plan::Several { parts, .. } = &self.0 { &parts[..] } else { &[] };
        parts.iter().filter_map(|part| if let Plan::Business(part) = &part.0 { Some(&**part) } else { None })
    }

    /// When one of its calendars was last edited; `None` unless it follows business days.
    pub fn edited_at(&self) -> Option<Timestamp> {
        self.business_parts()
            .map(|part| part.days.edits().last().map_or(Timestamp::MIN, |edit| edit.at))
            .max()
    }

    /// The date from which business days have moved an instant.
    pub fn moved_from(&self, at: Timestamp) -> Option<Day> {
        let found = self.business_parts().filter_map(|part| part.next_after(Timestamp(at.0 - 1)));
        found.filter(|next| next.at == at).min()?.moved_from
    }
}

#[cfg(test)]
mod tests;
