//! What `retry --all` and `cancel --all` share, and `execution bulk`, which shows and stops their operations.

use std::fmt::Write as _;
use std::time::Duration;

use clap::{Args, Subcommand};
use escapement_base::identifier::CommandId;
use escapement_client::client::{Client, Request};
use escapement_client::connection::Output;
use escapement_client::failure::Failure;
use escapement_client::response::ApiResponse;
use escapement_client::screen::{Screen, exact_time, json_text, note, or_empty, short_time};
use escapement_client::table::{Narrow, Sheet, Table};
use escapement_client::zone::Zone;
use escapement_domain::executions::bulk_operation::BulkAction;
use escapement_domain::executions::state::Status;
use escapement_responses::bulk_operations::{BulkOperation, BulkOutcomes};
use escapement_responses::executions::NotRetried;
use escapement_responses::failure_groups::ExecutionCount;
use serde_json::json;

use super::filter::SearchOptions;
use crate::context::completion::task_names;
use crate::context::date_range::RangeOptions;
use crate::context::parameters::{Fields, with_fields};
use crate::context::task_ref::{TaskRef, find_any};

const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// Polls between two lines of progress.
const POLLS_PER_LINE: u64 = 10;

/// The options that a single execution excludes.
pub(super) const BULK_OPTIONS: [&str; 9] =
    ["all", "task", "status", "from", "to", "error", "cause", "dry_run", "detach"];

/// The options of `--all`, except for the status.
#[derive(Debug, Args)]
pub(super) struct BulkOptions {
    /// Only executions of this task
    #[arg(long, value_name = "TASK", add = task_names())]
    pub(super) task: Option<TaskRef>,
    #[command(flatten)]
    range: RangeOptions,
    #[command(flatten)]
    pub(super) search: SearchOptions,
    /// Only show how many executions match
    #[arg(long, conflicts_with = "detach")]
    pub(super) dry_run: bool,
    /// Return once the cluster has accepted the work; `execution bulk show` has its progress
    #[arg(long)]
    pub(super) detach: bool,
}

impl BulkOptions {
    pub(super) async fn narrow(
        &self,
        client: &Client,
        request: Request,
        status: Option<&str>,
    ) -> Result<Request, Failure> {
        let task = find_any(self.task.as_ref(), client).await?;
        let request = self.search.narrow(request.query("task_id", task).query("status", status));
        self.range.narrow(request, task, client).await
    }

    pub(super) async fn count(
        &self,
        client: &Client,
        action: BulkAction,
        status: Option<&str>,
    ) -> Result<u64, Failure> {
        let all = action.statuses().map(Status::name).join(",");
        let request =
            self.narrow(client, Request::get(["api", "executions", "count"]), status.or(Some(&all))).await?;
        Ok(client.fetch::<ExecutionCount>(&request.slow()).await?.count)
    }

    pub(super) async fn start(
        &self,
        client: &Client,
        action: BulkAction,
        status: Option<&str>,
        fields: Fields,
    ) -> Result<ApiResponse, Failure> {
        let request = with_fields(Request::post(["api", "bulk-operations"]), fields)
            .query("action", Some(action.name()));
        client.execute(&self.narrow(client, request, status).await?.slow().with_fresh_key()?).await
    }
}

pub(super) fn executions(count: u64) -> String {
    format!("{count} {}", if count == 1 { "execution" } else { "executions" })
}

pub(super) fn show_count(action: BulkAction, count: u64, screen: &mut Screen<'_>) -> Result<(), Failure> {
    screen.line(&match screen.output {
        Output::Json => json!({ "count": count }).to_string(),
        Output::Table => format!("would {} {}", action.name(), executions(count)),
    })
}

