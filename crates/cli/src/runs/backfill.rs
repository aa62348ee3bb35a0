//! `task backfill`, `backfills` and `cancel-backfill`: run the occurrences of a past time range with limited
//! concurrency.

use std::collections::BTreeMap;
use std::time::Duration;

use clap::{Args, Subcommand};
use escapement_base::identifier::CommandId;
use escapement_base::json::Json;
use escapement_base::timestamp::Timestamp;
use escapement_client::client::{Client, Request};
use escapement_client::failure::Failure;
use escapement_client::progress::Progress;
use escapement_client::screen::{Screen, instant, note, short_time};
use escapement_client::table::{Narrow, Table};
use escapement_client::zone::Zone;
use escapement_responses::List;
use escapement_responses::executions::{Execution, TriggeredBy};
use escapement_responses::received::Task;
use escapement_responses::schedules::occurrence::{Backfill, LeftOutOccurrence};
use escapement_responses::workflows::run::Run;

use crate::context::date_range::{RangeEnd, clock_of, parse_range_end, utc_days};
use crate::context::parameters::{Fields, by_name, parse_assignment, typed_values, with_fields};
use crate::context::phrases::{EXTRA_MEANING, occurrences};
use crate::context::task_ref::{ResolvedTask, TaskName};

/// Polling interval of `--follow`.
const POLL: Duration = Duration::from_millis(250);
/// The dates of left-out occurrences that one line names.
const LISTED_DATES_MAX: usize = 10;

const BACKFILL_EXAMPLES: &str = "Examples:
  escapement task backfill ID --from 2026-03-01 --to 2026-03-07
  escapement task backfill ID --from 2026-03-01 --to 2026-03-07 --again
  escapement task backfill ID --from 2026-03-01T00:00:00Z --to 2026-03-02T00:00:00Z --concurrency 4 --follow

The missing and failed occurrences of the range run once, oldest first. Those that are done, resolved or under way are left out and listed. Occurrences excluded by a calendar are omitted. They take turns with the task's other executions, unless the task allows overlap or --concurrency is above 1. An occurrence ends when the tasks that run after it have ended. At most 10000 occurrences are allowed.";

const BACKFILLS_EXAMPLES: &str = "\
Examples:
  escapement task backfills ID
  escapement task cancel-backfill ID \"$(escapement task backfills ID --output json | jq -r '.items[0].id')\"";

const CANCEL_EXAMPLES: &str = "Examples:
  escapement task backfills ID                  list the task's backfills
  escapement task cancel-backfill ID BACKFILL

Remaining occurrences are not run, and running executions are cancelled.";

/// Commands on backfills.
#[derive(Debug, Subcommand)]
pub(crate) enum BackfillCommand {
    /// Run the missing and failed occurrences of a past range
    #[command(after_long_help = BACKFILL_EXAMPLES)]
    Backfill(BackfillOptions),
    /// List a task's unfinished backfills
    #[command(after_long_help = BACKFILLS_EXAMPLES)]
    Backfills(TaskName),
    /// Cancel a backfill
    #[command(after_long_help = CANCEL_EXAMPLES)]
    CancelBackfill {
        #[command(flatten)]
        task: TaskName,
        /// The backfill's id
        #[arg(value_name = "BACKFILL", value_parser = parse_backfill)]
        backfill: CommandId,
    },
}

/// Which range to run, and how.
#[derive(Debug, Args)]
pub(crate) struct BackfillOptions {
    #[command(flatten)]
    task: TaskName,
    /// The first business date of the task, or a time
    #[arg(long, value_name = "DATE|TIME", value_parser = parse_range_end, allow_hyphen_values = true)]
    from: RangeEnd,
    /// The last business date, or a time in the past; inclusive
    #[arg(long, value_name = "DATE|TIME", value_parser = parse_range_end, allow_hyphen_values = true)]
    to: RangeEnd,
    /// Number of concurrent runs, up to 100. Above 1, they also run beside the task's other executions
    #[arg(long, value_name = "NUMBER", default_value = "1", value_parser = clap::value_parser!(u32).range(1..=100))]
    concurrency: u32,
    /// A value for a parameter, in place of the schedule's or the default
    #[arg(long = "param", value_name = "NAME=VALUE", value_parser = parse_assignment)]
    parameters: Vec<(String, String)>,
    /// Also run the occurrences that are done, resolved or under way
    #[arg(long)]
    again: bool,
    /// Let the runs count as regular, although --param overrides a value
    #[arg(long)]
    regular: bool,
    /// Show progress until the backfill ends, and exit with 0 only if every run succeeded
    #[arg(short, long)]
    follow: bool,
}

fn parse_backfill(text: &str) -> Result<CommandId, String> {
    text.parse().map_err(|_| "a backfill's id is a UUID, as `escapement task backfills` shows it".into())
}

