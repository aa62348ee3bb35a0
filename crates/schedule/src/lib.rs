//! Schedules: a trigger is compiled once and then queried for its next instant, millions of times.
//!
//! A [`Schedule`] returns the first instant strictly after a given one. Only the proposer evaluates it, never
//! a replica while applying: time zone data may differ between nodes, so the result is stored in the log.
//! Evaluation goes from local fields (`cron`, `rrule`) through the zone's gaps and folds (`evaluation`) to UTC. Clock
//! changes follow Debian's cron: a job is *wildcard* if its minute or hour begins with `*`, otherwise
//! *fixed*.
//!
//! The `cron` crate is used only to parse Quartz expressions. It requires a seconds field and counts Sunday
//! as 1, so crontab's `1-5` silently becomes Sunday to Thursday. It requires both day of month and day of
//! week to match where crontab accepts either. It supports no `L`, `W`, `#`, `H` or `FRI-SUN`, ends in 2100,
//! and can return an instant in the past during a fold.
//!
//! Invariants: `next_after(t) > t` always; equal arguments give equal results; a schedule compiled from a
//! cron expression fires at least once after its task's creation.
//!
//! Does not contain: clocks, calendars that forbid instants, misfire policies, or anything else that decides whether a due
//! instant becomes an execution. The application supplies the time zone data (`zone_data`).

mod business;
pub mod calendar;
mod calendar_lookup;
mod civil;
mod clock;
mod cron;
mod dating;
mod description;
mod error;
mod evaluation;
mod expression;
mod field;
mod offsets;
mod open_days;
mod posix;
mod quartz;
mod recurrence;
mod rrule;
mod special;
mod spread;
mod timezone;
pub mod trigger;
mod tzif;
mod zone;
mod zone_data;

use std::sync::Arc;

use chrono_tz::Tz;

pub use self::business::{BusinessClock, BusinessDays, DateRules, FindCalendar, Roll};
pub use self::clock::{DisplayedInstant, LocalClock, local_time};
pub use self::description::describe;
pub use self::error::{ScheduleError, ScheduleFieldError};
pub use self::expression::EXPRESSION_BYTES_MAX;
pub use self::offsets::ZoneOffsets;
pub use self::open_days::CalendarEdit;
pub use self::quartz::looks_like_quartz;
pub use self::rrule::RULE_BYTES_MAX;
pub use self::spread::jitter_of;
pub use self::zone_data::{ZoneData, ZoneDataError, adopt, zone_data_source, zone_data_version};

pub use self::calendar_lookup::{CalendarLookup, CalendarState};
pub use self::recurrence::Recurrence;

use escapement_base::identifier::TaskId;
use escapement_base::timestamp::{Span, Timestamp};

use self::business::BusinessSchedule;
use self::calendar::Calendar;
use self::cron::Cron;
use self::evaluation::ClockRules;
use self::expression::Body;
use self::rrule::RecurrenceSet;
use self::zone::Zone;
use crate::trigger::{Dst, Syntax, Trigger};

/// The maximum number of cron instants that one call of [`Schedule::overdue`] counts.
pub const OVERDUE_STEPS_MAX: u64 = 10_000;

/// A trigger, compiled: about a hundred bytes, cheap to clone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Schedule(Plan);

#[derive(Clone, Debug, PartialEq, Eq)]
enum Plan {
    Never,
    Once(Timestamp),
    Interval { every: Span, anchor: Timestamp },
    Cron { cron: Cron, tz: Tz, rules: ClockRules },
    Rule { set: Arc<RecurrenceSet>, tz: Tz },
    Several { parts: Arc<[Schedule]>, tz: Tz },
    Business(Arc<BusinessSchedule>),
}

const _: () = assert!(size_of::<Schedule>() <= 104, "cheap to clone");

/// A count of overdue instants.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Overdue {
    /// The latest instant that was counted; `None` if none was.
    pub last: Option<Timestamp>,
    /// How many instants were counted.
    pub count: u64,
    /// The first instant that was not counted; `None` if there is none.
    pub next: Option<Timestamp>,
    /// Whether `next` is after the bound. If not, call again from `next`.
    pub complete: bool,
}

