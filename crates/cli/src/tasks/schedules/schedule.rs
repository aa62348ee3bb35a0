//! `schedule`: previews and checks cron expressions and rules offline, and forecasts a cluster's load.
//!
//! Does not contain: schedule evaluation and DST rules, which are in the domain crate.

use std::path::PathBuf;

use clap::{Args, Subcommand, ValueEnum};
use escapement_base::codec::Since;
use escapement_base::identifier::TaskId;
use escapement_base::timestamp::Timestamp;
use escapement_client::connection::{ConnectionOptions, Output};
use escapement_client::failure::Failure;
use escapement_client::screen::{Screen, note};
use escapement_client::table::{Narrow, Table};
use escapement_client::{system, with_node};
use escapement_schedule::trigger::{self, Dst, Syntax, Trigger};
use escapement_schedule::{
    BusinessClock, DisplayedInstant, LocalClock, Schedule, ScheduleError, describe, looks_like_quartz,
};
use serde_json::json;

use super::{forecast, vectors};
use crate::context::date_range::{RangeEnd, parse_range_end};

/// Maximum number of fire times in one preview.
const COUNT_MAX: i64 = 100_000;

const PREVIEW_EXAMPLES: &str = "Examples:
  escapement schedule preview --cron '0 2 * * 1-5' --timezone Europe/Berlin
  escapement schedule preview --cron '30 2 * * *' --timezone Europe/Berlin --from 2026-03-27T00:00:00Z
  escapement schedule preview --cron '30 2 * * *' --timezone Europe/Berlin --from 2026-03-27T00:00:00Z --gap skip
  escapement schedule preview --cron 'CRON_TZ=Asia/Tokyo @daily' --count 3 --output json
  escapement schedule preview --quartz --cron '0 0 12 ? * 2-6 2026-2030'     at noon from Monday to Friday
  escapement schedule preview --rrule 'FREQ=WEEKLY;INTERVAL=2;BYDAY=FR' --start 2027-01-01T09:00 --timezone Europe/Berlin

Five fields as in crontab, six with leading seconds, or @hourly, @daily, @midnight, @weekly, @monthly, @yearly, @annually, @every 10m, @at 2026-03-01T02:00:00Z. A CRON_TZ= or TZ= prefix sets the time zone. When day of month and day of week are both restricted, either one matches. At daylight saving changes, jobs at fixed times run once, and jobs with * in minute or hour follow the clock, as with Debian's cron. --gap and --fold override this, like a task's `dst`.

--rrule takes an RFC 5545 rule with FREQ and any of INTERVAL, COUNT, UNTIL, BYSECOND, BYMINUTE, BYHOUR, BYDAY, BYMONTHDAY, BYYEARDAY, BYWEEKNO, BYMONTH, BYSETPOS and WKST, or the iCalendar lines DTSTART, RRULE, RDATE and EXDATE.";

const CHECK_EXAMPLES: &str = "\
Examples:
  escapement schedule check vectors.jsonl

