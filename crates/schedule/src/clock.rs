//! The local wall clock of a trigger: local times, times of day and clock changes.
//!
//! Does not contain: schedule evaluation. Instants are decided elsewhere, in UTC.

use chrono::{DateTime, Datelike as _, FixedOffset, SecondsFormat};
use chrono_tz::Tz;
use escapement_base::timestamp::{Span, Timestamp};

use super::civil::DAY_SECONDS;
use super::zone::Zone;
use super::{expression, rrule};
use crate::trigger::Trigger;

/// The local time in a zone at an instant; `None` outside chrono's range.
#[must_use]
pub fn local_time(zone: Tz, instant: Timestamp) -> Option<DateTime<FixedOffset>> {
    let offset = i32::try_from(Zone::of(zone).segment(instant.0.div_euclid(1_000)).offset).ok()?;
    Some(instant.to_utc()?.with_timezone(&FixedOffset::east_opt(offset)?))
}

/// The clock of one zone.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LocalClock(pub(super) Tz);

impl LocalClock {
    /// The clock by which a trigger counts: that of its zone, or of the zone that its expression names; UTC
    /// for a trigger without local time.
    #[must_use]
    pub fn of(trigger: &Trigger) -> Self {
        let trigger = trigger.zoned().unwrap_or(trigger);
        if let Trigger::Rrule { rule, start, timezone, .. } = trigger {
            return Self(rrule::zone_of(rule, start.as_deref(), timezone).unwrap_or(Tz::UTC));
        }
        let Trigger::Cron { expression, timezone, syntax, .. } = trigger else { return Self(Tz::UTC) };
        let prefix = expression::parse(expression, *syntax, &|_, _| 0).ok().and_then(|parsed| parsed.zone);
        Self(prefix.or_else(|| timezone.parse().ok()).unwrap_or(Tz::UTC))
    }

    /// The clock of the zone with this IANA name; UTC for an unknown name.
    #[must_use]
    pub fn named(zone: &str) -> Self {
        Self(zone.parse().unwrap_or(Tz::UTC))
    }

    /// The first instant after `after` at which this clock shows a second of the day. A time that a clock
    /// change skips is reached at the change.
    #[must_use]
    pub fn next_time_of_day(self, second: u32, after: Timestamp) -> Timestamp {
        let zone = Zone::of(self.0);
        let mut cursor = after.0.div_euclid(1_000) + 1;
        loop {
            let segment = zone.segment(cursor);
            let found = cursor + (i64::from(second) - cursor - segment.offset).rem_euclid(DAY_SECONDS);
            let gap = (segment.offset_after - segment.offset).max(0);
            if found < segment.end + gap {
                return Timestamp(found.min(segment.end) * 1_000).min(Timestamp::MAX);
            }
            cursor = segment.end;
        }
    }

    /// The zone's IANA name.
    #[must_use]
    pub fn name(self) -> &'static str {
        self.0.name()
    }

    /// Writes an instant as this clock shows it: RFC 3339 with the zone's offset.
    #[must_use]
    pub fn show(self, instant: Timestamp) -> String {
        self.local(instant)
            .map_or_else(|| instant.to_string(), |local| local.to_rfc3339_opts(SecondsFormat::Millis, false))
    }

    /// Describes the last clock change between two instants in the old local time, such as `clocks forward 1h
    /// on Mar 29 at 02:00`. `None` if both have the same offset.
    #[must_use]
    pub fn change_between(self, before: Timestamp, after: Timestamp) -> Option<String> {
        let second = |instant: Timestamp| instant.0.div_euclid(1_000);
        let zone = Zone::of(self.0);
        let first = zone.segment(second(before));
        let last = zone.segment(second(after));
        if first.offset == last.offset || after <= before {
            return None;
        }
        let change = last.offset - last.offset_before;
        let direction = if change > 0 { "forward" } else { "back" };
        let length = Span::seconds(change.unsigned_abs());
        let old_face = DateTime::from_timestamp(last.start + last.offset_before, 0)?;
        Some(format!("clocks {direction} {length} on {}", old_face.format("%b %-d at %H:%M")))
    }

    /// Returns the day of the week that this clock shows, such as `Sun`.
    #[must_use]
    pub fn weekday(self, instant: Timestamp) -> &'static str {
        const DAYS: [&str; 7] = ["Mon", "Tue", "Wed", "Thu", "Fri", "Sat", "Sun"];
        let day = self.local(instant).map(|local| local.weekday().num_days_from_monday() as usize);
        day.and_then(|day| DAYS.get(day)).copied().unwrap_or_default()
    }

    /// The instant at which a clock in UTC shows what this one shows at `instant`.
    pub fn face(self, instant: Timestamp) -> Timestamp {
        Timestamp(instant.0 + Zone::of(self.0).segment(instant.0.div_euclid(1_000)).offset * 1_000)
    }

    /// Its time zone.
    pub fn zone(self) -> Tz {
        self.0
    }

    fn local(self, instant: Timestamp) -> Option<DateTime<FixedOffset>> {
        local_time(self.0, instant)
    }
}

