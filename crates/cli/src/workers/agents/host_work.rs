//! The tasks and the history of a host.

use escapement_base::collecting::SharedSort as _;
use escapement_client::client::{Client, Request};
use escapement_client::connection::Output;
use escapement_client::failure::Failure;
use escapement_client::screen::Screen;
use escapement_responses::List;
use escapement_responses::executions::Execution;

use crate::runs::executions::execution;
use crate::tasks::task_view::{self, Names, with_hold_in_state};

/// The tasks among which the next fires are searched.
const TASKS_READ_MAX: u32 = 1_000;
const TASKS_SHOWN_MAX: usize = 25;
/// Only a page is ordered by time, so it should have all steps of the latest run.
const EXECUTIONS_READ_MAX: u32 = 100;
const EXECUTIONS_SHOWN_MAX: usize = 10;

/// Prints a host's tasks in the order of their next fires, and its latest executions.
pub(super) async fn show(host: &str, client: &Client, screen: &mut Screen<'_>) -> Result<(), Failure> {
    if screen.output == Output::Json {
        return Ok(());
    }
    let request =
        |list, limit| Request::get(["api", list, ""]).query("host", Some(host)).query("limit", Some(limit));
    let listed: List<_> = client.fetch(&request("scheduled-tasks", TASKS_READ_MAX)).await?;

    let mut tasks = Vec::from_iter(listed.items.into_iter().map(|task| with_hold_in_state(task, None)));
    tasks.shared_sort_by_key(|task| (task.next_fire_at.is_none(), task.next_fire_at.clone()));
    let shown = &tasks[..tasks.len().min(TASKS_SHOWN_MAX)];
    if shown.is_empty() {
        screen.line("\nno task selects this host")?;
    } else {
        let names = Names::look_up(shown, client).await?;
        screen.formatted(&format!("\ntasks\n{}", task_view::table(shown, &names, true, screen.zone)))?;
    }
    if tasks.len() > shown.len() {
        screen.line(&format!("more: escapement task list --host {host}"))?;
    }

    let response = client.execute(&request("executions", EXECUTIONS_READ_MAX)).await?;
    let history: List<Execution> = response.parse()?;
    let latest = &history.items[..history.items.len().min(EXECUTIONS_SHOWN_MAX)];
    screen.formatted(&format!("\nrecent history\n{}", execution::table(latest, screen.zone)))?;
    if history.next_cursor.is_some() || history.items.len() > latest.len() {
        screen.line(&format!("older: escapement execution list --host {host}"))?;
    }
    Ok(())
}
