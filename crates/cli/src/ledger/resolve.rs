//! `resolve`: closes a failed or missing occurrence.

use clap::Args;
use escapement_client::client::{Client, Request};
use escapement_client::failure::Failure;
use escapement_client::screen::Screen;
use escapement_client::table::visible;
use escapement_domain::ledger::{Day, Verdict};
use escapement_domain::timestamp::Timestamp;
use escapement_responses::ledger::LedgerItem;
use escapement_service::ledger::LedgerQuery;
use serde_json::json;

use super::{ConnectionOptions, dates_around, fetch, local_date, with_node};
use crate::arguments::completion::task_names;
use crate::arguments::time_input::parse_instant;
use crate::tasks::task_ref::TaskRef;

const EXAMPLES: &str = "Examples:
  escapement resolve backup --at 2026-03-02 --reason 'the next backup covers it'
  escapement resolve backup --at 2026-03-02T02:00:00Z --reason 'restored manually, see INC-17'
  escapement resolve prices --at 2026-03-02 --reason 'the exchange was closed' --continue

The occurrence becomes `resolved`, and its incident is closed. Its own work is not started: to do that, retry its execution or backfill it.";

/// Close a failed or missing occurrence with a reason
#[derive(Debug, Args)]
#[command(after_long_help = EXAMPLES)]
pub struct ResolveCommand {
    /// The task's name or id; it may have been deleted
    #[arg(value_name = "TASK", add = task_names())]
    task: TaskRef,
    /// The scheduled time, or a date on which the task has one failed or missing occurrence
    #[arg(long, value_name = "TIME", value_parser = parse_when, allow_hyphen_values = true)]
    at: When,
    /// Why it needs no further action
    #[arg(long, value_name = "TEXT")]
    reason: String,
    /// Let the joins by date and the waits for its date go on without it
    #[arg(long = "continue")]
    continues: bool,
}

#[derive(Clone, Copy, Debug)]
enum When {
    Date(Day),
    Instant(Timestamp),
}

fn parse_when(text: &str) -> Result<When, String> {
    match (Day::parse(text), text) {
        (Some(day), _) => Ok(When::Date(day)),
        (None, "today" | "yesterday") => parse_instant(text).map(local_date).map(When::Date),
        (None, _) => parse_instant(text).map(When::Instant),
    }
}

impl ResolveCommand {
    /// Runs the command.
    ///
    /// # Errors
    /// [`Failure`] if there is no such occurrence, or the node refuses.
    pub fn run(self, connection: &ConnectionOptions, screen: &mut Screen<'_>) -> Result<(), Failure> {
        with_node(connection, async |client| self.resolve(&client, screen).await)
    }

    async fn resolve(self, client: &Client, screen: &mut Screen<'_>) -> Result<(), Failure> {
        let name = visible(&self.task.0);
        let (task, at) = match (&self.candidates(client).await?[..], self.at) {
            ([only], _) => (only.task_id.clone(), only.scheduled_at.clone()),
            // The node says why there is nothing to resolve.
            ([], When::Instant(at)) => (self.task.find(client).await?.to_string(), at.to_string()),
            ([], When::Date(day)) => {
                let none = format!("the ledger lists no failed or missing occurrence of `{name}` on {day}");
                return Err(Failure::stopped(none).advise("`escapement ledger` lists them"));
            }
            (several, _) => {
                let lines = several
                    .iter()
                    .map(|it| format!("\n  {}  {}  {}", it.task_id, it.scheduled_at, it.verdict));
                let message =
                    format!("several occurrences of `{name}` match:{}", Vec::from_iter(lines).concat());
                return Err(
                    Failure::stopped(message).advise("give the task's id and the scheduled time of one")
                );
            }
        };

        let mut body = json!({ "scheduled_at": at, "reason": self.reason });
        if self.continues {
            body["release"] = true.into();
        }
        let request =
            Request::post(["api", "scheduled-tasks", &task, "resolve"]).with_fresh_key()?.json(&body)?;
        screen.response(&client.execute(&request).await?, |item: &LedgerItem, _| {
            let reason = item.reason.as_deref().unwrap_or_default();
            visible(&format!("{} at {} is {}: {reason}", item.task_name, item.scheduled_at, item.verdict))
                + if self.continues { "\nthe joins and waits for its date continue\n" } else { "\n" }
        })
    }

    /// The occurrences that may be meant. The ledger is asked first, because only it knows deleted tasks by name.
    async fn candidates(&self, client: &Client) -> Result<Vec<LedgerItem>, Failure> {
        let (days, verdicts) = match self.at {
            When::Date(day) if self.continues => {
                (day..=day, &[Verdict::Failed, Verdict::Missing, Verdict::Resolved][..])
            }
            When::Date(day) => (day..=day, &[Verdict::Failed, Verdict::Missing][..]),
            When::Instant(at) => (dates_around(at, at), &Verdict::ALL[..]),
        };
        let mut query = LedgerQuery { days, task: Some(self.task.to_string()), label: None };
        let mut page = match fetch(client, &query, verdicts).await {
            Err(Failure::Refused(problem)) if problem.status == 404 => {
                query.task = Some(self.task.find(client).await?.to_string());
                fetch(client, &query, verdicts).await?
            }
            fetched => fetched?,
        };
        if let When::Instant(at) = self.at {
            page.items.retain(|item| item.scheduled_at == at.to_string());
        }
        Ok(page.items)
    }
}
