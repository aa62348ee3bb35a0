//! `status`: the open problems, and then running executions, recent failures and skips, and upcoming fires.

use std::collections::BTreeSet;

use clap::Args;
use escapement_client::client::{Client, Request};
use escapement_client::colour::coloured;
use escapement_client::connection::Output;
use escapement_client::failure::Failure;
use escapement_client::response::WithJson;
use escapement_client::screen::{Screen, note, short_time};
use escapement_client::table::{Narrow, Table, shortened, visible};
use escapement_client::terminal::escaped;
use escapement_client::zone::Zone;
use escapement_responses::List;
use escapement_responses::cluster::Cluster;
use escapement_responses::executions::{Counts, Execution};
use escapement_responses::limits::memory::MemoryStatus;
use escapement_responses::received::Notification;
use escapement_responses::tasks::task::UpcomingFire;
use serde_json::{Value, json};

use super::problems::Health;
use crate::monitoring::notifications::notification_view::{FailingDestination, failing_destinations};
use crate::runs::executions::execution::label;
use crate::runs::workflows::approval::blocking_approvals;
use crate::workers::limits::memory;

/// Rows per section.
const ROWS: u32 = 8;
/// Tasks whose failure is shown with its causes.
const EXPLAINED_FAILURES: usize = 3;
/// Number of upcoming fires searched for each task's next one.
const FIRES: u32 = 500;
/// Number of skips searched for the latest of each task and reason.
const SKIPS: u32 = 500;
/// Number of successes searched for runs whose steps did not all succeed.
const SUCCESSES: u32 = 100;

const EXAMPLES: &str = "Examples:
  escapement status --watch
  escapement status --check      exits with 1 if something needs attention";

/// Show what needs attention, running executions, recent failures and upcoming fires
#[derive(Debug, Args)]
#[command(after_long_help = EXAMPLES)]
pub(crate) struct StatusCommand {
    /// Exit with 1 if there is a problem, or if the health is unknown
    #[arg(long)]
    check: bool,
}

impl StatusCommand {
    pub(crate) async fn run(self, client: &Client, screen: &mut Screen<'_>) -> Result<(), Failure> {
        let overview = Overview::fetch(client).await?;
        let printed = match screen.output {
            _ if screen.style.is_terse => screen.line(&overview.names().to_string()),
            Output::Json => screen.line(&overview.document(client, screen.zone).await?.to_string()),
            Output::Table => overview.print(client, screen).await,
        };

        // A closed pipe counts as a success, so it must not hide the verdict.
        if self.check && !overview.health.is_healthy() {
            return Err(Failure::Reported);
        }
        printed
    }
}

/// What every form of the output shows. A part is `None` if the caller may not read it.
struct Overview {
    health: Health,
    cluster: Option<WithJson<Cluster>>,
    counts: Option<WithJson<Counts>>,
    memory: Option<WithJson<MemoryStatus>>,
    running: Vec<WithJson<Execution>>,
    failed: Vec<WithJson<Execution>>,
    skipped: Vec<WithJson<Execution>>,
    partial: Vec<WithJson<Execution>>,
    next: Option<Vec<WithJson<UpcomingFire>>>,
}

/// `None` if the caller may not read it.
fn if_readable<T>(fetched: Result<T, Failure>) -> Result<Option<T>, Failure> {
    match fetched {
        Err(Failure::Refused(problem)) if problem.status == 403 => Ok(None),
        fetched => fetched.map(Some),
    }
}

async fn fetch_executions(
    request: Request,
    limit: u32,
    client: &Client,
) -> Result<Vec<WithJson<Execution>>, Failure> {
    let list = if_readable(client.fetch::<List<_>>(&request.query("limit", Some(limit))).await)?;
    Ok(list.map(|list| list.items).unwrap_or_default())
}

impl Overview {
    async fn fetch(client: &Client) -> Result<Self, Failure> {
        let with_status =
            |status: &str| Request::get(["api", "executions", ""]).query("status", Some(status));
        let next = Request::get(["api", "scheduled-tasks", "upcoming"]).query("limit", Some(FIRES));
        Ok(Self {
            cluster: if_readable(client.fetch(&Request::get(["api", "cluster", "status"])).await)?,
            counts: if_readable(client.fetch(&Request::get(["api", "executions", "status"])).await)?,
            health: Health::fetch(client).await?,
            memory: if_readable(client.fetch(&Request::get(memory::PATH)).await)?,
            running: fetch_executions(with_status("running"), ROWS, client).await?,
            failed: fetch_executions(Request::get(["api", "dead-letters", ""]), ROWS, client).await?,
            skipped: latest_skips(fetch_executions(with_status("skipped"), SKIPS, client).await?),
            partial: partial_successes(fetch_executions(with_status("succeeded"), SUCCESSES, client).await?),
            next: if_readable(client.fetch::<List<_>>(&next).await)?.map(|list| first_of_each(list.items)),
        })
    }

