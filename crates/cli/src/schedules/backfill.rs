//! `task backfill`, `backfills` and `cancel-backfill`: run the occurrences of a past time range with limited
//! concurrency.

use std::collections::BTreeMap;
use std::time::Duration;

use clap::{Args, Subcommand};
use escapement_client::client::{Client, Request};
use escapement_client::failure::Failure;
use escapement_client::progress::Progress;
use escapement_client::screen::{Screen, instant, note, short_time};
use escapement_client::table::{Narrow, Table};
use escapement_client::zone::Zone;
use escapement_domain::identifier::CommandId;
use escapement_domain::ledger::Verdict;
use escapement_domain::timestamp::Timestamp;
use escapement_responses::List;
use escapement_responses::executions::{Execution, TriggeredBy};
use escapement_responses::received::Task;
use escapement_responses::schedules::occurrence::Backfill;
use escapement_responses::workflows::run::Run;
use escapement_service::ledger::LedgerQuery;

use crate::arguments::time_input::parse_instant;
use crate::ledger::{dates_around, fetch};
use crate::tasks::task::{ResolvedTask, TaskName};
use crate::tasks::task_run::{by_name, parse_assignment, typed_values};

/// Polling interval of `--follow`.
const POLL: Duration = Duration::from_millis(250);
/// The successes among which an occurrence is looked for. The others are manual runs.
const EXECUTIONS_READ: u32 = 100;

const BACKFILL_EXAMPLES: &str = "Examples:
  escapement task backfill ID --from 2026-03-01T00:00:00Z --to 2026-03-02T00:00:00Z
  escapement task backfill ID --from 2026-03-01T00:00:00Z --to 2026-03-02T00:00:00Z --concurrency 4 --follow

Every occurrence in the range runs once, oldest first, even if it ran before. Occurrences excluded by a calendar are omitted. Only --concurrency limits them; the overlap policy does not apply. An occurrence ends when the tasks that run after it have ended. At most 10000 occurrences are allowed.";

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
    /// Run every occurrence in a past time range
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
    /// Start of the time range
    #[arg(long, value_name = "TIME", value_parser = parse_instant, allow_hyphen_values = true)]
    from: Timestamp,
    /// End of the time range, which must be in the past
    #[arg(long, value_name = "TIME", value_parser = parse_instant, allow_hyphen_values = true)]
    to: Timestamp,
    /// Number of concurrent runs, up to 100
    #[arg(long, value_name = "NUMBER", default_value = "1", value_parser = clap::value_parser!(u32).range(1..=100))]
    concurrency: u32,
    /// A value for a parameter, in place of the schedule's or the default
    #[arg(long = "param", value_name = "NAME=VALUE", value_parser = parse_assignment)]
    parameters: Vec<(String, String)>,
    /// Show progress until the backfill ends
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
        let Self { from, to, concurrency, .. } = self;
        let mut fields = format!(r#""from":"{from}","to":"{to}","concurrency":{concurrency}"#);
        if !given.is_empty() {
            let declared = client.fetch::<Task>(&Request::get(task.path(&[]))).await?.definition.parameters;
            fields += &format!(r#","parameters":{}"#, typed_values(&declared, &given));
        }

        // Before the start, because the backfill's own successes would count afterwards.
        let done = if given.is_empty() { self.done_occurrence(client, task).await } else { Ok(None) };

        let request = Request::post(task.path(&["backfill"])).with_fresh_key()?.body(format!("{{{fields}}}"));
        let response = client.execute(&request).await?;
        screen.response(&response, started)?;
        let backfill: Backfill = response.parse()?;
        match done {
            Ok(Some(at)) => note(&format!(
                "warning: this repeats work that is done, such as the occurrence at {at}; to stop it, run \
                 `escapement task cancel-backfill {} {}`",
                task.0, backfill.id
            )),
            Ok(None) if given.is_empty() => {}
            Ok(None) => note(
                "a backfill with --param changes no verdict; `escapement resolve` closes an occurrence that it replaces",
            ),
            Err(failure) => {
                note(&format!("warning: it is unknown whether this repeats work that is done: {failure}"))
            }
        }
        if self.follow { self.follow(client, task, &backfill).await } else { Ok(()) }
    }

    /// The scheduled time of an occurrence in the range that has succeeded.
    async fn done_occurrence(&self, client: &Client, task: ResolvedTask) -> Result<Option<String>, Failure> {
        // The ledger only counts the successes of a frequent task, and lacks the time before a task existed.
        let request =
            self.executions(task).query("status", Some("succeeded")).query("limit", Some(EXECUTIONS_READ));
        let executions: List<Execution> = client.fetch(&request).await?;
        let is_occurrence =
            |it: &Execution| it.trigger == TriggeredBy::Schedule || it.trigger == TriggeredBy::Backfill;
        if let Some(execution) = executions.items.into_iter().find(is_occurrence) {
            return Ok(Some(execution.scheduled_at));
        }

        // Verdicts last longer than executions.
        let query = LedgerQuery {
            days: dates_around(self.from, self.to),
            task: Some(task.0.to_string()),
            label: None,
        };
        let done = fetch(client, &query, &[Verdict::Done, Verdict::Late]).await?.items;
        let is_in_range = |at: &String| instant(at).is_some_and(|at| (self.from..=self.to).contains(&at));
        Ok(done.into_iter().map(|item| item.scheduled_at).find(is_in_range))
    }

    /// Requests the task's executions in the range.
    fn executions(&self, task: ResolvedTask) -> Request {
        // The API's `to` is exclusive, and the backfill's is inclusive.
        Request::get(["api", "executions", ""])
            .query("task_id", Some(task.0))
            .query("from", Some(self.from))
            .query("to", Some(Timestamp(self.to.0.saturating_add(1))))
    }

    /// Shows progress until the backfill is no longer listed, then summarizes the outcomes.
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
        let outcomes = self.outcomes(client, task, instant(&started.started_at)).await?;
        let run = outcomes.values().sum();
        progress.show(run, total);
        progress.finish();
        note(&tally(&outcomes, total.saturating_sub(run)));
        Ok(())
    }

    /// Counts the backfill's runs in the range, fired since `since`, by status.
    async fn outcomes(
        &self,
        client: &Client,
        task: ResolvedTask,
        since: Option<Timestamp>,
    ) -> Result<BTreeMap<String, u64>, Failure> {
        let mut outcomes = BTreeMap::new();
        let mut has_steps = true;
        for execution in client.fetch_all::<Execution>(&self.executions(task)).await? {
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
    format!(
        "backfill {} runs {} occurrence{} from {} to {} ({}), with concurrency {}\n",
        backfill.id,
        backfill.total,
        if backfill.total == 1 { "" } else { "s" },
        short_time(&backfill.from, zone),
        short_time(&backfill.to, zone),
        zone.name(),
        backfill.concurrency,
    )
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
