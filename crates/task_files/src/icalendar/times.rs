//! The dates, times and durations of an iCalendar file, and conversions between their time zones.

use chrono::{Datelike as _, NaiveDate, NaiveDateTime, NaiveTime, TimeDelta, TimeZone as _, Timelike as _};
use chrono_tz::Tz;
use escapement_domain::monitoring::ledger::Day;
use escapement_formats::json::shown;

use super::syntax::Property;

/// A rule is expanded from the start of last year, for this many years.
const EXPANDED_YEARS: i32 = 12;
const DAY_SECONDS: u32 = 86_400;

/// How a time was written.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Clock<'a> {
    /// Without a time of day.
    Date,
    /// Without a zone.
    Floating,
    Utc,
    /// With this `TZID`.
    Zone(&'a str),
}

#[derive(Clone, Copy)]
pub(super) struct Time<'a> {
    pub(super) written: NaiveDateTime,
    pub(super) clock: Clock<'a>,
}

impl<'a> Time<'a> {
    /// Reads `20271225`, `20271225T090000` or `20271225T090000Z` in the property or rule part with this name.
    pub(super) fn parse(name: &str, text: &str, zone: Option<&'a str>) -> Result<Self, String> {
        let (date, time, clock) = match text.split_once('T') {
            None => (text, "000000", Clock::Date),
            Some((date, time)) => match time.strip_suffix('Z') {
                Some(time) => (date, time, Clock::Utc),
                None if zone.is_some_and(is_utc) => (date, time, Clock::Utc),
                None => (date, time, zone.map_or(Clock::Floating, Clock::Zone)),
            },
        };

        let number = |text: &str, digits: usize| {
            let is_plain = text.len() == digits && text.bytes().all(|byte| byte.is_ascii_digit());
            if is_plain { text.parse::<u32>().ok() } else { None }
        };
        let written = number(date, 8).zip(number(time, 6)).and_then(|(date, time)| {
            let date = NaiveDate::from_ymd_opt((date / 10_000).cast_signed(), date / 100 % 100, date % 100)?;
            date.and_hms_opt(time / 10_000, time / 100 % 100, time % 100)
        });
        written
            .map(|written| Self { written, clock })
            .ok_or_else(|| format!("has `{}` in `{name}`, which is not a date", shown(text)))
    }

    pub(super) fn of(property: &'a Property) -> Result<Self, String> {
        Self::parse(&property.name, &property.value, property.zone.as_deref())
    }

    /// Reads a property that has a list of times.
    pub(super) fn list(property: &'a Property) -> Result<Vec<Self>, String> {
        let zone = property.zone.as_deref();
        property.value.split(',').map(|text| Self::parse(&property.name, text.trim(), zone)).collect()
    }
}

/// Whether a `TZID` is one of IANA's names for UTC, and so means the same as a `Z`.
fn is_utc(zone: &str) -> bool {
    let name = zone.rsplit('/').next().unwrap_or(zone);
    let names = ["UTC", "UCT", "Universal", "Zulu", "GMT", "GMT0", "GMT+0", "GMT-0", "Greenwich"];
    names.iter().any(|utc| utc.eq_ignore_ascii_case(name))
}

/// Whether a time is the first or the last second of its day, and so stands for that day and not for an instant.
pub(super) fn is_day_boundary(time: NaiveDateTime) -> bool {
    [0, DAY_SECONDS - 1].contains(&time.num_seconds_from_midnight())
}

/// Reads a duration such as `P2W` or `P1DT12H`.
pub(super) fn duration(text: &str) -> Option<TimeDelta> {
    let parts = text.trim_start_matches('+').strip_prefix('P')?;
    let (days, time) = parts.split_once('T').unwrap_or((parts, ""));
    let day_units = [('W', 7 * DAY_SECONDS), ('D', DAY_SECONDS)];
    let time_units = [('H', 3_600), ('M', 60), ('S', 1)];

    let mut seconds = 0;
    for (mut rest, units) in [(days, &day_units[..]), (time, &time_units[..])] {
        for &(unit, unit_seconds) in units {
            if let Some((count, after)) = rest.split_once(unit) {
                seconds += i64::from(count.parse::<u32>().ok()?) * i64::from(unit_seconds);
                rest = after;
            }
        }
        if !rest.is_empty() {
            return None;
        }
    }
    TimeDelta::try_seconds(seconds)
}

/// Reads an IANA name. It can follow the name of a registry, as in `/mozilla.org/20070129_1/Europe/Berlin`.
pub(super) fn zone(name: &str) -> Option<Tz> {
    let mut suffixes = name.match_indices('/').map(|(slash, _)| &name[slash + 1..]);
    name.parse().ok().or_else(|| suffixes.find_map(|suffix| suffix.parse().ok()))
}

/// What all events of a file share.
pub(super) struct Context {
    /// The zone of the file's days.
    zone: Option<Tz>,
    pub(super) today: NaiveDate,
    /// The start of the years for which rules are expanded.
    pub(super) from: NaiveDateTime,
    /// The exclusive end of those years.
    pub(super) to: NaiveDateTime,
}

impl Context {
    pub(super) fn new(zone: Option<Tz>, today: Day) -> Self {
        let today = today.date();
        let new_year = |years: i32| {
            let first = NaiveDate::from_ymd_opt(today.year() - 1 + years, 1, 1).unwrap_or_default();
            first.and_time(NaiveTime::MIN)
        };
        Self { zone, today, from: new_year(0), to: new_year(EXPANDED_YEARS) }
    }

    /// What the clock of an event's start shows at a time.
    pub(super) fn on_clock(&self, time: Time<'_>, clock: Clock<'_>) -> Result<NaiveDateTime, String> {
        let is_as_written = match (time.clock, clock) {
            (Clock::Date | Clock::Floating, _) | (Clock::Zone(_), Clock::Date | Clock::Floating) => true,
            (Clock::Utc, Clock::Date) => is_day_boundary(time.written),
            (own, other) => own == other,
        };
        if is_as_written { Ok(time.written) } else { self.convert(time, clock) }
    }

    /// Converts a time to another clock. A clock without an IANA zone is in the zone of the file.
    pub(super) fn convert(&self, time: Time<'_>, clock: Clock<'_>) -> Result<NaiveDateTime, String> {
        let zone_of = |clock: Clock<'_>| match clock {
            Clock::Utc => Some(Tz::UTC),
            Clock::Zone(name) => zone(name).or(self.zone),
            Clock::Date | Clock::Floating => self.zone,
        };
        let Some((from, to)) = zone_of(time.clock).zip(zone_of(clock)) else {
            // Files keep their old events, whose exact days no schedule needs any more.
            if time.written < self.from {
                return Ok(time.written);
            }
            let reason = match (time.clock, clock) {
                (Clock::Zone(name), _) | (_, Clock::Zone(name)) if zone(name).is_none() => {
                    format!("`TZID={}` is not an IANA time zone", shown(name))
                }
                _ => "the file names no time zone for its days".to_owned(),
            };
            return Err(format!(
                "has the time {} in another zone than its days, and {reason}; add `timezone` beside `file`, such as \
                 `timezone: Europe/Berlin`",
                time.written
            ));
        };

        // A time that a clock change skips means the hour after it.
        let instant = |local: NaiveDateTime| from.from_local_datetime(&local).earliest();
        let instant = instant(time.written).or_else(|| instant(time.written + TimeDelta::hours(1)));
        Ok(instant.map_or(time.written, |instant| instant.with_timezone(&to).naive_local()))
    }
}