    /// The executions that `-o name` lists.
    fn names(&self) -> Value {
        let executions = self.running.iter().chain(&self.failed);
        let named = executions.map(
            |it| json!({ "id": it.id, "name": it.task_name.as_ref().or(it.deleted_task_name.as_ref()) }),
        );
        json!({ "items": named.collect::<Vec<_>>() })
    }

    /// The JSON output. `problems` covers `health` and `failing_destinations`, but scripts may read those.
    async fn document(&self, client: &Client, zone: Zone) -> Result<Value, Failure> {
        let health = match client.fetch::<Value>(&Request::get(["api", "ledger", "health"])).await {
            Err(Failure::Refused(_)) => Value::Null,
            fetched => fetched?,
        };
        let notifications =
            client.fetch_all::<Notification>(&Request::get(["api", "notifications", ""])).await;
        let failing: Vec<FailingDestination> =
            if_readable(notifications)?.iter().flatten().flat_map(failing_destinations).collect();
        let approvals = Vec::from_iter(blocking_approvals(client, zone).await.into_iter().map(|(id, _)| id));
        Ok(json!({
            "problems": self.health.page(), "cluster": self.cluster, "executions": self.counts, "running": self.running,
            "failed": self.failed, "next": self.next, "failing_destinations": failing, "memory": self.memory,
            "skipped": self.skipped, "partial_successes": self.partial, "health": health, "blocking_approvals": approvals,
        }))
    }

    async fn print(&self, client: &Client, screen: &mut Screen<'_>) -> Result<(), Failure> {
        let zone = screen.zone;
        let warnings = self.cluster.iter().flat_map(|cluster| &cluster.warnings);
        for warning in warnings.filter(|warning| !self.health.repeats(warning)) {
            note(&format!("warning: {warning}"));
        }

        let summary = self.cluster.as_ref().zip(self.counts.as_ref());
        let summary = summary.map(|(cluster, counts)| summary_line(cluster, counts)).unwrap_or_default();
        let blocking: String =
            blocking_approvals(client, zone).await.into_iter().map(|(_, line)| line).collect();
        let timers = self.counts.as_ref().map_or(0, |counts| counts.pending_timers);
        let [superseded, late] = self.health.last_day();
        let parts = [
            self.health.problems(zone),
            summary + &self.memory.as_deref().map(memory::summary).unwrap_or_default(),
            if blocking.is_empty() {
                blocking
            } else {
                format!("approvals that block later runs\n{blocking}")
            },
            superseded,
            late,
            table("running", &self.running, zone, "SINCE", |execution| &execution.started_at),
            table("recent failures", &self.failed, zone, "ENDED", |execution| &execution.finished_at),
            latest_causes(&self.failed, client).await,
            table("recent skips", &self.skipped, zone, "AT", |execution| &execution.finished_at),
            table("succeeded with exceptions", &self.partial, zone, "ENDED", |execution| {
                &execution.finished_at
            }),
            match timers {
                0 => String::new(),
                count => format!("pending timers: {count}; `escapement task list` shows their tasks\n"),
            },
            match &self.next {
                Some(next) if !next.is_empty() || timers == 0 => upcoming(next, zone),
                _ => String::new(),
            },
        ];

        let parts: Vec<String> = parts.into_iter().filter(|part| !part.is_empty()).collect();
        let page = parts.join("\n");
        if screen.style.has_colours {
            screen.styled(&in_colours(&escaped(&page)))
        } else {
            screen.text(&page)
        }
    }
}

/// Why the latest run of each of the first tasks has failed.
async fn latest_causes(failed: &[WithJson<Execution>], client: &Client) -> String {
    let (mut text, mut tasks) = (String::new(), BTreeSet::new());
    // The causes of a run include those of its calls.
    let latest: Vec<_> =
        failed.iter().filter(|it| it.calling_run_id.is_none() && tasks.insert(&it.task_id)).collect();
    for execution in latest.into_iter().take(EXPLAINED_FAILURES) {
        let causes = crate::runs::executions::causes::causes_of(&execution.id, 3, 3, client).await;
        if !causes.is_empty() {
            text += &format!("why {} failed:\n{causes}", visible(&label(execution)));
        }
    }
    text
}

