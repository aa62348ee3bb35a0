//! `task rerun`: runs a task again for a date, and optionally what has used its result.

use clap::Args;
use escapement_client::client::{Client, Request};
use escapement_client::connection::Output;
use escapement_client::failure::Failure;
use escapement_client::screen::Screen;
use escapement_client::table::Table;
use escapement_responses::ledger::rerun::Rerun;
use serde_json::json;

use crate::context::confirmation::confirm;
use crate::context::date_range::{RangeEnd, clock_of, parse_date, utc_days};
use crate::context::task_ref::TaskName;

pub(crate) const EXAMPLES: &str = "Examples:
  escapement task rerun prices --date 2027-01-29 --downstream
  escapement task rerun settle --date 2027-01-29 --yes

It lists the tasks, and asks before it starts them. Each starts when those before it have succeeded again.";

/// What runs again.
#[derive(Debug, Args)]
pub(crate) struct RerunOptions {
    #[command(flatten)]
    task: TaskName,
    /// The business date
    #[arg(long, value_name = "DATE", value_parser = parse_date)]
    date: RangeEnd,
    /// Also run the joins by date and the waits that have used its result
    #[arg(long)]
    downstream: bool,
    /// Only list the tasks
    #[arg(long, conflicts_with = "yes")]
    dry_run: bool,
    /// Do not ask for confirmation
    #[arg(long, short)]
    yes: bool,
}

impl RerunOptions {
    pub(crate) async fn run(self, client: &Client, screen: &mut Screen<'_>) -> Result<(), Failure> {
        let id = self.task.task.find(client).await?;
        let clock = if self.date.needs_clock() { clock_of(id, client).await? } else { utc_days() };
        let request = Request::post(["api", "scheduled-tasks", &id.to_string(), "rerun"]);
        let mut body = json!({ "date": self.date.date(clock).to_string(), "downstream": self.downstream });
        let listed = client.execute(&request.clone().with_fresh_key()?.json(&body)?).await?;
        if self.dry_run || screen.output == Output::Table {
            screen.response(&listed, |rerun: &Rerun, _| table(rerun))?;
        }
        if self.dry_run {
            return Ok(());
        }

        let Rerun { date, tasks, .. } = listed.parse()?;
        let subject = format!("{} for {date}", if tasks.len() == 1 { "this task" } else { "these tasks" });
        if !self.yes {
            confirm(&format!("Run {subject} again?"), "a rerun", "nothing was started")?;
        }
        body["confirm"] = tasks.into_iter().map(|task| task.task_id).collect();
        let started = client.execute(&request.with_fresh_key()?.json(&body)?).await?;
        screen.confirmation(
            &started,
            &format!("started the rerun of {subject}; `escapement execution list` shows the runs"),
        )
    }
}

fn table(rerun: &Rerun) -> String {
    let has_values = rerun.tasks.iter().any(|task| task.parameters.is_some());
    let columns = 2 + usize::from(has_values);
    let mut table = Table::new(["TASK", "AFTER", "PARAMETERS"].into_iter().take(columns));
    for task in &rerun.tasks {
        let after = if task.after.is_empty() { "-".into() } else { task.after.join(", ") };
        let values = task.parameters.as_ref().map_or("-", |values| values.get());
        table.row([task.task_name.clone(), after, values.into()].into_iter().take(columns));
    }
    table.to_string()
}
