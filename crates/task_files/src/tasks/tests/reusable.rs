//! `uses` and `with`, and the other fields that reusable steps need: `path`, `base_url`, files and secret parameters.

use escapement_base::codec;

use super::compiler::{definition, pointers};
use super::*;

fn using(uses: Value, with: Value) -> Value {
    json!({ "name": "a", "parameters": { "day": { "type": "string" } }, "uses": uses, "with": with })
}

fn own_step() -> Value {
    let inputs =
        json!({ "text": { "type": "string", "minLength": 2 }, "to": { "type": "array", "default": [] } });
    json!({ "file": "./say.yaml", "inputs": inputs, "script": r#"echo "$INPUT_TEXT""# })
}

/// The task as it is exported, which must mean the same.
#[track_caller]
fn exported(task: &Value) -> Value {
    let definition = accepted(task);
    let format = if crate::tasks::built_in_step::is_built_in(&definition.action) { 26 } else { 25 };
    assert_eq!(codec::encode(&definition)[0], format, "{task}");
    assert_eq!(accepted(&definition_json(&definition)), definition);

    let short = Value::from(minimal_fields(&definition_json(&definition), &defaults()));
    assert_eq!(accepted(&short), definition, "{short}");
    short
}

#[test]
fn inputs_become_variables_and_never_part_of_the_script() {
    let definition =
        accepted(&using(own_step(), json!({ "text": "$(id) {{parameters.day}}", "to": ["ann", 7] })));

    let variables = json!({ "INPUT_TEXT": "$(id) {{parameters.day}}", "INPUT_TO": "0 1", "INPUT_TO__0": "ann", "INPUT_TO__1": "7" });
    assert_eq!(json!(definition.action.env()), variables);
    assert_eq!(definition.action.script().expect("a script").text, r#"echo "$INPUT_TEXT""#);
}

#[test]
fn an_export_has_uses_and_with_and_the_script_only_of_an_own_step() {
    let with = json!({ "url": "sqlite:a", "query": "select :day", "parameters": { "day": "{{parameters.day}}" }, "transaction": false });
    let standard = exported(&using(json!("sql"), with.clone()));
    let action = standard.get("action").unwrap_or(&standard);
    assert_eq!([&action["uses"], &action["with"], &action["script"]], [&json!("sql"), &with, &Value::Null]);

    let own = exported(&using(own_step(), json!({ "text": "hello" })));
    let action = own.get("action").unwrap_or(&own);
    assert_eq!([&action["uses"], &action["script"]], ["./say.yaml", r#"echo "$INPUT_TEXT""#]);
}

#[test]
fn the_directory_of_the_step_ssh_is_on_the_other_host_unless_the_task_keeps_an_earlier_copy() {
    let step = json!({ "uses": "ssh", "with": { "host": "a", "script": "pwd" } });
    let mut task = json!({ "name": "a", "directory": "/srv", "steps": { "b": step } });
    let directories = |task: &Value| {
        let action = definition_json(&accepted(task))["action"]["steps"]["b"]["action"].take();
        json!([action["directory"], action["env"]["INPUT_DIRECTORY"], action["kill_grace"]])
    };
    assert_eq!(directories(&task), json!([null, "/srv", "40s"]));
    exported(&task);

    task["steps"]["b"]["script"] = "echo earlier".into();
    assert_eq!(directories(&task), json!(["/srv", null, null]));
}

#[test]
fn what_would_not_reach_the_other_host_is_refused() {
    let command = |text: &str| using(json!("ssh"), json!({ "host": "a", "command": text }));
    accepted(&command("backup $HOME; echo done"));
    refused(&command("backup ${PARAM_DAY}"), "/with/command", "does not get `$PARAM_DAY`");
    refused(&command("backup {{secrets.key}}"), "/with/command", "on a command line");

    let mut task = command("backup");
    task["directory"] = "/srv".into();
    refused(&task, "/with/command", "home directory");

    let mut task = using(json!("ssh"), json!({ "host": "a", "script": "true" }));
    task["kill_grace"] = "30s".into();
    refused(&task, "/kill_grace", "at least 35s");
}

#[test]
fn a_command_that_may_still_run_is_not_retried() {
    let step = json!({ "uses": "ssh", "with": { "host": "a", "command": "backup" } });
    let mut task = json!({ "name": "a", "retry": { "max_attempts": 2 }, "steps": { "b": step } });
    refused(&task, "/steps/b/with/command", "could run beside it");
    task["delivery"] = "at_most_once".into();
    refused(&task, "/steps/b/with/command", "could run beside it");
    task["retry"]["retry_on"] = json!({ "exit_codes": [255] });
    refused(&task, "/steps/b/with/command", "could run beside it");
    task["retry"]["retry_on"] = json!({ "exit_codes": [75] });
    accepted(&task);

    task = json!({ "name": "a", "retry": { "max_attempts": 2 }, "steps": { "b": step } });
    task["steps"]["b"]["retry"] = json!({ "max_attempts": 1 });
    exported(&task);
}

#[test]
fn a_standard_step_takes_no_interpreter() {
    let mut task = using(json!("ssh"), json!({ "host": "a", "script": "print(1)" }));
    task["interpreter"] = "python3".into();
    refused(&task, "/interpreter", "#!/usr/bin/env python3");
}

#[test]
fn a_wrong_input_is_refused_at_its_place() {
    refused(&using(own_step(), json!({})), "/with/text", "is required");
    refused(&using(own_step(), json!({ "txet": "hi" })), "/with/txet", "`text`");
    refused(&using(own_step(), json!({ "text": "a" })), "/with/text", "2");
    refused(&using(own_step(), json!({ "text": "{{parameters.month}}" })), "/with/text", "month");
    refused(&using(json!("sqll"), json!({})), "/uses", "`sql`");
    refused(&using(json!("./say.yaml"), json!({})), "/uses", "only the command line");

    let injection = json!({ "url": "sqlite:a", "query": "select {{parameters.day}}" });
    refused(&using(json!("sql"), injection), "/with/query", "decides what runs");
    let diversion = json!({ "url": "postgres://a:{{secrets.db}}@{{parameters.day}}/b", "query": "select 1" });
    refused(&using(json!("sql"), diversion), "/with/url", "who gets a credential");
}

#[test]
fn a_copy_of_another_version_is_kept_and_reported() {
    let mut task = using(json!("sql"), json!({ "url": "sqlite:a", "query": "select 1" }));
    let current = accepted(&task);
    task["script"] = json!("echo older");
    let older = accepted(&task);

    assert_eq!(older.action.script().expect("a script").text, "echo older");
    assert_eq!(crate::tasks::reusable::outdated_warnings(&older).count(), 1);
    assert_eq!(new_step_versions(&older, &current).len(), 1);
    assert_eq!(new_step_versions(&current, &current).len(), 0);
    exported(&task);
}

#[test]
fn no_standard_step_has_a_warning() {
    for (name, with) in [
        ("copy", json!({ "from": "/a", "to": "b" })),
        ("mail", json!({ "server": "smtp://a", "from": "a@b", "to": "c@d", "subject": "s" })),
        ("python", json!({})),
        ("sql", json!({ "url": "sqlite:a", "query": "select 1" })),
        ("ssh", json!({ "host": "a", "script": "true" })),
    ] {
        let task = json!({ "name": "a", "workspace": true, "uses": name, "with": with });
        let warnings = named_warnings(&accepted(&task), None);
        assert!(warnings.is_empty(), "{name}: {warnings:?}");
        exported(&task);
    }
}

#[test]
fn a_relative_path_needs_a_workspace() {
    let mut task =
        json!({ "name": "a", "path": [".venv/bin"], "steps": [{ "name": "b", "script": "true" }] });
    refused(&task, "/path", "workspace");
    task["workspace"] = json!(true);
    exported(&task);
}

#[test]
fn with_a_path_the_node_must_allow_bash_in_place_of_the_interpreter() {
    let steps = json!([{ "name": "b", "script": "print(1)", "interpreter": "python3" }]);
    let task = json!({ "name": "a", "path": "/opt/bin", "steps": steps });
    let allowing =
        |program: &str| checked(&task, Purpose::Create, &ProgramsOffered::Listed([program.into()].into()));

    assert!(allowing("/usr/bin/bash").is_ok());
    assert_eq!(allowing("/usr/bin/python3").expect_err("refused")[0].pointer, "/steps/0/script");
}

#[test]
fn a_value_chooses_the_server_of_credentials_only_from_an_enum() {
    let call = |schema: Value, headers: Value| {
        let action = json!({ "type": "http", "base_url": "{{parameters.server}}", "url": "/jobs", "headers": headers });
        json!({ "name": "a", "parameters": { "server": schema }, "action": action })
    };
    let credentials = json!({ "Authorization": "{{secrets.key}}" });
    exported(&call(json!({ "type": "string" }), json!({})));
    exported(&call(json!({ "enum": ["https://a.example"] }), credentials.clone()));

    let diverted =
        checked(&call(json!({ "type": "string" }), credentials), Purpose::Create, &ProgramsOffered::Any);
    assert!(diverted.expect_err("refused")[0].detail.contains("`enum`"));
    check_field("/action/url", json!("{{secrets.server}}/jobs"), "base_url");
}

#[test]
fn a_secret_parameter_stands_only_where_a_secret_can() {
    let task = |field: &str, value: Value| {
        let parameters =
            json!({ "password": { "type": "string", "secret": true }, "orders": { "type": "file" } });
        json!({ "name": "a", "parameters": parameters, "script": "true", field: value })
    };
    exported(&task("env", json!({ "A": "{{parameters.password}}", "B": "{{parameters.orders}}" })));
    refused(&task("title", json!("{{parameters.password}}")), "/title", "is secret");

    let mut with_default = task("priority", json!(5));
    with_default["parameters"]["password"]["default"] = json!("hunter2");
    refused(&with_default, "/parameters/password", "`default`");
}

#[test]
fn a_file_can_come_only_from_an_artifact_of_a_predecessor() {
    const BEFORE: &str = "01900000-0000-7000-8000-000000000000";
    let task = |kind: &str, source: &str| {
        let orders = json!({ "type": kind, "from": format!("/tasks/{BEFORE}/{source}") });
        let trigger = json!({ "type": "after", "tasks": [BEFORE] });
        json!({ "name": "a", "trigger": trigger, "parameters": { "orders": orders }, "script": "true" })
    };
    exported(&task("file", "artifacts/dist/orders.csv"));
    refused(&task("file", "result/path"), "/parameters/orders", "artifacts/PATH");
    refused(&task("string", "artifacts/orders.csv"), "/parameters/orders/type", "`type: file`");
    for source in ["artifacts", "artifacts/../orders.csv"] {
        refused(&task("file", source), "/parameters/orders/from", "one file");
    }
}

#[test]
fn the_options_of_a_checkout_survive_an_export() {
    let workspace =
        json!({ "git": "git@a.example:b", "ssh_key": "{{secrets.key}}", "lfs": true, "submodules": true });
    assert_eq!(
        exported(&json!({ "name": "a", "workspace": workspace, "script": "true" }))["workspace"],
        workspace
    );
}

#[test]
fn a_file_that_its_predecessor_never_keeps_is_refused() {
    let keeping = json!({ "script": "true", "artifacts": ["*.json", "dist"] });
    let flow = definition(&json!({ "name": "p", "steps": { "fetch": keeping } }));
    let plain = definition(&json!({ "name": "p", "script": "true", "artifacts": ["*.json"] }));
    for (predecessor, path, is_kept) in [
        (&flow, "fetch/a.json", true),
        (&flow, "fetch/3/dist/a", true),
        (&flow, "a.json", false),
        (&flow, "fech/a.json", false),
        (&flow, "fetch/a.csv", false),
        (&plain, "a.json", true),
        (&plain, "fetch/a.json", false),
    ] {
        let file = json!({ "type": "file", "from": format!("/tasks/other/artifacts/{path}") });
        let trigger = json!({ "type": "after", "tasks": ["other"] });
        let task = definition(
            &json!({ "name": "s", "trigger": trigger, "parameters": { "f": file }, "script": "true" }),
        );
        assert_eq!(
            errors_among_others(&task, &|_| None, &|_| Some(predecessor.clone())).is_empty(),
            is_kept,
            "{path}"
        );
    }
}

#[test]
fn a_task_gives_exactly_one_input_of_a_choice() {
    for (query, file, errors) in
        [("", "", 1), ("select 1", "a.sql", 1), ("select 1", "", 0), ("", "a.sql", 0)]
    {
        let task = using(json!("sql"), json!({ "url": "sqlite:a", "query": query, "file": file }));
        assert_eq!(pointers(&task), vec!["/with"; errors], "{task}");
    }
    assert_eq!(pointers(&using(json!("sql"), json!({ "url": "sqlite:a" }))), ["/with"]);
    for (query, file, errors) in [("", "", 0), ("select 1", "", 0), ("select 1", "a.sql", 1)] {
        let with = json!({ "url": "sqlite:a", "load": "{{parameters.day}}.csv", "table": "a", "query": query, "file": file });
        assert_eq!(pointers(&using(json!("sql"), with)), vec!["/with"; errors]);
    }

    let mut step = own_step();
    step["one_of"] = json!(["to", "text"]);
    assert_eq!(pointers(&using(step, json!({ "text": "hello" }))), ["/uses/one_of/1"]);
}

#[test]
fn the_secrets_that_artifacts_may_contain_are_exported_and_need_format_26() {
    let names = json!(["kubeconfig", "parameters.password", "id_token"]);
    for mut task in [
        json!({ "script": "true", "artifacts": ["a"] }),
        json!({ "script": "true", "artifacts": ["a"], "image": "docker.io/library/alpine:3.20", "hosts": {} }),
        json!({ "action": { "type": "http", "url": "https://a.example/", "completion": "callback" } }),
    ] {
        task["name"] = json!("a");
        let owner = if task["action"].is_object() { "/action" } else { "" };
        task.pointer_mut(owner).expect("it exists")["secrets_in_artifacts"] = names.clone();
        let definition = accepted(&task);
        assert_eq!(json!(definition.action.secrets_in_artifacts()), names);
        assert_eq!(codec::encode(&definition)[0], 26);
        assert_eq!(accepted(&minimal_fields(&definition_json(&definition), &defaults()).into()), definition);
    }

    let reference = json!({ "name": "a", "script": "true", "secrets_in_artifacts": ["{{secrets.a}}"] });
    refused(&reference, "/secrets_in_artifacts/0", "without braces");
}

#[test]
fn the_credentials_that_a_step_declares_stay_with_its_copy() {
    let mut step = own_step();
    step["inputs"]["text"]["credential"] = json!(true);
    let definition = accepted(&using(step.clone(), json!({ "text": "hello" })));
    assert_eq!(json!(definition.action.setup().credentials), json!(["text"]));
    assert_eq!(accepted(&definition_json(&definition)), definition);

    let mut short = Value::from(minimal_fields(&definition_json(&definition), &defaults()));
    assert_eq!(accepted(&short), definition);
    short["credentials"] = json!(["txet"]);
    refused(&short, "/credentials/0", "no input `txet`");

    step["inputs"]["text"]["credential"] = json!("yes");
    refused(&using(step, json!({ "text": "hello" })), "/uses/inputs/text/credential", "`true`");
    refused(&json!({ "name": "a", "script": "true", "credentials": ["a"] }), "/credentials", "`uses`");
}

#[test]
fn the_domain_knows_the_credentials_of_each_standard_step() {
    for step in standard_steps() {
        let inputs = step.document["inputs"].as_object().expect("inputs");
        let declared = Vec::from_iter(inputs.keys().filter(|name| inputs[*name]["credential"] == true));
        assert_eq!(
            declared,
            escapement_domain::tasks::texts::standard_credentials(step.name),
            "{}",
            step.name
        );
    }
}
