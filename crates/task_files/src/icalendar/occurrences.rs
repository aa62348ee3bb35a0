//! The days that the occurrences of one event cover.
//!
//! Occurrences are computed on the clock of the event's start. A rule gives at most one a day, so an exception or a
//! change names its occurrence by the date on that clock.

use std::collections::BTreeSet;

use chrono::{DateTime, Datelike as _, NaiveDate, NaiveDateTime, TimeDelta};
use escapement_base::codec::Since;
use escapement_base::collecting::CollectTree as _;
use escapement_base::identifier::TaskId;
use escapement_base::timestamp::Timestamp;
use escapement_domain::monitoring::ledger::Day;
use escapement_formats::json::shown;
use escapement_schedule::Schedule;
use escapement_schedule::trigger::{Dst, Trigger};

use super::syntax::{Event, Property};
use super::times::{Clock, Context, Time, duration, is_day_boundary};

const EVENT_YEARS_MAX: i64 = 100;
const SECOND: TimeDelta = TimeDelta::seconds(1);

/// An event with its start and length. Each error completes a sentence about the event.
pub(super) struct Occurrences<'a> {
    event: &'a Event,
    context: &'a Context,
    start: Time<'a>,
    length: TimeDelta,
}

impl<'a> Occurrences<'a> {
    pub(super) fn of(event: &'a Event, context: &'a Context) -> Result<Self, String> {
        let start = Time::of(event.property("DTSTART").ok_or("has no `DTSTART`")?)?;
        let length = match (event.property("DTEND"), event.value("DURATION")) {
            (Some(_), Some(_)) => return Err("has both `DTEND` and `DURATION`".into()),
            (Some(end), None) => context.on_clock(Time::of(end)?, start.clock)? - start.written,
            (None, Some(text)) => duration(text).ok_or_else(|| {
                format!("has `DURATION:{}`, which is not a length such as `P1D`", shown(text))
            })?,
            (None, None) => TimeDelta::zero(),
        };

        if length < TimeDelta::zero() {
            return Err("has a `DTEND` before its `DTSTART`".into());
        }
        if length.num_days() > EVENT_YEARS_MAX * 366 {
            return Err(format!("lasts more than {EVENT_YEARS_MAX} years"));
        }
        Ok(Self { event, context, start, length })
    }

    /// The days and ranges of all occurrences that none of `changes` replaces.
    pub(super) fn days(&self, changes: &[&Event]) -> Result<Vec<String>, String> {
        let mut excluded = self.excluded_dates()?;
        for change in changes {
            excluded.extend(self.replaced_date(change)?);
        }
        let mut starts = self.listed_times("RDATE")?;
        let rules = self.event.all("RRULE");
        if excluded.is_empty() && starts.is_empty() && self.is_yearly(&rules)? {
            return Ok(vec![self.start.written.format("%m-%d").to_string()]);
        }

        if rules.is_empty() {
            starts.push(self.start.written);
        }
        for rule in rules {
            starts.extend(self.expand(rule)?);
        }
        starts.retain(|start| !excluded.contains(&start.date()));
        self.ranges(&starts)
    }

    /// The days of an event that replaces an occurrence of `original`. A file can also have the change alone.
    pub(super) fn changed_days(&self, original: Option<&'a Event>) -> Result<Vec<String>, String> {
        let original = Self::of(original.unwrap_or(self.event), self.context)?;
        let excluded = original.excluded_dates()?;
        if original.replaced_date(self.event)?.is_some_and(|date| excluded.contains(&date)) {
            return Ok(Vec::new());
        }
        self.ranges(&[self.start.written])
    }

    /// The date of the occurrence that a change replaces.
    fn replaced_date(&self, change: &Event) -> Result<Option<NaiveDate>, String> {
        let Some(id) = change.property("RECURRENCE-ID") else { return Ok(None) };
        if id.has_range {
            let advice = "end the series with `UNTIL`, and begin another";
            return Err(format!(
                "is changed by a `RECURRENCE-ID` with `RANGE`, which is not supported; {advice}"
            ));
        }
        Ok(Some(self.context.on_clock(Time::of(id)?, self.start.clock)?.date()))
    }

    fn excluded_dates(&self) -> Result<BTreeSet<NaiveDate>, String> {
        let mut times = self.listed_times("EXDATE")?;
        for rule in self.event.all("EXRULE") {
            times.extend(self.expand(rule)?);
        }
        Ok(times.iter().map(NaiveDateTime::date).collect_tree())
    }

    fn listed_times(&self, name: &str) -> Result<Vec<NaiveDateTime>, String> {
        let mut times = Vec::new();
        for property in self.event.all(name) {
            for time in Time::list(property)? {
                let date = self.context.on_clock(time, self.start.clock)?;
                // Without a time of day on both sides, the occurrence begins when all others do.
                let is_date = time.clock == Clock::Date || self.start.clock == Clock::Date;
                times.push(if is_date { date.date().and_time(self.start.written.time()) } else { date });
            }
        }
        Ok(times)
    }

