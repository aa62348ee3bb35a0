//! Quartz expressions: seconds come first, an optional year comes last, and 1 is Sunday.
//!
//! The `cron` crate numbers weekdays like Quartz and parses the fields for our evaluator. `L`, `W` and `#`,
//! which it does not support, are parsed as in crontab after renumbering the weekday.
//!
//! Does not contain: reversed ranges.

use std::str::FromStr as _;

use cron::{Schedule, TimeUnitSpec};

use super::cron::Years;
use super::error::{ScheduleError, ScheduleFieldError};
use super::expression::{Fields, Token, error_at};
use super::field::{DAY_OF_MONTH, DAY_OF_WEEK, Field};

/// The fields in order, with their allowed values.
const FIELDS: [(&str, &str); 7] = [
    ("second", "0 to 59"),
    ("minute", "0 to 59"),
    ("hour", "0 to 23"),
    ("day of month", "1 to 31, `L`, `L-3`, `15W`, `LW`, `?`"),
    ("month", "1 to 12 or JAN to DEC"),
    ("day of week", "1 (Sunday) to 7 (Saturday) or SUN to SAT, `6L`, `6#3`, `?`"),
    ("year", "1970 to 2100"),
];
const MONTH_DAY: usize = 3;
const WEEKDAY: usize = 5;
const YEAR: usize = 6;

