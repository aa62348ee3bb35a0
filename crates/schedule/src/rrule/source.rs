//! Parses an `rrule` trigger: a bare rule, or the iCalendar lines `DTSTART`, `RRULE`, `RDATE` and `EXDATE`.

use chrono_tz::Tz;

use super::dates::{self, Written};
use super::parts::Parts;
use super::{RULE_BYTES_MAX, quoted};
use crate::civil::DAY_SECONDS;
use crate::error::ScheduleFieldError;
use crate::timezone;

const PROPERTIES: [&str; 4] = ["DTSTART", "RRULE", "RDATE", "EXDATE"];

/// A date or time with the `TZID` of its line.
#[derive(Clone, Copy, Debug)]
pub(super) struct Date {
    pub(super) written: Written,
    pub(super) zone: Option<Tz>,
}

/// A parsed trigger.
#[derive(Debug)]
pub(super) struct Source {
    pub(super) parts: Parts,
    /// In local seconds.
    pub(super) start: i64,
    pub(super) zone: Tz,
    pub(super) added: Vec<Date>,
    pub(super) excluded: Vec<Date>,
}

#[derive(Default)]
struct Properties {
    parts: Option<Parts>,
    start: Option<Date>,
    added: Vec<Date>,
    excluded: Vec<Date>,
}

impl Source {
    /// Parses the fields of a trigger. As with `CRON_TZ`, a zone in the text applies if the trigger's is UTC.
    pub(super) fn parse(rule: &str, start: Option<&str>, zone: &str) -> Result<Self, ScheduleFieldError> {
        let in_rule = |detail: String| ScheduleFieldError::new("/rule", detail);
        let in_start = |detail: String| ScheduleFieldError::new("/start", detail);
        let in_zone = |detail: String| ScheduleFieldError::new("/timezone", detail);
        let found = Properties::parse(rule).map_err(in_rule)?;
        let parts = found
            .parts
            .ok_or_else(|| in_rule("a rule is required, such as RRULE:FREQ=WEEKLY;BYDAY=FR".into()))?;
        let zone = timezone::parse(zone).map_err(in_zone)?;
        let start = match (start, found.start) {
            (Some(text), None) => Date { written: dates::parse(text).map_err(in_start)?, zone: None },
            (None, Some(start)) => start,
            (Some(_), Some(_)) => {
                return Err(in_start("the rule has a DTSTART; specify only one start".into()));
            }
            (None, None) => {
                let detail = "a start is required, such as 2027-01-01T09:00:00, or a DTSTART line in the rule; \
                              it sets the time of day and the first period of INTERVAL";
                return Err(in_start(detail.into()));
            }
        };
        let (start, named) = match start.written {
            Written::Day(day) => (day * DAY_SECONDS, start.zone),
            Written::Local(time) => (time, start.zone),
            Written::Utc(time) => (time, Some(Tz::UTC)),
        };
        if let Some(named) = named.filter(|&named| zone != Tz::UTC && named != zone) {
            return Err(in_zone(format!(
                "the start is in {} but the trigger uses {}; specify only one time zone",
                named.name(),
                zone.name()
            )));
        }
        Ok(Self { parts, start, zone: named.unwrap_or(zone), added: found.added, excluded: found.excluded })
    }
}

impl Properties {
    fn parse(text: &str) -> Result<Self, String> {
        if text.len() > RULE_BYTES_MAX {
            return Err(format!("at most {RULE_BYTES_MAX} bytes are allowed, got {}", text.len()));
        }
        let mut found = Self::default();
        let has_lines = text.trim().contains('\n');
        for (number, line) in unfold(text) {
            found
                .read(&line)
                .map_err(|error| if has_lines { format!("line {number}: {error}") } else { error })?;
        }
        Ok(found)
    }

    fn read(&mut self, line: &str) -> Result<(), String> {
        let is_bare = line.find('=').is_some_and(|equals| !line[..equals].contains([':', ';']));
        let (head, value) = line.split_once(':').filter(|_| !is_bare).unwrap_or(("RRULE", line));
        let (name, parameters) = head.split_once(';').unwrap_or((head, ""));
        let name = name.to_ascii_uppercase();
        let dates = || read_dates(parameters, value).map_err(|error| format!("{name}: {error}"));
        match name.as_str() {
            "RRULE" if !parameters.is_empty() => {
                return Err(format!("RRULE takes no parameters, got {}", quoted(parameters)));
            }
            "RRULE" => {
                if self.parts.replace(Parts::parse(value)?).is_some() {
                    return Err("only one RRULE is allowed; create a task for each".into());
                }
            }
            "DTSTART" => match (dates()?.as_slice(), self.start) {
                ([start], None) => self.start = Some(*start),
                _ => return Err("only one DTSTART is allowed".into()),
            },
            "RDATE" => self.added.extend(dates()?),
            "EXDATE" => self.excluded.extend(dates()?),
            _ => {
                let name = quoted(&name);
                return Err(format!("{name} is not supported; keep only DTSTART, RRULE, RDATE and EXDATE"));
            }
        }
        Ok(())
    }
}

/// Returns each property with its line number. An indented line continues the previous one, as in iCalendar,
/// unless it starts a property. A space also separates properties, for inputs that have only one line.
fn unfold(text: &str) -> Vec<(usize, String)> {
    let mut properties = Vec::<(usize, String)>::new();
    for (number, line) in (1..).zip(text.lines()) {
        for (index, word) in line.split_whitespace().enumerate() {
            let name = word.split_once([':', ';']).map_or("", |(name, _)| name);
            let is_new = PROPERTIES.iter().any(|known| known.eq_ignore_ascii_case(name))
                || (index == 0 && !line.starts_with([' ', '\t']));
            match properties.last_mut().filter(|_| !is_new) {
                Some((_, property)) => property.extend([if index == 0 { "" } else { " " }, word]),
                None => properties.push((number, word.to_owned())),
            }
        }
    }
    properties
}

fn read_dates(parameters: &str, values: &str) -> Result<Vec<Date>, String> {
    let mut zone = None;
    for parameter in parameters.split(';').filter(|parameter| !parameter.is_empty()) {
        let (name, value) = parameter.split_once('=').unwrap_or((parameter, ""));
        let value = value.trim_matches('"');
        let is_date_type = ["DATE", "DATE-TIME"].iter().any(|known| known.eq_ignore_ascii_case(value));
        if name.eq_ignore_ascii_case("TZID") {
            zone = Some(timezone::parse(value)?);
        } else if !(name.eq_ignore_ascii_case("VALUE") && is_date_type) {
            let parameter = quoted(parameter);
            return Err(format!("{parameter} is not supported; use TZID, VALUE=DATE or VALUE=DATE-TIME"));
        }
    }
    let date = |value: &str| match (dates::parse(value.trim())?, zone) {
        (Written::Utc(_), Some(zone)) if zone != Tz::UTC => {
            Err(format!("{} is in UTC, but TZID is {}; remove the Z or TZID", quoted(value), zone.name()))
        }
        (written, zone) => Ok(Date { written, zone }),
    };
    values.split(',').map(date).collect()
}
