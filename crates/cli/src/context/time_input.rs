//! Parses times as users type them: `2026-12-18`, `18:00`, `yesterday 8:30`, `2h ago`, `+2h`, and any time of
//! day with an offset.
//!
//! Without an offset, the local time zone applies.

use chrono::{Datelike as _, Days, FixedOffset, NaiveDate, NaiveDateTime, NaiveTime, TimeZone as _, Weekday};
use escapement_base::timestamp::Timestamp;
use escapement_client::system;
use escapement_client::zone::Zone;
use escapement_formats::duration::parse;
use escapement_schedule::local_time;

const ACCEPTED_FORMATS: &str = "expected a time such as 2026-03-01T02:00:00Z, 2026-03-01T02:00:00+01:00, 2026-03-01, \
                     '2026-03-01 02:00', 18:00, today, yesterday or tomorrow with an optional time, now, \
                     '2h ago' or -2h, 'in 2h' or +2h";

/// Parses a time relative to now, in the local zone.
///
/// # Errors
/// A message that lists the accepted formats.
pub(crate) fn parse_instant(text: &str) -> Result<Timestamp, String> {
    parse_instant_in(text, Zone::of_terminal())
}

/// Like [`parse_instant`], in the given zone.
///
/// # Errors
/// A message that lists the accepted formats.
pub(crate) fn parse_instant_in(text: &str, zone: Zone) -> Result<Timestamp, String> {
    parse_at(text.trim(), zone, system::now())
}

/// Parses a future time: a weekday or a time of day alone means the next one.
///
/// # Errors
/// A message that lists the accepted formats.
pub(crate) fn parse_upcoming(text: &str) -> Result<Timestamp, String> {
    parse_upcoming_in(text, Zone::of_terminal())
}

/// Like [`parse_upcoming`], in the given zone.
///
/// # Errors
/// A message that lists the accepted formats.
pub(crate) fn parse_upcoming_in(text: &str, zone: Zone) -> Result<Timestamp, String> {
    next_at(text.trim(), zone, system::now())
}

fn next_at(text: &str, zone: Zone, now: Timestamp) -> Result<Timestamp, String> {
    let is_time = |word: &str| word.split_once(':').is_some_and(|(hour, _)| hour.len() <= 2);
    let (day, time) = match text.split_once(' ') {
        _ if is_time(text) => ("", text),
        Some((day, time)) => (day, time),
        None => (text, "0:00"),
    };
    let Some(weekday) = day.parse::<Weekday>().map(Some).ok().or_else(|| day.is_empty().then_some(None))
    else {
        return parse_at(text, zone, now);
    };
    let today = local_time(zone.0, now).ok_or(ACCEPTED_FORMATS)?.date_naive();
    let days = (0..=7).filter_map(|days| today.checked_add_days(Days::new(days)));
    let fitting = days.filter(|day| weekday.is_none_or(|weekday| weekday == day.weekday()));
    let mut instants = fitting.map(|day| parse_at(&format!("{day} {time}"), zone, now));
    instants
        .find(|instant| instant.as_ref().map_or(true, |instant| *instant > now))
        .ok_or(ACCEPTED_FORMATS)?
}

fn parse_at(text: &str, zone: Zone, now: Timestamp) -> Result<Timestamp, String> {
    if let Ok(instant) = Timestamp::parse(text) {
        return Ok(instant);
    }
    let span = |length: &str| parse(length.trim()).ok();
    if text == "now" {
        return Ok(now);
    }
    if let Some(span) = text.strip_suffix("ago").or_else(|| text.strip_prefix('-')).and_then(span) {
        return Ok(now.minus(span));
    }
    if let Some(span) = text.strip_prefix("in ").or_else(|| text.strip_prefix('+')).and_then(span) {
        return Ok(now.plus(span));
    }
    let today = local_time(zone.0, now).ok_or(ACCEPTED_FORMATS)?.date_naive();
    if let Some((local, offset)) = with_offset(text) {
        let found = parse_local(local, today).and_then(|local| offset.from_local_datetime(&local).single());
        return Ok(Timestamp(found.ok_or(ACCEPTED_FORMATS)?.timestamp_millis()));
    }
    let local = parse_local(text, today).ok_or(ACCEPTED_FORMATS)?;
    let found = zone.0.from_local_datetime(&local).earliest();
    let found = found
        .ok_or_else(|| format!("there is no {text} in {}: the clocks are put forward then", zone.name()))?;
    Ok(Timestamp(found.timestamp_millis()))
}

/// Splits `Z`, `+02`, `+0200` or `+02:00` off the end of a time of day.
fn with_offset(text: &str) -> Option<(&str, FixedOffset)> {
    let time = text.find(':')?;
    let (local, offset) = text.split_at(time + text[time..].find(['+', '-', 'Z'])?);
    let digits = offset[1..].replacen(':', "", 1);
    let number = |at: usize| digits.get(at..at + 2)?.parse::<u8>().ok().map(i32::from);
    let minutes = match (offset.starts_with('Z'), digits.len()) {
        (true, 0) => 0,
        (false, 2) => number(0)? * 60,
        (false, 4) => number(0)? * 60 + number(2).filter(|minutes| *minutes < 60)?,
        _ => return None,
    };
    let sign = if offset.starts_with('-') { -1 } else { 1 };
    Some((local.trim_end(), FixedOffset::east_opt(sign * minutes * 60)?))
}