/// An instant prepared for display.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DisplayedInstant {
    /// The instant.
    pub at: Timestamp,
    /// The local time: RFC 3339 with the zone's offset.
    pub local: String,
    /// How the clock was changed since the instant before, if it was.
    pub note: Option<String>,
}

impl DisplayedInstant {
    /// Converts ordered instants to local time. The first is compared with `since`.
    pub fn row(
        clock: LocalClock,
        since: Timestamp,
        instants: impl IntoIterator<Item = Timestamp>,
    ) -> Vec<Self> {
        let mut before = since;
        let show = |at| {
            let note = clock.change_between(std::mem::replace(&mut before, at), at);
            Self { at, local: clock.show(at), note }
        };
        instants.into_iter().map(show).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::trigger::{Dst, Syntax};

    fn at(text: &str) -> Timestamp {
        Timestamp::parse(text).expect("an instant")
    }

    #[test]
    fn the_zone_of_an_expression_overrides_that_of_its_trigger() {
        let clock = |expression: &str, timezone: &str| {
            let expression = expression.into();
            let timezone = timezone.into();
            LocalClock::of(&Trigger::Cron {
                expression,
                timezone,
                dst: Dst::default(),
                syntax: Syntax::Crontab,
            })
            .name()
        };
        assert_eq!(clock("0 2 * * *", "Europe/Berlin"), "Europe/Berlin");
        assert_eq!(clock("CRON_TZ=Asia/Tokyo 0 2 * * *", "UTC"), "Asia/Tokyo");
        assert_eq!(clock("TZ=Asia/Tokyo @daily", "UTC"), "Asia/Tokyo");
        assert_eq!(LocalClock::of(&Trigger::Manual).name(), "UTC");
    }

    #[test]
    fn a_clock_change_is_described_in_the_old_local_time() {
        let berlin = LocalClock(Tz::Europe__Berlin);
        let noted = |from: &str, to: &str| berlin.change_between(at(from), at(to));
        let forward = "clocks forward 1h on Mar 29 at 02:00";
        assert_eq!(noted("2026-03-28T01:00:00Z", "2026-03-29T01:00:00Z").as_deref(), Some(forward));
        assert_eq!(noted("2026-03-29T01:00:00Z", "2026-03-30T01:00:00Z"), None);
        let back = "clocks back 1h on Oct 25 at 03:00";
        assert_eq!(noted("2026-10-25T00:30:00Z", "2026-10-25T01:00:00Z").as_deref(), Some(back));
        let lord_howe = LocalClock(Tz::Australia__Lord_Howe);
        let half = lord_howe.change_between(at("2026-04-04T00:00:00Z"), at("2026-04-05T00:00:00Z"));
        assert_eq!(half.as_deref(), Some("clocks back 30m on Apr 5 at 02:00"));
        let apia = LocalClock(Tz::Pacific__Apia);
        let day = apia.change_between(at("2011-12-29T12:00:00Z"), at("2011-12-31T12:00:00Z"));
        assert_eq!(day.as_deref(), Some("clocks forward 1d on Dec 30 at 00:00"));
    }

    #[test]
    fn an_instant_is_shown_with_the_offset() {
        let clock = LocalClock(Tz::Europe__Berlin);
        let instant = at("2026-07-01T12:00:00.250Z");
        assert_eq!(clock.show(instant), "2026-07-01T14:00:00.250+02:00");
        assert_eq!(clock.weekday(instant), "Wed");
    }

    #[test]
    fn a_row_notes_a_change_once() {
        let days = ["2026-03-28T01:30:00Z", "2026-03-29T01:00:00Z", "2026-03-30T00:30:00Z"].map(at);
        let row = DisplayedInstant::row(LocalClock(Tz::Europe__Berlin), days[0], days);
        let notes: Vec<bool> = row.iter().map(|instant| instant.note.is_some()).collect();
        assert_eq!(notes, [false, true, false]);
    }
}
