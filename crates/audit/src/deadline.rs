//! Events of deadlines as readable JSON.

use escapement_domain::monitoring::deadline::DeadlineEvent;
use serde_json::{Value, json};

pub(crate) fn deadline_data(event: &DeadlineEvent) -> Value {
    match event {
        DeadlineEvent::Planned { task, scheduled_at, due, .. } => json!({
            "task_id": task.to_string(),
            "scheduled_at": scheduled_at.to_string(),
            "deadline": due.to_string(),
        }),
        DeadlineEvent::Overdue { task, scheduled_at, due, progress, prediction, .. } => json!({
            "task_id": task.to_string(),
            "execution_id": event.execution().map(|execution| execution.to_string()),
            "scheduled_at": scheduled_at.to_string(),
            "deadline": due.to_string(),
            "status": progress.status(),
            "predicted": prediction.is_some(),
            "usual_duration": prediction.map(|prediction| prediction.usual.to_string()),
            "expected_end": prediction.map(|prediction| prediction.ends_at.to_string()),
            "explanation": event.overdue().map(|(reason, _)| reason),
        }),
    }
}
