//! Translates schedules of robfig/cron, the Go library that Kubernetes and Dkron use.
//!
//! It differs from crontab in its day rule: `*/2` counts as a restriction, so `0 3 */2 * 1` means odd days or
//! Mondays. It also skips local times that do not exist, and fires twice at those that are repeated.

use escapement_base::timestamp::Span;
use escapement_formats::json::shown;
use serde_json::{Value, json};

use super::job_fields::go_duration;
use super::source_tree::Entry;

struct FieldRange {
    name: &'static str,
    low: u64,
    high: u64,
    /// The names of the values, from `low` on.
    names: &'static [&'static str],
}

const MONTHS: [&str; 12] =
    ["jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec"];
const WEEKDAYS: [&str; 7] = ["sun", "mon", "tue", "wed", "thu", "fri", "sat"];
const FIELDS: [FieldRange; 6] = [
    FieldRange { name: "second", low: 0, high: 59, names: &[] },
    FieldRange { name: "minute", low: 0, high: 59, names: &[] },
    FieldRange { name: "hour", low: 0, high: 23, names: &[] },
    FieldRange { name: "day of month", low: 1, high: 31, names: &[] },
    FieldRange { name: "month", low: 1, high: 12, names: &MONTHS },
    FieldRange { name: "day of week", low: 0, high: 6, names: &WEEKDAYS },
];
const DESCRIPTORS: [&str; 7] =
    ["@yearly", "@annually", "@monthly", "@weekly", "@daily", "@midnight", "@hourly"];

/// The program whose schedule is read.
#[derive(Clone, Copy, Debug)]
pub(super) enum Dialect {
    /// Five fields.
    Kubernetes,
    /// Six fields, with seconds first.
    Dkron,
}

/// Splits a leading `TZ=` or `CRON_TZ=` from a schedule.
pub(super) fn split_zone(schedule: &str) -> (Option<&str>, &str) {
    let schedule = schedule.trim();
    let prefixed = schedule.strip_prefix("TZ=").or_else(|| schedule.strip_prefix("CRON_TZ="));
    match prefixed.and_then(|rest| rest.split_once(' ')) {
        Some((zone, rest)) => (Some(if zone.is_empty() { "UTC" } else { zone }), rest.trim()),
        None => (None, schedule),
    }
}

/// The trigger for `schedule`, which has no zone prefix. Remarks are attached to `source`.
pub(super) fn trigger(schedule: &str, zone: &str, dialect: Dialect, source: Entry<'_>) -> Value {
    let translated = match schedule.strip_prefix("@every ") {
        Some(every) => match go_duration(every.trim()) {
            Some(every) => {
                // The library truncates to whole seconds, and to at least one.
                let every = Span::seconds((every.0 / 1_000).max(1));
                return json!({ "type": "interval", "every": every.to_string() });
            }
            None => Err("invalid duration".to_owned()),
        },
        None => expression(schedule, dialect),
    };
    let expression = translated.unwrap_or_else(|reason| {
        source.differs(&format!("is not valid in {dialect:?} ({reason}); it is read in Escapement's syntax"));
        schedule.to_owned()
    });
    let mut trigger = json!({ "type": "cron", "expression": expression, "timezone": zone });
    if !matches!(zone, "UTC" | "Etc/UTC") {
        trigger["dst"] = json!({ "gap": "skip", "fold": "both" });
    }
    trigger
}

fn expression(schedule: &str, dialect: Dialect) -> Result<String, String> {
    if schedule.starts_with('@') {
        return if DESCRIPTORS.contains(&schedule) {
            Ok(schedule.into())
        } else {
            Err("unknown descriptor".into())
        };
    }
    let ranges = match dialect {
        Dialect::Kubernetes => &FIELDS[1..],
        Dialect::Dkron => &FIELDS[..],
    };
    let written: Vec<&str> = schedule.split_whitespace().collect();
    if written.len() != ranges.len() {
        return Err(format!("expected {} fields, found {}", ranges.len(), written.len()));
    }
    let fields = written.iter().zip(ranges).map(|(text, range)| range.field(text));
    let mut fields = fields.collect::<Result<Vec<_>, _>>()?;
    let days = [fields.len() - 3, fields.len() - 1];
    if days.iter().all(|&index| fields[index] != "*") {
        // Either day field is enough, which Escapement assumes only if neither starts with `*`.
        for index in days {
            fields[index] =
                fields[index].replace('*', &format!("{}-{}", ranges[index].low, ranges[index].high));
        }
    }
    Ok(fields.join(" "))
}

