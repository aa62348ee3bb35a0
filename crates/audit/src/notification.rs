//! Notification events as readable JSON. The delivery channel is not included.

use escapement_base::enum_names::EnumNames as _;
use escapement_domain::executions::cause::Cause;
use escapement_domain::monitoring::incident::{IncidentEvent, Log, Subject};
use escapement_domain::monitoring::notification::{Delivery, NotificationEvent};
use serde_json::{Value, json};

use super::definition::instant;

pub(crate) fn notification_data(event: &NotificationEvent) -> Value {
    match event {
        NotificationEvent::Put { name, version, rule, .. } => {
            let rule = rule.text().and_then(|text| serde_json::from_str::<Value>(text).ok());
            json!({ "notification": name, "version": version, "rule": rule })
        }
        NotificationEvent::Deleted { name, .. } => json!({ "notification": name }),
        NotificationEvent::Begun { name, up_to, .. } => json!({ "notification": name, "up_to": up_to }),
        NotificationEvent::Settled { name, settlement, .. } => {
            let (messages, error) = match &settlement.delivery {
                Delivery::Nothing => (0, None),
                Delivery::Sent { messages } => (*messages, None),
                Delivery::GivenUp { messages, error } => (*messages, Some(error)),
            };
            json!({ "notification": name, "up_to": settlement.up_to, "messages": messages, "error": error })
        }
        NotificationEvent::Delayed { name, error, .. } => json!({ "notification": name, "error": error }),
        NotificationEvent::Acknowledged { name, task, until, .. } => {
            json!({ "notification": name, "task_id": task.to_string(), "until": instant(*until) })
        }
        NotificationEvent::Escalated { name, task, escalated, .. } => {
            json!({ "notification": name, "task_id": task.to_string(), "escalated": escalated })
        }
        NotificationEvent::Replayed { name, after, .. } => json!({ "notification": name, "after": after }),
        NotificationEvent::Incident { name, event, .. } => {
            let mut data = incident_data(event);
            data["notification"] = json!(name);
            data
        }
    }
}

fn incident_data(event: &IncidentEvent) -> Value {
    let about = |subject: &Subject, mut data: Value| {
        data["kind"] = json!(subject.kind.word());
        data["task_id"] = json!(subject.task.map(|task| task.to_string()));
        data["subject"] = json!(Some(&subject.name).filter(|name| !name.is_empty()));
        data
    };
    match event {
        IncidentEvent::Configured { policy, .. } => {
            let destinations: Vec<_> =
                policy.destinations.iter().map(|destination| &destination.id).collect();
            json!({ "version": policy.version, "destinations": destinations })
        }
        IncidentEvent::Adopted { subject, incident } => {
            about(subject, json!({ "incident": incident.number }))
        }
        IncidentEvent::Observed { log, up_to } => {
            let log = match log {
                Log::Tenant => "tenant",
                Log::Cluster => "cluster",
                Log::Replay => "replay",
            };
            json!({ "log": log, "up_to": up_to, "messages": 0, "error": null })
        }
        IncidentEvent::Occurred { subject, number, count, detail, message } => about(
            subject,
            json!({ "incident": number, "count": count, "event": detail.event, "reported": message.is_some() }),
        ),
        IncidentEvent::Reminded { subject } => about(subject, json!({})),
        IncidentEvent::Escalated { subject, step } => about(subject, json!({ "escalated": step })),
        IncidentEvent::Acknowledged { subject, until } => about(subject, json!({ "until": instant(*until) })),
        IncidentEvent::Resolved { subject, detail, .. } => about(subject, json!({ "event": detail.event })),
        IncidentEvent::Noticed { detail, count, .. } => json!({ "event": detail.event, "count": count }),
        IncidentEvent::Dispatched { destination, changes } => {
            json!({ "destination": destination, "changes": changes.len() })
        }
        IncidentEvent::Delivered { destination, message } => {
            json!({ "destination": destination, "message": message, "messages": 1, "error": null })
        }
        IncidentEvent::Abandoned { destination, message, error } => {
            json!({ "destination": destination, "message": message, "messages": 1, "error": error })
        }
        IncidentEvent::Failing { destination, error } => {
            json!({ "destination": destination, "error": error })
        }
        IncidentEvent::Recovered { destination, is_removed } => {
            json!({ "destination": destination, "removed": is_removed })
        }
        IncidentEvent::Resent { destination, messages }
        | IncidentEvent::CaughtUp { destination, messages, .. } => {
            json!({ "destination": destination, "resent": messages })
        }
        IncidentEvent::Discarded { destination, messages, .. } => {
            json!({ "destination": destination, "discarded": messages })
        }
        IncidentEvent::CauseSeen { subject, detail, .. } => {
            about(subject, json!({ "cause": Cause::of(&detail.reason).to_string() }))
        }
        IncidentEvent::CausesReported(subject, _) | IncidentEvent::SuccessSeen { subject, .. } => {
            about(subject, json!({}))
        }
    }
}
