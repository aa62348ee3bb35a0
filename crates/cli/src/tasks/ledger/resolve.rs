//! `resolve`: closes a failed or missing occurrence, or all of those of a range of dates.

use std::ops::RangeInclusive;

use clap::Args;
use escapement_base::timestamp::Timestamp;
use escapement_client::client::{Client, Request};
use escapement_client::connection::Output;
use escapement_client::failure::Failure;
use escapement_client::response::ApiResponse;
use escapement_client::screen::{Screen, note};
use escapement_client::table::visible;
use escapement_domain::monitoring::ledger::{Day, Verdict};
use escapement_responses::ledger::{LedgerItem, LedgerPage};
use escapement_service::tasks::ledger::LedgerQuery;
use serde_json::json;

use super::fetching::fetch;
use super::{ConnectionOptions, clock_for, dates_around, with_node};
use crate::context::completion::task_names;
use crate::context::date_range::{RangeEnd, parse_date, parse_range_end};
use crate::context::phrases::occurrences;
use crate::context::task_ref::TaskRef;

const EXAMPLES: &str = "Examples:
  escapement resolve backup --at 2026-03-02 --reason 'the next backup covers it'
  escapement resolve backup --at 2026-03-02T02:00:00Z --reason 'restored manually, see INC-17'
  escapement resolve backup --from 2026-03-02 --to 2026-03-06 --reason 'the host was retired'
  escapement resolve prices --at 2026-03-02 --reason 'the exchange was closed' --continue

The occurrence becomes `resolved`, and its incident is closed. Its own work is not started: to do that, retry its execution or backfill it.
If a task's last run has failed and was not scheduled, --at with the exact time of that run closes the failure. `escapement status` prints the command.";

/// Close a failed or missing occurrence with a reason
#[derive(Debug, Args)]
#[command(after_long_help = EXAMPLES)]
pub struct ResolveCommand {
    /// The task's name or id; it may have been deleted
    #[arg(value_name = "TASK", add = task_names())]
    task: TaskRef,
    /// The scheduled time, or a business date on which the task has one failed or missing occurrence
    #[arg(long, value_name = "DATE|TIME", value_parser = parse_range_end, allow_hyphen_values = true)]
    #[arg(required_unless_present = "from", conflicts_with_all = ["from", "to"])]
    at: Option<RangeEnd>,
    /// Close every failed or missing occurrence from this business date on
    #[arg(long, value_name = "DATE", value_parser = parse_date, allow_hyphen_values = true, requires = "to")]
    from: Option<RangeEnd>,
    /// The last business date, inclusive
    #[arg(long, value_name = "DATE", value_parser = parse_date, allow_hyphen_values = true, requires = "from")]
    to: Option<RangeEnd>,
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

impl ResolveCommand {
    /// Runs the command.
    ///
    /// # Errors
    /// [`Failure`] if there is no such occurrence, or the node refuses.
    pub fn run(self, connection: &ConnectionOptions, screen: &mut Screen<'_>) -> Result<(), Failure> {
        with_node(connection, async |client| self.resolve(&client, screen).await)
    }

    async fn resolve(self, client: &Client, screen: &mut Screen<'_>) -> Result<(), Failure> {
        let task = Some(self.task.0.as_str());
        match (self.at, self.from.zip(self.to)) {
            (Some(RangeEnd::Instant(at)), _) => self.resolve_one(When::Instant(at), client, screen).await,
            (Some(date), _) => {
                let date = date.date(clock_for(&[date], task, client).await?);
                self.resolve_one(When::Date(date), client, screen).await
            }
            (None, Some((from, to))) => {
                let clock = clock_for(&[from, to], task, client).await?;
                self.resolve_range(from.date(clock)..=to.date(clock), client, screen).await
            }
            (None, None) => Err(Failure::Usage("give --at, or --from and --to".into())),
        }
    }

