//! Instants and spans in whole milliseconds, and their text forms.
//!
//! A [`Timestamp`] is always an argument here; nothing in this crate reads a clock.

use std::fmt;

use chrono::{DateTime, Datelike as _, SecondsFormat, Timelike as _, Utc};
use serde::{Deserialize, Serialize};

use crate::codec::Since;

/// An instant in UTC: milliseconds since 1970-01-01T00:00:00Z, without leap seconds.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize)]
pub struct Timestamp(pub i64);

impl Timestamp {
    /// The earliest instant that a schedule may name: 1970-01-01T00:00:00Z.
    pub const MIN: Self = Self(0);
    /// The latest instant that a schedule may name: 9999-12-31T23:59:59.999Z.
    pub const MAX: Self = Self(253_402_300_799_999);

    /// Returns this instant moved later by `span`, at most [`Timestamp::MAX`].
    #[must_use]
    pub fn plus(self, span: Span) -> Self {
        Self(self.0.saturating_add_unsigned(span.0).min(Self::MAX.0))
    }

    /// Returns this instant moved earlier by `span`, at least [`Timestamp::MIN`].
    #[must_use]
    pub fn minus(self, span: Span) -> Self {
        Self(self.0.saturating_sub_unsigned(span.0).max(Self::MIN.0))
    }

    /// The last instant until this one that is a whole number of steps after the beginning of 1970.
    #[must_use]
    pub fn floor(self, step: Span) -> Self {
        Self(self.0 - self.0.rem_euclid(i64::try_from(step.0.max(1)).unwrap_or(i64::MAX)))
    }

    /// Returns how long after `earlier` this instant is; zero if it is not after it.
    ///
    /// # Examples
    /// ```
    /// use escapement_base::timestamp::{Span, Timestamp};
    ///
    /// let start = Timestamp(0);
    /// let end = start.plus(Span::seconds(90));
    /// assert_eq!(end.since(start).to_string(), "1m30s");
    /// assert_eq!(start.since(end), Span::ZERO);
    /// ```
    #[must_use]
    pub fn since(self, earlier: Self) -> Span {
        Span(u64::try_from(self.0.saturating_sub(earlier.0)).unwrap_or(0))
    }

    /// Returns the instant as a chrono value; `None` outside chrono's range.
    #[must_use]
    pub fn to_utc(self) -> Option<DateTime<Utc>> {
        DateTime::from_timestamp_millis(self.0)
    }

    /// Parses RFC 3339 with any offset. Precision beyond a millisecond is truncated.
    ///
    /// # Errors
    /// A human-readable message if `text` is not RFC 3339 or is outside
    /// [`Timestamp::MIN`]..=[`Timestamp::MAX`].
    ///
    /// # Examples
    /// ```
    /// use escapement_base::timestamp::Timestamp;
    ///
    /// let instant = Timestamp::parse("2026-03-01T03:00:00+01:00")?;
    /// assert_eq!(instant.to_string(), "2026-03-01T02:00:00.000Z");
    /// assert!(Timestamp::parse("2026-03-01T03:00:00").is_err(), "the offset is required");
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn parse(text: &str) -> Result<Self, String> {
        let instant = DateTime::parse_from_rfc3339(text).map_err(|_| {
            if DateTime::parse_from_rfc3339(&format!("{text}Z")).is_ok() {
                return format!("`{text}` has no offset: add `Z` for UTC, or one such as `+01:00`");
            }
            format!("`{text}` is not an RFC 3339 instant such as 2026-03-01T02:00:00Z")
        })?;
        let instant = Self(instant.timestamp_millis());
        if (Self::MIN..=Self::MAX).contains(&instant) {
            Ok(instant)
        } else {
            Err(format!("`{text}` is outside the years 1970 to 9999"))
        }
    }
}

/// A leader's clock reading and its estimated skew.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Stamp {
    /// The instant.
    pub at: Timestamp,
    /// Estimated milliseconds by which the majority of voters' clocks were behind this one. Negative if they
    /// were ahead, and zero if unknown.
    pub ahead_ms: i32,
    /// How often logged time had gone back, as far as the leader knew.
    #[serde(with = "Since::<10>")]
    pub corrections: u32,
}

/// A position in logged time that never decreases along the log, because it also counts corrections.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Default)]
pub struct LogTime {
    /// How often it went back.
    pub corrections: u32,
    /// The latest logged timestamp.
    pub at: Timestamp,
}