impl BackfillCommand {
    pub(crate) async fn run(self, client: &Client, screen: &mut Screen<'_>) -> Result<(), Failure> {
        match self {
            Self::Backfill(options) => options.run(client, screen).await,
            Self::Backfills(task) => {
                let request = Request::get(task.find(client).await?.path(&["backfills"]));
                screen.list(&client.execute(&request).await?, table)
            }
            Self::CancelBackfill { task, backfill } => {
                let task = task.find(client).await?;
                let path = task.path(&["backfills", &backfill.to_string()]);
                client.execute(&Request::delete(path).with_fresh_key()?).await?;
                note(&format!("cancelled backfill {backfill} of task {}", task.0));
                Ok(())
            }
        }
    }
}

impl BackfillOptions {
    async fn run(&self, client: &Client, screen: &mut Screen<'_>) -> Result<(), Failure> {
        let task = self.task.find(client).await?;
        let given = by_name(&self.parameters)?;
        let is_relative = [self.from, self.to].iter().any(|end| matches!(end, RangeEnd::Relative(_)));
        let clock = if is_relative { clock_of(task.0, client).await? } else { utc_days() };
        let written = |end: RangeEnd| match end {
            RangeEnd::Instant(at) => Json::Text(at.to_string()),
            date => Json::Text(date.date(clock).to_string()),
        };

        let mut fields = Fields::from([
            ("from".into(), written(self.from)),
            ("to".into(), written(self.to)),
            ("concurrency".into(), Json::Plain(self.concurrency.to_string())),
        ]);
        for (name, is_set) in [("again", self.again), ("regular", self.regular)] {
            if is_set {
                fields.insert(name.into(), Json::Plain("true".into()));
            }
        }
        if !given.is_empty() {
            let declared = client.fetch::<Task>(&Request::get(task.path(&[]))).await?.definition.parameters;
            fields.insert("parameters".into(), typed_values(&declared, &given));
        }

        let request = Request::post(task.path(&["backfill"])).with_fresh_key()?;
        let response = client.execute(&with_fields(request, fields)).await?;
        screen.response(&response, started)?;
        let backfill: Backfill = response.parse()?;
        if backfill.extra {
            note(&format!("each run is extra, so {EXTRA_MEANING}; with --regular, it would count"));
        }
        if self.follow && backfill.total > 0 { self.follow(client, task, &backfill).await } else { Ok(()) }
    }

    /// Shows progress until the backfill is no longer listed, summarizes the outcomes, and fails unless all have succeeded.
    async fn follow(&self, client: &Client, task: ResolvedTask, started: &Backfill) -> Result<(), Failure> {
        let total = u64::from(started.total);
        let mut progress = Progress::new("occurrences run");
        loop {
            let running: List<Backfill> = client.fetch(&Request::get(task.path(&["backfills"]))).await?;
            let Some(backfill) = running.items.iter().find(|running| running.id == started.id) else {
                break;
            };
            progress.show(ended(backfill), total);
            tokio::time::sleep(POLL).await;
        }
        let outcomes = self.outcomes(client, task, started).await?;
        let run = outcomes.values().sum();
        progress.show(run, total);
        progress.finish();
        note(&tally(&outcomes, total.saturating_sub(run)));

        let has_succeeded = run >= total && outcomes.keys().all(|status| status == "succeeded");
        if has_succeeded { Ok(()) } else { Err(Failure::Reported) }
    }

    /// Counts the backfill's runs by status.
    async fn outcomes(
        &self,
        client: &Client,
        task: ResolvedTask,
        started: &Backfill,
    ) -> Result<BTreeMap<String, u64>, Failure> {
        let since = instant(&started.started_at);
        // The API's `to` is exclusive, and the backfill's is inclusive.
        let request = Request::get(["api", "executions", ""])
            .query("task_id", Some(task.0))
            .query("from", Some(&started.from))
            .query("to", instant(&started.to).map(|to| Timestamp(to.0.saturating_add(1))));

        let mut outcomes = BTreeMap::new();
        let mut has_steps = true;
        for execution in client.fetch_all::<Execution>(&request).await? {
            if execution.trigger != TriggeredBy::Backfill || instant(&execution.fired_at) < since {
                continue;
            }
            let of_run = if has_steps { status_of_run(client, &execution).await } else { None };
            // The first run shows whether the task has successors, which saves a request for each of the others.
            has_steps = of_run.is_some();
            *outcomes.entry(of_run.unwrap_or_else(|| execution.status.to_string())).or_default() += 1;
        }
        Ok(outcomes)
    }
}

/// The status of the run that an execution began; `None` if it has no other steps, or cannot be read.
async fn status_of_run(client: &Client, first: &Execution) -> Option<String> {
    match client.fetch::<Run>(&Request::get(["api", "runs", first.id.as_str()])).await {
        Ok(run) => (run.steps.len() > 1).then(|| run.status.to_string()),
        // An API key that is limited to some tasks may start a backfill, but not read runs.
        Err(failure) => {
            note(&format!("the summary omits the tasks that run after this one: {failure}"));
            None
        }
    }
}

/// Summarizes a finished backfill.
fn tally(outcomes: &BTreeMap<String, u64>, not_run: u64) -> String {
    let mut parts: Vec<String> = outcomes.iter().map(|(status, count)| format!("{count} {status}")).collect();
    if not_run > 0 {
        parts.push(format!("{not_run} not run"));
    }
    format!("the backfill has ended: {}", parts.join(", "))
}

