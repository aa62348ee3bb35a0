//! Parameters, their references, and the values of a manual start.

use super::*;

fn dump(changes: &Value) -> Result<Definition, Vec<ValidationError>> {
    let mut task = task();
    task["parameters"] = json!({
        "database": { "type": "string", "enum": ["shop", "crm"], "default": "shop" },
        "due": { "type": "string", "from": "/scheduled_at" },
    });
    for (name, value) in changes.as_object().expect("fields") {
        task[name] = value.clone();
    }
    if changes.get("steps").is_some() {
        task.as_object_mut().expect("a task").remove("action");
    }
    checked(&task, Purpose::Create, &ProgramsOffered::Unknown).map(|task| task.definition)
}

fn listed(errors: &[ValidationError]) -> String {
    errors.iter().map(|error| format!("{}: {}", error.pointer, error.detail)).collect::<Vec<_>>().join("\n")
}

fn call(url: &str, headers: &Value) -> Value {
    json!({ "action": { "type": "http", "url": url, "headers": headers } })
}

#[test]
fn parameters_are_returned_as_they_were_written() {
    let written = json!({ "a": { "default": null }, "b": { "type": "string", "from": "/scheduled_at" } });
    let definition = dump(&json!({ "parameters": written })).expect("valid");
    let document = serde_json::to_value(TaskDefinition::of(definition, Phase::Active)).expect("JSON");
    assert_eq!(document["parameters"], written);
}

#[test]
fn an_invalid_parameter_is_refused() {
    for (parameter, expected) in [
        (json!("string"), "/parameters/a: expected a JSON Schema"),
        (json!({ "type": "string" }), "/parameters/a: this task starts by itself"),
        (json!({ "minimum": 1, "default": 0 }), "/parameters/a/default: must be at least 1"),
        (json!({ "tpye": "string", "default": "" }), "/parameters/a/tpye: unknown keyword"),
        (json!({ "from": "/event/payload/a" }), "/parameters/a/from: the cause has no"),
        (
            json!({ "type": "integer", "from": "/scheduled_at" }),
            "/parameters/a/type: `/scheduled_at` is a string",
        ),
    ] {
        let found = listed(&dump(&json!({ "parameters": { "a": parameter } })).expect_err(expected));
        assert!(found.starts_with(expected), "{found}");
    }
}

#[test]
fn an_invalid_reference_is_refused() {
    let header = |text: &str| call("https://h/", &json!({ "A": text }));
    let step = |needs: Value, text: &str| json!({ "needs": needs, "action": header(text)["action"] });
    let secret = json!({ "A": "{{secrets.key}}" });
    for (changes, expected) in [
        (header("{{parameters.databse}}"), "did you mean `database`?"),
        (header("{{parameters.database | upper}}"), "without spaces or filters"),
        (header("{{matrix.env}}"), "only a step with a `matrix`"),
        (header("{{secrets.{{parameters.database}}}}"), "cannot choose a secret"),
        (header("{{id_token:{{parameters.database}}}}"), "cannot choose a secret"),
        (
            call("https://{{parameters.database}}.example/", &secret),
            "/action/url: a value cannot choose the host",
        ),
        (call("https://example{{parameters.database}}", &secret), "cannot choose the host"),
        (call("https://h{{parameters.database}}#@h/", &secret), "cannot choose the host"),
        (
            call("https://{{parameters.due}}/", &json!({ "Authorization": "Bearer 1" })),
            "cannot choose the host",
        ),
        (
            json!({ "action": { "type": "process", "program": "/srv/{{parameters.due}}" } }),
            "/action/program: ",
        ),
        (json!({ "action": { "type": "process", "shell": "dump {{parameters.due}}" } }), "pass it in `env`"),
        (
            json!({ "steps": { "a": step(json!([]), ""), "b": step(json!([]), "{{steps.a.result}}") } }),
            "/steps/b/action/headers/A: ",
        ),
    ] {
        let found = listed(&dump(&changes).expect_err(expected));
        assert!(found.contains(expected), "{found}");
    }
    for changes in [
        call("https://{{parameters.database}}.example/", &json!({})),
        call("https://u:{{parameters.due}}@h/{{parameters.database}}", &secret),
        json!({ "parameters": {}, "action": { "type": "process", "shell": "echo {{!parameters.text}}" } }),
        json!({ "steps": { "a": step(json!([]), ""), "b": step(json!(["a"]), "{{steps.a.result.x}}") } }),
    ] {
        dump(&changes).expect("valid");
    }
}

#[test]
fn the_values_of_a_manual_start_are_validated() {
    let declared =
        json!({ "n": { "type": "integer" }, "tags": { "items": { "type": "string" }, "default": [] } });
    let definition =
        dump(&json!({ "trigger": { "type": "manual" }, "parameters": declared })).expect("valid");
    let run = |parameters, body: &str| {
        let start = ManualStart::single(parameters, json::parse(body.as_bytes()).ok());
        start.map(|start| start.jobs[0].parameters.as_ref()?.text().map(str::to_owned))
    };
    assert_eq!(run(&definition.parameters, r#"{"parameters":{"n": 2}}"#), Ok(Some(r#"{"n":2}"#.into())));
    let long = json!({ "parameters": { "n": 1, "tags": ["x".repeat(70_000)] } }).to_string();
    for (body, expected) in [
        ("", "/parameters/n: a value is required"),
        (r#"{"parameters":{"n":1,"tags":[7]}}"#, "/parameters/tags/0: expected string"),
        (r#"{"parameters":{"n":1,"tag":[]}}"#, "/parameters/tag: unknown parameter"),
        (r#"{"n":1}"#, "/n: "),
        (&long, "/parameters: the values may have at most"),
    ] {
        let found = listed(&run(&definition.parameters, body).expect_err(expected));
        assert!(found.starts_with(expected), "{found}");
    }
    let none = std::collections::BTreeMap::new();
    for body in ["", "null", "{}", r#"{"parameters":{}}"#] {
        assert_eq!(run(&none, body), Ok(None), "{body}");
    }
}

#[test]
fn text_is_typed_by_the_schema() {
    for (schema, text, expected) in [
        (json!({ "type": "string", "default": "x" }), "1.10", r#""1.10""#),
        (json!({ "type": "integer", "minimum": 9 }), "7", "7"),
        (json!({ "type": "integer" }), "seven", r#""seven""#),
        (json!({ "type": "array" }), "[1, 2]", "[1,2]"),
        (json!({ "enum": ["1", 2] }), "1", r#""1""#),
        (json!({ "enum": ["1", 2] }), "2", "2"),
        (json!({ "minimum": 1 }), "0", "0"),
        (json!({ "default": "a" }), "2", r#""2""#),
    ] {
        assert_eq!(typed_value(&schema, text), expected, "{schema}");
    }
}

#[test]
fn a_previous_result_needs_a_default_a_step_and_runs_that_do_not_overlap() {
    let mut task = with("/parameters", json!({ "since": { "from": "/previous/result/last" } }));
    refused(&task, "/parameters/since", "`default`");
    task["parameters"]["since"]["default"] = 0.into();
    assert_eq!(escapement_base::codec::encode(&accepted(&task))[0], 24);

    for (field, value, pointer) in [
        ("overlap", json!("allow"), "/overlap"),
        ("trigger", json!({ "type": "timer" }), "/trigger"),
        (
            "action",
            json!({ "type": "workflow", "steps": { "load": { "action": task["action"] } } }),
            "/parameters/since/from",
        ),
    ] {
        let mut task = task.clone();
        task[field] = value;
        refused(&task, pointer, "/previous/result");
    }
}
