//! Renders the events about changes and waits. An earlier value is not shown, because it may have credentials.

use escapement_base::identifier::TaskId;
use escapement_domain::executions::test_exemption::ExemptionChange;
use escapement_domain::placement::{WaitNote, WaitsFor};
use escapement_domain::tasks::change::ChangeEvent;
use serde_json::{Value, json};

pub(super) fn change_data(event: &ChangeEvent) -> Value {
    match event {
        ChangeEvent::Replaced { subject, .. } => json!({ "kind": subject.kind(), "name": subject.key() }),
        ChangeEvent::Restored { task, lineage } => {
            json!({ "task_id": task.to_string(), "version": lineage.version })
        }
    }
}

pub(super) fn exemption_data(task: TaskId, change: &ExemptionChange) -> Value {
    let field = if change.target().case().is_some() { "case" } else { "execution" };
    let mut data = json!({ "task_id": task.to_string(), field: change.target().to_string() });
    if let Some(exemption) = change.exemption() {
        data["until"] = json!(exemption.until.map(|until| until.to_string()));
        data["reason"] = json!(exemption.reason);
    }
    data
}

pub(super) fn wait_data(note: &WaitNote) -> Value {
    let reason = match note.reason {
        WaitsFor::Gate(_) | WaitsFor::Impossible { .. } => "limit",
        WaitsFor::Rate { .. } | WaitsFor::KeyRate(_) | WaitsFor::Minute(_) => "rate",
        WaitsFor::Task(_) | WaitsFor::KeySlot(_) => "max_concurrent",
        WaitsFor::Breaker(_) => "breaker",
        WaitsFor::PausedQueue(_) => "queue_paused",
        _ => "worker",
    };
    let holders: Vec<String> = note.holders.iter().map(ToString::to_string).collect();
    json!({ "first_in_line": note.first.to_string(), "reason": reason, "holders": holders })
}
