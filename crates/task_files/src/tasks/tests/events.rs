//! Event triggers and inputs.

use escapement_schedule::trigger::Trigger;

use super::*;

fn listening(filter: Value) -> Value {
    with("/trigger", json!({ "type": "event", "name": "build.finished", "filter": filter }))
}

fn with_inputs(inputs: Value) -> Value {
    let mut task = listening(json!({}));
    task["action"]["body"] = json!({ "suite": 7, "cases": ["a"], "deep": { "text": "x" } });
    task["inputs"] = inputs;
    task
}

#[test]
fn a_task_listens_to_a_name_and_to_values_of_the_payload() {
    let definition = accepted(&listening(json!({ "/branch": "main", "/tests/0": { "b": 1.50, "a": null } })));
    let Trigger::Event { name, filter } = definition.trigger else { panic!("an event") };
    let filter: Vec<(&str, &str)> = filter.iter().map(|(pointer, value)| (&**pointer, &**value)).collect();
    assert_eq!(name, "build.finished");
    assert_eq!(filter, [("/branch", "\"main\""), ("/tests/0", r#"{"a":null,"b":1.5}"#)]);
    accepted(&with("/trigger", json!({ "type": "event", "name": "e" })));
}

#[test]
fn a_filter_can_be_an_expression_which_responses_have_beside_it() {
    let text = "event.payload.ref.startsWith('refs/tags/v')";
    let definition = accepted(&listening(json!(text)));
    assert_eq!(definition.trigger, Trigger::Event { name: "build.finished".into(), filter: [].into() });
    assert_eq!(definition.trigger_options[0].filter.as_ref().map(|filter| filter.text()), Some(text));

    let mut returned = definition_json(&definition);
    let expected = json!({ "type": "event", "name": "build.finished", "filter": {}, "expression": text });
    assert_eq!(returned["trigger"], expected);
    assert_eq!(accepted(&returned), definition);
    assert_eq!(minimal_fields(&returned, &defaults())["trigger"], listening(json!(text))["trigger"]);

    returned["trigger"]["filter"] = json!({ "/repository": "shop" });
    assert_eq!(definition_json(&accepted(&returned)), returned);
    assert_eq!(minimal_fields(&returned, &defaults())["trigger"], returned["trigger"]);
    returned["trigger"]["filter"] = json!("true");
    refused(&returned, "/trigger/filter", "join the two with `&&`");
}

#[test]
fn a_filter_reads_only_its_event() {
    refused(&listening(json!("event.payload.ref = 'a'")), "/trigger/filter", "column 19: write `==`");
    refused(&listening(json!("parameters.ref == 'a'")), "/trigger/filter", "a path begins with `event`");
    refused(&listening(json!("event.ref == 'a'")), "/trigger/filter", "`event.ref` has no value");
    refused(&listening(json!({ "expression": "true" })), "/trigger/filter/expression", "a JSON Pointer");
}

#[test]
fn a_pattern_in_a_filter_is_refused_with_its_expression() {
    for (filter, advice) in [
        (json!({ "/ref": "refs/tags/v*" }), "`event.payload.ref.startsWith('refs/tags/v')`"),
        (json!({ "/files/0": "**.csv" }), "`event.payload.files[0].endsWith('.csv')`"),
        (json!("event.payload.ref in ['main', '*fix*']"), "`event.payload.ref.contains('fix')`"),
        (json!({ "/ref": "main", "/scope": "*" }), r"write `\u002a`"),
    ] {
        refused(&listening(filter), "/trigger/filter", advice);
    }
    accepted(&listening(json!(r"event.payload.scope == 'v\u002a' || event.payload.scope.endsWith('*')")));
}

#[test]
fn invalid_filters_are_reported() {
    refused(&listening(json!({ "branch": "main" })), "/trigger/filter/branch", "a JSON Pointer such as");
    refused(&listening(json!({ "/a~2": 1 })), "/trigger/filter/~1a~02", "followed by `0` or `1`");
    refused(&listening(json!(["/a"])), "/trigger/filter", "expected an object");
    let many: Value = (0..17).map(|n| (format!("/{n}"), json!(n))).collect();
    refused(&listening(many), "/trigger/filter", "at most 16 values");
    refused(&listening(json!({ "/a": "x".repeat(1_023) })), "/trigger/filter/~1a", "at most 1024 bytes");
    let long = format!("/{}", "x".repeat(1_024));
    refused(
        &listening(json!({ long.clone(): 1 })),
        &format!("/trigger/filter/~1{}", &long[1..]),
        "at most 1024 bytes",
    );
    let trigger = |trigger: Value| with("/trigger", trigger);
    refused(&trigger(json!({ "type": "event" })), "/trigger/name", "`name` is required");
    refused(&trigger(json!({ "type": "event", "name": " " })), "/trigger/name", "non-blank");
    refused(&trigger(json!({ "type": "event", "name": "x".repeat(257) })), "/trigger/name", "1 to 256 bytes");
    let foreign = trigger(json!({ "type": "event", "name": "e", "every": "1m" }));
    refused(&foreign, "/trigger/every", "not a field of a trigger of type event");
}

#[test]
fn schedule_restrictions_are_rejected_for_an_event_trigger() {
    let mut task = listening(json!({}));
    task["calendars"] = json!(["holidays"]);
    accepted(&task);
    let mut task = listening(json!({}));
    task["jitter"] = json!("10s");
    refused(&task, "/jitter", "leave it out");
    let mut task = listening(json!({}));
    task["calendars"] = json!([]);
    task["jitter"] = json!("0s");
    task["max_runs"] = json!(3);
    task["end_at"] = json!("2026-03-01T13:00:00Z");
    accepted(&task);
}

#[test]
fn inputs_have_a_target_in_the_action_and_a_source_in_the_cause() {
    let inputs = json!({ "/commit": "/event/payload/commit", "/deep/at": "/event/at", "/cases/0": "" });
    assert_eq!(accepted(&with_inputs(inputs)).inputs.len(), 3);
    refused(&with_inputs(json!({ "commit": "/event" })), "/inputs/commit", "a JSON Pointer such as");
    refused(&with_inputs(json!({ "/commit": "event" })), "/inputs/~1commit", "a JSON Pointer such as");
    refused(&with_inputs(json!({ "/commit": 7 })), "/inputs/~1commit", "expected a string");
    refused(
        &with_inputs(json!({ "/cases/1": "/event" })),
        "/inputs/~1cases~11",
        "an existing element of the list",
    );
    refused(
        &with_inputs(json!({ "/deep/text/x": "/event" })),
        "/inputs/~1deep~1text~1x",
        "neither an object nor a list",
    );
    let twice = json!({ "/deep": "/event", "/deep/x": "/event" });
    refused(&with_inputs(twice), "/inputs/~1deep~1x", "it is inside `/deep`");
    let many: Value = (0..65).map(|n| (format!("/{n}"), json!("/event"))).collect();
    refused(&with_inputs(many), "/inputs", "at most 64 inputs");
}

#[test]
fn inputs_require_a_cause_and_a_json_target() {
    check_field("/inputs", json!({ "/a": "/event" }), "with a trigger of type `event` or `after`");
    assert!(accepted(&with("/inputs", json!({}))).inputs.is_empty());
    let mut program = with_inputs(json!({ "/a": "/event" }));
    program["action"] = json!({ "type": "process", "program": "/bin/cat", "stdin": "plain" });
    refused(&program, "/inputs", "its `stdin`, which must then be JSON");
    program["action"]["stdin"] = json!("{\"b\": 1}");
    accepted(&program);
    program["action"] = json!({ "type": "process", "program": "/bin/cat" });
    accepted(&program);
}