/// Parses a day, a time of day, or both.
fn parse_local(text: &str, today: NaiveDate) -> Option<NaiveDateTime> {
    let (day, time) = match text.split_once([' ', 'T']) {
        Some((day, time)) => (day, Some(time)),
        None if text.contains(':') => ("today", Some(text)),
        None => (text, None),
    };
    let day = match day {
        "today" => today,
        "yesterday" => today.checked_sub_days(Days::new(1))?,
        "tomorrow" => today.checked_add_days(Days::new(1))?,
        date => NaiveDate::parse_from_str(date, "%Y-%m-%d").ok()?,
    };
    let read = |time: &str| {
        let forms = ["%H:%M", "%H:%M:%S", "%H:%M:%S%.f"];
        forms.iter().find_map(|form| NaiveTime::parse_from_str(time, form).ok())
    };
    Some(day.and_time(time.map_or(Some(NaiveTime::MIN), read)?))
}

#[cfg(test)]
mod tests {
    use chrono_tz::Tz;

    use super::*;

    #[test]
    fn an_instant_is_read_as_it_is_typed() {
        let now = Timestamp::parse("2026-12-18T16:30:00Z").expect("valid");
        let read =
            |text: &str| parse_at(text, Zone(Tz::Europe__Berlin), now).map(|instant| instant.to_string());
        for (text, expected) in [
            ("2026-03-01T02:00:00Z", "2026-03-01T02:00:00.000Z"),
            ("2026-03-01T02:00:00+01:00", "2026-03-01T01:00:00.000Z"),
            ("2026-03-01", "2026-02-28T23:00:00.000Z"),
            ("2026-07-01 02:00", "2026-07-01T00:00:00.000Z"),
            ("2026-07-01T02:00:07", "2026-07-01T00:00:07.000Z"),
            ("18:00", "2026-12-18T17:00:00.000Z"),
            ("8:05", "2026-12-18T07:05:00.000Z"),
            ("today", "2026-12-17T23:00:00.000Z"),
            ("yesterday 8:30", "2026-12-17T07:30:00.000Z"),
            ("tomorrow", "2026-12-18T23:00:00.000Z"),
            ("now", "2026-12-18T16:30:00.000Z"),
            ("2h ago", "2026-12-18T14:30:00.000Z"),
            ("-2h", "2026-12-18T14:30:00.000Z"),
            ("+2h", "2026-12-18T18:30:00.000Z"),
            ("2026-12-18T10:00+02:00", "2026-12-18T08:00:00.000Z"),
            ("2026-12-18 10:00+02:00", "2026-12-18T08:00:00.000Z"),
            ("2026-12-18 10:00 +0200", "2026-12-18T08:00:00.000Z"),
            ("2026-12-18 10:00-05", "2026-12-18T15:00:00.000Z"),
            ("2026-12-18T10:00Z", "2026-12-18T10:00:00.000Z"),
            ("in 1h30m", "2026-12-18T18:00:00.000Z"),
        ] {
            assert_eq!(read(text).as_deref(), Ok(expected), "{text}");
        }
        for (text, expected) in [
            ("mon 8:00", "2026-12-21T07:00:00.000Z"),
            ("Friday 18:00", "2026-12-18T17:00:00.000Z"),
            ("friday 8:00", "2026-12-25T07:00:00.000Z"),
            ("8:00", "2026-12-19T07:00:00.000Z"),
            ("in 2h", "2026-12-18T18:30:00.000Z"),
            ("8:00 -05:00", "2026-12-19T13:00:00.000Z"),
            ("2027-01-02T10:00+02:00", "2027-01-02T08:00:00.000Z"),
            ("tomorrow 9:00", "2026-12-19T08:00:00.000Z"),
            ("2027-01-02", "2027-01-01T23:00:00.000Z"),
        ] {
            let next = next_at(text, Zone(Tz::Europe__Berlin), now).map(|instant| instant.to_string());
            assert_eq!(next.as_deref(), Ok(expected), "{text}");
        }
        assert!(next_at("mon soon", Zone(Tz::Europe__Berlin), now).is_err());
        let gap = read("2026-03-29 02:30").expect_err("it is passed over");
        assert!(gap.contains("the clocks are put forward"), "{gap}");
        for text in [
            "soon",
            "2026-13-01",
            "25:00",
            "yesterday soon",
            "",
            "ago",
            "-",
            "10:00+2",
            "10:00+02:75",
            "10:00+äö",
        ] {
            assert!(read(text).is_err(), "{text}");
        }
    }
}