impl Schedule {
    /// Compiles a trigger. `task` seeds `H`; `created_at` anchors an interval that has no anchor. Event,
    /// dependency and manual triggers compile to a schedule that is never due.
    ///
    /// A zone in the expression (`CRON_TZ=`) is used when the trigger's zone is UTC, which is also the
    /// default. Two different zones are rejected.
    ///
    /// # Errors
    /// [`ScheduleError`] with every error: an expression or rule that is invalid or can never fire, an unknown zone,
    /// an interval of zero length, or an instant outside [`Timestamp::MIN`]..=[`Timestamp::MAX`].
    ///
    /// # Examples
    /// ```
    /// use escapement_base::identifier::TaskId;
    /// use escapement_schedule::Schedule;
    /// use escapement_schedule::trigger::{Dst, Syntax, Trigger};
    /// use escapement_base::timestamp::Timestamp;
    ///
    /// let weekdays = Trigger::Cron {
    ///     expression: "0 2 * * 1-5".into(),
    ///     timezone: "Europe/Berlin".into(),
    ///     dst: Dst::default(),
    ///     syntax: Syntax::Crontab,
    /// };
    /// let saturday = Timestamp::parse("2026-01-03T12:00:00Z")?;
    /// let schedule = Schedule::compile(&weekdays, TaskId(1), saturday)?;
    /// let monday = Timestamp::parse("2026-01-05T02:00:00+01:00")?;
    /// assert_eq!(schedule.next_after(saturday), Some(monday));
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn compile(trigger: &Trigger, task: TaskId, created_at: Timestamp) -> Result<Self, ScheduleError> {
        match trigger {
            Trigger::Cron { expression, timezone, dst, syntax } => {
                compile_cron(expression, *syntax, timezone, *dst, task, created_at)
            }
            Trigger::Rrule { rule, start, timezone, dst, .. } => {
                let (set, tz) = RecurrenceSet::compile(rule, start.as_deref(), timezone, *dst)?;
                Ok(Self(Plan::Rule { set: Arc::new(set), tz }))
            }
            Trigger::Schedules { schedules, .. } => {
                let mut parts = Vec::new();
                for part in schedules {
                    // A schedule whose years have passed must not stop the others.
                    match Self::compile(part, task, created_at) {
                        Err(_) if Self::compile(part, task, Timestamp::MIN).is_ok() => {}
                        compiled => parts.push(compiled?),
                    }
                }
                Ok(Self(Plan::Several { parts: parts.into(), tz: LocalClock::of(trigger).0 }))
            }
            Trigger::Interval { every: Span(0), .. } => {
                let detail = "an interval must be greater than zero, such as `10m`";
                Err(ScheduleFieldError::new("/every", detail).into())
            }
            Trigger::Interval { every, anchor } => {
                let anchor = in_range("/anchor", anchor.unwrap_or(created_at))?;
                Ok(Self(Plan::Interval { every: *every, anchor }))
            }
            Trigger::Once { at, .. } => Ok(Self(Plan::Once(in_range("/at", *at)?))),
            Trigger::Event { .. } | Trigger::After { .. } | Trigger::Manual | Trigger::Timer { .. } => {
                Ok(Self(Plan::Never))
            }
        }
    }

