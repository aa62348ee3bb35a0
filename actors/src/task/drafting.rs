//! Turns a client's draft into a proposal: the rules, the definition's envelope, and the first occurrence.
//!
//! Whether a draft is rejected depends on when its command was first issued, not on when it is processed, so
//! a late retry is not rejected for being late. Does not contain: proposing.

use std::sync::Arc;

use escapement_base::identifier::TaskId;
use escapement_base::limits::DEFINITION_BYTES_MAX;
use escapement_base::timestamp::Timestamp;
use escapement_domain::messages::command::{Cover, NewTask, Request};
use escapement_domain::tasks::definition::Definition;
use escapement_domain::tasks::plan::Timetable;
use escapement_domain::tasks::scheduling_rules::{SchedulingRules, Timing};
use escapement_domain::tasks::sealed::Sealed;
use escapement_schedule::ScheduleError;

use crate::intent::{Draft, SubmitError};

/// When a command was first issued, and its current timestamp.
#[derive(Clone, Copy, Debug)]
pub(super) struct SubmissionTimes {
    pub(super) issued_at: Timestamp,
    pub(super) at: Timestamp,
}

/// The current state of a task whose definition is being replaced.
#[derive(Clone, Copy, Debug)]
pub(super) struct ExistingTask {
    pub(super) created_at: Timestamp,
    pub(super) timing: Timing,
}

/// Builds the rejection of a definition that does not reach the log.
pub(super) fn unschedulable(pointer: impl Into<Arc<str>>, detail: impl Into<Arc<str>>) -> SubmitError {
    SubmitError::Unschedulable { pointer: pointer.into(), detail: detail.into() }
}

/// Builds a new task from a draft.
///
/// # Errors
/// [`SubmitError::Unschedulable`] with a pointer within the task.
pub(super) fn new_task(draft: Draft, times: SubmissionTimes) -> Result<NewTask, SubmitError> {
    let end_at = draft.definition.end_at;
    let new = planned(draft, times)?;
    if new.next.is_none() && new.rules.timing != Timing::Unscheduled {
        return Err(never_due(end_at, new.rules.timing));
    }
    Ok(new)
}

/// Builds a new task from a draft, even if it has no future occurrence. The log then rejects it.
///
/// # Errors
/// As [`new_task`].
pub(super) fn planned(draft: Draft, times: SubmissionTimes) -> Result<NewTask, SubmitError> {
    let Draft { task, definition, paused } = draft;
    let rules = SchedulingRules::of(&definition);
    let timetable = compile(&definition, task, times.at)?;
    let next = first(&timetable, &rules, times);
    let rules = Box::new(rules);
    let definition = to_envelope(&definition)?;
    Ok(NewTask { task, rules, definition, created_at: times.at, next, paused })
}

/// Builds a deleted task again. It has only the occurrences after `at`, so one that has run cannot run again.
///
/// # Errors
/// As [`new_task`].
pub(super) fn restored(
    draft: &Draft,
    first_created_at: Timestamp,
    at: Timestamp,
) -> Result<NewTask, SubmitError> {
    let Draft { task, definition, paused } = draft;
    let next = compile(definition, *task, first_created_at)?.next_after(at);
    let (rules, definition) = (Box::new(SchedulingRules::of(definition)), to_envelope(definition)?);
    Ok(NewTask { task: *task, rules, definition, created_at: at, next, paused: *paused })
}

/// Builds each task of a list with [`new_task`] or [`planned`]. Error pointers are prefixed with the task's
/// index.
///
/// # Errors
/// As `make`.
pub(super) fn each(
    drafts: Vec<Draft>,
    times: SubmissionTimes,
    make: fn(Draft, SubmissionTimes) -> Result<NewTask, SubmitError>,
) -> Result<Vec<NewTask>, SubmitError> {
    let drafts = drafts.into_iter().enumerate();
    drafts.map(|(index, draft)| make(draft, times).map_err(|error| with_index_prefix(index, error))).collect()
}

