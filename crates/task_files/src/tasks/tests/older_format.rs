//! Tasks for a cluster that writes format 25.

use escapement_base::codec;

use super::*;

fn in_format_25(task: &Value) -> Result<Definition, Vec<ValidationError>> {
    let text = task.to_string();
    let context = ValidationContext {
        own_name: None,
        format: 25,
        now: NOW,
        purpose: Purpose::Create,
        programs: &ProgramsOffered::Any,
        tenant: "acme",
        rules: &ProcessRules::default(),
        manages_cluster: true,
        audits: true,
    };
    let node = json::parse(text.as_bytes()).expect("JSON");
    check(node, "", &context, &TaskNames::new()).map(|checked| checked.definition)
}

/// The definition of a task that format 25 can store, and that an export keeps.
fn stored(task: &Value) -> Definition {
    let definition = in_format_25(task).expect("accepted");
    assert!(codec::encode(&definition)[0] <= 25, "{task}");
    let exported = Value::from(minimal_fields(&definition_json(&definition), &defaults()));
    assert_eq!(in_format_25(&exported).expect("accepted"), definition);
    definition
}

#[test]
fn a_workflow_whose_steps_differ_keeps_the_delivery_of_the_last_release() {
    let steps = json!([{ "name": "a", "script": "ls" }, { "name": "b", "action": task()["action"] }]);
    assert_eq!(stored(&json!({ "name": "job", "steps": steps })).delivery, Delivery::AtLeastOnce);
}

#[test]
fn a_monitor_has_no_run_limit_of_five_minutes() {
    let action = json!({ "type": "queue", "queue": "pings" });
    let monitor = json!({ "name": "job", "action": action, "queue_timeout": "1h", "timeout": "5m" });
    assert!(!stored(&monitor).has_own_run_limit);
}

#[test]
fn sql_and_mail_are_the_scripts_of_the_last_release() {
    for (name, with) in [
        ("sql", json!({ "url": "sqlite:a", "query": "select :a", "parameters": { "a": 1 } })),
        ("mail", json!({ "server": "smtp://a", "from": "a@b.c", "to": ["d@e.f"], "subject": "g" })),
    ] {
        let action =
            &definition_json(&stored(&json!({ "name": "job", "uses": name, "with": with })))["action"];
        assert!(action["script"].as_str().is_some_and(|script| script.contains("$INPUT_")), "{action}");
        assert_eq!(action["interpreter"], json!(["bash", "-eEo", "pipefail"]));
    }
}

#[test]
fn a_field_that_the_format_cannot_store_is_named() {
    let with = json!({ "url": "postgres://a/b", "query": "select 1", "password": "{{secrets.a}}" });
    let steps = json!([{ "name": "a", "script": "ls", "delivery": "at_least_once" }]);
    for (mut task, pointer) in [
        (json!({ "script": "ls", "artifacts": ["a"], "keep_artifacts": "7d" }), "/keep_artifacts"),
        (json!({ "script": "ls", "result": "stdout" }), "/result"),
        (json!({ "uses": "sql", "with": with }), "/uses"),
        (json!({ "steps": steps }), "/steps/0/delivery"),
    ] {
        task["name"] = "job".into();
        let errors = in_format_25(&task).expect_err("refused");
        assert_eq!(Vec::from_iter(errors.iter().map(|error| error.pointer.as_str())), [pointer]);
        assert!(errors[0].detail.contains("needs format 26"), "{errors:?}");
    }
}
