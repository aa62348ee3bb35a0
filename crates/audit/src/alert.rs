//! Alert rule events as readable JSON.

use escapement_domain::monitoring::alert::{AlertEvent, AlertFinding};
use serde_json::{Value, json};

pub(crate) fn alert_data(event: &AlertEvent) -> Value {
    match event {
        AlertEvent::Put { name, version, rule, .. } => {
            let rule: Value = serde_json::from_str(rule).unwrap_or_default();
            json!({ "alert": name, "version": version, "rule": rule })
        }
        AlertEvent::Deleted { name, .. } => json!({ "alert": name }),
        AlertEvent::Raised { name, finding, .. } | AlertEvent::Settled { name, finding, .. } => {
            let AlertFinding { about, reason } = finding;
            let (task, execution) =
                about.map(|(task, execution)| (task.to_string(), execution.to_string())).unzip();
            json!({ "alert": name, "reason": reason, "task_id": task, "execution_id": execution })
        }
    }
}