/// Colours the titles, and the count of failures unless it is 0.
fn in_colours(page: &str) -> String {
    let lines = page.split_inclusive('\n');
    lines.map(|line| if line.ends_with(" 0 failed\n") { line.to_owned() } else { coloured(line) }).collect()
}

/// The next fire of each task.
fn first_of_each(fires: Vec<WithJson<UpcomingFire>>) -> Vec<WithJson<UpcomingFire>> {
    let mut tasks = BTreeSet::new();
    fires.into_iter().filter(|fire| tasks.insert(fire.task_id.clone())).take(ROWS as usize).collect()
}

/// The latest skip of each task and reason, so that a task that skips often leaves room for the others.
fn latest_skips(skips: Vec<WithJson<Execution>>) -> Vec<WithJson<Execution>> {
    let mut seen = BTreeSet::new();
    skips
        .into_iter()
        .filter(|skip| seen.insert((skip.task_id.clone(), skip.reason.clone())))
        .take(ROWS as usize)
        .collect()
}

/// The latest success of each task, if some of its steps did not succeed.
fn partial_successes(successes: Vec<WithJson<Execution>>) -> Vec<WithJson<Execution>> {
    let mut tasks = BTreeSet::new();
    let latest = successes.into_iter().filter(|run| tasks.insert(run.task_id.clone()));
    latest.filter(|run| run.step_summary().is_some()).take(ROWS as usize).collect()
}

fn summary_line(cluster: &Cluster, counts: &Counts) -> String {
    let leader = match cluster.leader {
        Some(leader) => format!("node {leader} is the leader"),
        None => "there is no leader".to_owned(),
    };
    let count = |status: &str| counts.counts.get(status).copied().unwrap_or(0);
    let Counts { running, queue_depth, .. } = counts;
    let succeeded = count("succeeded");
    let failed = count("failed") + count("timed_out") + count("lost");
    let skipped = match count("skipped") {
        0 => String::new(),
        count => format!("{count} skipped, "),
    };
    format!(
        "{leader}; {running} running, {queue_depth} queued, {succeeded} succeeded, {skipped}{failed} failed\n"
    )
}

fn table(
    title: &str,
    executions: &[WithJson<Execution>],
    zone: Zone,
    time_header: &str,
    time: fn(&Execution) -> &Option<String>,
) -> String {
    if executions.is_empty() {
        return String::new();
    }
    let mut table = Table::new(["TASK", time_header, "EXECUTION", "REASON"])
        .narrowing(&[Narrow::Below("REASON"), Narrow::Hide("EXECUTION")]);
    for execution in executions {
        let why =
            execution.error.as_deref().filter(|error| !error.is_empty()).or(execution.reason.as_deref());
        let why = why.or(execution.waiting_for.as_deref());
        table.row([
            shortened(&label(execution)),
            short_time(time(execution).as_ref().unwrap_or(&execution.scheduled_at), zone),
            execution.id.clone(),
            shortened(execution.step_summary().as_deref().or(why).unwrap_or_default()),
        ]);
    }
    format!("{title}\n{table}")
}

fn upcoming(fires: &[WithJson<UpcomingFire>], zone: Zone) -> String {
    if fires.is_empty() {
        return "nothing is due\n".into();
    }
    let mut table = Table::new(["TASK", "AT"]);
    fires.iter().for_each(|fire| table.row([shortened(&fire.name), short_time(&fire.at, zone)]));
    format!("upcoming fires ({})\n{table}", zone.name())
}

#[cfg(test)]
mod tests {
    use chrono_tz::Tz;
    use escapement_client::fixtures;

    use super::*;

    #[test]
    fn a_failure_shows_its_reason() {
        let failed = fixtures::execution(json!({
            "task_name": "nightly", "id": "7", "finished_at": "2026-03-01T02:00:00Z", "error": "exit code 3",
            "reason": "no attempt is left",
        }));
        let shown =
            table("recent failures", &[failed], Zone(Tz::UTC), "ENDED", |execution| &execution.finished_at);
        let expected = "recent failures\nTASK     ENDED                EXECUTION  REASON\nnightly  2026-03-01 02:00:00  7          exit code 3\n";
        assert_eq!(shown, expected);
        assert_eq!(table("running", &[], Zone(Tz::UTC), "SINCE", |execution| &execution.started_at), "");
    }

    #[test]
    fn only_a_nonzero_failure_count_is_red() {
        assert_eq!(in_colours("3 succeeded, 0 failed\n"), "3 succeeded, 0 failed\n");
        assert_eq!(
            in_colours("3 succeeded, 10 failed\n\nrecent failures\n").matches("\u{1b}[31m").count(),
            1
        );
    }
}