/// Parses six or seven fields.
///
/// # Errors
/// Every error with its column.
pub(super) fn parse_fields(text: &str, tokens: &[Token<'_>]) -> Result<Fields, ScheduleError> {
    if !(YEAR..=FIELDS.len()).contains(&tokens.len()) {
        let detail = format!(
            "it has {} fields; Quartz syntax expects six (second, minute, hour, day of month, month, day of week) or seven (year last)",
            tokens.len()
        );
        return Err(error_at(text, text.trim_end().len(), detail).into());
    }
    let mut faults: Vec<ScheduleFieldError> = days_error(text, tokens).into_iter().collect();
    let mut read = |place: usize| {
        let token = tokens[place];
        field(place, token.text).unwrap_or_else(|| {
            let (name, allowed) = FIELDS[place];
            let detail = format!(
                "{name}: `{}` is not valid in Quartz syntax; expected {allowed}, `*`, lists `a,b`, ascending ranges `a-b`, and steps `a/n`",
                token.text
            );
            faults.push(error_at(text, token.offset, detail));
            Field::default()
        })
    };
    let fields = Fields {
        second: read(0),
        minute: read(1),
        hour: read(2),
        month_day: read(MONTH_DAY),
        month: read(4),
        weekday: read(WEEKDAY),
        years: Years::EVERY,
    };
    let years = match tokens.get(YEAR).filter(|token| token.text != "*") {
        None => Years::EVERY,
        Some(token) => {
            let named = ordinals(YEAR, token.text).map(|years| Years::of(&years));
            named.unwrap_or_else(|| {
                let detail = format!("year: `{}` is not valid; expected {}", token.text, FIELDS[YEAR].1);
                faults.push(error_at(text, token.offset, detail));
                Years::EVERY
            })
        }
    };
    if faults.is_empty() { Ok(Fields { years, ..fields }) } else { Err(ScheduleError { faults }) }
}

/// Quartz takes days of the month or of the week, and `?` for the other; `*` says the same here.
fn days_error(text: &str, tokens: &[Token<'_>]) -> Option<ScheduleFieldError> {
    let [month_day, weekday] = [tokens[MONTH_DAY], tokens[WEEKDAY]];
    let open = [month_day, weekday].map(|token| matches!(token.text, "*" | "?"));
    let detail = if open == [false, false] {
        "Quartz accepts a day of the month or a day of the week, not both: set one of them to `?`"
    } else if month_day.text == "?" && weekday.text == "?" {
        "only one of the two day fields may be `?`: set the other to `*`"
    } else {
        return None;
    };
    Some(error_at(text, weekday.offset, detail.into()))
}

fn field(place: usize, text: &str) -> Option<Field> {
    let is_day = place == MONTH_DAY || place == WEEKDAY;
    let (special, plain): (Vec<&str>, Vec<&str>) =
        text.split(',').partition(|item| is_day && is_special(place, item));
    let mut field = match (special.is_empty(), place) {
        (true, _) => Field::default(),
        (false, MONTH_DAY) => Field::parse(&DAY_OF_MONTH, &special.join(","), &|_, _| 0).ok()?,
        (false, _) => {
            let counted: Option<Vec<String>> = special.iter().map(|item| as_in_crontab(item)).collect();
            Field::parse(&DAY_OF_WEEK, &counted?.join(","), &|_, _| 0).ok()?
        }
    };
    if !plain.is_empty() {
        let first = u32::from(place == WEEKDAY);
        field.bits |=
            ordinals(place, &plain.join(","))?.iter().fold(0, |bits, value| bits | 1 << (value - first));
    }
    // Of the two fields of days one is open, and the other must hold.
    field.starred = is_day || text.starts_with('*');
    Some(field)
}

fn is_special(place: usize, item: &str) -> bool {
    let upper = item.to_ascii_uppercase();
    if place == MONTH_DAY { upper.contains(['L', 'W']) } else { upper.ends_with('L') || upper.contains('#') }
}

/// `6L` as crontab counts weekdays: `5L`.
fn as_in_crontab(item: &str) -> Option<String> {
    let digits = item.find(|letter: char| !letter.is_ascii_digit()).unwrap_or(item.len());
    let (weekday, rest) = item.split_at(digits);
    if weekday.is_empty() {
        return Some(item.to_owned());
    }
    let weekday = weekday.parse::<u32>().ok().filter(|weekday| (1..=7).contains(weekday))?;
    Some(format!("{}{rest}", weekday - 1))
}

/// The values of one field, as the crate reads it.
fn ordinals(place: usize, text: &str) -> Option<Vec<u32>> {
    let mut line = ["*"; FIELDS.len()];
    line[place] = text;
    let schedule = Schedule::from_str(&line.join(" ")).ok()?;
    Some(match place {
        0 => listed(schedule.seconds()),
        1 => listed(schedule.minutes()),
        2 => listed(schedule.hours()),
        MONTH_DAY => listed(schedule.days_of_month()),
        4 => listed(schedule.months()),
        WEEKDAY => listed(schedule.days_of_week()),
        _ => listed(schedule.years()),
    })
}

fn listed(unit: &impl TimeUnitSpec) -> Vec<u32> {
    unit.iter().collect()
}

/// Describes a crontab expression that may have been written for Quartz: it combines `?`, which only
/// Quartz needs, with numeric weekdays, which Quartz counts from 1 for Sunday.
#[must_use]
pub fn looks_like_quartz(expression: &str) -> Option<String> {
    let tokens: Vec<&str> = expression.split_whitespace().filter(|token| !token.contains('=')).collect();
    let weekday = *tokens.last().filter(|_| (5..=6).contains(&tokens.len()))?;
    // Steps and the week of `5#3` are numbers of something else.
    let numbers = weekday.split(',').any(|item| {
        let days = item.split(['/', '#']).next().unwrap_or_default();
        days.contains(|letter: char| letter.is_ascii_digit())
    });
    (numbers && tokens.contains(&"?")).then(|| {
        format!(
            "`?` suggests Quartz syntax, where 1 is Sunday, but `{weekday}` is read as in crontab, where 1 \
             is Monday: set the syntax to `quartz`, or for crontab, write `*` in place of `?`"
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn question_marks_beside_numbered_weekdays_are_noticed() {
        for (expression, noticed) in [
            ("0 0 12 ? * 2-6", true),
            ("0 12 ? * 6L", true),
            ("CRON_TZ=UTC 0 0 12 ? * 1", true),
            ("0 0 12 ? * MON-FRI", false),
            ("0 0 12 ? * FRI#3", false),
            ("0 0 12 ? * */2", false),
            ("0 0 12 * * 2-6", false),
            ("0 0 12 1 * ?", false),
            ("@daily", false),
        ] {
            assert_eq!(looks_like_quartz(expression).is_some(), noticed, "{expression}");
        }
    }
}