/// How many of a backfill's executions have ended.
fn ended(backfill: &Backfill) -> u64 {
    u64::from(backfill.total.saturating_sub(backfill.left).saturating_sub(backfill.open))
}

fn started(backfill: &Backfill, zone: Zone) -> String {
    let headline = match backfill.total {
        0 => "nothing to run\n".into(),
        total => format!(
            "backfill {} runs {} from {} to {} ({}), with concurrency {}\n",
            backfill.id,
            occurrences(total.into()),
            short_time(&backfill.from, zone),
            short_time(&backfill.to, zone),
            zone.name(),
            backfill.concurrency,
        ),
    };
    headline + &left_out(&backfill.left_out)
}

/// One line for each reason to leave occurrences out, with their dates.
fn left_out(all: &[LeftOutOccurrence]) -> String {
    let mut by_reason = BTreeMap::<&str, Vec<&str>>::new();
    for occurrence in all {
        by_reason.entry(&occurrence.reason).or_default().push(&occurrence.date);
    }

    let mut text = String::new();
    for (reason, mut dates) in by_reason {
        let count = occurrences(dates.len() as u64);
        let reason = match reason {
            "under_way" => "under way",
            "coming" => "still to run on schedule",
            "unknown" => "outcome no longer known",
            other => other,
        };
        dates.dedup();
        let dates = match dates[..] {
            [first, .., last] if dates.len() > LISTED_DATES_MAX => {
                format!("{} dates from {first} to {last}", dates.len())
            }
            _ => dates.join(", "),
        };
        text += &format!("left out {count} ({reason}): {dates}\n");
    }
    if all.iter().any(|occurrence| occurrence.reason != "coming") {
        text += "with --again, a backfill repeats such occurrences\n";
    }
    text
}

fn table(backfills: &[Backfill], zone: Zone) -> String {
    if backfills.is_empty() {
        return "no backfill is running\n".into();
    }
    let from = format!("FROM ({})", zone.name());
    let to = format!("TO ({})", zone.name());
    let mut table = Table::new(["ID", &from, &to, ">TOTAL", ">ENDED", ">OPEN", ">LEFT", ">CONCURRENCY"])
        .narrowing(&[Narrow::Below("ID"), Narrow::Hide("CONCURRENCY"), Narrow::Hide("ENDED")]);
    for backfill in backfills {
        table.row([
            backfill.id.clone(),
            short_time(&backfill.from, zone),
            short_time(&backfill.to, zone),
            backfill.total.to_string(),
            ended(backfill).to_string(),
            backfill.open.to_string(),
            backfill.left.to_string(),
            backfill.concurrency.to_string(),
        ]);
    }
    table.to_string()
}

#[cfg(test)]
mod tests {
    use chrono_tz::Tz;
    use escapement_client::fixtures::read;
    use serde_json::json;

    use super::*;

    #[test]
    fn a_backfill_without_work_says_what_it_left_out() {
        let out = |day: u32, reason: &str| json!({ "scheduled_at": "", "date": format!("2026-03-{day:02}"), "reason": reason });
        let mut all = Vec::from_iter((1..=12).map(|day| out(day, "done")));
        all.extend([out(13, "under_way"), out(13, "under_way"), out(14, "under_way")]);
        let backfill: Backfill = read(json!({ "id": "b", "task_id": "t", "from": "", "to": "", "total": 0,
            "concurrency": 1, "open": 0, "left": 0, "started_at": "", "left_out": all }));
        let expected = "\
nothing to run
left out 12 occurrences (done): 12 dates from 2026-03-01 to 2026-03-12
left out 3 occurrences (under way): 2026-03-13, 2026-03-14
with --again, a backfill repeats such occurrences
";
        assert_eq!(started(&backfill, Zone(Tz::UTC)), expected);
    }

    #[test]
    fn a_backfill_shows_its_progress() {
        let backfill: Backfill = read(json!({ "id": "b", "task_id": "t", "from": "2026-03-01T00:00:00.000Z",
            "to": "2026-03-01T04:00:00.000Z", "total": 5, "concurrency": 2, "open": 2, "left": 1,
            "started_at": "2026-03-02T00:00:00.000Z" }));
        let expected = "\
ID  FROM (UTC)           TO (UTC)             TOTAL  ENDED  OPEN  LEFT  CONCURRENCY
b   2026-03-01 00:00:00  2026-03-01 04:00:00      5      2     2     1            2
";
        assert_eq!(table(std::slice::from_ref(&backfill), Zone(Tz::UTC)), expected);
        let message = "backfill b runs 5 occurrences from 2026-03-01 00:00:00 to 2026-03-01 04:00:00 (UTC), with concurrency 2\n";
        assert_eq!(started(&backfill, Zone(Tz::UTC)), message);
        let outcomes = [("failed".to_owned(), 1), ("succeeded".to_owned(), 3)].into();
        assert_eq!(tally(&outcomes, 1), "the backfill has ended: 1 failed, 3 succeeded, 1 not run");
    }
}
