//! The REASON column of a list of executions.

use escapement_responses::executions::{Attempt, Execution, Status};

/// The reason for the status: the last attempt's error if it failed, else the recorded reason, else what it
/// is waiting for.
pub(super) fn reason(execution: &Execution) -> &str {
    let Execution { status, error, reason, waiting_for, .. } = execution;
    let failed = *status == Status::Failed || *status == Status::TimedOut;
    let candidates = if failed { [error, reason, waiting_for] } else { [reason, error, waiting_for] };
    candidates
        .into_iter()
        .flatten()
        .find(|text| !text.is_empty())
        .map_or_else(|| attempt_note(execution), String::as_str)
}

/// Explains an attempt's number if only offers came before it.
fn attempt_note(execution: &Execution) -> &'static str {
    let is_offer = |it: &Attempt| {
        it.outcome.as_deref() == Some("handed_back") && Some(&it.started_at) < execution.started_at.as_ref()
    };
    match execution.attempts.as_slice() {
        [.., previous, _] if is_offer(previous) => "no retry: earlier offers never started",
        _ => "",
    }
}
