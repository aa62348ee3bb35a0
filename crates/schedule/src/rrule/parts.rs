//! Parses the value of an `RRULE`, such as `FREQ=WEEKLY;INTERVAL=2;BYDAY=FR`.
//!
//! Combinations that RFC 5545 forbids are rejected, because implementations disagree on their meaning.

use std::ops::RangeInclusive;

use super::dates::{self, Written};
use super::quoted;
use crate::civil::DAY_SECONDS;

/// The largest `COUNT`. Compiling a rule visits that many occurrences.
const COUNT_MAX: i64 = 10_000;
/// The largest `INTERVAL`.
const INTERVAL_MAX: i64 = 1_000_000_000;
const WEEKDAYS: [&str; 7] = ["SU", "MO", "TU", "WE", "TH", "FR", "SA"];
const NAMES: &str = "FREQ, INTERVAL, COUNT, UNTIL, BYSECOND, BYMINUTE, BYHOUR, BYDAY, BYMONTHDAY, \
                     BYYEARDAY, BYWEEKNO, BYMONTH, BYSETPOS and WKST";

/// The length of a rule's period, shortest first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Frequency {
    Secondly,
    Minutely,
    Hourly,
    #[default]
    Daily,
    Weekly,
    Monthly,
    Yearly,
}

impl Frequency {
    /// The length of a period of at most a day.
    pub(super) fn seconds(self) -> Option<i64> {
        match self {
            Self::Secondly => Some(1),
            Self::Minutely => Some(60),
            Self::Hourly => Some(3_600),
            Self::Daily => Some(DAY_SECONDS),
            Self::Weekly | Self::Monthly | Self::Yearly => None,
        }
    }
}

/// An item of `BYDAY`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Weekday {
    /// Sunday is 0.
    pub(super) day: i64,
    /// Which of these days in the month or year, negative from the end; 0 for all of them.
    pub(super) ordinal: i64,
}

/// The last second that a rule includes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Until {
    Local(i64),
    Utc(i64),
}

/// A rule as it was written. The lists are sorted, and empty if the part is absent.
#[derive(Debug, Default)]
pub(super) struct Parts {
    pub(super) frequency: Frequency,
    pub(super) interval: i64,
    pub(super) count: Option<i64>,
    pub(super) until: Option<Until>,
    pub(super) seconds: Vec<i64>,
    pub(super) minutes: Vec<i64>,
    pub(super) hours: Vec<i64>,
    pub(super) weekdays: Vec<Weekday>,
    pub(super) month_days: Vec<i64>,
    pub(super) year_days: Vec<i64>,
    pub(super) weeks: Vec<i64>,
    pub(super) months: Vec<i64>,
    pub(super) positions: Vec<i64>,
    /// Sunday is 0.
    pub(super) week_start: i64,
}