    /// Returns the first instant strictly after `after`; `None` if there is none before the year 10000.
    ///
    /// # Examples
    /// ```
    /// use escapement_base::identifier::TaskId;
    /// use escapement_schedule::Schedule;
    /// use escapement_schedule::trigger::Trigger;
    /// use escapement_base::timestamp::{Span, Timestamp};
    ///
    /// let trigger = Trigger::Interval { every: Span::minutes(15), anchor: None };
    /// let created_at = Timestamp::parse("2026-03-01T02:00:00Z")?;
    /// let schedule = Schedule::compile(&trigger, TaskId(1), created_at)?;
    /// let first = created_at.plus(Span::minutes(15));
    /// assert_eq!(schedule.next_after(created_at), Some(first));
    /// assert_eq!(schedule.next_after(first), Some(first.plus(Span::minutes(15))));
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    #[must_use]
    pub fn next_after(&self, after: Timestamp) -> Option<Timestamp> {
        match &self.0 {
            Plan::Never => None,
            Plan::Several { parts, .. } => parts.iter().filter_map(|part| part.next_after(after)).min(),
            Plan::Business(schedule) => Some(schedule.next_after(after)?.at),
            Plan::Once(at) => (*at > after).then_some(*at),
            Plan::Interval { every, anchor } => next_interval(*every, *anchor, after),
            Plan::Cron { cron, tz, rules } => {
                let second = after.0.div_euclid(1_000);
                let next = evaluation::next_after(cron, Zone::of(*tz), *rules, second)?;
                Some(Timestamp(next * 1_000))
            }
            Plan::Rule { set, tz } => {
                let next = set.next_after(Zone::of(*tz), after.0.div_euclid(1_000))?;
                Some(Timestamp(next * 1_000))
            }
        }
    }

    /// As [`Schedule::next_after`], by zone data that were not [adopted](adopt). Slow: every call builds the
    /// table of the zone.
    #[must_use]
    pub fn next_after_in(&self, data: &ZoneData, after: Timestamp) -> Option<Timestamp> {
        let second = after.0.div_euclid(1_000);
        let next = match &self.0 {
            Plan::Cron { cron, tz, rules } => evaluation::next_after(cron, &data.table(*tz), *rules, second)?,
            Plan::Rule { set, tz } => set.next_after(&data.table(*tz), second)?,
            Plan::Several { parts, .. } => {
                return parts.iter().filter_map(|it| it.next_after_in(data, after)).min();
            }
            Plan::Never | Plan::Once(_) | Plan::Interval { .. } | Plan::Business(_) => {
                return self.next_after(after);
            }
        };
        Some(Timestamp(next * 1_000))
    }

    /// Whether every search for an instant takes a few steps, whatever the user has written.
    pub fn is_quick(&self) -> bool {
        match &self.0 {
            Plan::Never | Plan::Once(_) | Plan::Interval { .. } | Plan::Cron { .. } => true,
            Plan::Rule { .. } | Plan::Several { .. } | Plan::Business(_) => false,
        }
    }

    /// The zone that defines the schedule's local days; UTC if it has none.
    #[must_use]
    pub fn zone(&self) -> Tz {
        match &self.0 {
            Plan::Cron { tz, .. } | Plan::Rule { tz, .. } | Plan::Several { tz, .. } => *tz,
            Plan::Business(schedule) => schedule.base.zone(),
            Plan::Never | Plan::Once(_) | Plan::Interval { .. } => Tz::UTC,
        }
    }

    /// Yields the instants after `from` up to and including `to`, in order.
    pub fn between(&self, from: Timestamp, to: Timestamp) -> impl Iterator<Item = Timestamp> {
        let next = move |after: Timestamp| self.next_after(after).filter(|&instant| instant <= to);
        std::iter::successors(next(from), move |&instant| next(instant))
    }

    /// Counts the instants from `first`, an instant of this schedule, up to and including `bound`.
    ///
    /// An interval is counted arithmetically. Any other schedule is iterated for at most [`OVERDUE_STEPS_MAX`]
    /// instants; if more are due, the result is not `complete`, and another call takes `next` as its `first`.
    #[must_use]
    pub fn overdue(&self, first: Timestamp, bound: Timestamp) -> Overdue {
        if first > bound {
            return Overdue { last: None, count: 0, next: Some(first), complete: true };
        }
        if let Plan::Interval { every, .. } = self.0 {
            return self.overdue_interval(first, bound, every);
        }
        let mut overdue =
            Overdue { last: Some(first), count: 1, next: self.next_after(first), complete: false };
        while let Some(instant) = overdue.next.filter(|&next| next <= bound) {
            if overdue.count == OVERDUE_STEPS_MAX {
                return overdue;
            }
            overdue = Overdue {
                last: Some(instant),
                count: overdue.count + 1,
                next: self.next_after(instant),
                complete: false,
            };
        }
        Overdue { complete: true, ..overdue }
    }