Each line is an object: {\"expr\": \"0 2 * * *\", \"tz\": \"Europe/Berlin\", \"from\": \"2026-03-28T00:00:00Z\", \
\"next\": [\"2026-03-28T01:00:00Z\", …]}. `next` holds the instants after `from`; none means that it never fires again. \
A recurrence rule has `rrule` and `start` instead of `expr`. \
Prints each line that differs, prints `N passed, N failed`, and exits with status 1 if any failed.";

/// Commands on schedules.
#[derive(Debug, Subcommand)]
pub enum ScheduleCommand {
    /// Show when a cron expression or a recurrence rule fires
    #[command(after_long_help = PREVIEW_EXAMPLES)]
    Preview(PreviewOptions),
    /// Check cron expressions and recurrence rules against their expected fire times
    #[command(after_long_help = CHECK_EXAMPLES)]
    Check {
        /// Test vectors, one JSON object per line
        file: PathBuf,
    },
    /// Forecast the number of upcoming fires; needs a running node
    #[command(after_long_help = forecast::EXAMPLES)]
    Forecast(forecast::ForecastOptions),
}

/// What to preview.
#[derive(Debug, Args)]
pub(crate) struct PreviewOptions {
    /// The cron expression
    #[arg(long, value_name = "EXPRESSION", required_unless_present = "rrule")]
    cron: Option<String>,
    /// A recurrence rule (RFC 5545) instead of a cron expression
    #[arg(long, value_name = "RULE", conflicts_with_all = ["cron", "quartz"])]
    rrule: Option<String>,
    /// Local time at which --rrule starts, such as 2027-01-01T09:00; required unless the rule has a DTSTART
    #[arg(long, value_name = "TIME", conflicts_with = "cron")]
    start: Option<String>,
    /// The IANA time zone of the expression or rule
    #[arg(long, value_name = "ZONE", default_value = "UTC")]
    timezone: String,
    /// Show fires from this date on, in the schedule's time zone, or after this time [default: now]
    #[arg(long, value_name = "DATE|TIME", value_parser = parse_range_end, allow_hyphen_values = true)]
    from: Option<RangeEnd>,
    /// Use Quartz syntax: seconds first, an optional year last, and 1 for Sunday
    #[arg(long)]
    quartz: bool,
    /// Number of fire times to show
    #[arg(long, default_value = "5", value_parser = clap::value_parser!(u32).range(1..=COUNT_MAX))]
    count: u32,
    /// How to treat a local time that daylight saving skips: as cron does, skip it, or shift it by the gap
    #[arg(long, value_enum, default_value_t = Gap::Cron)]
    gap: Gap,
    /// How to treat a local time that daylight saving repeats: as cron does, or which of the two to use
    #[arg(long, value_enum, default_value_t = Fold::Cron)]
    fold: Fold,
}

/// The policy for a skipped local time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Gap {
    Cron,
    Skip,
    Shift,
}

/// The policy for a repeated local time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Fold {
    Cron,
    First,
    Second,
    Both,
}

impl ScheduleCommand {
    pub fn run(self, connection: &ConnectionOptions, screen: &mut Screen<'_>) -> Result<(), Failure> {
        match self {
            Self::Preview(options) => options.run(screen),
            Self::Check { file } => vectors::check(&file, screen),
            Self::Forecast(options) => {
                with_node(connection, async |client| options.run(&client, screen).await)
            }
        }
    }
}

impl PreviewOptions {
    fn run(&self, screen: &mut Screen<'_>) -> Result<(), Failure> {
        let trigger = self.trigger();
        let from = match self.from {
            None => system::now(),
            Some(RangeEnd::Instant(at)) => at,
            Some(date) => Timestamp(date.start(BusinessClock::new(LocalClock::of(&trigger), 0)).0 - 1),
        };
        // As for a task created at `from`. `H` is derived from the nil task id.
        let schedule = Schedule::compile(&trigger, TaskId(0), from).map_err(|error| self.refused(&error))?;
        if let Some(warning) = self.cron.as_deref().and_then(looks_like_quartz).filter(|_| !self.quartz) {
            note(&format!("warning: {warning} (--quartz)"));
        }
        let count = usize::try_from(self.count).unwrap_or(usize::MAX);
        let clock = LocalClock::of(&trigger);
        let fires = DisplayedInstant::row(clock, from, schedule.between(from, Timestamp::MAX).take(count));
        match screen.output {
            Output::Json => {
                let instants: Vec<String> = fires.iter().map(|fire| fire.at.to_string()).collect();
                let occurrences: Vec<_> = fires
                    .iter()
                    .map(|fire| json!({ "at": fire.at.to_string(), "local": fire.local, "note": fire.note }))
                    .collect();
                let output = json!({ "fires": instants, "occurrences": occurrences, "description": describe(&trigger),
                                   "timezone": clock.name() });
                screen.line(&output.to_string())
            }
            Output::Table => {
                screen.line(&describe(&trigger))?;
                screen.text(&table(&fires, clock))
            }
        }
    }

    fn trigger(&self) -> Trigger {
        let timezone = self.timezone.clone();
        let dst = self.dst();
        if let Some(rule) = self.rrule.clone() {
            return Trigger::Rrule { rule, start: self.start.clone(), timezone, dst, since: Since };
        }
        let syntax = if self.quartz { Syntax::Quartz } else { Syntax::Crontab };
        Trigger::Cron { expression: self.cron.clone().unwrap_or_default(), timezone, dst, syntax }
    }

    fn dst(&self) -> Dst {
        let gap = match self.gap {
            Gap::Cron => trigger::Gap::Cron,
            Gap::Skip => trigger::Gap::Skip,
            Gap::Shift => trigger::Gap::Shift,
        };
        let fold = match self.fold {
            Fold::Cron => trigger::Fold::Cron,
            Fold::First => trigger::Fold::First,
            Fold::Second => trigger::Fold::Second,
            Fold::Both => trigger::Fold::Both,
        };
        Dst { gap, fold }
    }

