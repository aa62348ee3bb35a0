//! Container actions.

use super::*;

fn container(field: &str, value: Value) -> Value {
    let mut action = json!({ "type": "container", "image": "registry.example/tool:1" });
    action[field] = value;
    with("/action", action)
}

#[test]
fn a_container_is_returned_as_it_was_written() {
    let action = json!({
        "type": "container", "image": "tool:1", "entrypoint": ["/bin/sh", "-c"], "command": ["date"],
        "env": { "TOKEN": "{{secrets.token}}" }, "limits": { "memory": 67_108_864 }, "pull": "never",
        "mounts": [{ "source": "/srv", "target": "/data", "read_only": true }],
    });
    let definition = accepted(&with("/action", action.clone()));
    let returned = serde_json::to_value(TaskDefinition::of(definition, Phase::Active)).unwrap();
    assert_eq!(minimal_fields(&returned, &defaults())["action"], action);
}

#[test]
fn text_that_the_engine_would_misread_is_refused() {
    refused(&container("image", json!("--privileged")), "/action/image", "expected an image");
    refused(&container("env", json!({ "A": "1\nB=2" })), "/action/env/A", "line break");
    refused(&container("env", json!({ "#A": "1" })), "/action/env/#A", "its name");
    let mount = |source: &str, target: &str| json!({ "source": source, "target": target });
    for (mounts, pointer, detail) in [
        (json!([mount("/srv,source=/", "/a")]), "0/source", "commas"),
        (json!([mount("srv", "/a")]), "0/source", "absolute"),
        (json!([mount("/srv", "/")]), "0/target", "nothing can be mounted"),
        (json!([mount("/srv", "/a"), mount("/opt", "/a/")]), "1/target", "an earlier mount"),
    ] {
        refused(&container("mounts", mounts), &format!("/action/mounts/{pointer}"), detail);
    }
}

#[test]
fn a_parameter_can_be_an_argument_but_not_a_command() {
    let with_command = |command: Value| {
        let mut task = container("command", command);
        task["parameters"] = json!({ "name": { "type": "string", "default": "a" } });
        task
    };
    accepted(&with_command(json!(["/bin/echo", "{{parameters.name}}"])));
    for (command, index) in
        [(json!(["{{parameters.name}}"]), 0), (json!(["sh", "-c", "{{parameters.name}}"]), 2)]
    {
        refused(&with_command(command), &format!("/action/command/{index}"), "must not become a command");
    }
}

#[test]
fn a_job_needs_hosts_and_cannot_have_what_its_task_decides() {
    let job = |kubernetes: Value| {
        let mut task = container("kubernetes", kubernetes);
        task["hosts"] = json!({ "names": ["prod"] });
        task
    };
    let whole = json!({ "namespace": "batch", "resources": { "limits": { "cpu": 1 } }, "template": { "spec": { "nodeSelector": { "a": "b" } } } });
    let returned =
        serde_json::to_value(TaskDefinition::of(accepted(&job(whole.clone())), Phase::Active)).unwrap();
    assert_eq!(returned["action"]["kubernetes"], whole);
    refused(&container("kubernetes", json!({})), "/action/kubernetes", "requires `hosts`");
    for (spec, pointer, detail) in [
        (json!({ "restartPolicy": "OnFailure" }), "/spec/restartPolicy", "`retry`"),
        (json!({ "containers": [{ "image": "a" }] }), "/spec/containers/0/image", "the action's `image`"),
        (json!({ "hostname": "{{secrets.a}}" }), "", "takes no secrets"),
        (json!({ "hostname": "{{id_token:a}}" }), "", "takes no secrets"),
    ] {
        refused(
            &job(json!({ "template": { "spec": spec } })),
            &format!("/action/kubernetes/template{pointer}"),
            detail,
        );
    }
    let mut keeping = job(json!({}));
    keeping["action"]["artifacts"] = json!(["*.txt"]);
    refused(&keeping, "/action/artifacts", "a Kubernetes Job cannot have");
}
