//! Says in words what a person did.
//!
//! An event without a phrase of its own is worded from its type, so a new type is never left out.

use escapement_domain::record::Record;
use serde_json::Value;

/// Types that carry a person's name, but only accompany another event or request.
const BOOKKEEPING: [&str; 13] = [
    "ApiKeyUsed",
    "AwaitedEventReceived",
    "BackfillEnded",
    "BackfillValuesGiven",
    "CommandAnswered",
    "DateGivenUp",
    "EventOfferedToWaits",
    "HoldsApplied",
    "PreviousValueKept",
    "SuccessesRecalled",
    "TenantAdded",
    "TestResultsRecorded",
    "WindowAdvanced",
];
/// The fields that a sentence ends with, each after its introduction.
const DETAILS: [(&str, &str); 7] = [
    ("subject", ""),
    ("business_date", "for "),
    ("at", "at "),
    ("from", "from "),
    ("to", "to "),
    ("until", "until "),
    ("reason", "with the reason "),
];

/// The words between the person and the task, and those after the task.
#[derive(Default)]
pub(super) struct Sentence {
    pub(super) action: String,
    pub(super) details: String,
}

/// What people do to executions. Their other events are consequences, or the reports of workers.
fn execution_phrase(record: &Record, data: &Value) -> Option<&'static str> {
    let is_step = record.event.execution().is_some_and(|execution| execution.is_step());
    Some(match record.event.name() {
        "ApprovalGranted" => "approved a step of",
        "ApprovalRejected" => "rejected a step of",
        "StepSkipped" => "skipped a step of",
        "OutputRead" => "read the output of",
        "ArtifactRead" => "downloaded an artifact of",
        _ if is_step => return None,
        "TaskScheduled" | "TaskSkipped" if data["trigger"] == "manual" => "started",
        "TaskStartJoined" => "started",
        "TaskReopened" if data["is_corrected"] == true => "corrected and retried a run of",
        "TaskReopened" => "retried a run of",
        "ExecutionRedefined" => "gave the current version to a waiting job of",
        "TaskCancelRequested" => "asked to cancel a run of",
        "TaskCancelled" if data["ended"].is_null() => "cancelled a run of",
        "TaskPriorityChanged" => "changed the priority of a run of",
        "CalendarOverridden" => "overrode the calendars of a run of",
        _ => return None,
    })
}

/// Such as "saved the pool" and its name, for a `PoolPut`.
fn from_type(kind: &str, data: &Value) -> String {
    let mut spaced = String::new();
    for letter in kind.chars() {
        spaced.extend((letter.is_ascii_uppercase() && !spaced.is_empty()).then_some(' '));
        spaced.push(letter.to_ascii_lowercase());
    }
    let (noun, verb) = match spaced.rsplit_once(' ') {
        Some((noun, "put")) => (noun, "saved"),
        Some((noun, "taken")) => (noun, "took"),
        Some((noun, verb)) if verb.ends_with("ed") || verb == "set" => (noun, verb),
        _ => return format!("caused the event `{kind}`"),
    };
    let name = data[noun.replace(' ', "_")].as_str().or(data["name"].as_str());
    format!(
        "{verb} the {}{}",
        noun.replace("api", "API"),
        name.map(|name| format!(" `{name}`")).unwrap_or_default()
    )
}

/// `None` unless the event is an action of its actor.
pub(super) fn sentence(record: &Record, data: &Value) -> Option<Sentence> {
    let kind = record.event.name();
    if record.header.actor.is_empty() || BOOKKEEPING.contains(&kind) {
        return None;
    }
    let action = match kind {
        "PoolMembersSet" => format!("set the members of the pool `{}`", data["pool"].as_str()?),
        _ if record.event.execution().is_some() => execution_phrase(record, data)?.to_owned(),
        "OccurrenceResolved" => "resolved an occurrence of".to_owned(),
        "DateContinued" => "released the joins and waits after".to_owned(),
        "RerunStarted" => "started a rerun of".to_owned(),
        "TaskOwnerChanged" => "changed the owner of".to_owned(),
        "TaskOccurrenceChanged" if data["do"] == "skip" => "skipped an occurrence of".to_owned(),
        "TaskOccurrenceChanged" => format!("{}d an occurrence of", data["do"].as_str().unwrap_or("change")),
        "TaskHeld" => "held the jobs of".to_owned(),
        "BackfillStarted" => "started a backfill of".to_owned(),
        "AccessGranted" => "granted access to".to_owned(),
        "ProblemAcknowledged" => "acknowledged an incident".to_owned(),
        "SignedIn" => "signed in".to_owned(),
        "AuditRead" => "read the audit log".to_owned(),
        "RequestsRefused" => "made requests that were refused".to_owned(),
        _ if record.event.task().is_some() && !kind.starts_with("Task") => from_type(kind, data) + " of",
        _ => from_type(kind, data),
    };

    let due =
        data["scheduled_at"].as_str().filter(|_| kind == "OccurrenceResolved").map(|at| format!(" due {at}"));
    let details = DETAILS.iter().filter_map(|(field, introduction)| {
        let value = data[*field].as_str()?;
        Some(if *field == "reason" {
            format!(" {introduction}“{value}”")
        } else {
            format!(" {introduction}{value}")
        })
    });
    Some(Sentence { action, details: due.into_iter().chain(details).collect() })
}
