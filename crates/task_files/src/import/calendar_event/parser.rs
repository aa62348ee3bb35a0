//! Parses the calendar events of systemd.time(7), and rejects those that systemd rejects.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use chrono_tz::Tz;
use escapement_base::timestamp::Timestamp;

const WEEKDAYS: [&str; 7] = ["monday", "tuesday", "wednesday", "thursday", "friday", "saturday", "sunday"];

/// The values that a field matches.
pub(super) type Values = BTreeSet<u32>;

/// A calendar event.
pub(super) enum Event {
    /// `@SECONDS` since the epoch.
    At(Timestamp),
    Fields(Box<Fields>),
}

/// The fields of an event, all of which must match.
pub(super) struct Fields {
    /// Sunday is 0.
    pub(super) weekdays: Values,
    /// Absent for every year.
    pub(super) years: Option<Values>,
    pub(super) months: Values,
    pub(super) days: Values,
    /// Whether `days` count backwards, with 1 for the last day of the month.
    pub(super) is_from_end: bool,
    pub(super) hours: Values,
    pub(super) minutes: Values,
    pub(super) seconds: Values,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Field {
    Year,
    Month,
    Day,
    DayFromEnd,
    Hour,
    Minute,
    Second,
}

/// Returns the event and the time zone that it names.
pub(super) fn parse(text: &str) -> Result<(Event, Option<&'static str>), String> {
    let zoned = text.rsplit_once(' ').and_then(|(rest, last)| {
        let zone = if last.eq_ignore_ascii_case("UTC") { Tz::UTC } else { last.parse().ok()? };
        Some((rest, Some(zone.name())))
    });
    let (text, zone) = zoned.unwrap_or((text, None));
    if let Some(seconds) = text.strip_prefix('@') {
        let at = seconds.parse::<i64>().ok().and_then(|seconds| seconds.checked_mul(1_000)).map(Timestamp);
        let at = at.filter(|at| (Timestamp::MIN..=Timestamp::MAX).contains(at));
        return Ok((Event::At(at.ok_or("expected the seconds since 1970 after `@`")?), zone));
    }
    Ok((Event::Fields(Box::new(fields(shorthand(text).unwrap_or(text))?)), zone))
}

/// Returns the event that a word such as `daily` stands for.
pub(super) fn shorthand(word: &str) -> Option<&'static str> {
    Some(match word.to_ascii_lowercase().as_str() {
        "minutely" => "*:*",
        "hourly" => "*:00",
        "daily" => "00:00",
        "weekly" => "Mon",
        "monthly" => "*-01",
        "quarterly" => "01,04,07,10-01",
        "semiannually" | "semi-annually" | "biannually" | "bi-annually" => "01,07-01",
        // systemd accepts the misspelling too.
        "yearly" | "annually" | "anually" => "01-01",
        _ => return None,
    })
}

fn fields(text: &str) -> Result<Fields, String> {
    let mut words = text.split(' ').filter(|word| !word.is_empty()).peekable();
    if words.peek().is_none() {
        return Err("it is empty".into());
    }
    let weekdays = words.next_if(|word| word.starts_with(char::is_alphabetic));
    let weekdays = weekdays.map_or_else(|| Ok((0..7).collect()), self::weekdays)?;
    let date = words.next_if(|word| !word.contains(':')).unwrap_or("*-*");
    let time = words.next().unwrap_or("00:00");
    if let Some(extra) = words.next() {
        return Err(format!("`{extra}` is not a time zone"));
    }
    let not_a_date = || format!("`{date}` is neither a date nor a time");
    let (year_and_month, day) = date.rsplit_once(['-', '~']).ok_or_else(not_a_date)?;
    let (year, month) = year_and_month.split_once('-').unwrap_or(("*", year_and_month));
    let is_from_end = date.contains('~') && day != "*";
    let (hour, minute, second) = match time.split(':').collect::<Vec<_>>()[..] {
        [hour, minute] => (hour, minute, "00"),
        [hour, minute, second] => (hour, minute, second),
        _ => return Err(format!("`{time}` is neither a time nor a time zone")),
    };
    Ok(Fields {
        weekdays,
        years: (year != "*").then(|| Field::Year.values(year)).transpose()?,
        months: Field::Month.values(month)?,
        days: if is_from_end { Field::DayFromEnd } else { Field::Day }.values(day)?,
        is_from_end,
        hours: Field::Hour.values(hour)?,
        minutes: Field::Minute.values(minute)?,
        seconds: Field::Second.values(second)?,
    })
}