impl FieldRange {
    /// A field in Escapement's syntax. It is `*` exactly if the library treats it as unrestricted.
    fn field(&self, text: &str) -> Result<String, String> {
        let items = text.split(',').filter(|item| !item.is_empty()).map(|item| self.item(item));
        match items.collect::<Option<Vec<_>>>() {
            Some(items) if items.iter().any(|item| item == "*") => Ok("*".into()),
            Some(items) if !items.is_empty() => Ok(items.join(",")),
            _ => Err(format!("`{}` is not a valid {}", shown(text), self.name)),
        }
    }

    fn item(&self, text: &str) -> Option<String> {
        let (range, step) = match text.split_once('/') {
            Some((range, step)) => (range, Some(step.parse::<u64>().ok().filter(|step| *step > 0)?)),
            None => (text, None),
        };
        let (first, last) = range.split_once('-').map_or((range, None), |(first, last)| (first, Some(last)));
        let is_wildcard = matches!(first, "*" | "?");
        let start = if is_wildcard { self.low } else { self.value(first)? };
        let end = match last {
            _ if is_wildcard => self.high,
            Some(last) => self.value(last).filter(|end| *end >= start)?,
            None if step.is_some() => self.high,
            None => start,
        };
        let is_named = range.bytes().all(|byte| byte.is_ascii_alphabetic() || byte == b'-');
        Some(match step.unwrap_or(1) {
            1 if is_wildcard => "*".into(),
            1 if is_named && step.is_none() && (start < end || last.is_none()) => range.into(),
            step if step > end - start => start.to_string(),
            1 => format!("{start}-{end}"),
            step if is_wildcard => format!("*/{step}"),
            step => format!("{start}-{end}/{step}"),
        })
    }

    fn value(&self, text: &str) -> Option<u64> {
        let named = (self.low..).zip(self.names).find(|(_, name)| name.eq_ignore_ascii_case(text));
        let value = named.map(|(value, _)| value).or_else(|| text.parse().ok())?;
        (self.low..=self.high).contains(&value).then_some(value)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn expressions_keep_the_meaning_that_the_library_gives_them() {
        for (written, expected) in [
            ("0 3 */2 * 1", "0 3 1-31/2 * 1"),
            ("0 3 13 * */2", "0 3 13 * 0-6/2"),
            ("0 3 */2 * *", "0 3 */2 * *"),
            ("0 3 */1 * 1", "0 3 * * 1"),
            ("0 3 5,* * MON-fri", "0 3 * * MON-fri"),
            ("? 03 ? jan,,7 1/2", "* 3 * jan,7 1-6/2"),
            ("*/90 */24 * * *", "0 0 * * *"),
            ("5/20  1-5/1 * * sun-3", "5-59/20 1-5 * * 0-3"),
        ] {
            assert_eq!(expression(written, Dialect::Kubernetes).as_deref(), Ok(expected), "{written}");
        }
    }

    #[test]
    fn expressions_that_the_library_rejects_are_recognized() {
        for written in [
            "0 0 * * 7",
            "0 0 L * *",
            "0 0 * * FRI-SUN",
            "*/0 * * * *",
            ", * * * *",
            "0 0 0 * * *",
            "@reboot",
        ] {
            assert!(expression(written, Dialect::Kubernetes).is_err(), "{written}");
        }
        assert!(expression("0 0 * * *", Dialect::Dkron).is_err());
    }
}
