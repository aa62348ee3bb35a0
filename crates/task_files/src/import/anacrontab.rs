//! Imports an anacrontab.
//!
//! anacron runs a job once in each period, whenever the machine is up. Its task gets a fixed time and catches
//! up on the latest missed occurrence.

use std::mem;

use serde_json::{Value, json};

use super::crontab::{Table, report_carriage_returns, report_encoding};
use super::crontab_environment::{Comment, Environment, Job};
use super::crontab_syntax::{BLANKS, DecodedLine, split_words};
use super::naming::JobName;
use super::{Conversion, Location};

/// Debian first starts anacron at 07:30.
const START_MINUTE_OF_DAY: u32 = 7 * 60 + 30;
const MINUTES_PER_DAY: u32 = 24 * 60;

pub(super) fn read_anacrontab(table: &Table<'_>, conversion: &mut Conversion) -> Vec<Job> {
    report_carriage_returns(table, conversion);

    let mut environment = Environment::default();
    let mut start_minute = START_MINUTE_OF_DAY;
    let mut comment = Comment::default();
    let mut jobs = Vec::new();
    for line in join_continued(&table.lines) {
        let at = Location::line(table.source, line.number);
        let text = line.text.trim_start_matches(BLANKS);
        if let Some(text) = text.strip_prefix('#') {
            comment.push(text);
            continue;
        }
        let above = mem::take(&mut comment);
        // Unlike cron, anacron keeps quotes and blanks in a value.
        let setting = text.split_once('=').map(|(name, value)| (name.trim_end_matches(BLANKS), value));
        match setting.filter(|(name, _)| !name.is_empty() && !name.contains(BLANKS)) {
            Some(("START_HOURS_RANGE", range)) => {
                let hour = range.split_once('-').and_then(|(hour, _)| hour.trim().parse::<u32>().ok());
                start_minute = hour.filter(|hour| *hour < 24).map_or(start_minute, |hour| hour * 60);
                let text =
                    "START_HOURS_RANGE only sets the time of day: a missed job is caught up at any hour";
                conversion.not_converted(&at, text);
            }
            Some((name, value)) => environment.set(name, value, &at, conversion),
            None if text.is_empty() => {}
            None => match entry(text, start_minute, environment.zone.as_deref().unwrap_or(table.zone)) {
                Ok((identifier, trigger, command)) => {
                    if trigger["type"] == "interval" {
                        conversion.advise(&at, "the period counts from the creation of the task");
                    }
                    let mut job = environment.job(command, trigger, &at, conversion);
                    job.name = JobName::exact(&identifier);
                    job.task["action"]["user"] = json!("root");
                    job.task["action"]["directory"] = json!("/");
                    job.task["overlap"] = json!("skip");
                    job.task["misfire"] = json!({ "policy": "run_latest" });
                    above.describe(&mut job);
                    jobs.push(job);
                }
                Err(reason) => conversion.not_converted(&at, format!("not imported: {reason}")),
            },
        }
        report_encoding(&line, &at, conversion);
    }
    if !jobs.is_empty() {
        let text = "anacron's jobs get a fixed time of day, and are caught up after an outage";
        conversion.advise(&Location::file(table.source), text);
    }
    jobs
}

/// Joins each line that ends with a backslash to the next.
fn join_continued(lines: &[DecodedLine]) -> Vec<DecodedLine> {
    let mut joined: Vec<DecodedLine> = Vec::new();
    let mut is_continued = false;
    for line in lines {
        let continued = line.text.strip_suffix('\\');
        let text = continued.unwrap_or(&line.text);
        match joined.last_mut().filter(|_| is_continued) {
            Some(last) => {
                last.text.push_str(text);
                last.is_latin1 |= line.is_latin1;
            }
            None => joined.push(DecodedLine { text: text.to_owned(), ..*line }),
        }
        is_continued = continued.is_some();
    }
    joined
}

/// Parses a job into its identifier, trigger and command.
fn entry<'a>(line: &'a str, start_minute: u32, zone: &str) -> Result<(String, Value, &'a str), &'static str> {
    const EXPECTED: &str = "expected a period, a delay, an identifier and a command";
    let (period, rest) = split_words(line, 1).ok_or(EXPECTED)?;
    let (delay, rest) = split_words(rest, 1).ok_or(EXPECTED)?;
    let (identifier, command) = split_words(rest, 1).ok_or(EXPECTED)?;
    let delay: u16 = delay.parse().map_err(|_| "expected a delay in minutes")?;
    let minute = (start_minute + u32::from(delay)) % MINUTES_PER_DAY;
    let cron = |days: &str| {
        let expression = format!("{} {} {days}", minute % 60, minute / 60);
        json!({ "type": "cron", "expression": expression, "timezone": zone })
    };
    let trigger = match (period.as_str(), period.parse::<u16>()) {
        ("@daily", _) | (_, Ok(1)) => cron("* * *"),
        ("@weekly", _) | (_, Ok(7)) => cron("* * 0"),
        ("@monthly", _) => cron("1 * *"),
        ("@yearly" | "@annually", _) => cron("1 1 *"),
        (_, Ok(days @ 2..)) => json!({ "type": "interval", "every": format!("{days}d") }),
        _ => return Err("expected a period of at least one day, @daily, @weekly, @monthly or @yearly"),
    };
    Ok((identifier, trigger, command.trim_end_matches(BLANKS)))
}
