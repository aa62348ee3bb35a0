//! Workflows: their two forms, the order of their steps, and what is refused.

use escapement_domain::workflows::{Axis, When};

use super::*;

fn workflow(steps: Value) -> Value {
    let mut task = json!({ "name": "release", "trigger": { "type": "event", "name": "push" },
                           "parameters": { "hosts": { "type": "array", "default": [] } } });
    task["steps"] = steps;
    task
}

fn long_form(mut task: Value) -> Value {
    let steps = task.as_object_mut().and_then(|fields| fields.remove("steps"));
    task["action"] = json!({ "type": "workflow", "steps": steps });
    task
}

/// A step with these fields that does nothing, unless they have an action or an approval.
fn step(mut fields: Value) -> Value {
    if fields.get("action").or(fields.get("approval")).is_none() {
        fields["action"] = json!({ "type": "builtin", "operation": "noop" });
    }
    fields
}

/// Asserts that both forms of a workflow are refused at `pointer` below their steps.
#[track_caller]
fn both_refused(task: Value, pointer: &str, detail: &str) {
    refused(&task, &format!("/steps{pointer}"), detail);
    refused(&long_form(task), &format!("/action/steps{pointer}"), detail);
}

/// Asserts that the step `b` is refused. The workflow also has `a`, and `other`, which nothing needs.
#[track_caller]
fn step_refused(fields: Value, pointer: &str, detail: &str) {
    let steps = json!({ "a": step(json!({})), "other": step(json!({})), "b": step(fields) });
    both_refused(workflow(steps), &format!("/b{pointer}"), detail);
}

fn every_field() -> Value {
    workflow(json!({
        "plan": step(json!({})),
        "execute": { "needs": ["plan"], "when": "always", "if": { "/steps/plan/result/go": { "b": 1, "a": null } },
            "matrix": { "env": ["dev", { "b": 1, "a": 2 }], "shard": "{{ steps.plan.result.a/b }}", "host": "{{parameters.hosts}}" },
            "max_parallel": 2, "timeout": "90s", "resources": { "staging": 2 },
            "retry": { "max_attempts": 5, "max_losses": 2, "retry_on": { "timeout": true } },
            "action": { "type": "queue", "queue": "q", "payload": "{{matrix.env}} {{steps.plan.status}}" } },
        "approve": { "needs": ["execute"], "approval": { "role": "operator", "not_requester": true, "expires": "1d",
            "parameters": { "wave": { "type": "integer", "default": 1 } } } },
        "anyone": { "needs": ["approve", "plan"], "approval": {} },
    }))
}

#[test]
fn an_error_points_to_its_step_in_steps_or_in_finally() {
    let wrong = json!({ "action": { "type": "queue", "queue": "q", "payload": "{{parameters.missing}}" } });
    for group in ["steps", "finally"] {
        let mut task = workflow(json!({ "a": step(json!({})) }));
        task["finally"] = json!({ "z": step(json!({})) });
        task[group]["b"] = wrong.clone();
        refused(&task, &format!("/{group}/b/action/payload"), "missing");
    }
}

#[test]
fn both_forms_have_the_same_definition_and_every_field_is_kept() {
    let definition = accepted(&every_field());
    assert_eq!(accepted(&long_form(every_field())), definition);
    let step = &definition.action.steps()[1];
    assert_eq!(
        (step.when, step.max_parallel, step.timeout),
        (When::Always, Some(2), Some(Span::seconds(90)))
    );
    assert_eq!((step.retry.map(|retry| retry.max_attempts), step.max_losses), (Some(5), Some(2)));
    assert!(step.retry_on.as_ref().is_some_and(|on| on.timeout));
    assert_eq!(step.matrix["shard"], Axis::From("/steps/plan/result/a~1b".into()));
    assert_eq!((step.resources["staging"], step.condition.len()), (2, 1));

    let response = definition_json(&definition);
    assert!(response["action"]["type"] == "workflow" && response.get("steps").is_none());
    assert_eq!(accepted(&response), definition);
    let exported = Value::from(minimal_fields(&response, &defaults()));
    assert_eq!(exported["steps"]["anyone"], every_field()["steps"]["anyone"]);
    assert_eq!(accepted(&exported), definition);
}

