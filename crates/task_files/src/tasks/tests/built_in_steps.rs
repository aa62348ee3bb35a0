//! The steps that a host runs itself.

use escapement_base::codec;
use escapement_security::masking::masked_values;

use super::*;

fn query(parameters: Value) -> Value {
    let with = json!({ "url": "sqlite:a", "query": "select 1", "parameters": parameters });
    json!({ "name": "a", "uses": "sql", "with": with })
}

#[test]
fn values_keep_their_types_in_a_response_and_in_an_export() {
    let task = query(json!({
        "years": 18, "zip": "18", "none": null, "flag": true, "empty": "",
        "id": 9_007_199_254_740_993_001_u64, "price": { "number": "120.50" },
    }));
    let definition = accepted(&task);
    let env = definition.action.env().expect("variables");
    let typed = ["flag", "id", "none", "price", "years"].map(|key| format!("INPUT_PARAMETERS__{key}"));
    assert_eq!(env["ESCAPEMENT_JSON_INPUTS"], typed.join(" "));
    assert_eq!(typed.map(|it| env[&it].clone()), ["true", "9007199254740993001", "null", "120.50", "18"]);

    // An older agent refuses this format.
    assert_eq!(codec::encode(&definition)[0], 26);
    assert_eq!(accepted(&definition_json(&definition)), definition);
    let mut exported = minimal_fields(&definition_json(&definition), &defaults());
    exported.remove("trigger");
    assert_eq!(Value::from(exported), task);

    refused(&query(json!({ "a": { "number": "+49" } })), "/with/parameters/a", "into quotes");
}

#[test]
fn inputs_among_the_variables_are_checked_too() {
    let mut response = definition_json(&accepted(&query(json!({}))));
    response["parameters"] = json!({ "day": { "type": "string" } });
    response["action"]["env"]["INPUT_QUERY"] = "select {{parameters.day}}".into();
    refused(&response, "/action/with/query", "decides what runs");
}

#[test]
fn what_a_built_in_step_cannot_have_is_refused() {
    for (field, value, pointer, detail) in [
        ("image", json!("postgres"), "/uses", "set `image` only on"),
        ("interpreter", json!("python3"), "/interpreter", "takes no `interpreter`"),
        ("kill_grace", json!("1s"), "/kill_grace", "at least 5s"),
    ] {
        let mut task = query(json!({}));
        task[field] = value;
        refused(&task, pointer, detail);
    }

    let step = json!({ "uses": "sql", "with": query(json!({}))["with"] });
    let mut task = json!({ "name": "a", "image": "postgres", "steps": { "b": step } });
    refused(&task, "/steps/b/uses", "runs on the host itself");
    task["steps"]["b"]["script"] = "echo the copy of an earlier release".into();
    accepted(&task);
}

#[test]
fn a_node_must_allow_bash_or_escapement() {
    let allowing = |program: &str| {
        checked(&query(json!({})), Purpose::Create, &ProgramsOffered::Listed([program.into()].into()))
    };
    assert!(allowing("/usr/bin/bash").is_ok() && allowing("/usr/bin/escapement").is_ok());
    assert_eq!(allowing("/usr/bin/psql").expect_err("refused")[0].pointer, "/uses");
}

#[test]
fn a_password_is_masked_even_if_it_looks_like_a_switch() {
    let mut task = query(json!({}));
    task["with"]["password"] = "none".into();
    let masked = masked_values(&mut accepted(&task).action);
    assert_eq!(masked, [("literal.INPUT_PASSWORD".to_owned(), "none".to_owned())]);
}

#[test]
fn a_file_that_would_be_discarded_is_refused() {
    for (uses, input, with) in [
        ("copy", "to", json!({ "from": "/a", "to": "a.csv" })),
        ("sql", "csv", json!({ "url": "sqlite:/a", "query": "select 1", "csv": "{{run.date}}.csv" })),
    ] {
        let task = json!({ "name": "a", "uses": uses, "with": with });
        refused(&task, &format!("/with/{input}"), "would be removed");
        for (field, value) in
            [("workspace", json!(true)), ("directory", json!("/srv")), ("artifacts", json!(["*"]))]
        {
            let mut task = task.clone();
            task[field] = value;
            accepted(&task);
        }
    }
    accepted(
        &json!({ "name": "a", "uses": "copy", "with": { "from": "/a", "to": "a", "to_server": "s3://b" } }),
    );
}

#[test]
fn a_literal_mistake_is_refused_when_the_task_is_saved() {
    for (input, value) in [
        ("to", "s3://shop/a.csv"),
        ("to", "deploy@files:in/a.csv"),
        ("to", "~/in/"),
        ("to", "/in/*.bak"),
        ("from", "files:a.csv"),
        ("to_server", "s3://shop/prefix?region=a"),
        ("from_server", "ftp://files"),
    ] {
        let mut task =
            json!({ "name": "a", "workspace": true, "uses": "copy", "with": { "from": "/a", "to": "/b" } });
        task["with"][input] = value.into();
        refused(&task, &format!("/with/{input}"), "expected");
    }

    let mut task = query(json!({}));
    task["with"]["load"] = "/a.csv".into();
    refused(&task, "/with/load", "needs `table`");
    task = query(json!({}));
    task["with"]["csv"] = "/a.csv".into();
    task["with"]["json"] = "/a.json".into();
    refused(&task, "/with/csv", "excludes `json`");
}