    /// Points at each error's position in the expression.
    fn refused(&self, error: &ScheduleError) -> Failure {
        let mut message = if self.rrule.is_some() { "invalid rule" } else { "invalid expression" }.to_owned();
        let cron = self.cron.as_deref().unwrap_or_default();
        for invalid in &error.faults {
            let option = match invalid.pointer {
                "/timezone" => "--timezone",
                "/rule" => "--rrule",
                "/start" => "--start",
                _ => "--cron",
            };
            message.push_str(&format!("\n  {option}: {}", invalid.detail));
            if let Some(column) = invalid.column.filter(|_| !cron.contains('\n')) {
                let indent = usize::try_from(column).unwrap_or(1).saturating_sub(1);
                message.push_str(&format!("\n    {cron}\n    {}^", " ".repeat(indent)));
            }
        }
        Failure::stopped(message).advise("`escapement help schedule preview` describes the syntax")
    }
}

fn table(fires: &[DisplayedInstant], clock: LocalClock) -> String {
    let mut table =
        Table::new(["UTC", &format!("LOCAL ({})", clock.name()), "DAY", ""]).narrowing(&[Narrow::Below("")]);
    for fire in fires {
        table.row([
            fire.at.to_string(),
            fire.local.clone(),
            clock.weekday(fire.at).into(),
            fire.note.clone().unwrap_or_default(),
        ]);
    }
    if table.is_empty() { "it does not fire again before the year 10000\n".into() } else { table.to_string() }
}

#[cfg(test)]
mod tests {
    use chrono_tz::Tz;
    use escapement_client::zone::Zone;

    use super::*;

    fn preview(cron: &str, timezone: &str, from: &str, output: Output) -> Result<String, Failure> {
        let from = Some(parse_range_end(from).expect("an instant"));
        let cron = Some(cron.into());
        let timezone = timezone.into();
        let gap = Gap::Cron;
        let fold = Fold::Cron;
        let quartz = false;
        run(
            &PreviewOptions { cron, rrule: None, start: None, timezone, from, quartz, count: 3, gap, fold },
            output,
        )
    }

    fn run(options: &PreviewOptions, output: Output) -> Result<String, Failure> {
        let mut out = Vec::new();
        options.run(&mut Screen { out: &mut out, output, zone: Zone(Tz::UTC), style: Default::default() })?;
        Ok(String::from_utf8(out).expect("a text"))
    }

    #[test]
    fn a_night_without_half_past_two_is_noted() {
        let expected = "\
at 02:30 every day, Berlin time
UTC                       LOCAL (Europe/Berlin)          DAY
2026-03-28T01:30:00.000Z  2026-03-28T02:30:00.000+01:00  Sat
2026-03-29T01:00:00.000Z  2026-03-29T03:00:00.000+02:00  Sun  clocks forward 1h on Mar 29 at 02:00
2026-03-30T00:30:00.000Z  2026-03-30T02:30:00.000+02:00  Mon
";
        let found =
            preview("30 2 * * *", "Europe/Berlin", "2026-03-27T12:00:00Z", Output::Table).expect("previewed");
        assert_eq!(found, expected);
    }

    #[test]
    fn an_hour_that_comes_twice_is_noted() {
        let found = preview("*/30 * * * *", "Europe/Berlin", "2026-10-25T00:10:00Z", Output::Table)
            .expect("previewed");
        assert!(found.contains("2026-10-25T01:00:00.000Z  2026-10-25T02:00:00.000+01:00  Sun  clocks back 1h on Oct 25 at 03:00\n"), "{found}");
        assert_eq!(found.matches("clocks").count(), 1, "{found}");
    }

    #[test]
    fn scripts_get_the_fires_as_from_the_api() {
        let found = preview("CRON_TZ=Asia/Tokyo @daily", "UTC", "2026-01-01T00:00:00Z", Output::Json)
            .expect("previewed");
        let found: serde_json::Value = serde_json::from_str(&found).expect("JSON");
        assert_eq!(found["fires"][0], "2026-01-01T15:00:00.000Z");
        assert_eq!(found["timezone"], "Asia/Tokyo");
        let first = json!({ "at": "2026-01-01T15:00:00.000Z", "local": "2026-01-02T00:00:00.000+09:00", "note": null });
        assert_eq!(found["occurrences"][0], first);
    }

