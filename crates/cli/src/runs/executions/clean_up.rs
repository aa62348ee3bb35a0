//! Suggests `--from` when a `finally` step may have removed what a retry needs.
//!
//! The note is advice: if something cannot be read, the retry proceeds without it.

use escapement_client::client::{Client, Request};
use escapement_client::screen::note;
use escapement_client::table::visible;
use escapement_responses::executions::Execution;
use escapement_responses::workflows::run::Run;

/// The note for a run, if it needs one.
pub(crate) fn clean_up_note(id: &str, run: &Run) -> Option<String> {
    let step = visible(run.cleaned_up_by.as_ref()?);
    let from = visible(run.retry_from.as_ref()?);
    // With `=`, a name that begins with a dash is not taken for an option.
    let separator = if from.starts_with('-') { '=' } else { ' ' };
    Some(format!(
        "note: the `finally` step `{step}` has already run, and a retry keeps the steps that succeeded. If it has removed what \
         they prepared, repeat them too:\n  escapement run retry {id} --from{separator}{from}"
    ))
}

/// Prints the note before a run, or one of its steps, is retried.
pub(crate) async fn note_clean_up(execution: &str, client: &Client) {
    let Ok(retried) = client.fetch::<Execution>(&Request::get(["api", "executions", execution])).await else {
        return;
    };
    if !retried.is_workflow && retried.step.is_none() {
        return;
    }

    let id = if retried.is_workflow { &retried.id } else { &retried.run_id };
    // The retry of a step is a retry from that step.
    if let Ok(run) = client.fetch::<Run>(&Request::get(["api", "runs", id])).await
        && run.retry_from != retried.step
        && let Some(text) = clean_up_note(id, &run)
    {
        note(&text);
    }
}