/// Waits for the end of an operation, and reports its progress on standard error.
pub(super) async fn follow(client: &Client, mut response: ApiResponse) -> Result<ApiResponse, Failure> {
    let mut operation: BulkOperation = response.parse()?;
    let id = operation.id.clone();
    if operation.total > 0 && operation.finished_at.is_none() {
        note(&format!(
            "{} to {}; the cluster continues without this command, until `escapement execution bulk stop {id}`",
            executions(operation.total),
            operation.action
        ));
    }

    let mut polls = 0_u64;
    while operation.finished_at.is_none() {
        polls += 1;
        if polls.is_multiple_of(POLLS_PER_LINE) {
            note(&format!("{} of {} done, {} refused", operation.done, operation.total, operation.refused));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
        response =
            client.execute(&Request::get(["api", "bulk-operations", &id])).await.inspect_err(|_| {
                note(&format!("the operation continues: see `escapement execution bulk show {id}`"));
            })?;
        operation = response.parse()?;
    }
    Ok(response)
}

/// Fails if an ended operation was stopped, and mentions the executions that it has passed over.
pub(super) fn check_completed(operation: &BulkOperation) -> Result<(), Failure> {
    let left = executions(operation.left);
    if let Some(reason) = &operation.stop_reason {
        return Err(Failure::stopped(format!("the operation ended with {left} left: {reason}")));
    }
    if operation.left > 0 {
        note(&format!("{left} changed meanwhile, and no longer matched"));
    }
    Ok(())
}

/// All outcomes of an operation, from the newest execution.
pub(super) async fn outcomes(client: &Client, id: &str) -> Result<BulkOutcomes, Failure> {
    let mut all = BulkOutcomes::default();
    let mut cursor = None;
    loop {
        let request = Request::get(["api", "bulk-operations", id, "outcomes"]).query("cursor", cursor);
        let page: BulkOutcomes = client.fetch(&request).await?;
        all.done.extend(page.done);
        all.refused.extend(page.refused);
        cursor = page.next_cursor;
        if cursor.is_none() {
            break;
        }
    }

    all.done.sort();
    all.done.reverse();
    all.refused.sort_unstable_by(|one, other| other.execution_id.cmp(&one.execution_id));
    Ok(all)
}

pub(super) fn refusal_lines(refused: &[NotRetried]) -> String {
    let mut lines = String::new();
    for one in refused {
        let _ = writeln!(lines, "  {}: {}", one.execution_id, one.detail);
    }
    lines
}

/// Commands on bulk operations.
#[derive(Debug, Subcommand)]
pub(crate) enum BulkCommand {
    /// List the running and the latest ended operations, newest first
    #[command(alias = "ls")]
    List,
    /// Show the progress of an operation
    #[command(aliases = ["get", "describe"])]
    Show {
        /// The operation
        id: CommandId,
        /// List every refused execution with its reason
        #[arg(long)]
        refused: bool,
    },
    /// Stop an operation. What it has retried or cancelled stays so
    Stop {
        /// The operation
        id: CommandId,
    },
}

impl BulkCommand {
    pub(super) async fn run(self, client: &Client, screen: &mut Screen<'_>) -> Result<(), Failure> {
        let request = match self {
            Self::List => {
                let response = client.execute(&Request::get(["api", "bulk-operations"])).await?;
                return screen.list(&response, table);
            }
            Self::Show { id, refused: true } => {
                let refused = outcomes(client, &id.to_string()).await?.refused;
                return match screen.output {
                    Output::Json => screen.line(&json!({ "refused": refused }).to_string()),
                    Output::Table => screen.formatted(&format!(
                        "{} refused\n{}",
                        executions(refused.len() as u64),
                        refusal_lines(&refused)
                    )),
                };
            }
            Self::Show { id, .. } => Request::get(["api", "bulk-operations", &id.to_string()]),
            Self::Stop { id } => {
                Request::post(["api", "bulk-operations", &id.to_string(), "stop"]).with_fresh_key()?
            }
        };
        screen.response(&client.execute(&request).await?, sheet)
    }
}

fn table(operations: &[BulkOperation], zone: Zone) -> String {
    if operations.is_empty() {
        return "no bulk operations\n".into();
    }
    let started = format!("STARTED ({})", zone.name());
    let mut table = Table::new(["ID", "ACTION", "STATE", &started, "BY", ">TOTAL", ">DONE", ">REFUSED"])
        .narrowing(&[Narrow::NoYear("STARTED"), Narrow::Below("ID")]);
    for operation in operations {
        table.row([
            operation.id.clone(),
            operation.action.clone(),
            operation.state.clone(),
            short_time(&operation.started_at, zone),
            operation.requested_by.clone(),
            operation.total.to_string(),
            operation.done.to_string(),
            operation.refused.to_string(),
        ]);
    }
    table.to_string()
}

pub(super) fn sheet(operation: &BulkOperation, zone: Zone) -> String {
    let mut filter = operation.filter.clone();
    if let Some(conditions) = filter.as_object_mut() {
        conditions.retain(|_, value| !value.is_null() && *value != json!([]));
    }

    let mut sheet = Sheet::default();
    sheet.line("id", &operation.id);
    sheet.line("action", &operation.action);
    sheet.line("filter", json_text(&filter));
    sheet.line("requested by", &operation.requested_by);
    sheet.line("state", &operation.state);
    sheet.line("reason", or_empty(&operation.stop_reason));
    sheet.line("started", exact_time(&operation.started_at, zone));
    sheet.line("finished", exact_time(&operation.finished_at, zone));
    sheet.line("done", format!("{} of {}", operation.done, operation.total));
    for reason in &operation.reasons {
        let NotRetried { execution_id, detail, .. } = &reason.example;
        sheet.line("refused", format!("{}, such as {execution_id}: {detail}", reason.count));
    }
    if operation.left > 0 {
        let label = if operation.state == "completed" { "no longer matched" } else { "left" };
        sheet.line(label, operation.left.to_string());
    }
    sheet.to_string()
}