fn weekdays(text: &str) -> Result<Values, String> {
    let number = |word: &str| {
        let is_named = |name: &str| word.eq_ignore_ascii_case(name) || word.eq_ignore_ascii_case(&name[..3]);
        let found = (1..).zip(WEEKDAYS).find(|(_, name)| is_named(name));
        found.map(|(number, _)| number).ok_or_else(|| format!("`{word}` is not a day of the week"))
    };
    let mut values = Values::new();
    for item in text.strip_suffix(',').unwrap_or(text).split(',') {
        let (first, last) = item.split_once("..").or_else(|| item.split_once('-')).unwrap_or((item, item));
        let range: RangeInclusive<u32> = number(first)?..=number(last)?;
        if range.is_empty() {
            return Err(format!("the range `{item}` is reversed; a week starts on Monday"));
        }
        values.extend(range.map(|day| day % 7));
    }
    Ok(values)
}

impl Field {
    fn name_and_range(self) -> (&'static str, RangeInclusive<u32>) {
        match self {
            Self::Year => ("year", 1970..=2199),
            Self::Month => ("month", 1..=12),
            Self::Day => ("day", 1..=31),
            Self::DayFromEnd => ("day from the end of the month", 1..=28),
            Self::Hour => ("hour", 0..=23),
            Self::Minute => ("minute", 0..=59),
            Self::Second => ("second", 0..=59),
        }
    }

    fn values(self, text: &str) -> Result<Values, String> {
        let (name, all) = self.name_and_range();
        if text == "*" {
            return Ok(all.collect());
        }
        let mut values = Values::new();
        for item in text.split(',') {
            values.extend(self.item(item).ok_or_else(|| {
                format!(
                    "`{item}` is not a valid {name}: expected whole numbers from {} to {}, as `A`, `A..B`, \
                     `A/STEP` or `A..B/STEP`",
                    all.start(),
                    all.end()
                )
            })?);
        }
        Ok(values)
    }

    fn item(self, item: &str) -> Option<Vec<u32>> {
        let (_, all) = self.name_and_range();
        let (range, step) = match item.split_once('/') {
            Some((range, step)) => (range, Some(self.number(step).filter(|step| *step > 0)?)),
            None => (item, None),
        };
        let (first, last) = match range.split_once("..") {
            Some((first, last)) => (self.value(first)?, Some(self.value(last)?)),
            None => (self.value(range)?, None),
        };
        if !all.contains(&first) {
            return None;
        }
        let stride = step.unwrap_or(1) as usize;
        let values: Vec<u32> = match (last, step) {
            (None, None) => return Some(vec![first]),
            (Some(last), None) if self == Self::Second && last == first => return None,
            (Some(last), _) => {
                // Only the last value that the step reaches has to be in range.
                let last = last - last.checked_sub(first)? % step.unwrap_or(1);
                return all.contains(&last).then(|| (first..=last).step_by(stride).collect());
            }
            (None, Some(_)) if self == Self::DayFromEnd => (1..=first).rev().step_by(stride).collect(),
            (None, Some(_)) => (first..=*all.end()).step_by(stride).collect(),
        };
        (values.len() > 1).then_some(values)
    }

    fn value(self, text: &str) -> Option<u32> {
        Some(match (self, self.number(text)?) {
            (Self::Year, year @ 0..70) => year + 2000,
            (Self::Year, year @ 70..100) => year + 1900,
            (_, value) => value,
        })
    }

    fn number(self, text: &str) -> Option<u32> {
        let is_zero = |fraction: &str| !fraction.is_empty() && fraction.bytes().all(|digit| digit == b'0');
        let whole = match text.split_once('.') {
            Some((whole, fraction)) if self == Self::Second && is_zero(fraction) => whole,
            _ => text,
        };
        whole.parse().ok().filter(|_| !whole.starts_with('+'))
    }
}
