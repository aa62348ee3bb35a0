//! Converts systemd calendar events (`Mon..Fri *-*-* 02:00:00 Europe/Berlin`) to triggers.
//!
//! An event is expanded to the set of values of each field, and the expression is written from those sets.
//! systemd requires the weekday and the date to match, whereas cron usually accepts either, so an event
//! that cron cannot express becomes a recurrence rule.

mod parser;
#[cfg(test)]
mod tests;

use std::ops::RangeInclusive;

use escapement_base::codec::Since;
use escapement_base::identifier::TaskId;
use escapement_base::timestamp::Timestamp;
use escapement_schedule::Schedule;
use escapement_schedule::trigger::{Dst, Syntax, Trigger};
use serde_json::{Value, json};

use self::parser::{Event, Fields, Values};

const WEEKDAYS: [&str; 7] = ["SUN", "MON", "TUE", "WED", "THU", "FRI", "SAT"];
/// The last year that Quartz syntax can name.
const YEAR_MAX: u32 = 2100;
/// A rule needs a start. Any past year will do, and a fixed one keeps repeated imports equal.
const RULE_START_YEAR: u32 = 2020;

/// Returns the trigger for a calendar event. `zone` applies if the event names none.
///
/// # Errors
/// The reason why systemd rejects the event, or why no trigger can express it.
pub(super) fn trigger(event: &str, zone: &str) -> Result<Value, String> {
    let (event, named_zone) = parser::parse(event)?;
    let fields = match event {
        Event::At(at) => return Ok(json!({ "type": "once", "at": at.to_string() })),
        Event::Fields(fields) => fields,
    };
    let (mut trigger, in_utc) = if let Some((expression, syntax)) = expression(&fields) {
        let mut trigger = json!({ "type": "cron", "expression": expression });
        if syntax == Syntax::Quartz {
            trigger["syntax"] = json!("quartz");
        }
        (trigger, Trigger::Cron { expression, timezone: "UTC".into(), dst: Dst::default(), syntax })
    } else {
        let (rule, start) = rule(&fields).ok_or("no trigger can express these years with these days")?;
        let trigger = json!({ "type": "rrule", "rule": rule, "start": start });
        let timezone = "UTC".into();
        (trigger, Trigger::Rrule { rule, start: Some(start), timezone, dst: Dst::default(), since: Since })
    };
    if Schedule::compile(&in_utc, TaskId(0), Timestamp::MIN).is_err() {
        return Err("no date matches it".into());
    }
    let zone = named_zone.unwrap_or(zone);
    trigger["timezone"] = json!(zone);
    if zone != "UTC" {
        // systemd skips a local time that does not exist, and runs a repeated one once.
        trigger["dst"] = json!({ "gap": "skip", "fold": "first" });
    }
    Ok(trigger)
}

/// Whether release 0.1.0 made a task of this event, which decides the names that it gave to later ones.
pub(super) fn was_supported(event: &str) -> bool {
    let Ok((Event::Fields(fields), zone)) = parser::parse(event) else { return false };
    let is_zoned_shorthand =
        zone.is_some() && event.split_whitespace().next().and_then(parser::shorthand).is_some();
    let has_both_days = fields.weekdays.len() < WEEKDAYS.len() && fields.days.len() < 31;
    !(is_zoned_shorthand || has_both_days || fields.years.is_some() || event.contains('~'))
}

fn expression(fields: &Fields) -> Option<(String, Syntax)> {
    let (days, weekdays) = day_fields(fields)?;
    let time = [(&fields.seconds, 59), (&fields.minutes, 59), (&fields.hours, 23)];
    let time = time.map(|(values, last)| numbers(values, 0..=last)).join(" ");
    let months = numbers(&fields.months, 1..=12);
    let Some(years) = &fields.years else {
        return Some((format!("{time} {days} {months} {weekdays}"), Syntax::Crontab));
    };
    let years: Values = years.range(..=YEAR_MAX).copied().collect();
    let (days, weekdays) = match (days.as_str(), weekdays.as_str()) {
        _ if years.is_empty() => return None,
        (days, "*") => (days, "?"),
        ("*", weekdays) => ("?", weekdays),
        _ => return None,
    };
    let years = numbers(&years, 1970..=YEAR_MAX);
    Some((format!("{time} {days} {months} {weekdays} {years}"), Syntax::Quartz))
}

