//! Lists of steps, joins, expressions, `exclude`, and conditions that cannot be meant.

use super::*;

fn workflow(steps: Value) -> Value {
    let parameters = json!({
        "target": { "type": "string", "enum": ["staging", "production"], "default": "staging" },
        "dry": { "type": "boolean", "default": false },
    });
    json!({ "name": "release", "overlap": "queue_all", "trigger": { "type": "event", "name": "push" }, "parameters": parameters, "steps": steps })
}

fn warned(steps: Value) -> Vec<String> {
    warnings(&accepted(&workflow(steps)), "acme", &ProcessRules::default())
}

#[test]
fn a_list_is_a_chain_of_joins_that_reads_back() {
    let task = workflow(json!([
        { "name": "z", "script": "ls", "allow_failure": true, "matrix": { "n": [1, 2] }, "exclude": [{ "n": 2 }] },
        { "name": "approve", "if": "parameters.target == 'production'", "approval": {} },
        { "name": "migrate", "script": "ls" },
        { "name": "deploy", "script": "ls", "reboots": true, "hosts": { "names": ["web-1"] } },
        { "name": "undo", "when": "failed", "script": "ls" },
    ]));
    let definition = accepted(&task);
    let response = definition_json(&definition);
    let steps = &response["action"]["steps"];
    assert_eq!(
        (&steps["migrate"]["needs"], &steps["migrate"]["when"]),
        (&json!(["approve"]), &json!("none_failed"))
    );
    assert_eq!(steps["undo"]["needs"], json!(["migrate", "deploy"]));

    let exported = Value::from(minimal_fields(&response, &defaults()));
    assert_eq!(exported["steps"]["approve"]["if"], task["steps"][1]["if"]);
    assert_eq!([response, exported].map(|it| accepted(&it)), [definition.clone(), definition]);
    assert_eq!(warned(task["steps"].clone()), [""; 0]);
}

#[test]
fn a_mistake_in_a_list_is_refused_at_its_index() {
    for (fields, pointer, detail) in [
        (json!({ "name": null }), "/name", "each step of a list"),
        (json!({ "name": "a" }), "", "already the name"),
        (json!({ "needs": "a" }), "/needs", "as a map"),
        (json!({ "reboots": true }), "/reboots", "requires `hosts`"),
        (json!({ "reboots": true, "script": null, "approval": {} }), "/reboots", "requires a script"),
        (json!({ "if": "parameters.targte == 'a'" }), "/if", "did you mean `target`"),
        (json!({ "if": "steps.b.result == 1" }), "/if", "does not end before"),
        (json!({ "if": "steps.a.status == 'success'" }), "/if", "allowed: succeeded"),
        (json!({ "env": { "A": "{{matrix.n}}" } }), "/env/A", "`matrix`"),
        (json!({ "exclude": [{ "n": 1 }] }), "/exclude", "only allowed with `matrix`"),
        (json!({ "matrix": { "n": [1, 2] }, "exclude": [{ "n": "1" }] }), "/exclude/0/n", "has no value"),
        (json!({ "matrix": { "n": [1] }, "exclude": [{ "n": 1 }] }), "/exclude", "every combination"),
        (
            json!({ "script": null, "approval": {}, "allow_failure": true }),
            "/allow_failure",
            "an approval cannot",
        ),
        (
            json!({ "script": null, "approval": {}, "if": "event.payload.to == 'a'" }),
            "/if",
            "validated values",
        ),
    ] {
        let mut second = json!({ "name": "b", "script": "ls" });
        second.as_object_mut().unwrap().extend(fields.as_object().unwrap().clone());
        refused(
            &workflow(json!([{ "name": "a", "script": "ls" }, second])),
            &format!("/steps/1{pointer}"),
            detail,
        );
    }
}

#[test]
fn a_crashed_check_cannot_waive_an_approval() {
    let with_condition = |text: &str| {
        workflow(
            json!([{ "name": "a", "script": "ls", "allow_failure": true }, { "name": "b", "approval": {}, "if": text }]),
        )
    };
    refused(&with_condition("has(steps.a.result.risky)"), "/steps/1/if", "may fail without a result");
    accepted(&with_condition("steps.a.status != 'succeeded' || has(steps.a.result.risky)"));
}

#[test]
fn what_can_never_hold_or_run_is_refused() {
    let when = |condition: Value| json!({ "script": "ls", "if": condition });
    let target = |value: &str| when(json!({ "/parameters/target": value }));
    let after = |needs: Value| json!({ "script": "ls", "needs": needs });
    let fallback = json!({ "script": "ls", "needs": "a", "when": "failed" });
    let approval = |condition: Value| json!({ "approval": {}, "if": condition });
    for (steps, expected) in [
        (json!({ "a": when(json!({ "/parameters/dry": "true" })) }), "without quotes"),
        (json!({ "a": when(json!({ "/parameters/target": ["staging"] })) }), " in ["),
        (json!({ "a": when(json!("parameters.target == 'prod'")) }), "not in its `enum`"),
        (json!({ "a": { "script": "ls", "matrix": { "exclude": [1] } } }), "beside `matrix`"),
        (
            json!({ "a": target("staging"), "b": target("production"), "c": after(json!(["a", "b"])) }),
            "none_failed",
        ),
        (json!({ "a": { "script": "ls" }, "b": fallback, "c": after(json!(["a", "b"])) }), "none_failed"),
        (
            json!({ "a": approval(json!({ "/parameters/dry": false })), "b": after(json!("a")) }),
            "as an expression",
        ),
        (
            json!({ "a": when(json!("parameters.dry == true")), "b": when(json!("parameters.dry != true")), "c": after(json!(["a", "b"])) }),
            "none_failed",
        ),
        (json!({ "a": approval(json!("!parameters.dry")), "b": after(json!("a")) }), "`b` is skipped too"),
    ] {
        let found = checked(&workflow(steps), Purpose::Create, &ProgramsOffered::Any).expect_err(expected);
        assert!(found.len() == 1 && found[0].detail.contains(expected), "{expected}: {found:?}");
    }

    let mut skipped_too = after(json!("a"));
    skipped_too["if"] = "!parameters.dry".into();
    accepted(&workflow(json!({ "a": approval(json!("!parameters.dry")), "b": skipped_too })));
    accepted(&workflow(json!({ "a": when(json!("parameters.target > 'q'")) })));
}

#[test]
fn a_condition_that_no_choice_of_parameters_meets_is_refused() {
    let gate = |condition: &str| workflow(json!({ "a": { "approval": {}, "if": condition } }));
    for condition in [
        "parameters.target.startsWith('Prod')",
        "parameters.target == 'staging' && parameters.target == 'production'",
        "parameters.dry && parameters.target > 'z'",
    ] {
        refused(&gate(condition), "/steps/a/if", "never true");
    }

    accepted(&gate("!parameters.dry && parameters.target.startsWith('prod')"));
    accepted(&gate("parameters.target.startsWith('Prod') || parameters.dry"));
}
