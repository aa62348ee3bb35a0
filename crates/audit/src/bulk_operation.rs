//! The events of bulk operations as JSON.

use escapement_domain::executions::bulk_operation::BulkEvent;
use escapement_domain::executions::filter::ExecutionFilter;
use serde_json::{Value, json};

/// The conditions of a filter, named like the API's query parameters. Only the dashboard sets `blocked`.
#[must_use]
pub fn filter_data(filter: &ExecutionFilter) -> Value {
    let mut data = json!({
        "task_id": filter.task.map(|task| task.to_string()),
        "status": Value::from_iter(filter.statuses.iter().map(|status| status.name())),
        "from": filter.from.map(|at| at.to_string()),
        "to": filter.to.map(|at| at.to_string()),
        "param": Value::from_iter(filter.parameters.iter().map(|(name, value)| format!("{name}={value}"))),
        "error": filter.error,
        "cause": filter.cause.map(|cause| cause.to_string()),
    });
    if let Some(is_blocked) = filter.is_blocked {
        data["blocked"] = is_blocked.into();
    }
    data
}

pub(crate) fn bulk_data(event: &BulkEvent) -> Value {
    match event {
        BulkEvent::Started(operation) => {
            let mut data = json!({
                "operation_id": operation.id.to_string(),
                "action": operation.action.name(),
                "filter": filter_data(&operation.filter),
                "total": operation.total,
            });
            if let Some(correction) = &operation.correction {
                data["correction"] = super::definition::sealed_text(correction);
            }
            data
        }
        BulkEvent::Advanced { id, outcome, .. } => {
            let mut refused = Vec::new();
            for (execution, refusal) in &outcome.refused {
                refused.push(json!({ "execution_id": execution.to_string(), "reason": refusal.to_string() }));
            }
            json!({ "operation_id": id.to_string(), "done": outcome.done.len(), "refused": refused })
        }
        BulkEvent::Ended { id, reason } => json!({ "operation_id": id.to_string(), "stop_reason": reason }),
    }
}
