//! Parses human-readable durations: `90s`, `1h30m`, `250ms`.
//!
//! humantime parses the numbers. Units below a millisecond are rejected, and so are months and years: their
//! length varies, and `M` is easily typed for `m` (minutes). The configuration and the command line still
//! accept them for compatibility with the first release, with a warning.

use std::time::Duration;

use escapement_base::timestamp::Span;

use crate::json::shown;

const UNITS: &[&str] = &[
    "ms", "msec", "millis", "s", "sec", "secs", "second", "seconds", "m", "min", "mins", "minute", "minutes",
    "h", "hr", "hrs", "hour", "hours", "d", "day", "days", "w", "week", "weeks",
];
/// Maximum input length, in bytes.
const TEXT_BYTES_MAX: usize = 64;

/// Parses a duration.
///
/// # Errors
/// A message that says what is allowed.
pub fn parse(text: &str) -> Result<Span, String> {
    let refused = || {
        let shown = shown(text);
        format!(
            "`{shown}` is not a duration; write whole numbers with the units ms, s, m, h, d or w, such as `90s` or `1h30m`"
        )
    };
    let text_is_sane = (1..=TEXT_BYTES_MAX).contains(&text.len())
        && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b' ')
        && text
            .split(|letter: char| !letter.is_ascii_alphabetic())
            .filter(|unit| !unit.is_empty())
            .all(|unit| UNITS.contains(&unit));
    if !text_is_sane {
        return Err(refused());
    }
    let duration = humantime::parse_duration(text).map_err(|_| refused())?;
    u64::try_from(duration.as_millis()).map(Span).map_err(|_| refused())
}

/// A duration that may have been written in months or years.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LenientDuration {
    /// The parsed duration.
    pub time: Duration,
    /// A warning for the user, if the text uses months or years.
    pub warning: Option<String>,
}

/// Parses a duration, also accepting months and years as the first release did.
pub fn parse_with_months(text: &str) -> Option<LenientDuration> {
    let time = humantime::parse_duration(text).ok()?;
    let hours = time.as_secs() / 3_600;
    let uses_months = parse(text).is_err() && hours >= 24;
    let warning = uses_months.then(|| {
        let shown = shown(text);
        format!(
            "`{shown}` uses months or years and is read as {} days and {} hours; use `m` for minutes and `d` for days",
            hours / 24,
            hours % 24
        )
    });
    Some(LenientDuration { time, warning })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn common_durations_are_parsed() {
        for (text, millis) in [
            ("90s", 90_000),
            ("1h30m", 5_400_000),
            ("1h 30m", 5_400_000),
            ("250ms", 250),
            ("0s", 0),
            ("2d", 172_800_000),
        ] {
            assert_eq!(parse(text), Ok(Span(millis)), "{text}");
        }
    }

    #[test]
    fn a_formatted_span_round_trips() {
        for millis in [1, 999, 61_001, 5_400_000, 86_400_000 * 3 + 1] {
            assert_eq!(parse(&Span(millis).to_string()), Ok(Span(millis)));
        }
    }

    #[test]
    fn months_are_accepted_with_a_warning() {
        let months = parse_with_months("30M").expect("accepted");
        assert_eq!(months.time, humantime::parse_duration("30months").expect("months"));
        assert!(months.warning.is_some_and(|warning| warning.contains("913 days and 4 hours")));
        for text in ["30m", "2w", "5us"] {
            assert_eq!(parse_with_months(text).expect("accepted").warning, None, "{text}");
        }
        assert_eq!(parse_with_months("soon"), None);
    }

    #[test]
    fn ambiguous_or_invalid_durations_are_rejected() {
        let long = "9".repeat(40) + "d";
        for text in [
            "",
            "90",
            "s",
            "-1s",
            "1.5h",
            "1M",
            "1y",
            "1month",
            "5us",
            "1e3s",
            "PT1H",
            "99999999999999999999d",
            &long,
        ] {
            assert!(parse(text).is_err(), "{text}");
        }
    }
}
