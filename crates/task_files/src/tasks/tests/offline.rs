//! Validation of `offline`, and its round trip through an export.

use super::*;

/// A task with `offline`, and one field replaced.
fn offline(field: &str, value: Value) -> Value {
    let mut task = with("/hosts", json!({ "names": ["db-1"] }));
    task["offline"] = "1d".into();
    task[field] = value;
    task
}

#[test]
fn offline_survives_a_response_and_an_export() {
    for (span, expected) in [("1m", Span::minutes(1)), ("31d", Span::hours(31 * 24))] {
        let definition = accepted(&offline("offline", span.into()));
        assert_eq!(definition.offline, Some(expected));
        let response = definition_json(&definition);
        assert_eq!(accepted(&response), definition);
        assert_eq!(accepted(&Value::from(minimal_fields(&response, &defaults()))), definition);
    }
    assert!(!minimal_fields(&definition_json(&accepted(&task())), &defaults()).contains_key("offline"));
}

#[test]
fn offline_needs_a_schedule_and_one_action_on_one_agent() {
    for (field, value, detail) in [
        ("offline", json!("59s"), "1m"),
        ("offline", json!("32d"), "31d"),
        ("trigger", json!({ "type": "manual" }), "a trigger of type"),
        ("hosts", Value::Null, "exactly one agent"),
        ("hosts", json!({ "match": { "role": "db" } }), "exactly one agent"),
        ("hosts", json!({ "names": ["a", "b"] }), "exactly one agent"),
        ("hosts", json!({ "names": ["node-1"] }), "not a node"),
        ("hosts", json!({ "names": ["a"], "run": "each" }), "`hosts.run: one`"),
        (
            "action",
            json!({ "type": "workflow", "steps": { "a": { "action": task()["action"] } } }),
            "no steps",
        ),
    ] {
        refused(&offline(field, value), "/offline", detail);
    }
    accepted(&offline("trigger", json!({ "type": "interval", "every": "1h" })));
}

#[test]
fn offline_is_refused_with_fields_that_need_the_cluster() {
    for (field, value) in [
        ("parameters", json!({ "database": { "type": "string", "default": "shop" } })),
        ("resources", json!({ "staging": 1 })),
        ("max_concurrent", json!(2)),
        ("circuit_breaker", json!({})),
        ("deadline", json!("2h")),
        ("max_runs", json!(3)),
        ("execution_timeout", json!("1h")),
        ("overlap", json!("queue_one")),
    ] {
        refused(&offline(field, value), &format!("/{field}"), "`offline`");
    }
    refused(&offline("retry", json!({})), "/retry/max_attempts", "`offline`");
    accepted(&offline("retry", json!({ "max_attempts": 1 })));
    accepted(&offline("overlap", json!("allow")));
}

#[test]
fn a_task_with_offline_cannot_be_a_monitor() {
    let mut monitor =
        offline("action", json!({ "type": "queue", "queue": escapement_domain::monitoring::monitor::QUEUE }));
    monitor["queue_timeout"] = "10m".into();
    let errors = checked(&monitor, Purpose::Create, &ProgramsOffered::Any).expect_err("refused");
    assert!(errors.iter().any(|error| error.pointer == "/offline"), "{errors:?}");
}