    /// Goes on after a refusal, so that one occurrence does not keep the others open.
    async fn resolve_range(
        &self,
        days: RangeInclusive<Day>,
        client: &Client,
        screen: &mut Screen<'_>,
    ) -> Result<(), Failure> {
        if days.is_empty() {
            return Err(Failure::Usage("--to must not be before --from".into()));
        }
        let name = visible(&self.task.0);
        let page = self.listed(days.clone(), self.closable(), client).await?;
        if page.items.iter().any(|item| item.task_id != page.items[0].task_id) {
            let problem = format!("several tasks have had the name `{name}` on these dates");
            return Err(
                Failure::stopped(problem).advise("give the id of one, from `escapement ledger -o json`")
            );
        }

        let mut resolved: Vec<LedgerItem> = Vec::new();
        let mut open = page.totals.failed + page.totals.missing;
        for item in &page.items {
            match self.send(&item.task_id, &item.scheduled_at, client).await {
                Ok(response) => {
                    resolved.push(response.parse()?);
                    open = open.saturating_sub(u64::from(item.verdict != Verdict::Resolved.name()));
                }
                // Other refusals, such as of the reason or of the caller, would be the same for every occurrence.
                Err(Failure::Refused(problem))
                    if problem.errors.iter().any(|error| error.pointer == "/scheduled_at") =>
                {
                    note(&visible(&format!("{}: {}", item.scheduled_at, problem.reason())));
                }
                Err(failure) => {
                    note(&format!("resolved {} before this error", occurrences(resolved.len() as u64)));
                    return Err(failure);
                }
            }
        }

        let count = occurrences(resolved.len() as u64);
        screen.line(&match screen.output {
            Output::Json => json!({ "items": resolved }).to_string(),
            Output::Table => format!("resolved {count} of {name} from {} to {}", days.start(), days.end()),
        })?;
        if open == 0 {
            return Ok(());
        }
        let failure = Failure::stopped(format!("{} could not be resolved", occurrences(open)));
        match resolved.len() == page.items.len() {
            true => Err(failure
                .advise("a task that is due more than 24 times a day lists only its latest exceptions")),
            false => Err(failure),
        }
    }

    async fn resolve_one(&self, when: When, client: &Client, screen: &mut Screen<'_>) -> Result<(), Failure> {
        let name = visible(&self.task.0);
        let (task, at) = match (&self.candidates(when, client).await?[..], when) {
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
                return Err(Failure::stopped(message)
                    .advise("give the task's id and the scheduled time of one, or --from and --to for all"));
            }
        };

        screen.response(&self.send(&task, &at, client).await?, |item: &LedgerItem, _| {
            let reason = item.reason.as_deref().unwrap_or_default();
            visible(&format!("{} at {} is {}: {reason}", item.task_name, item.scheduled_at, item.verdict))
                + if self.continues { "\nthe joins and waits for its date continue\n" } else { "\n" }
        })
    }

    async fn send(&self, task: &str, at: &str, client: &Client) -> Result<ApiResponse, Failure> {
        let mut body = json!({ "scheduled_at": at, "reason": self.reason });
        if self.continues {
            body["release"] = true.into();
        }
        let request = Request::post(["api", "scheduled-tasks", task, "resolve"]).with_fresh_key()?;
        client.execute(&request.json(&body)?).await
    }

    /// The verdicts that a date selects. The joins of a resolved occurrence may still be waiting.
    fn closable(&self) -> &'static [Verdict] {
        match self.continues {
            true => &[Verdict::Failed, Verdict::Missing, Verdict::Resolved],
            false => &[Verdict::Failed, Verdict::Missing],
        }
    }

    /// The occurrences that may be meant.
    async fn candidates(&self, when: When, client: &Client) -> Result<Vec<LedgerItem>, Failure> {
        match when {
            When::Date(day) => Ok(self.listed(day..=day, self.closable(), client).await?.items),
            When::Instant(at) => {
                let mut items = self.listed(dates_around(at, at), &Verdict::ALL, client).await?.items;
                items.retain(|item| item.scheduled_at == at.to_string());
                Ok(items)
            }
        }
    }

    /// The ledger is asked first, because only it knows deleted tasks by name.
    async fn listed(
        &self,
        days: RangeInclusive<Day>,
        verdicts: &[Verdict],
        client: &Client,
    ) -> Result<LedgerPage, Failure> {
        let mut query = LedgerQuery { days, task: Some(self.task.to_string()), label: None };
        match fetch(client, &query, verdicts).await {
            Err(Failure::Refused(problem)) if problem.status == 404 => {
                query.task = Some(self.task.find(client).await?.to_string());
                fetch(client, &query, verdicts).await
            }
            fetched => fetched,
        }
    }
}