impl From<Timestamp> for LogTime {
    /// A time before any correction.
    fn from(at: Timestamp) -> Self {
        Self { at, corrections: 0 }
    }
}

impl From<Timestamp> for Stamp {
    /// A stamp without skew information.
    fn from(at: Timestamp) -> Self {
        Self { at, ahead_ms: 0, corrections: 0 }
    }
}

impl fmt::Display for Timestamp {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Some(instant) = self.to_utc() else { return write!(formatter, "{} ms", self.0) };
        if !(Self::MIN..=Self::MAX).contains(self) {
            return formatter.write_str(&instant.to_rfc3339_opts(SecondsFormat::Millis, true));
        }
        // Every response and call formats several timestamps, so avoid allocating.
        let instant = instant.naive_utc();
        let mut text = *b"0000-00-00T00:00:00.000Z";
        let fields = [
            (0..4, instant.year().unsigned_abs()),
            (5..7, instant.month()),
            (8..10, instant.day()),
            (11..13, instant.hour()),
            (14..16, instant.minute()),
            (17..19, instant.second()),
            (20..23, instant.nanosecond() / 1_000_000),
        ];
        for (place, mut number) in fields {
            for digit in text[place].iter_mut().rev() {
                *digit += (number % 10) as u8;
                number /= 10;
            }
        }
        formatter.write_str(std::str::from_utf8(&text).map_err(|_| fmt::Error)?)
    }
}

impl fmt::Debug for Timestamp {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, formatter)
    }
}

/// A length of time in whole milliseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize)]
pub struct Span(pub u64);

impl Span {
    /// Rounded to the precision that a reader needs: tenths of seconds, whole seconds from 10 s, and minutes from 10 min.
    #[must_use]
    pub fn rough(self) -> Self {
        let unit = match self.0 {
            ..1_000 => 1,
            1_000..10_000 => 100,
            10_000..600_000 => 1_000,
            _ => 60_000,
        };
        Self(self.0.saturating_add(unit / 2) / unit * unit)
    }

    /// No time at all.
    pub const ZERO: Self = Self(0);

    /// Returns a span of whole seconds.
    #[must_use]
    pub const fn seconds(seconds: u64) -> Self {
        Self(seconds * 1_000)
    }

    /// Returns a span of whole minutes.
    #[must_use]
    pub const fn minutes(minutes: u64) -> Self {
        Self::seconds(minutes * 60)
    }

    /// Returns a span of whole hours.
    #[must_use]
    pub const fn hours(hours: u64) -> Self {
        Self::minutes(hours * 60)
    }
}

impl From<Span> for std::time::Duration {
    fn from(span: Span) -> Self {
        Self::from_millis(span.0)
    }
}

impl fmt::Display for Span {
    /// Writes the shortest form that the API reads back, such as `1h30m`, `90s` written as `1m30s`, or
    /// `250ms`.
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.0 == 0 {
            return formatter.write_str("0s");
        }
        let mut rest = self.0;
        for (unit, millis) in [("d", 86_400_000), ("h", 3_600_000), ("m", 60_000), ("s", 1_000), ("ms", 1)] {
            if rest >= millis {
                write!(formatter, "{}{unit}", rest / millis)?;
                rest %= millis;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_instant_is_written_with_milliseconds_in_utc() {
        let instant = Timestamp::parse("2026-03-01T02:00:00.1239+01:00").expect("valid");
        assert_eq!(instant.to_string(), "2026-03-01T01:00:00.123Z");
    }

    #[test]
    fn instants_are_written_as_chrono_writes_them() {
        let spread = (-1..=Timestamp::MAX.0).step_by(98_765_432_101);
        for instant in spread.chain([0, Timestamp::MAX.0, Timestamp::MAX.0 + 1]).map(Timestamp) {
            let expected = instant.to_utc().expect("in range").to_rfc3339_opts(SecondsFormat::Millis, true);
            assert_eq!(instant.to_string(), expected);
        }
    }

    #[test]
    fn a_span_is_written_in_units_that_people_use() {
        assert_eq!(Span(90_000).to_string(), "1m30s");
        assert_eq!(Span(5_400_000).to_string(), "1h30m");
        assert_eq!(Span(0).to_string(), "0s");
        assert_eq!(Span(1_250).to_string(), "1s250ms");
    }

    #[test]
    fn an_instant_outside_the_calendar_is_refused() {
        assert!(Timestamp::parse("1969-12-31T23:59:59Z").is_err());
        assert!(Timestamp::parse("tomorrow").is_err());
    }
}
