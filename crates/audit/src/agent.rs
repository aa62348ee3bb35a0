//! Events of agents and join tokens as readable JSON. The digests of keys and tokens are never included.

use escapement_domain::agent::{AgentEvent, AgentReport};
use serde_json::{Value, json};

use super::event::offered;

pub(crate) fn agent_data(event: &AgentEvent) -> Value {
    match event {
        AgentEvent::TokenCreated { id, token } => json!({
            "join_token": id,
            "labels": token.labels,
            "expires_at": token.expires_at.to_string(),
            "uses": token.uses,
        }),
        AgentEvent::TokenRevoked { id } => json!({ "join_token": id }),
        AgentEvent::Joined { name, token, labels, report, .. } => {
            with_report(json!({ "agent": name, "join_token": token, "labels": labels }), report)
        }
        AgentEvent::Reported { name, report } => with_report(json!({ "agent": name }), report),
        AgentEvent::Labelled { name, labels } => json!({ "agent": name, "labels": labels }),
        AgentEvent::Drained { name, .. }
        | AgentEvent::Revoked { name }
        | AgentEvent::Connection { name, .. } => {
            json!({ "agent": name })
        }
        AgentEvent::OutputStored { task, execution, token, name, node } => json!({
            "task_id": task.to_string(),
            "execution_id": execution.to_string(),
            "fencing_token": token,
            "agent": name,
            "node": node.0,
        }),
        AgentEvent::Contact { task, execution, token, name, .. } => json!({
            "task_id": task.to_string(),
            "execution_id": execution.to_string(),
            "fencing_token": token,
            "agent": name,
        }),
    }
}

fn with_report(mut data: Value, report: &AgentReport) -> Value {
    data["slots"] = json!(report.slots);
    data["offers"] = offered(&report.offers);
    data["facts"] = json!(report.facts);
    data
}
