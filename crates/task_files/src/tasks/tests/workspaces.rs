//! A task's `workspace`.

use super::*;

fn with_second_step(workspace: &Value, fields: &Value) -> Value {
    let mut step = json!({ "name": "two", "script": "ls" });
    step.as_object_mut().unwrap().extend(fields.as_object().unwrap().clone());
    json!({
        "name": "job",
        "parameters": { "x": { "type": "string" } },
        "workspace": workspace,
        "steps": [{ "name": "one", "script": "ls" }, step],
    })
}

#[test]
fn a_workspace_is_read_back_from_responses_and_exports() {
    let checkout = json!({ "git": "https://u@h/{{parameters.x}}.git", "ref": "v{{parameters.x}}", "token": "{{secrets.t}}", "depth": 0 });
    for workspace in [json!(true), json!({ "git": "git@h:a/b" }), checkout] {
        for kind in ["shared", "own", "none"] {
            let definition = accepted(&with_second_step(&workspace, &json!({ "workspace": kind })));
            let response = definition_json(&definition);
            let exported = Value::from(minimal_fields(&response, &defaults()));
            assert_eq!(exported["workspace"], workspace);
            assert_eq!([&accepted(&response), &accepted(&exported)], [&definition; 2]);
        }
    }
}

#[test]
fn a_repository_has_a_fixed_host_and_no_credentials_or_options() {
    for (name, value, detail) in [
        ("git", "https://{{parameters.x}}/a", "cannot choose the host"),
        ("git", "https://h{{parameters.x}}", "cannot choose the host"),
        ("git", "{{parameters.x}}", "cannot choose the host"),
        ("git", "https://u:p@h/a", "use `token`"),
        ("git", "https://{{secrets.t}}@h/a", "use `token`"),
        ("git", "ext::sh -c true", "expected a URL"),
        ("git", "--upload-pack=a:b", "expected a URL"),
        ("ref", "--all", "expected a branch"),
        ("ref", "{{parameters.y}}", "no parameter"),
        ("ref", "{{matrix.branch}}", "belongs to the whole run"),
        ("token", "plain", "secrets.NAME"),
    ] {
        let mut workspace = json!({ "git": "https://h/a" });
        workspace[name] = value.into();
        refused(&with_second_step(&workspace, &json!({})), &format!("/workspace/{name}"), detail);
    }
}

#[test]
fn a_step_that_cannot_share_the_directory_is_refused() {
    for (fields, detail) in [
        (json!({ "hosts": {} }), "other `hosts`"),
        (json!({ "hosts": { "run": "each" } }), "each host"),
        (json!({ "hosts": {}, "image": "alpine", "kubernetes": {} }), "Kubernetes Job"),
        (json!({ "name": "workspace" }), "choose another"),
    ] {
        refused(&with_second_step(&json!(true), &fields), "/steps/1", detail);
    }
    refused(
        &with_second_step(&Value::Null, &json!({ "directory": "src" })),
        "/steps/1/directory",
        "absolute",
    );
    refused(
        &with_second_step(&Value::Null, &json!({ "workspace": "own" })),
        "/steps/1/workspace",
        "in a task with",
    );
}

/// A task whose second step has two items and a report, unless `fields` say otherwise.
fn with_items(workspace: &Value, fields: &Value) -> Value {
    let mut step = json!({ "matrix": { "db": ["pg", "my"] }, "junit": "report.xml" });
    step.as_object_mut().unwrap().extend(fields.as_object().unwrap().clone());
    with_second_step(workspace, &step)
}

#[test]
fn parallel_items_cannot_keep_files_from_one_directory() {
    let two_axes = json!({ "db": ["pg", "my"], "os": ["a", "b"] });
    for (fields, detail) in [
        (json!({}), "test reports; give the step `workspace: own`, or set `max_parallel: 1`"),
        (json!({ "junit": null, "artifacts": ["dist"] }), "artifacts; give the step `workspace: own`"),
        (json!({ "max_parallel": 2 }), "`workspace: own`"),
        (json!({ "matrix": two_axes, "directory": "{{matrix.db}}" }), "`workspace: own`"),
        (json!({ "workspace": "own", "directory": "/srv" }), "each axis"),
        (json!({ "workspace": "none", "directory": "/srv/{{matrix.db}}", "split": 2 }), "each axis"),
    ] {
        refused(&with_items(&json!(true), &fields), "/steps/1", detail);
    }
}

#[test]
fn items_that_do_not_meet_in_a_directory_can_keep_files() {
    for fields in [
        json!({ "junit": null }),
        json!({ "workspace": "own", "directory": "src" }),
        json!({ "workspace": "none" }),
        json!({ "max_parallel": 1 }),
        json!({ "exclude": [{ "db": "my" }] }),
        json!({ "matrix": { "db": ["pg", "my"], "os": ["a"] }, "directory": "{{matrix.db}}" }),
        json!({ "workspace": "none", "directory": "/srv/{{matrix.db}}/{{matrix.shard}}", "split": 2 }),
    ] {
        accepted(&with_items(&json!(true), &fields));
    }
}
