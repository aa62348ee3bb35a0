//! Responses for tests. Each function takes the fields that a test cares about and adds the required ones.

use serde::de::DeserializeOwned;
use serde_json::{Value, json};

const AT: &str = "2026-03-01T00:00:00.000Z";

/// Deserializes a complete response.
#[track_caller]
pub fn read<T: DeserializeOwned>(json: Value) -> T {
    serde_json::from_str(&json.to_string()).expect("a valid response")
}

#[track_caller]
fn merged<T: DeserializeOwned>(mut required: Value, fields: Value) -> T {
    for (name, value) in fields.as_object().expect("an object") {
        required[name] = value.clone();
    }
    read(required)
}

/// A task with these fields, and defaults for the others.
pub fn task<T: DeserializeOwned>(fields: Value) -> T {
    let required = json!({
        "id": "t1", "tenant": "acme", "owner": "ada", "version": 1, "name": "nightly", "description": "",
        "kind": "generic", "state": "active", "trigger": { "type": "manual" },
        "action": { "type": "builtin", "operation": "noop" }, "inputs": {}, "timeout": "5m",
        "retry": { "max_attempts": 1 }, "misfire": { "policy": "skip" }, "overlap": "skip",
        "delivery": "at_least_once", "priority": 5, "resources": {}, "calendars": [], "labels": {},
        "failures_in_a_row": 0, "created_at": AT, "updated_at": AT,
    });
    merged(required, fields)
}

/// An execution with these fields, and defaults for the others.
pub fn execution<T: DeserializeOwned>(fields: Value) -> T {
    let required = json!({
        "id": "e1", "task_id": "t1", "run_id": "e1", "task_version": 1, "tenant": "acme", "trigger": "schedule",
        "status": "failed", "scheduled_at": AT, "attempt": 1, "attempts": [], "log_index": 9, "correlation_id": "c",
        "is_workflow": false,
    });
    merged(required, fields)
}

/// A cluster status. Its `nodes` are completed too.
pub fn cluster<T: DeserializeOwned>(mut fields: Value) -> T {
    for node in fields["nodes"].as_array_mut().expect("nodes") {
        let required = json!({
            "role": "follower", "voter": true, "answers": true, "api": "h:1", "peer": "h:2", "running": 0,
            "drained": false,
        });
        *node = merged(required, node.take());
    }
    merged(json!({ "process": 1, "term": 1, "majority": true, "version": "0.2.0", "warnings": [] }), fields)
}
