//! Recurrence rules (RFC 5545): a rule's local times, plus `RDATE`, minus `EXDATE`, in a zone.
//!
//! A rule is expanded in local time and then passes through the same gap and fold rules as a cron
//! expression. `COUNT` therefore counts local times, and does not depend on zone data.
//!
//! Invariant: the cost of finding the next occurrence does not depend on the distance from the start.

mod dates;
mod days;
mod description;
mod parts;
mod pattern;
mod source;
mod times;

use chrono_tz::Tz;

pub(super) use self::description::describe_rule;

use escapement_base::timestamp::Timestamp;

use self::dates::Written;
use self::parts::Until;
use self::pattern::Pattern;
use self::source::{Date, Source};
use super::civil::DAY_SECONDS;
use super::error::ScheduleFieldError;
use super::evaluation::{self, ClockRules, LocalTimes};
use super::zone::Zone;
use crate::trigger::{Dst, Fold, Gap};

/// The maximum length of a rule with all its lines: about a thousand dates.
pub const RULE_BYTES_MAX: usize = 16 * 1_024;
/// The number of characters of the input that an error repeats.
const QUOTED_CHARS_MAX: usize = 40;

/// The occurrences of an `rrule` trigger. Times are seconds since 1970, and the lists are sorted.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RecurrenceSet {
    pattern: Pattern,
    /// An `UNTIL` in UTC.
    until: Option<i64>,
    rules: ClockRules,
    added: Dates,
    /// An `RDATE` is a fixed time even if the rule is a wildcard.
    added_rules: ClockRules,
    excluded: Dates,
}

#[derive(Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Dates {
    days: Vec<i64>,
    local: Vec<i64>,
    instants: Vec<i64>,
}

impl RecurrenceSet {
    /// Compiles the fields of a trigger, and returns the zone that applies.
    pub(super) fn compile(
        rule: &str,
        start: Option<&str>,
        timezone: &str,
        dst: Dst,
    ) -> Result<(Self, Tz), ScheduleFieldError> {
        let source = Source::parse(rule, start, timezone)?;
        let refuse = |detail| ScheduleFieldError::new("/rule", detail);
        let pattern = Pattern::new(&source.parts, source.start).map_err(refuse)?;
        let mut added = Dates::new(&source.added, source.zone);
        let time_of_day = source.start.rem_euclid(DAY_SECONDS);
        added.local.extend(added.days.drain(..).map(|day| day * DAY_SECONDS + time_of_day));
        added.local.sort_unstable();
        let set = Self {
            pattern,
            until: if let Some(Until::Utc(until)) = source.parts.until { Some(until) } else { None },
            rules: ClockRules::new(dst, source.parts.is_wildcard()),
            added,
            added_rules: ClockRules::new(dst, false),
            excluded: Dates::new(&source.excluded, source.zone),
        };
        match set.next_after(Zone::of(source.zone), -1) {
            Some(_) => Ok((set, source.zone)),
            None => Err(refuse(
                "it can never fire: every match is after UNTIL, in EXDATE, before 1970 or in a DST gap",
            )),
        }
    }

    /// The first instant after `after`; `None` if there is none before the year 10000.
    pub(super) fn next_after(&self, zone: &Zone, after: i64) -> Option<i64> {
        let of_rule = self.first_of(&self.pattern, zone, self.rules, after);
        let of_rule = of_rule.filter(|&instant| self.until.is_none_or(|until| instant <= until));
        let local = self.first_of(&self.added.local, zone, self.added_rules, after);
        let later = self.added.instants.partition_point(|&instant| instant <= after.max(-1));
        let instant = self.added.instants[later..].iter().copied().find(|&instant| {
            !self.excluded.has_instant(instant)
                && self.excluded.resumes_at(instant + zone.segment(instant).offset).is_none()
        });
        [of_rule, local, instant].into_iter().flatten().filter(|&next| next <= Timestamp::MAX.0 / 1_000).min()
    }

    /// The first instant of some local times that is after `after` and not excluded.
    fn first_of(&self, times: &impl LocalTimes, zone: &Zone, rules: ClockRules, after: i64) -> Option<i64> {
        let times = Except { times, excluded: &self.excluded };
        let next = |after: i64| evaluation::next_after(&times, zone, rules, after);
        std::iter::successors(next(after), |&instant| {
            self.excluded.has_instant(instant).then(|| next(instant))?
        })
        .find(|&instant| !self.excluded.has_instant(instant))
    }
}

/// The zone of a trigger; `None` if the trigger is invalid.
pub(super) fn zone_of(rule: &str, start: Option<&str>, timezone: &str) -> Option<Tz> {
    Source::parse(rule, start, timezone).ok().map(|source| source.zone)
}

impl Dates {
    fn new(dates: &[Date], zone: Tz) -> Self {
        // RFC 5545 reads a time in a gap or a fold with the offset from before the change.
        let rules = ClockRules::new(Dst { gap: Gap::Shift, fold: Fold::First }, false);
        let mut sorted = Self::default();
        for date in dates {
            match (date.written, date.zone) {
                (Written::Day(day), _) => sorted.days.push(day),
                (Written::Utc(instant), _) => sorted.instants.push(instant),
                (Written::Local(time), Some(other)) if other != zone => {
                    let before = time - DAY_SECONDS;
                    sorted.instants.extend(evaluation::next_after(
                        &vec![time],
                        Zone::of(other),
                        rules,
                        before,
                    ));
                }
                (Written::Local(time), _) => sorted.local.push(time),
            }
        }
        for list in [&mut sorted.days, &mut sorted.local, &mut sorted.instants] {
            list.sort_unstable();
        }
        sorted
    }

    fn has_instant(&self, instant: i64) -> bool {
        self.instants.binary_search(&instant).is_ok()
    }

    /// If a local time or its day is listed: the first local time after that entry.
    fn resumes_at(&self, local: i64) -> Option<i64> {
        let day = local.div_euclid(DAY_SECONDS);
        if self.days.binary_search(&day).is_ok() {
            return Some((day + 1) * DAY_SECONDS);
        }
        self.local.binary_search(&local).is_ok().then_some(local + 1)
    }
}

/// Local times without the excluded ones.
struct Except<'a, T> {
    times: &'a T,
    excluded: &'a Dates,
}

impl<T: LocalTimes> LocalTimes for Except<'_, T> {
    fn at_or_after(&self, mut local: i64) -> Option<i64> {
        loop {
            let found = self.times.at_or_after(local)?;
            match self.excluded.resumes_at(found) {
                Some(later) => local = later,
                None => return Some(found),
            }
        }
    }
}

impl LocalTimes for Pattern {
    fn at_or_after(&self, local: i64) -> Option<i64> {
        Self::at_or_after(self, local)
    }
}

/// A sorted list.
impl LocalTimes for Vec<i64> {
    fn at_or_after(&self, local: i64) -> Option<i64> {
        self.get(self.partition_point(|&time| time < local)).copied()
    }
}

/// The start of some input, for an error message.
fn quoted(text: &str) -> String {
    let shown: String = text.chars().take(QUOTED_CHARS_MAX).flat_map(char::escape_debug).collect();
    format!("`{shown}`")
}