    /// Whether the event has begun, and covers the date of its start in every year.
    fn is_yearly(&self, rules: &[&Property]) -> Result<bool, String> {
        let [rule] = rules else { return Ok(false) };
        let rule = rule.value.to_ascii_uppercase();
        let parts: Vec<&str> = rule.split(';').collect();
        let date = self.start.written.date();
        let month = format!("BYMONTH={}", date.month());
        let day = format!("BYMONTHDAY={}", date.day());

        let is_neutral = |part: &&str| {
            ["FREQ=YEARLY", "INTERVAL=1", month.as_str()].contains(part)
                || part.starts_with("WKST=")
                || *part == day && parts.contains(&month.as_str())
        };
        if !parts.contains(&"FREQ=YEARLY") || !parts.iter().all(is_neutral) || date > self.context.today {
            return Ok(false);
        }
        Ok(!self.is_instant(self.start.written) && self.covered(self.start.written)? == (date, date))
    }

    /// The starts that an `RRULE` or `EXRULE` gives in the expanded years.
    fn expand(&self, rule: &Property) -> Result<Vec<NaiveDateTime>, String> {
        let from = self.context.from - self.length;
        let mut last = self.context.to - SECOND;

        // `UNTIL` can be on another clock, and unlike the rule of a task, this one may end before it begins.
        let text = rule.value.to_ascii_uppercase();
        let mut parts = Vec::new();
        for part in text.split(';') {
            match part.trim().strip_prefix("UNTIL=") {
                Some(until) => last = last.min(self.until(until)?),
                None => parts.push(part),
            }
        }
        let trigger = Trigger::Rrule {
            rule: parts.join(";"),
            start: Some(self.start.written.format("%Y%m%dT%H%M%S").to_string()),
            timezone: "UTC".into(),
            dst: Dst::default(),
            since: Since,
        };
        let schedule = Schedule::compile(&trigger, TaskId(0), Timestamp::MIN).map_err(|error| {
            let details = Vec::from_iter(error.faults.into_iter().map(|error| error.detail));
            format!("has an invalid `{}`: {}", rule.name, details.join("; "))
        })?;

        let timestamp = |time: NaiveDateTime| Timestamp(time.and_utc().timestamp_millis().max(-1));
        let mut starts = Vec::<NaiveDateTime>::new();
        for instant in schedule.between(timestamp(from - SECOND), timestamp(last)) {
            let start = DateTime::from_timestamp_millis(instant.0).unwrap_or_default().naive_utc();
            if starts.last().is_some_and(|before| before.date() == start.date()) {
                return Err(format!(
                    "has an `{}` that repeats within a day, but a calendar takes whole days",
                    rule.name
                ));
            }
            starts.push(start);
        }

        // The start is an occurrence even if the rule does not match it.
        if rule.name == "RRULE" && (from..=last).contains(&self.start.written) {
            starts.push(self.start.written);
        }
        Ok(starts)
    }

    /// The last second that an `UNTIL` includes.
    fn until(&self, text: &str) -> Result<NaiveDateTime, String> {
        let until = Time::parse("UNTIL", text, None)?;
        match until.clock {
            Clock::Date => Ok(until.written + TimeDelta::days(1) - SECOND),
            _ => self.context.on_clock(until, self.start.clock),
        }
    }

    /// Whether an occurrence is a period in UTC other than whole days, so that its days depend on a time zone.
    fn is_instant(&self, start: NaiveDateTime) -> bool {
        let is_whole_days =
            start == NaiveDateTime::from(start.date()) && is_day_boundary(start + self.length);
        self.start.clock == Clock::Utc && !is_whole_days
    }

    /// The first and the last day that an occurrence touches.
    fn covered(&self, start: NaiveDateTime) -> Result<(NaiveDate, NaiveDate), String> {
        let date = |written: NaiveDateTime| -> Result<NaiveDate, String> {
            if self.is_instant(start) {
                return Ok(self
                    .context
                    .convert(Time { written, clock: Clock::Utc }, Clock::Floating)?
                    .date());
            }
            Ok(written.date())
        };
        // The end is excluded, but some files give a day as its own end.
        let last_second = (start + self.length - SECOND).max(start);
        Ok((date(start)?, date(last_second)?))
    }

    fn ranges(&self, starts: &[NaiveDateTime]) -> Result<Vec<String>, String> {
        let mut ranges = Vec::new();
        for &start in starts {
            let (first, last) = self.covered(start)?;
            // A calendar has no dates before 1970.
            let first = first.max(Day(0).date());
            if first <= last {
                ranges.push(if first == last { first.to_string() } else { format!("{first}/{last}") });
            }
        }
        Ok(ranges)
    }
}
