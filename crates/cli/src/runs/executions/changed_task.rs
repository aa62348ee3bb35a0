//! Says what has happened since a run that is retried: changes of its task, and later runs.
//!
//! A workflow is retried with the definition that it started with, and any other execution with the current one.
//! The notes are advice: if something cannot be read, the retry proceeds without them.

use escapement_client::client::{Client, Request};
use escapement_client::failure::Failure;
use escapement_client::screen::note;
use escapement_client::table::visible;
use escapement_responses::executions::{Execution, Status};
use escapement_responses::received::Task;
use escapement_responses::workflows::run::Run;

/// Reports the changed tasks of a run: its own, or those of its chain that did not succeed.
pub(crate) async fn note_changes_of_run(id: &str, is_latest: bool, client: &Client) {
    let run = client.fetch::<Run>(&Request::get(["api", "runs", id])).await;
    let mut chain = run.map(|run| run.steps).unwrap_or_default();
    chain.retain(|step| step.name.is_none());
    chain.retain(|step| {
        step.status.as_ref().is_some_and(|it| *it != Status::Succeeded && *it != Status::Skipped)
    });

    if chain.is_empty() {
        note_change(id, is_latest, client).await;
    }
    for execution in chain.iter().filter_map(|step| step.execution_id.as_deref()) {
        note_change(execution, is_latest, client).await;
    }
}

/// Reports a change of an execution's task.
pub(crate) async fn note_change(execution: &str, is_latest: bool, client: &Client) {
    if let Some(text) = notice(execution, is_latest, client).await {
        note(&text);
    }
}

/// Names a later run whose work the retry of a run may undo.
pub(crate) async fn note_later_run(execution: &str, client: &Client) {
    let Some(run) = run_of(execution, client).await.ok().filter(|run| run.is_workflow) else { return };
    let found = client.fetch::<Run>(&Request::get(["api", "runs", &run.id])).await;
    if let Some(later) = found.ok().and_then(|run| run.later_run) {
        note(&format!("warning: {}", visible(&later)));
    }
}

/// An execution, or the run of a step.
pub(crate) async fn run_of(id: &str, client: &Client) -> Result<Execution, Failure> {
    let execution: Execution = client.fetch(&Request::get(["api", "executions", id])).await?;
    if execution.step.is_none() {
        return Ok(execution);
    }
    client.fetch(&Request::get(["api", "executions", &execution.run_id])).await
}

async fn notice(id: &str, is_latest: bool, client: &Client) -> Option<String> {
    let execution = run_of(id, client).await.ok()?;
    let task: Task =
        client.fetch(&Request::get(["api", "scheduled-tasks", &execution.task_id])).await.ok()?;
    let (own, current) = (execution.task_version, task.version);

    let changed = format!("note: task `{}` has changed since this run", visible(&task.definition.name));
    (own != current).then(|| match execution.is_workflow && !is_latest {
        true => {
            format!("{changed}: a retry still runs version {own}; with --latest, it runs version {current}")
        }
        false => format!("{changed}: a retry runs version {current}"),
    })
}