#[test]
fn split_is_exported_and_is_refused_where_shards_cannot_work() {
    let action = json!({ "type": "process", "program": "/bin/echo", "args": ["--shard={{matrix.shard}}"] });
    let mut task = workflow(json!({ "b": { "split": 4, "max_parallel": 2, "action": action } }));
    let definition = accepted(&task);
    let exported = Value::from(minimal_fields(&definition_json(&definition), &defaults()));
    assert_eq!(exported["steps"], task["steps"]);
    refused(&json!({ "name": "n", "split": 2, "action": action }), "/split", "a field of a step");
    task["workspace"] = true.into();
    both_refused(task, "/b/split", "`workspace: own`");

    step_refused(json!({ "split": 2 }), "/split", "requires a script");
    for (mut fields, detail) in [
        (json!({ "split": 0 }), "256"),
        (json!({ "split": 2, "matrix": { "shard": [1] } }), "adds the axis"),
        (json!({ "split": 2, "hosts": { "names": ["a"], "run": "each" } }), "on each host"),
        (json!({ "split": 256, "matrix": { "n": Vec::from_iter(0..40) } }), "more than 10000"),
    ] {
        fields["action"] = action.clone();
        step_refused(fields, "/split", detail);
    }
}

#[test]
fn the_order_of_steps_depends_only_on_their_needs_and_names() {
    let names = |steps: &str| {
        let text = format!(r#"{{"name":"n","trigger":{{"type":"manual"}},"steps":{{{steps}}}}}"#);
        let context = ValidationContext {
            own_name: None,
            format: escapement_base::codec::VERSION,
            now: NOW,
            purpose: Purpose::Create,
            programs: &ProgramsOffered::Any,
            tenant: "acme",
            rules: &ProcessRules::default(),
            manages_cluster: false,
            audits: false,
        };
        let task = check(json::parse(text.as_bytes()).expect("JSON"), "", &context, &TaskNames::new())
            .expect("valid");
        task.definition.action.steps().iter().map(|step| step.name.clone()).collect::<Vec<_>>()
    };
    let mut steps =
        [r#""a":{"needs":["z"],"approval":{}}"#, r#""z":{"approval":{}}"#, r#""m":{"approval":{}}"#];
    for _ in 0..3 {
        assert_eq!(names(&steps.join(",")), ["m", "z", "a"]);
        steps.rotate_left(1);
    }
}

#[test]
fn an_invalid_graph_is_refused() {
    let needs = |name: &str| step(json!({ "needs": [name] }));
    let cycle = json!({ "a": needs("b"), "b": needs("c"), "c": needs("b") });
    both_refused(workflow(cycle), "/b/needs", "cycle: b needs c needs b");
    step_refused(json!({ "needs": ["b"] }), "/needs", "cycle: b needs b");
    step_refused(json!({ "needs": ["a", "othre"] }), "/needs/1", "did you mean `other`?");
    step_refused(json!({ "needs": ["a", "a"] }), "/needs/1", "listed twice");
    both_refused(workflow(json!({})), "", "at least one step");
    both_refused(workflow(json!({ "../a": step(json!({})) })), "/..~1a", "ASCII letters");
    let chain = |count: usize| -> Value {
        let link = |at: usize| {
            (format!("s{at}"), if at == 0 { step(json!({})) } else { needs(&format!("s{}", at - 1)) })
        };
        (0..count).map(link).collect()
    };
    assert_eq!(accepted(&workflow(chain(256))).action.steps()[255].name, "s255");
    both_refused(workflow(chain(257)), "", "at most 256 steps");
}

#[test]
fn fields_that_could_have_no_effect_are_refused() {
    step_refused(json!({ "when": "failed" }), "/when", "would never run");
    step_refused(json!({ "max_parallel": 2 }), "/max_parallel", "only allowed with `matrix`");
    step_refused(json!({ "need": ["a"] }), "/need", "did you mean `needs`?");
    step_refused(json!({ "action": null }), "/action", "`approval`, `call` or `wait`");
    step_refused(json!({ "approval": {}, "action": task()["action"] }), "/approval", "either");
    step_refused(
        json!({ "action": { "type": "workflow", "steps": {} } }),
        "/action/type",
        "cannot be a workflow",
    );
    let of_actions = json!({ "matrix": { "a": [1] }, "retry": {}, "timeout": "1m", "resources": { "p": 1 } });
    for (name, value) in of_actions.as_object().expect("an object") {
        step_refused(json!({ "approval": {}, name: value }), &format!("/{name}"), "an approval cannot have");
    }
    let mut task = every_field();
    task["inputs"] = json!({ "/a": "/event/name" });
    refused(&task, "/inputs", "`parameters` with `from`");
    refused(&with("/steps", json!({ "a": step(json!({})) })), "/steps", "replaces `action`");
}

#[test]
fn a_step_refers_only_to_ancestors_parameters_and_its_own_axes() {
    for (pointer, value, detail) in [
        ("/steps/other/status", "failed", "does not end before this one"),
        ("/steps/b/result", "", "does not end before this one"),
        ("/steps/nobody/result", "", "not a step"),
        ("/steps/a/reslut", "", "expected `/steps/NAME/status`"),
        ("/steps/a/status", "succeded", "did you mean `succeeded`?"),
        ("/parameters/host", "", "did you mean `hosts`?"),
        ("/matrix/env", "", "once for the whole step"),
        ("/event/ref", "", "/event/payload"),
        ("/tasks/build/status", "", "trigger of type `after`"),
        ("", "", "begins with"),
    ] {
        let place = format!("/if/{}", json::escaped(pointer));
        step_refused(json!({ "needs": ["a"], "if": { pointer: value } }), &place, detail);
    }
    for (axis, detail) in [
        (json!("{{steps.other.result}}"), "does not end before this one"),
        (json!("{{steps.a.status}}"), "a step's result"),
        (json!("{{parameters.none}}"), "not a parameter"),
        (json!("{{secrets.list}}"), "expected a list"),
        (json!("x {{steps.a.result}}"), "expected a list"),
        (json!([]), "at least one value"),
    ] {
        step_refused(json!({ "needs": ["a"], "matrix": { "x": axis } }), "/matrix/x", detail);
    }
    for reference in ["{{steps.other.result}}", "{{parameters.none}}", "{{matrix.y}}"] {
        let action = json!({ "type": "queue", "queue": "q", "payload": reference });
        let fields = json!({ "needs": ["a"], "matrix": { "x": [1] }, "action": action });
        step_refused(fields, "/action/payload", reference);
    }
}

#[test]
fn a_step_must_fit_the_limits_and_the_rest_of_its_task() {
    let list = |length: u32| (0..length).collect::<Vec<_>>();
    accepted(&workflow(json!({ "a": step(json!({ "matrix": { "x": list(100), "y": list(100) } })) })));
    step_refused(json!({ "matrix": { "x": list(101), "y": list(100) } }), "/matrix", "more than 10000 items");
    step_refused(json!({ "matrix": { "x": [1] }, "max_parallel": 1_001 }), "/max_parallel", "1 to 1000");
    let call = json!({ "type": "http", "url": "https://a.example/", "completion": "callback", "heartbeat_timeout": "2m" });
    step_refused(json!({ "timeout": "1m", "action": call }), "/action/heartbeat_timeout", "which is 1m");
    let mut task = every_field();
    task["resources"] = json!({ "staging": 1 });
    both_refused(task, "/execute/resources/staging", "the workflow holds `staging`");
}

#[test]
fn the_parameters_of_an_approval_are_checked_like_those_of_the_task_and_have_other_names() {
    let task = |condition: &str| {
        let parameters =
            json!({ "target": { "enum": ["staging", "production"] }, "note": { "type": "string" } });
        let condition = condition.replace('$', "steps.gate.result.parameters.");
        json!({ "name": "release", "steps": [{ "name": "gate", "approval": { "parameters": parameters } },
                                             { "name": "deploy", "script": "true", "if": condition }] })
    };
    for (condition, reason) in [
        ("$target == 'prod'", "not in its `enum`"),
        ("$target.startsWith('live')", "never true"),
        ("$note == 1", "has the type string"),
        ("$note", "only a boolean"),
    ] {
        refused(&task(condition), "/steps/1/if", reason);
    }
    accepted(&task("!has($target)"));

    let mut valid = task("$target == 'production'");
    accepted(&valid);
    valid["parameters"] = json!({ "target": { "default": "staging" } });
    refused(&valid, "/steps/0/approval/parameters/target", "rename");
}