/// Returns a recurrence rule and its start, unless the event's years are unevenly spaced.
fn rule(fields: &Fields) -> Option<(String, String)> {
    let list = |values: &Values, sign: &str| {
        values.iter().map(|value| format!("{sign}{value}")).collect::<Vec<_>>().join(",")
    };
    let weekdays: Vec<&str> = fields.weekdays.iter().map(|day| &WEEKDAYS[*day as usize][..2]).collect();
    let mut parts = vec![
        "FREQ=YEARLY".to_owned(),
        format!("BYMONTH={}", list(&fields.months, "")),
        format!("BYMONTHDAY={}", list(&fields.days, if fields.is_from_end { "-" } else { "" })),
        format!("BYDAY={}", weekdays.join(",")),
        format!("BYHOUR={}", list(&fields.hours, "")),
        format!("BYMINUTE={}", list(&fields.minutes, "")),
        format!("BYSECOND={}", list(&fields.seconds, "")),
    ];
    let years: Vec<u32> = fields.years.iter().flatten().copied().collect();
    let steps: Values = years.windows(2).map(|pair| pair[1] - pair[0]).collect();
    if steps.len() > 1 {
        return None;
    }
    parts.extend(steps.first().map(|step| format!("INTERVAL={step}")));
    parts.extend(years.last().map(|year| format!("UNTIL={year}1231")));
    Some((parts.join(";"), format!("{}-01-01T00:00:00", years.first().unwrap_or(&RULE_START_YEAR))))
}

/// Returns the day of month and day of week fields that match only when both of the event's match.
fn day_fields(fields: &Fields) -> Option<(String, String)> {
    let days = if fields.is_from_end {
        let day = |day: &u32| if *day == 1 { "L".to_owned() } else { format!("L-{}", day - 1) };
        fields.days.iter().rev().map(day).collect::<Vec<_>>().join(",")
    } else {
        numbers(&fields.days, 1..=31)
    };
    if fields.weekdays.len() == WEEKDAYS.len() {
        return Some((days, "*".into()));
    }
    let name = |day: u32| WEEKDAYS[day as usize].to_owned();
    let weekdays = ranges(&fields.weekdays, name);
    if days == "*" {
        return Some((days, weekdays));
    }
    if let Some(weeks) = whole_weeks(fields) {
        let items = fields.weekdays.iter().flat_map(|day| weeks.iter().map(|week| name(*day) + week));
        return Some(("*".into(), items.collect::<Vec<_>>().join(",")));
    }
    // Both fields must match if one starts with `*`. `*/31` is the 1st alone, and `*/7` is Sunday alone.
    if days.starts_with('*') {
        Some((days, weekdays))
    } else if !fields.is_from_end && fields.days.contains(&1) {
        Some((format!("*/31,{days}"), weekdays))
    } else if fields.weekdays.contains(&0) {
        Some((days, format!("*/7,{weekdays}")))
    } else {
        None
    }
}

/// Returns suffixes such as `#2` and `L` if the days are exactly those weeks of the month.
fn whole_weeks(fields: &Fields) -> Option<Vec<String>> {
    if fields.is_from_end {
        return fields.days.iter().copied().eq(1..=7).then(|| vec!["L".into()]);
    }
    let week_of = |day: &u32| day.div_ceil(7);
    let weeks: Values = fields.days.iter().map(week_of).collect();
    let is_whole = (1..=31).filter(|day| weeks.contains(&week_of(day))).eq(fields.days.iter().copied());
    is_whole.then(|| weeks.iter().map(|week| format!("#{week}")).collect())
}

/// Writes a numeric field, with a step if the values are evenly spaced.
fn numbers(values: &Values, all: RangeInclusive<u32>) -> String {
    if values.iter().copied().eq(all.clone()) {
        return "*".into();
    }
    let listed: Vec<u32> = values.iter().copied().collect();
    if let [first, second, _, .., last] = listed[..] {
        let step = second - first;
        if step > 1 && listed.windows(2).all(|pair| pair[1] - pair[0] == step) {
            let is_open = first == *all.start() && last + step > *all.end();
            return if is_open { format!("*/{step}") } else { format!("{first}-{last}/{step}") };
        }
    }
    ranges(values, |value| value.to_string())
}

/// Writes a list in which consecutive values are ranges.
fn ranges(values: &Values, name: impl Fn(u32) -> String) -> String {
    let listed: Vec<u32> = values.iter().copied().collect();
    let items = listed.chunk_by(|one, next| one + 1 == *next).map(|run| match run {
        [first, .., last] => format!("{}-{}", name(*first), name(*last)),
        _ => name(run[0]),
    });
    items.collect::<Vec<_>>().join(",")
}
