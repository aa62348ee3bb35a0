//! Events for PagerDuty's Events API v2.
//!
//! Invariant: all events of one incident have the same `dedup_key`, so a resolve closes exactly what its
//! trigger opened.

use escapement_domain::tasks::action::Action;
use serde_json::{Value, json};

use super::super::message::{Detail, Message, Phase, Subject, sha256_hex, shortened};
use super::json_call;

/// The default endpoint.
const ENDPOINT: &str = "https://events.pagerduty.com/v2/enqueue";
/// PagerDuty's limits for an event, its summary and its key.
const EVENT_BYTES_MAX: usize = 512_000;
const SUMMARY_BYTES_MAX: usize = 1_024;
const KEY_CHARS_MAX: usize = 255;

/// Event types that must not page anyone. Outside an incident they resolve nothing either: their key would be
/// that of the task's failure, which may still be open.
const GOOD_NEWS: [&str; 14] = [
    "AgentJoined",
    "AgentOnline",
    "AlertDeleted",
    "AttemptReachable",
    "BackfillEnded",
    "BreakerClosed",
    "BreakerHalfOpened",
    "DestinationRecovered",
    "QueueAttended",
    "QueueResumed",
    "RunTakenUp",
    "TaskOnTime",
    "TaskResumed",
    "WorkflowResumed",
];

/// Builds the events of a message, in the order in which they must be sent: one for each subject.
pub(in crate::monitoring::notifications) fn pagerduty(
    url: Option<String>,
    routing_key: &str,
    message: &Message,
) -> Vec<Action> {
    let url = url.unwrap_or_else(|| ENDPOINT.into());
    let actions: &[&str] = match message.phase {
        _ if message.is_test() => &["trigger", "resolve"],
        _ if message.is_resolution() => &["resolve"],
        Phase::Notice if matches!(&*message.event, "ApprovalGranted" | "ApprovalRejected") => &["resolve"],
        Phase::Notice if GOOD_NEWS.contains(&&*message.event) => &[],
        _ => &["trigger"],
    };
    // Cloned once without its subjects, so that a storm takes linear time.
    let mut single = Message { count: 1, subjects: Vec::new(), more_subjects: Vec::new(), ..message.clone() };
    let mut calls = Vec::new();
    for subject in message.all_subjects() {
        single.subjects = vec![subject.clone()];
        for action in actions {
            calls.push(json_call(url.clone(), event(routing_key, action, &single, subject)));
        }
    }
    calls
}

/// Encodes the event for a message with one subject.
fn event(routing_key: &str, action: &str, message: &Message, subject: &Subject) -> String {
    let links: Vec<Value> = [&subject.url]
        .into_iter()
        .filter(|url| !url.is_empty())
        .map(|url| json!({ "href": url, "text": "Open in Escapement" }))
        .collect();
    let summary = match subject.explanation() {
        reason if reason.is_empty() => message.title(),
        reason => format!("{}: {reason}", message.title()),
    };
    let render = |detail: &Detail| {
        let event = json!({
            "routing_key": routing_key,
            "event_action": action,
            "dedup_key": dedup_key(message, subject),
            "links": links,
            "payload": {
                "summary": shortened(&summary, SUMMARY_BYTES_MAX),
                "source": format!("escapement/{}", message.tenant),
                "severity": if is_about_approval(message) { "info" } else { "error" },
                "timestamp": message.at.to_string(),
                "custom_details": message.document(detail),
            },
        });
        event.to_string()
    };
    message.render_to_fit(render, |event| event.len() <= EVENT_BYTES_MAX)
}

fn is_about_approval(message: &Message) -> bool {
    message.event.starts_with("Approval")
}

fn dedup_key(message: &Message, subject: &Subject) -> String {
    let key = match &subject.incident {
        Some(incident) => incident.key.clone(),
        None if message.is_test() => message.id.clone(),
        None => {
            let name = if subject.name.is_empty() { &message.event } else { &subject.name };
            let about = subject.task.map_or_else(|| name.clone(), |task| task.to_string());
            // A decision must resolve its own request, and not the task's failure or another approval.
            let approval = subject.execution.filter(|_| is_about_approval(message));
            let about = approval.map_or(about, |execution| execution.to_string());
            format!("{}/{}/{about}", message.tenant, message.notification)
        }
    };
    if key.chars().count() <= KEY_CHARS_MAX { key } else { sha256_hex(&key) }
}
