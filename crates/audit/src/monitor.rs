//! Monitor events as readable JSON.

use escapement_base::enum_names::EnumNames as _;
use escapement_base::identifier::CommandId;
use escapement_domain::monitoring::monitor::MonitorEvent;
use serde_json::{Value, json};

use super::definition::{instant, sealed_text};

pub(crate) fn monitor_data(event: &MonitorEvent) -> Value {
    let mut data = match event {
        MonitorEvent::Configured { settings, .. } => json!({
            "slug": settings.slug,
            "period": settings.period.map(|period| period.to_string()),
            "grace": settings.grace.to_string(),
            "run_limit": settings.run_limit.to_string(),
        }),
        MonitorEvent::Removed { .. } => json!({}),
        MonitorEvent::Due { scheduled_at, next, .. } => {
            json!({ "scheduled_at": scheduled_at.to_string(), "next_fire_at": instant(*next) })
        }
        MonitorEvent::Pinged { kind, run_id, message, .. } => json!({
            "kind": kind.word(),
            "rid": run_id.map(|id| CommandId(id).to_string()),
            "message": message.as_ref().map(sealed_text),
        }),
        MonitorEvent::Expecting { expectation, .. } => json!({
            "expected_at": instant(expectation.map(|ping| ping.at)),
            "overdue": expectation.is_some_and(|ping| ping.is_overdue),
        }),
        MonitorEvent::StateChanged { from, to, .. } => json!({ "from": from.word(), "to": to.word() }),
        MonitorEvent::KeysIssued { generation, .. } => json!({ "generation": generation }),
    };
    data["task_id"] = event.task().map(|task| task.to_string()).into();
    data
}