    fn overdue_interval(&self, first: Timestamp, bound: Timestamp, every: Span) -> Overdue {
        let later = self.next_after(first).filter(|&second| second <= bound);
        let (last, count) = match later {
            None => (first, 1),
            Some(second) => {
                let more = bound.since(second).0 / every.0;
                (second.plus(Span(more * every.0)), more + 2)
            }
        };
        Overdue { last: Some(last), count, next: self.next_after(last), complete: true }
    }
}

/// The instant of an expression that names a single one (`@at`).
#[must_use]
pub fn once_of(expression: &str) -> Option<Timestamp> {
    match expression::parse(expression, Syntax::Crontab, &|_, _| 0).ok()?.body {
        Body::At(at) => Some(at),
        Body::Fields(_) | Body::Every(_) => None,
    }
}

fn compile_cron(
    expression: &str,
    syntax: Syntax,
    timezone: &str,
    dst: Dst,
    task: TaskId,
    created_at: Timestamp,
) -> Result<Schedule, ScheduleError> {
    let zone = timezone::parse(timezone).map_err(|detail| ScheduleFieldError::new("/timezone", detail));
    let spread = |purpose, choices| spread::spread(task, purpose, choices);
    let parsed = expression::parse(expression, syntax, &spread);
    let (zone, parsed) = match (zone, parsed) {
        (Ok(zone), Ok(parsed)) => (zone, parsed),
        (Ok(_), Err(error)) => return Err(error),
        (Err(zone_error), parsed) => {
            let mut faults = parsed.err().map_or_else(Vec::new, |error| error.faults);
            faults.push(zone_error);
            return Err(ScheduleError { faults });
        }
    };
    let tz = match parsed.zone {
        Some(named) if zone != Tz::UTC && named != zone => {
            let detail = format!(
                "the expression uses {} but the trigger uses {}; specify only one time zone",
                named.name(),
                zone.name()
            );
            return Err(ScheduleFieldError::new("/timezone", detail).into());
        }
        named => named.unwrap_or(zone),
    };
    let fields = match parsed.body {
        Body::Every(every) => {
            return Ok(Schedule(Plan::Interval { every, anchor: in_range("/anchor", created_at)? }));
        }
        Body::At(at) => return Ok(Schedule(Plan::Once(at))),
        Body::Fields(fields) => fields,
    };
    let rules = ClockRules::new(dst, fields.is_wildcard());
    let schedule = Schedule(Plan::Cron { cron: fields.compile(), tz, rules });
    if schedule.next_after(created_at).is_none() {
        let detail = format!("it can never fire in {}: no future time there matches it", tz.name());
        return Err(ScheduleFieldError::new("/expression", detail).into());
    }
    Ok(schedule)
}

fn in_range(pointer: &'static str, instant: Timestamp) -> Result<Timestamp, ScheduleFieldError> {
    if (Timestamp::MIN..=Timestamp::MAX).contains(&instant) {
        Ok(instant)
    } else {
        Err(ScheduleFieldError::new(pointer, "the time must be in the years 1970 to 9999"))
    }
}

/// The series runs both ways from its anchor; only instants of the calendar count.
fn next_interval(every: Span, anchor: Timestamp, after: Timestamp) -> Option<Timestamp> {
    let after = i128::from(after.0.max(Timestamp::MIN.0 - 1));
    let every = i128::from(every.0);
    let anchor = i128::from(anchor.0);
    let next = anchor + ((after - anchor).div_euclid(every) + 1) * every;
    let next = Timestamp(i64::try_from(next).ok()?);
    (next <= Timestamp::MAX).then_some(next)
}