/// Builds an update from a new definition. Having no future occurrence is not an error here: it ends the
/// task.
///
/// # Errors
/// As [`new_task`], and if a one-time trigger is moved into the past.
pub(super) fn update(
    task: TaskId,
    expected_version: Option<u32>,
    definition: &Definition,
    covers: Vec<Cover>,
    present: Option<ExistingTask>,
    times: SubmissionTimes,
) -> Result<Request, SubmitError> {
    let (rules, definition, next) = replacement(task, definition, present, times)?;
    Ok(Request::UpdateTask { task, expected_version, rules, definition, next, covers })
}

/// Returns the rules, definition envelope and first occurrence of an [`update`].
///
/// # Errors
/// As for the update.
pub(super) fn replacement(
    task: TaskId,
    definition: &Definition,
    present: Option<ExistingTask>,
    times: SubmissionTimes,
) -> Result<(Box<SchedulingRules>, Sealed, Option<Timestamp>), SubmitError> {
    let rules = SchedulingRules::of(definition);
    let created_at = present.map_or(times.at, |present| present.created_at);
    let timetable = compile(definition, task, created_at)?;
    let next = first(&timetable, &rules, times);
    let moved = match (rules.timing, present.map(|present| present.timing)) {
        (Timing::Once { at, .. }, Some(Timing::Once { at: before, .. })) => at != before,
        (Timing::Once { .. }, _) => true,
        (Timing::Recurring | Timing::Unscheduled, _) => false,
    };
    if next.is_none() && moved {
        return Err(never_due(definition.end_at, rules.timing));
    }
    Ok((Box::new(rules), to_envelope(definition)?, next))
}

fn first(timetable: &Timetable, rules: &SchedulingRules, times: SubmissionTimes) -> Option<Timestamp> {
    let issued_at = times.issued_at.min(times.at);
    timetable.first(rules.timing, times.at).or_else(|| timetable.first(rules.timing, issued_at))
}

fn compile(definition: &Definition, task: TaskId, created_at: Timestamp) -> Result<Timetable, SubmitError> {
    // The first occurrence ignores calendars. A forbidden one is settled when it is due.
    Timetable::compile(definition, task, created_at, Vec::new()).map_err(|error| refused(&error))
}

fn refused(error: &ScheduleError) -> SubmitError {
    let Some(field_error) = error.faults.first() else { return unschedulable("/trigger", error.to_string()) };
    let detail = match field_error.column {
        Some(column) => format!("column {column}: {}", field_error.detail),
        None => field_error.detail.clone(),
    };
    unschedulable(format!("/trigger{}", field_error.pointer), detail)
}

fn never_due(end_at: Option<Timestamp>, timing: Timing) -> SubmitError {
    match timing {
        Timing::Once { at, .. } if end_at.is_none_or(|end| at <= end) => unschedulable(
            "/trigger/at",
            format!("{at} is in the past; set `if_past` to `run` to run it anyway"),
        ),
        _ if end_at.is_some() => unschedulable("/end_at", "there is no future occurrence before it"),
        _ => unschedulable("/trigger", "there is no future occurrence"),
    }
}

fn to_envelope(definition: &Definition) -> Result<Sealed, SubmitError> {
    let sealed = Sealed::definition(definition);
    match sealed.open().map(<[u8]>::len) {
        Ok(length) if length > DEFINITION_BYTES_MAX => {
            let detail =
                format!("the definition takes {length} bytes; at most {DEFINITION_BYTES_MAX} are allowed");
            Err(unschedulable("", detail))
        }
        _ => Ok(sealed),
    }
}

fn with_index_prefix(index: usize, error: SubmitError) -> SubmitError {
    match error {
        SubmitError::Unschedulable { pointer, detail } => unschedulable(format!("/{index}{pointer}"), detail),
        other => other,
    }
}
