//! Notes on standard error about starts that are held, frozen or extra, and about overrides.

use escapement_client::client::{Client, Request};
use escapement_client::failure::Failure;
use escapement_client::response::ApiResponse;
use escapement_client::screen::note;
use escapement_client::table::visible;
use escapement_domain::tasks::parameters::PREVIOUS_RESULT;
use escapement_responses::executions::Execution;
use escapement_responses::received::{Task, TaskFields};
use serde_json::Value;

use crate::context::phrases::EXTRA_MEANING;

/// The open executions that a task's explanation lists at most.
const EXPLAINED_MAX: usize = 100;

/// Says why a start will not run soon. Ordinary queueing gets no note, so that scripts stay quiet.
pub(crate) fn note_obstacle(response: &ApiResponse) {
    let Ok(started) = response.parse::<Execution>() else { return };
    for warning in &started.warnings {
        note(&visible(&format!("warning: {}: {warning}", started.run_label())));
    }

    // An execution's response has no code for its wait.
    let is_lasting = |wait: &&String| wait.contains("held until") || wait.contains("frozen by");
    if let Some(reason) = started.waiting_for.as_ref().filter(is_lasting) {
        note(&visible(&format!("{}: {reason}", started.run_label())));
    }
}

/// Warns of the frozen executions and calls of its task that an override leaves behind.
pub(crate) async fn warn_of_older(overriding: &Execution, client: &Client) {
    let request = Request::get(["api", "scheduled-tasks", &overriding.task_id, "explain"]);
    match client.fetch::<Value>(&request).await {
        Ok(explained) => {
            if let Some(older) = older_frozen(&explained, &overriding.id) {
                let task = visible(overriding.task_label());
                note(&format!(
                    "warning: {older} of `{task}` will still run after the freeze; cancel any that would undo this one"
                ));
            }
        }
        // The override has succeeded, so the command must not fail.
        Err(failure) => note(&visible(&format!("warning: cannot check for older executions: {failure}"))),
    }
}

fn older_frozen(explained: &Value, id: &str) -> Option<String> {
    let waits = explained["waits_for"].as_array()?.iter();
    let open = Vec::from_iter(waits.filter_map(|wait| Some((wait["execution_id"].as_str()?, wait))));

    // An ID begins with its scheduled time.
    let count = open.iter().filter(|(other, wait)| *other < id && wait["reason"] == "calendar").count();
    let bound = if open.len() >= EXPLAINED_MAX { "at least " } else { "" };
    let noun = if count == 1 { "execution" } else { "executions" };
    (count > 0).then(|| format!("{bound}{count} older {noun}"))
}

/// Says that a run is extra, and what that means if its task has work that it could be taken for.
pub(crate) async fn note_role(started: &ApiResponse, has_date: bool, client: &Client) -> Result<(), Failure> {
    let run: Execution = started.parse()?;
    let job = visible(&run.run_label());
    let date = run.business_date.as_ref().map(|date| format!(" for {date}")).unwrap_or_default();
    if !run.extra {
        if has_date && !date.is_empty() {
            note(&format!("{job} is the regular run{date}"));
        }
        return Ok(());
    }

    // A caller who may only start the task cannot read it.
    let task = client.fetch::<Task>(&Request::get(["api", "scheduled-tasks", &run.task_id])).await;
    if task.is_ok_and(|task| !has_regular_work(&task.definition)) {
        note(&format!("{job} is an extra run{date}"));
    } else {
        note(&format!("{job} is an extra run{date}: {EXTRA_MEANING}"));
    }
    Ok(())
}

/// Whether a task has a schedule, predecessors or a watermark.
fn has_regular_work(task: &TaskFields) -> bool {
    let is_due = ["cron", "rrule", "interval", "once", "after"].contains(&task.trigger.kind.as_str());
    let is_watermark =
        |schema: &Value| schema["from"].as_str().is_some_and(|it| it.starts_with(PREVIOUS_RESULT));
    is_due || !task.trigger.schedules.is_empty() || task.parameters.values().any(is_watermark)
}