    /// The first fires after `from` in Berlin under a choice of gap and fold.
    fn chosen(gap: Gap, fold: Fold, from: &str) -> Vec<String> {
        let from = Some(parse_range_end(from).expect("an instant"));
        let cron = Some("30 2 * * *".into());
        let timezone = "Europe/Berlin".into();
        let found = run(
            &PreviewOptions {
                cron,
                rrule: None,
                start: None,
                timezone,
                from,
                quartz: false,
                count: 2,
                gap,
                fold,
            },
            Output::Json,
        );
        let found: serde_json::Value = serde_json::from_str(&found.expect("previewed")).expect("JSON");
        let fires = found["fires"].as_array().expect("a list").iter();
        fires.map(|fire| fire.as_str().expect("a text")[5..16].to_owned()).collect()
    }

    #[test]
    fn gap_and_fold_are_chosen_as_a_task_chooses_them() {
        let gap = |gap| chosen(gap, Fold::Cron, "2026-03-28T12:00:00Z");
        assert_eq!(gap(Gap::Cron), ["03-29T01:00", "03-30T00:30"]);
        assert_eq!(gap(Gap::Skip), ["03-30T00:30", "03-31T00:30"]);
        assert_eq!(gap(Gap::Shift), ["03-29T01:30", "03-30T00:30"]);
        let fold = |fold| chosen(Gap::Cron, fold, "2026-10-24T12:00:00Z");
        assert_eq!(fold(Fold::Cron), ["10-25T00:30", "10-26T01:30"]);
        assert_eq!(fold(Fold::First), ["10-25T00:30", "10-26T01:30"]);
        assert_eq!(fold(Fold::Second), ["10-25T01:30", "10-26T01:30"]);
        assert_eq!(fold(Fold::Both), ["10-25T00:30", "10-25T01:30"]);
    }

    #[test]
    fn every_nickname_and_prefix_is_understood() {
        for (cron, first) in [
            ("@annually", "2027-01-01T00:00:00.000Z"),
            ("@midnight", "2026-01-02T00:00:00.000Z"),
            ("@every 10m", "2026-01-01T12:10:00.000Z"),
            ("@at 2026-03-01T02:00:00+01:00", "2026-03-01T01:00:00.000Z"),
            ("TZ=Asia/Tokyo 0 9 * * *", "2026-01-02T00:00:00.000Z"),
            ("CRON_TZ=America/New_York @daily", "2026-01-02T05:00:00.000Z"),
        ] {
            let found = preview(cron, "UTC", "2026-01-01T12:00:00Z", Output::Json).expect("previewed");
            let found: serde_json::Value = serde_json::from_str(&found).expect("JSON");
            assert_eq!(found["fires"][0], first, "{cron}");
        }
    }

    #[test]
    fn an_expression_that_never_fires_is_rejected() {
        let refused = |cron: &str, zone: &str| preview(cron, zone, "2026-01-01T00:00:00Z", Output::Table);
        let failure = refused("0 0 30 2 *", "UTC").expect_err("there is no 30 February");
        assert!(failure.to_string().contains("never fire"), "{failure}");
        let found = refused("0 0 29 2 *", "UTC").expect("there is a 29 February");
        assert!(found.contains("2028-02-29T00:00:00.000Z"), "{found}");
    }

    #[test]
    fn an_error_points_at_its_column() {
        let failure =
            preview("0 25 * * *", "UTC", "2026-01-01T00:00:00Z", Output::Table).expect_err("refused");
        let text = failure.to_string();
        assert!(text.contains("--cron: ") && text.contains("\n    0 25 * * *\n      ^"), "{text}");
        let failure =
            preview("0 2 * * *", "Europe/Berln", "2026-01-01T00:00:00Z", Output::Table).expect_err("refused");
        assert!(
            failure.to_string().contains("--timezone: ") && failure.to_string().contains("Europe/Berlin"),
            "{failure}"
        );
    }

    #[test]
    fn the_first_row_is_compared_with_the_start() {
        let found =
            preview("0 12 1 7 *", "Europe/Berlin", "2026-01-01T00:00:00Z", Output::Table).expect("previewed");
        assert_eq!(found.matches("clocks forward 1h on Mar 29 at 02:00").count(), 1, "{found}");
    }
}
