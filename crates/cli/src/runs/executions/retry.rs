//! `execution retry`.

use clap::Args;
use escapement_base::json::Json;
use escapement_client::client::{Client, Request};
use escapement_client::connection::Output;
use escapement_client::failure::Failure;
use escapement_client::screen::{Screen, note};
use escapement_client::table::visible;
use escapement_domain::executions::bulk_operation::BulkAction::Retry;
use escapement_responses::bulk_operations::{BulkOperation, BulkOutcomes};
use escapement_responses::executions::{DeadLettersRetried, Execution};
use serde_json::json;

use super::bulk::{self, BULK_OPTIONS, BulkOptions, executions};
use super::changed_task::{note_change, note_later_run, run_of};
use super::clean_up::note_clean_up;
use super::correction::CorrectionOptions;
use super::execution_ref::ExecutionRef;
use crate::context::completion::task_names;
use crate::context::parameters::{parse_assignment, with_fields};
use crate::context::task_ref::ResolvedTask;

/// The retries of `--all` that are checked for a changed task, with several requests each.
const CHECKED_RETRIES_MAX: usize = 20;

pub(super) const RETRY_EXAMPLES: &str = "Examples:
  escapement execution retry ID
  escapement execution retry ID --force
  escapement execution retry ID --unset dry_run --param preview=true
  escapement execution retry --all --task ID --param region=eu --set region=eu-west
  escapement execution retry --all
  escapement execution retry --all --task ID --from 2026-03-01 --to 2026-03-02
  escapement execution retry --all --task ID --error timeout --dry-run

With --all, every execution that `execution dead-letters` lists with the same filter is retried, except steps of a chain that follow another retried step: their run evaluates those again.

A retry is the next attempt of the same execution: its targets see the same Idempotency-Key.";

/// Selects the executions to retry.
#[derive(Debug, Args)]
#[command(mut_arg("param", |arg| arg.help("With ID: the same as --set. With --all: only executions with this value; can be repeated")))]
pub(crate) struct RetryOptions {
    /// The execution: its id or the beginning of it, TASK#NUMBER, or a task for its latest run
    #[arg(value_name = "ID", add = task_names(), required_unless_present = "all", conflicts_with_all = BULK_OPTIONS)]
    id: Option<ExecutionRef>,
    /// Retry every permanently failed execution
    #[arg(long)]
    all: bool,
    /// Run a step that was skipped by its condition; implies --again
    #[arg(long, conflicts_with = "all")]
    force: bool,
    /// Run despite enforced calendars, and record this reason; requires the role admin
    #[arg(long, value_name = "REASON", conflicts_with = "all")]
    override_calendar: Option<String>,
    /// Only executions that ended with this status
    #[arg(long, value_name = "STATUS", value_parser = ["failed", "timed_out", "lost"])]
    status: Option<String>,
    /// Replace the job's value of a parameter; can be repeated. With --all, it needs --task
    #[arg(long, value_name = "NAME=VALUE", value_parser = parse_assignment)]
    set: Vec<(String, String)>,
    #[command(flatten)]
    correction: CorrectionOptions,
    #[command(flatten)]
    bulk: BulkOptions,
}

impl RetryOptions {
    pub(super) async fn run(&self, client: &Client, screen: &mut Screen<'_>) -> Result<(), Failure> {
        let Some(id) = &self.id else { return self.retry_all(client, screen).await };
        let found = id.find_and_name(client).await?.to_string();
        note_change(&found, self.correction.latest, client).await;
        note_clean_up(&found, client).await;

        let given = self.bulk.search.param.iter().map(|text| parse_assignment(text).map_err(Failure::Usage));
        let values = given.chain(self.set.iter().cloned().map(Ok)).collect::<Result<Vec<_>, _>>()?;
        let mut fields = self.correction.of_execution(&values, &found, client).await?;
        fields.extend(
            self.override_calendar.clone().map(|reason| ("override_calendar".into(), Json::Text(reason))),
        );

        let request = Request::post(["api", "executions", &found, "retry"]).with_fresh_key()?;
        let request = with_fields(request.query("force", self.force.then_some(true)), fields);
        let response = client.execute(&request).await?;
        note_retry(&found, client).await;
        screen.confirmation(&response, &format!("retrying execution {id}"))
    }

    async fn retry_all(&self, client: &Client, screen: &mut Screen<'_>) -> Result<(), Failure> {
        let status = self.status.as_deref();
        if self.bulk.dry_run {
            return bulk::show_count(Retry, self.bulk.count(client, Retry, status).await?, screen);
        }

        let fields = match &self.bulk.task {
            _ if self.set.is_empty() => self.correction.fields(),
            Some(task) => {
                self.correction.of_task(&self.set, ResolvedTask(task.find(client).await?), client).await?
            }
            None => return Err(Failure::Usage("--set with --all needs --task".into())),
        };
        let can_page = self.bulk.search.is_empty() && !self.bulk.detach && fields.is_empty();
        let started = match self.bulk.start(client, Retry, status, fields).await {
            // The cluster has too many operations, or the API key is limited to the call that retries a page.
            Err(Failure::Refused(problem)) if can_page && matches!(problem.status, 403 | 409 | 422) => {
                return report(&self.retry_pages(client).await?, None, client, screen).await;
            }
            started => started?,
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

/// Why a run waits, if that is for its turn or for a hold.
pub(crate) fn lasting_wait(run: &Execution) -> Option<&String> {
    let is_lasting =
        |wait: &&String| ["earlier", "held until", "frozen by"].iter().any(|word| wait.contains(word));
    run.waiting_for.as_ref().filter(is_lasting)
}

/// Says what a retry that was just accepted may undo, and whether it waits for its turn or for a hold.
pub(crate) async fn note_retry(id: &str, client: &Client) {
    note_later_run(id, client).await;
    let Ok(run) = run_of(id, client).await else { return };
    if let Some(wait) = lasting_wait(&run) {
        note(&visible(&format!("{}: {wait}", run.run_label())));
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
        note_change(id, false, client).await;
        note_later_run(id, client).await;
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
    if retried.is_empty() && refused.iter().any(|one| one.code == "value_not_declared") {
        return Err(Failure::stopped("nothing was retried: the task no longer declares a value")
            .advise("add `--task TASK --unset OLD --set NEW=VALUE`; with --all, `--param` is a filter"));
    }
    operation.map_or(Ok(()), bulk::check_completed)
}
