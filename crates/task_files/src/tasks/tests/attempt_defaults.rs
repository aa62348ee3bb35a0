//! The `timeout` and `delivery` that programs and other actions get, and their round trip through an export.

use escapement_domain::workflows::Plan;

use super::*;

const ONCE: (Span, Delivery) = (Span::hours(6), Delivery::AtMostOnce);
const REPEATED: (Span, Delivery) = (Span::hours(6), Delivery::AtLeastOnce);
const OTHER: (Span, Delivery) = (Span::minutes(5), Delivery::AtLeastOnce);

fn mixed() -> Value {
    json!({ "name": "job", "steps": [
        { "name": "pay", "script": "ls" },
        { "name": "call", "action": task()["action"] },
        { "name": "job", "action": { "type": "queue", "queue": "q" } },
        { "name": "retried", "retry": 3, "script": "ls" },
        { "name": "polled", "poll": { "every": "1m", "within": "1h" }, "script": "ls" },
        { "name": "repeatable", "delivery": "at_least_once", "script": "ls" },
    ] })
}

fn rules_of_steps(task: &Value) -> Vec<(Span, Delivery)> {
    Plan::of(&accepted(task)).steps.iter().map(|step| (step.rules.timeout, step.rules.delivery)).collect()
}

fn exported(definition: &Definition) -> Value {
    minimal_fields(&definition_json(definition), &defaults()).into()
}

#[test]
fn a_program_gets_six_hours_and_is_repeated_only_on_request() {
    for (mut task, expected) in [
        (json!({ "script": "ls" }), ONCE),
        (json!({ "script": "ls", "retry": 1 }), ONCE),
        (json!({ "script": "ls", "image": "docker.io/library/alpine:3.20", "hosts": {} }), ONCE),
        (json!({ "action": { "type": "process", "program": "/bin/true" } }), ONCE),
        (json!({ "script": "ls", "retry": 2 }), REPEATED),
        (json!({ "script": "ls", "retry": { "max_attempts": 1, "max_losses": 3 } }), REPEATED),
        (json!({ "script": "ls", "delivery": "at_least_once" }), REPEATED),
        (json!({ "script": "ls", "retry": 2, "delivery": "at_most_once" }), ONCE),
        (json!({ "script": "ls", "timeout": "5m", "delivery": "at_least_once" }), OTHER),
        (json!({ "action": { "type": "queue", "queue": "q" } }), OTHER),
        (task(), OTHER),
    ] {
        task["name"] = "job".into();
        let definition = accepted(&task);
        assert_eq!((definition.timeout, definition.delivery), expected, "{task}");
        assert_eq!(accepted(&definition_json(&definition)), definition);
        assert_eq!(accepted(&exported(&definition)), definition);
    }
}

#[test]
fn each_step_gets_the_defaults_of_its_own_action() {
    assert_eq!(rules_of_steps(&mixed()), [ONCE, OTHER, OTHER, REPEATED, REPEATED, REPEATED]);

    let mut retried = mixed();
    retried["retry"] = 2.into();
    retried["steps"][3]["retry"] = 1.into();
    assert_eq!(rules_of_steps(&retried), [REPEATED, OTHER, OTHER, ONCE, REPEATED, REPEATED]);
}

#[test]
fn an_export_omits_the_defaults_of_steps_and_keeps_every_other_value() {
    let export = exported(&accepted(&mixed()));
    assert!(!export.to_string().contains("timeout") && export["delivery"].is_null(), "{export}");
    assert!(export["steps"]["call"]["delivery"].is_null(), "{export}");

    for timeout in [None, Some("5m"), Some("6h")] {
        for delivery in [None, Some("at_least_once"), Some("at_most_once")] {
            let mut task = mixed();
            task["timeout"] = timeout.into();
            task["delivery"] = delivery.into();
            task["steps"][4]["delivery"] = "at_least_once".into();
            let definition = accepted(&task);
            assert_eq!(accepted(&definition_json(&definition)), definition);
            assert_eq!(accepted(&exported(&definition)), definition, "{timeout:?} {delivery:?}");
        }
    }
}

#[test]
fn only_steps_that_differ_in_delivery_need_the_newest_format() {
    let steps = json!([{ "name": "a", "script": "ls" }, { "name": "b", "approval": {} }, { "name": "c", "wait": "1m" }]);
    let definition = accepted(&json!({ "name": "job", "steps": steps }));
    assert_eq!(definition.delivery, Delivery::AtMostOnce);
    assert!(definition.action.steps().iter().all(|step| step.options.delivery.is_none()));
}

#[test]
fn a_step_without_an_action_has_no_delivery() {
    let steps = json!([{ "name": "a", "approval": {}, "delivery": "at_least_once" }]);
    refused(&json!({ "name": "job", "steps": steps }), "/steps/0/delivery", "a script or an action");
}
