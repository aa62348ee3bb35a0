//! Formats times, durations and statuses for the pages.

use chrono::Timelike as _;
use escapement_base::timestamp::Span;
use escapement_domain::executions::state::Status;

/// A formatted timestamp.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct DisplayTime {
    /// The machine-readable form.
    pub(crate) exact: String,
    /// The long form.
    pub(crate) full: String,
    /// The short form.
    pub(crate) text: String,
}

impl DisplayTime {
    /// Splits a schedule's local time, given in RFC 3339, into day and time of day.
    pub(crate) fn day_and_time(local: &str) -> (String, String) {
        let Ok(at) = chrono::DateTime::parse_from_rfc3339(local) else {
            return (local.to_owned(), String::new());
        };
        let time = if at.second() == 0 { "%H:%M" } else { "%H:%M:%S" };
        (at.format("%a %-d %b").to_string(), at.format(time).to_string())
    }
}

/// Formats a size in a readable unit.
pub(crate) fn size(bytes: u64) -> String {
    match bytes >> 20 {
        0 => "under 1 MiB".into(),
        mebibytes @ 1..10_240 => format!("{mebibytes} MiB"),
        mebibytes => format!("{} GiB", mebibytes >> 10),
    }
}

/// A duration in its largest unit.
pub(crate) fn format_rough_duration(span: Span) -> String {
    let seconds = span.0 / 1_000;
    let (count, unit) = match seconds {
        0..60 => (seconds, "s"),
        60..3_600 => (seconds / 60, "min"),
        3_600..172_800 => (seconds / 3_600, "h"),
        _ => (seconds / 86_400, "days"),
    };
    format!("{count} {unit}")
}

/// A duration in its two largest units.
pub(crate) fn format_duration(span: Span) -> String {
    let seconds = span.0 / 1_000;
    let minutes = span.0 / 60_000;
    let hours = span.0 / 3_600_000;
    match seconds {
        0 => format!("{} ms", span.0),
        1..60 => format!("{seconds} s"),
        60..3_600 => format!("{minutes} min {} s", seconds % 60),
        _ => format!("{hours} h {} min", minutes % 60),
    }
}

/// Formats a count with a singular or plural noun.
pub(crate) fn counted(count: usize, singular: &str, plural: &str) -> String {
    format!("{count} {}", if count == 1 { singular } else { plural })
}

/// A count with separators, such as `5,000`.
pub(crate) fn grouped(count: impl ToString) -> String {
    let mut text = count.to_string();
    let mut place = text.len();
    while place > 3 {
        place -= 3;
        text.insert(place, ',');
    }
    text
}

/// Like [`counted`], for a count that can be large.
pub(crate) fn grouped_count(count: impl ToString, singular: &str, plural: &str) -> String {
    let count = grouped(count);
    format!("{count} {}", if count == "1" { singular } else { plural })
}

/// The pixels of a bar in a chart whose `peak` has `height_max`. A single failure stays visible.
pub(crate) fn bar_height(count: usize, peak: usize, height_max: usize) -> usize {
    if count == 0 { 0 } else { (count.saturating_mul(height_max) / peak.max(count)).max(2) }
}

/// Such as `2 timed out`.
pub(crate) fn counted_status((status, count): (Status, usize)) -> String {
    format!("{count} {}", status.name().replace('_', " "))
}

/// The icon, colour and label of a status.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct StatusIcon {
    pub(crate) shape: &'static str,
    pub(crate) tone: &'static str,
    pub(crate) label: &'static str,
}

impl StatusIcon {
    pub(crate) const PAUSED: Self = Self { shape: "pause", tone: "", label: "Paused" };
    pub(crate) const WAITING: Self = Self { shape: "hold", tone: "hold", label: "Waiting" };
    pub(crate) const SOON: Self = Self { shape: "soon", tone: "", label: "Upcoming" };

    pub(crate) fn of(status: Status) -> Self {
        let (shape, tone, label) = match status {
            Status::Queued => ("hold", "hold", "Queued"),
            Status::Running => ("go", "go", "Running"),
            Status::Retrying => ("again", "hold", "Retrying"),
            Status::Succeeded => ("ok", "ok", "Succeeded"),
            Status::Failed => ("no", "no", "Failed"),
            Status::Lost => ("no", "no", "Lost"),
            Status::TimedOut => ("late", "no", "Timed out"),
            Status::Cancelled => ("stop", "", "Cancelled"),
            Status::Skipped => ("skip", "", "Skipped"),
        };
        Self { shape, tone, label }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fire_is_shown_in_the_time_zone_of_its_schedule() {
        for (local, time) in
            [("2026-03-01T13:00:00.000+01:00", "13:00"), ("2026-03-01T13:00:07Z", "13:00:07")]
        {
            assert_eq!(DisplayTime::day_and_time(local), ("Sun 1 Mar".to_owned(), time.to_owned()));
        }
    }

    #[test]
    fn thousands_are_separated() {
        assert_eq!([999, 5_000, 1_234_567].map(grouped), ["999", "5,000", "1,234,567"]);
    }

    #[test]
    fn sizes_use_a_readable_unit() {
        for (bytes, expected) in [(9, "under 1 MiB"), (70 << 20, "70 MiB"), (66 << 30, "66 GiB")] {
            assert_eq!(size(bytes), expected);
        }
    }

    #[test]
    fn durations_have_two_units_at_most() {
        for (span, expected) in
            [(250, "250 ms"), (8_000, "8 s"), (254_000, "4 min 14 s"), (3_900_000, "1 h 5 min")]
        {
            assert_eq!(format_duration(Span(span)), expected);
        }
    }
}
