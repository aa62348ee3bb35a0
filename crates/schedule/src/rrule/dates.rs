//! Dates and times in a rule, in the iCalendar form (`20270101T090000`) or with separators.

use super::quoted;
use crate::civil::{DAY_SECONDS, date_of, day_number, days_in_month};

/// The earliest year of a date.
const YEAR_MIN: i64 = 1900;

/// A date or time as it was written. Times are seconds since 1970.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Written {
    /// A day number.
    Day(i64),
    Local(i64),
    Utc(i64),
}

/// Parses a date, a local time, or a time that ends in `Z`.
pub(super) fn parse(text: &str) -> Result<Written, String> {
    read(&text.to_ascii_uppercase()).ok_or_else(|| {
        format!(
            "expected a date from {YEAR_MIN} on with an optional time and no UTC offset, such as \
             2027-01-01T09:00:00 or 20270101T090000, got {}",
            quoted(text)
        )
    })
}

fn read(text: &str) -> Option<Written> {
    let Some((date, time)) = text.split_once(['T', ' ']) else { return day(text).map(Written::Day) };
    let (time, is_utc) = time.strip_suffix('Z').map_or((time, false), |time| (time, true));
    let [hour, minute, second] = fields(time, ':', [2, 2, 2])
        .or_else(|| fields(time, ':', [2, 2]).map(|[hour, minute]| [hour, minute, 0]))?;
    let time = day(date)? * DAY_SECONDS + i64::from(hour * 3_600 + minute * 60 + second);
    (hour < 24 && minute < 60 && second < 60).then_some(if is_utc {
        Written::Utc(time)
    } else {
        Written::Local(time)
    })
}

fn day(text: &str) -> Option<i64> {
    let [year, month, day] = fields(text, '-', [4, 2, 2])?;
    let year = i64::from(year);
    let exists = (1..=12).contains(&month) && (1..=days_in_month(year, month)).contains(&day);
    (exists && year >= YEAR_MIN).then(|| day_number(year, month, day))
}

/// Reads numbers of fixed widths, with an optional separator between them.
fn fields<const N: usize>(mut text: &str, separator: char, widths: [usize; N]) -> Option<[u32; N]> {
    let mut numbers = [0; N];
    for (index, width) in widths.into_iter().enumerate() {
        if index > 0 {
            text = text.strip_prefix(separator).unwrap_or(text);
        }
        let (digits, rest) = text.split_at_checked(width)?;
        numbers[index] = digits.parse().ok().filter(|_| !digits.starts_with('+'))?;
        text = rest;
    }
    text.is_empty().then_some(numbers)
}

/// Formats the date of a time as `2027-01-01`.
pub(super) fn format_date(time: i64) -> String {
    let (year, month, day) = date_of(time.div_euclid(DAY_SECONDS));
    format!("{year}-{month:02}-{day:02}")
}

/// Formats the time of day as `09:00`, with seconds unless they are zero.
pub(super) fn format_time(time: i64) -> String {
    let second = time.rem_euclid(DAY_SECONDS);
    let minutes = format!("{:02}:{:02}", second / 3_600, second / 60 % 60);
    if second % 60 == 0 { minutes } else { format!("{minutes}:{:02}", second % 60) }
}
