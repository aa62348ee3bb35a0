//! `execution retry`.

use clap::Args;
use escapement_client::client::{Client, Request};
use escapement_client::connection::Output;
use escapement_client::failure::Failure;
use escapement_client::screen::Screen;
use escapement_domain::bulk_operation::BulkAction::Retry;
use escapement_responses::bulk_operations::{BulkOperation, BulkOutcomes};
use escapement_responses::executions::DeadLettersRetried;
use serde_json::json;

use super::bulk::{self, BULK_OPTIONS, BulkOptions, executions};
use super::changed_task::note_change;
use super::clean_up::note_clean_up;
use super::execution_ref::ExecutionRef;
use crate::arguments::completion::task_names;

/// The retries of `--all` that are checked for a changed task, with several requests each.
const CHECKED_RETRIES_MAX: usize = 20;

pub(super) const RETRY_EXAMPLES: &str = "Examples:
  escapement execution retry ID
  escapement execution retry ID --force
  escapement execution retry --all
  escapement execution retry --all --task ID --from 2026-03-01T00:00:00Z --to 2026-03-02T00:00:00Z
  escapement execution retry --all --task ID --error timeout --dry-run

With --all, every execution that `execution dead-letters` lists with the same filter is retried, except steps of a chain that follow another retried step: their run evaluates those again.

A retry is the next attempt of the same execution: its targets see the same Idempotency-Key.";

/// Selects the executions to retry.
#[derive(Debug, Args)]
pub(crate) struct RetryOptions {
    /// The execution: its id or the beginning of it, TASK#NUMBER, or a task for its latest run
    #[arg(value_name = "ID", add = task_names(), required_unless_present = "all", conflicts_with_all = BULK_OPTIONS)]
    id: Option<ExecutionRef>,
    /// Retry every permanently failed execution
    #[arg(long)]
    all: bool,
    /// Run a step that was skipped by its condition; the audit log records who forced it
    #[arg(long, conflicts_with = "all")]
    force: bool,
    /// Run despite enforced calendars, and record this reason; requires the role admin
    #[arg(long, value_name = "REASON", conflicts_with = "all")]
    override_calendar: Option<String>,
    /// Only executions that ended with this status
    #[arg(long, value_name = "STATUS", value_parser = ["failed", "timed_out", "lost"])]
    status: Option<String>,
    #[command(flatten)]
    bulk: BulkOptions,
}

impl RetryOptions {
    pub(super) async fn run(&self, client: &Client, screen: &mut Screen<'_>) -> Result<(), Failure> {
        let Some(id) = &self.id else { return self.retry_all(client, screen).await };
        let found = id.find(client).await?.to_string();
        note_change(&found, client).await;
        note_clean_up(&found, client).await;

        let request = Request::post(["api", "executions", &found, "retry"]).with_fresh_key()?;
        let mut request = request.query("force", self.force.then_some(true));
        if let Some(reason) = &self.override_calendar {
            request = request.json(&json!({ "override_calendar": reason }))?;
        }
        let response = client.execute(&request).await?;
        screen.confirmation(&response, &format!("retrying execution {id}"))
    }

    async fn retry_all(&self, client: &Client, screen: &mut Screen<'_>) -> Result<(), Failure> {
        let status = self.status.as_deref();
        if self.bulk.dry_run {
            return bulk::show_count(Retry, self.bulk.count(client, Retry, status).await?, screen);
        }

        let can_page = self.bulk.search.is_empty() && !self.bulk.detach;
        let started = match self.bulk.start(client, Retry, status).await {
            // The cluster is older or has too many operations, or the API key is limited to the released call.
            Err(Failure::Refused(problem)) if can_page && matches!(problem.status, 403 | 404 | 409 | 422) => {
                return report(&self.retry_pages(client).await?, None, client, screen).await;
            }
            started => started.map_err(bulk::explain_older_node)?,
        };
        if self.bulk.detach {
            return screen.response(&started, bulk::sheet);
        }

        let operation: BulkOperation = bulk::follow(client, started).await?.parse()?;
        report(&bulk::outcomes(client, &operation.id).await?, Some(&operation), client, screen).await
    }

    /// Retries the dead letters page by page. Retried executions leave the list, and rejected ones stay.
    async fn retry_pages(&self, client: &Client) -> Result<BulkOutcomes, Failure> {
        let request = Request::post(["api", "dead-letters", "retry"]);
        let request = self.bulk.narrow(client, request, self.status.as_deref()).await?;

        let mut all = BulkOutcomes::default();
        let mut cursor = None;
        loop {
            let page: DeadLettersRetried =
                client.fetch(&request.clone().query("cursor", cursor).with_fresh_key()?).await?;
            all.done.extend(page.retried);
            all.refused.extend(page.refused);
            cursor = page.next_cursor;
            if cursor.is_none() {
                return Ok(all);
            }
        }
    }
}

/// Prints the result of `retry --all`, and decides its exit status.
async fn report(
    outcomes: &BulkOutcomes,
    operation: Option<&BulkOperation>,
    client: &Client,
    screen: &mut Screen<'_>,
) -> Result<(), Failure> {
    let BulkOutcomes { done: retried, refused, .. } = outcomes;
    for id in retried.iter().take(CHECKED_RETRIES_MAX) {
        note_change(id, client).await;
    }

    if screen.output == Output::Json {
        screen.line(&json!({ "retried": retried, "refused": refused }).to_string())?;
    } else if retried.is_empty() && refused.is_empty() && operation.is_none_or(|it| it.total == 0) {
        screen.formatted("no permanently failed executions\n")?;
    } else {
        screen.formatted(&format!("retrying {}\n", executions(retried.len() as u64)))?;
        if !refused.is_empty() {
            let count = executions(refused.len() as u64);
            screen.formatted(&format!("{count} cannot be retried:\n{}", bulk::refusal_lines(refused)))?;
        }
    }

    // Other refusals keep their released exit status.
    if retried.is_empty() && refused.iter().any(|one| one.code == "calendar_closed") {
        return Err(Failure::stopped("nothing was retried: a calendar is closed")
            .advise("repeat it later, or use `execution retry ID --override-calendar REASON`"));
    }
    operation.map_or(Ok(()), bulk::check_completed)
}
