//! Describes a recurrence rule in English.

use escapement_base::collecting::SharedSort as _;

use super::dates::{format_date, format_time};
use super::days::DayFilter;
use super::parts::{Frequency, Parts, Until, Weekday};
use super::pattern::Pattern;
use super::source::Source;
use super::times::{TimesOfDay, bits};
use crate::civil::DAY_SECONDS;
use crate::description::{MONTHS, ORDINALS, TIMES_MAX, WEEKDAYS, joined};
use crate::timezone;

/// Returns a sentence such as `every 2 weeks on Friday at 09:00, starting 2027-01-01, Berlin time`.
pub(crate) fn describe_rule(rule: &str, start: Option<&str>, zone: &str) -> String {
    let Ok(source) = Source::parse(rule, start, zone) else {
        return format!("at times that cannot be read from `{rule}`");
    };
    let parts = &source.parts;
    let pattern = Pattern::unchecked(parts, source.start);
    let unit = unit(parts.frequency);
    let mut words = vec![match parts.interval {
        1 => format!("every {unit}"),
        interval => format!("every {interval} {unit}s"),
    }];
    words.extend(days(&pattern.days));
    words.extend(times(parts, pattern.offsets));
    let mut clauses = vec![words.join(" ")];
    if !parts.positions.is_empty() {
        clauses.push(format!("only the {} of these in each {unit}", ordinals(&parts.positions)));
    }
    let weeks_matter = !parts.weeks.is_empty() || parts.frequency == Frequency::Weekly;
    if parts.week_start != 1 && weeks_matter {
        clauses.push(format!("with weeks that begin on {}", name(&WEEKDAYS, parts.week_start)));
    }
    let moment = |time| format!("{} {}", format_date(time), format_time(time));
    let start =
        if parts.frequency < Frequency::Daily { moment(source.start) } else { format_date(source.start) };
    clauses.push(format!("starting {start}"));
    clauses
        .extend(parts.count.map(|count| if count == 1 { "once".into() } else { format!("{count} times") }));
    clauses.extend(parts.until.map(|until| match until {
        Until::Local(time) if (time + 1) % DAY_SECONDS == 0 => format!("until {}", format_date(time)),
        Until::Local(time) => format!("until {}", moment(time)),
        Until::Utc(time) => format!("until {} UTC", moment(time)),
    }));
    for (word, count) in [("plus", source.added.len()), ("except", source.excluded.len())] {
        match count {
            0 => {}
            1 => clauses.push(format!("{word} 1 listed date")),
            _ => clauses.push(format!("{word} {count} listed dates")),
        }
    }
    clauses.push(timezone::display_name(source.zone));
    clauses.join(", ")
}

fn unit(frequency: Frequency) -> &'static str {
    match frequency {
        Frequency::Secondly => "second",
        Frequency::Minutely => "minute",
        Frequency::Hourly => "hour",
        Frequency::Daily => "day",
        Frequency::Weekly => "week",
        Frequency::Monthly => "month",
        Frequency::Yearly => "year",
    }
}

fn days(filter: &DayFilter) -> Vec<String> {
    let mut conditions = Vec::new();
    if !filter.weekdays.is_empty() {
        let mut weekdays = filter.weekdays.clone();
        weekdays.shared_sort_by_key(|weekday| (weekday.day + 6) % 7);
        let named = |weekday: &Weekday| match (weekday.ordinal, name(&WEEKDAYS, weekday.day)) {
            (0, day) => day.to_owned(),
            (number, day) => format!("the {} {day}", ordinal(number)),
        };
        conditions.push(joined(&weekdays.iter().map(named).collect::<Vec<_>>()));
    }
    for (list, period) in [(&filter.month_days, "month"), (&filter.year_days, "year")] {
        if !list.is_empty() {
            conditions.push(format!("the {} day of the {period}", ordinals(list)));
        }
    }
    let mut phrases = Vec::new();
    if !conditions.is_empty() {
        phrases.push(format!("on {}", conditions.join(" if it is ")));
    }
    if !filter.weeks.is_empty() {
        let every_day = if conditions.is_empty() { "on every day " } else { "" };
        phrases.push(format!("{every_day}in the {} week", ordinals(&filter.weeks)));
    }
    if !filter.months.is_empty() {
        let months: Vec<&str> = filter.months.iter().map(|month| name(&MONTHS, month - 1)).collect();
        phrases.push(format!("in {}", joined(&months)));
    }
    phrases
}

fn times(parts: &Parts, offsets: TimesOfDay) -> Vec<String> {
    let is_few = usize::try_from(offsets.count()).is_ok_and(|count| count <= TIMES_MAX);
    if parts.frequency >= Frequency::Daily && is_few {
        return vec![format!("at {}", joined(&offsets.all().map(format_time).collect::<Vec<_>>()))];
    }
    let fields = [
        (Frequency::Secondly, &parts.seconds, offsets.seconds),
        (Frequency::Minutely, &parts.minutes, offsets.minutes),
        (Frequency::Hourly, &parts.hours, offsets.hours),
    ];
    let mut phrases = Vec::new();
    for (field, listed, mask) in fields {
        let is_filter = parts.frequency <= field;
        let values = if is_filter { listed.clone() } else { bits(mask).collect() };
        if values.is_empty() || (field == Frequency::Secondly && !is_filter && values == [0]) {
            continue;
        }
        let word = if field == Frequency::Hourly { "in" } else { "at" };
        let plural = if values.len() == 1 { "" } else { "s" };
        phrases.push(format!("{word} {}{plural} {}", unit(field), joined(&values)));
    }
    phrases
}

/// Lists sorted positions, with those from the end last.
fn ordinals(positions: &[i64]) -> String {
    let (from_end, from_start) = positions.split_at(positions.partition_point(|&position| position < 0));
    joined(&from_start.iter().chain(from_end).map(|&position| ordinal(position)).collect::<Vec<_>>())
}

fn ordinal(position: i64) -> String {
    match (position, position % 10, position / 10 % 10) {
        (-1, ..) => "last".into(),
        (..=-2, ..) => format!("{} to last", ordinal(-position)),
        (1..=5, ..) => name(&ORDINALS, position - 1).into(),
        (_, 0 | 4.., _) | (_, _, 1) => format!("{position}th"),
        (_, 1, _) => format!("{position}st"),
        (_, 2, _) => format!("{position}nd"),
        _ => format!("{position}rd"),
    }
}

fn name(names: &[&'static str], index: i64) -> &'static str {
    usize::try_from(index).ok().and_then(|index| names.get(index)).copied().unwrap_or_default()
}