impl Parts {
    /// Parses a rule in either case. The error names the part.
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        let text = text.to_ascii_uppercase();
        let mut parts = Self { interval: 1, week_start: 1, ..Self::default() };
        let mut seen = Vec::new();
        for part in text.split(';').map(str::trim).filter(|part| !part.is_empty()) {
            let (name, value) = part
                .split_once('=')
                .ok_or_else(|| format!("expected NAME=VALUE, such as FREQ=DAILY, got {}", quoted(part)))?;
            if seen.contains(&name) {
                return Err(format!("{name} is given twice"));
            }
            parts.set(name, value)?;
            seen.push(name);
        }
        if !seen.contains(&"FREQ") {
            return Err("FREQ is required, such as FREQ=WEEKLY".into());
        }
        if seen.contains(&"BYSETPOS") && seen.iter().filter(|name| name.starts_with("BY")).count() == 1 {
            return Err("BYSETPOS requires another BY part to select from, such as BYDAY".into());
        }
        parts.conflict().map_or(Ok(parts), |conflict| Err(conflict.into()))
    }

    fn set(&mut self, name: &str, value: &str) -> Result<(), String> {
        let numbers = |range: RangeInclusive<i64>| list(value, |item| number(name, item, &range));
        match name {
            "FREQ" => self.frequency = frequency(value)?,
            "INTERVAL" => self.interval = number(name, value, &(1..=INTERVAL_MAX))?,
            "COUNT" => {
                let count = number(name, value, &(1..=COUNT_MAX));
                self.count = Some(count.map_err(|error| format!("{error}; use UNTIL for a longer series"))?);
            }
            "UNTIL" => {
                self.until = Some(match dates::parse(value).map_err(|error| format!("UNTIL: {error}"))? {
                    Written::Day(day) => Until::Local((day + 1) * DAY_SECONDS - 1),
                    Written::Local(time) => Until::Local(time),
                    Written::Utc(time) => Until::Utc(time),
                });
            }
            "BYSECOND" => self.seconds = numbers(0..=59)?,
            "BYMINUTE" => self.minutes = numbers(0..=59)?,
            "BYHOUR" => self.hours = numbers(0..=23)?,
            "BYDAY" => self.weekdays = list(value, weekday)?,
            "BYMONTHDAY" => self.month_days = numbers(-31..=31)?,
            "BYYEARDAY" => self.year_days = numbers(-366..=366)?,
            "BYWEEKNO" => self.weeks = numbers(-53..=53)?,
            "BYMONTH" => self.months = numbers(1..=12)?,
            "BYSETPOS" => self.positions = numbers(-366..=366)?,
            "WKST" => self.week_start = day_of_week(name, value)?,
            _ => return Err(format!("unknown rule part {}; the parts are {NAMES}", quoted(name))),
        }
        Ok(())
    }

    fn conflict(&self) -> Option<&'static str> {
        let frequency = self.frequency;
        let is_numbered = self.weekdays.iter().any(|weekday| weekday.ordinal != 0);
        let is_in_month = frequency == Frequency::Monthly || !self.months.is_empty();
        if self.count.is_some() && self.until.is_some() {
            Some("COUNT and UNTIL cannot be combined; remove one")
        } else if !self.weeks.is_empty() && frequency != Frequency::Yearly {
            Some("BYWEEKNO requires FREQ=YEARLY")
        } else if !self.year_days.is_empty() && (Frequency::Daily..=Frequency::Monthly).contains(&frequency) {
            Some("BYYEARDAY cannot be combined with FREQ=DAILY, WEEKLY or MONTHLY; use FREQ=YEARLY")
        } else if !self.month_days.is_empty() && frequency == Frequency::Weekly {
            Some("BYMONTHDAY cannot be combined with FREQ=WEEKLY; use FREQ=MONTHLY")
        } else if is_numbered && (frequency < Frequency::Monthly || !self.weeks.is_empty()) {
            Some("a numbered BYDAY such as 2FR requires FREQ=MONTHLY, or FREQ=YEARLY without BYWEEKNO")
        } else if is_in_month && self.weekdays.iter().any(|weekday| weekday.ordinal.abs() > 5) {
            Some("BYDAY: a month has each weekday at most 5 times")
        } else {
            None
        }
    }

    /// Whether the equivalent cron expression has `*` as its hour or minute.
    pub(super) fn is_wildcard(&self) -> bool {
        (self.frequency <= Frequency::Hourly && self.hours.is_empty())
            || (self.frequency <= Frequency::Minutely && self.minutes.is_empty())
    }
}

fn frequency(value: &str) -> Result<Frequency, String> {
    Ok(match value {
        "SECONDLY" => Frequency::Secondly,
        "MINUTELY" => Frequency::Minutely,
        "HOURLY" => Frequency::Hourly,
        "DAILY" => Frequency::Daily,
        "WEEKLY" => Frequency::Weekly,
        "MONTHLY" => Frequency::Monthly,
        "YEARLY" => Frequency::Yearly,
        _ => {
            let allowed = "SECONDLY, MINUTELY, HOURLY, DAILY, WEEKLY, MONTHLY or YEARLY";
            return Err(format!("FREQ must be {allowed}, got {}", quoted(value)));
        }
    })
}

fn list<T: Ord>(value: &str, item: impl Fn(&str) -> Result<T, String>) -> Result<Vec<T>, String> {
    let mut items = value.split(',').map(str::trim).map(item).collect::<Result<Vec<T>, String>>()?;
    items.sort_unstable();
    items.dedup();
    Ok(items)
}

/// A range with negative numbers counts from both ends, so it has no 0.
fn number(name: &str, text: &str, range: &RangeInclusive<i64>) -> Result<i64, String> {
    let (least, most) = (*range.start(), *range.end());
    text.parse().ok().filter(|found| range.contains(found) && (least >= 0 || *found != 0)).ok_or_else(|| {
        let allowed =
            if least < 0 { format!("1 to {most} or -1 to {least}") } else { format!("{least} to {most}") };
        format!("{name} must be {allowed}, got {}", quoted(text))
    })
}

fn weekday(text: &str) -> Result<Weekday, String> {
    let (ordinal, day) = text.split_at(text.find(char::is_alphabetic).unwrap_or(0));
    let day = day_of_week("BYDAY", day)?;
    let ordinal = if ordinal.is_empty() { 0 } else { number("the number in BYDAY", ordinal, &(-53..=53))? };
    Ok(Weekday { day, ordinal })
}

fn day_of_week(name: &str, text: &str) -> Result<i64, String> {
    let found = (0..).zip(WEEKDAYS).find_map(|(day, known)| (known == text).then_some(day));
    found.ok_or_else(|| format!("{name} must be MO, TU, WE, TH, FR, SA or SU, got {}", quoted(text)))
}
