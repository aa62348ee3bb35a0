//! Reconciled occurrences as JSON.

use serde_json::{Map, Value, json};

use super::{Fire, FireStatus, HostException, StepHosts, Totals};

/// Renders one occurrence of a tenant's task.
#[must_use]
pub fn fire_json(fire: &Fire, tenant: &str) -> Value {
    let settled = fire.settled;
    let mut rendered = json!({
        "tenant": tenant,
        "task_id": fire.task.to_string(),
        "at": fire.at.to_string(),
        "moved_from": fire.moved_from.map(|from| from.to_string()),
        "status": fire.status.name(),
        "reason": fire.reason.as_ref().map(|reason| reason.name()),
        "explanation": fire.reason.as_ref().map(|reason| reason.explanation()),
        "settled_at": settled.map(|settled| settled.at.to_string()),
        "lateness_ms": fire.lateness().map(|lateness| lateness.0),
        "execution_id": settled.and_then(|settled| settled.execution).map(|id| id.to_string()),
        "log_index": settled.map(|settled| settled.log_index),
        "seq": settled.map(|settled| settled.sequence),
    });
    if let Some(timer) = &fire.timer {
        rendered["timer_key"] = json!(timer.key);
    }
    if let Some(host) = &fire.lent_to {
        rendered["lent_to"] = json!(host);
    }
    if let Some(at) = fire.handled_at {
        rendered["handled_at"] = json!(at.to_string());
    }
    if let Some(steps) = fire.hosts.as_ref().filter(|steps| !steps.is_empty()) {
        rendered["hosts"] = steps.iter().map(hosts_json).collect();
    }
    rendered
}

fn hosts_json(step: &StepHosts) -> Value {
    let host = |host: &HostException| {
        json!({
            "host": &*host.host,
            "status": host.outcome.name(),
            "ran": host.has_run,
            "is_discrepancy": host.outcome.is_discrepancy(),
            "explanation": host.explanation,
            "execution_id": host.execution.map(|id| id.to_string()),
        })
    };
    json!({
        "step": &*step.step,
        "total": step.total,
        "ran": step.ran,
        "succeeded": step.succeeded,
        "exceptions": step.exceptions.iter().map(host).collect::<Value>(),
    })
}

/// Renders the count of each status.
#[must_use]
pub fn totals_json(totals: &Totals) -> Value {
    let counts = FireStatus::ALL.map(|status| (status.name().to_owned(), totals.count(status).into()));
    Value::Object(Map::from_iter(counts))
}
