//! Approvals that ask for parameters.

use super::*;

fn release() -> Value {
    let parameters = json!({ "version": { "type": "string", "pattern": "^[0-9.]+$" },
                             "replicas": { "type": "integer", "default": 2 } });
    let step = |name: &str| {
        json!({ "name": name, "if": "steps.gate.result.parameters.replicas > 1", "retry": 1,
                "action": { "type": "builtin", "operation": "noop" } })
    };
    json!({ "name": "release", "parameters": { "region": { "default": "eu" } },
            "steps": [{ "name": "gate", "approval": { "parameters": parameters } }, step("migrate"), step("deploy")] })
}

fn step(api: &Client, run: &str, position: usize) -> Value {
    api.get(&format!("/api/runs/{run}"))["steps"][position].take()
}

fn decide(api: &Client, run: &str, verb: &str, values: Value) -> Reply {
    let id = text(&step(api, run, 0), "execution_id");
    api.post(&format!("/api/executions/{id}/{verb}"), &json!({ "parameters": values }))
}

#[test]
fn only_valid_values_grant_an_approval_and_later_steps_read_them() {
    let api = Client::start();
    let id = run(&api, &api.create_id(&release()));
    assert_eq!(api.list("/api/approvals")[0]["asks_for"], release()["steps"][0]["approval"]["parameters"]);

    for (verb, values, pointer) in [
        ("approve", Value::Null, "/parameters/version"),
        ("approve", json!({ "version": "x" }), "/parameters/version"),
        ("approve", json!({ "version": "1", "replica": 3 }), "/parameters/replica"),
        ("approve", json!({ "version": "1".repeat(9_000) }), "/parameters"),
        ("reject", json!({ "version": "1" }), "/parameters"),
    ] {
        assert_eq!(decide(&api, &id, verb, values).expect(422)["errors"][0]["pointer"], pointer);
    }

    let values = json!({ "version": "1.10", "replicas": 2 });
    for _ in 0..2 {
        assert_eq!(
            decide(&api, &id, "approve", json!({ "version": "1.10" })).expect(200)["parameters"],
            values
        );
    }
    decide(&api, &id, "approve", json!({ "version": "2" })).expect(409);
    assert_eq!(step(&api, &id, 1)["status"], "running");
    let granted = event_log(&api).into_iter().find(|event| event["type"] == "ApprovalGranted");
    assert_eq!(granted.expect("an event")["data"]["parameters"], values);
}

#[test]
fn a_retry_keeps_the_values_and_never_mixes_them_with_new_ones() {
    let api = Client::start();
    let id = run(&api, &api.create_id(&release()));
    let execution = |position| text(&step(&api, &id, position), "execution_id");
    let retry = |body: Value| api.post(&format!("/api/runs/{id}/retry"), &body);
    decide(&api, &id, "approve", json!({ "version": "1" })).expect(200);
    api.node().succeed(execution(1).parse().expect("an id"));
    api.fail(&execution(2));

    retry(json!({})).expect(202);
    assert_eq!(step(&api, &id, 2)["status"], "running");
    api.fail(&execution(2));

    assert!(retry(json!({ "parameters": { "region": "us" } })).text.contains("--from gate"));
    retry(json!({ "parameters": { "region": "us" }, "from": "gate" })).expect(202);
    decide(&api, &id, "approve", json!({ "version": "2", "replicas": 1 })).expect(200);
    assert_eq!(step(&api, &id, 1)["status"], "skipped");
}

#[test]
fn saving_refuses_what_an_approver_cannot_give_and_what_no_result_has() {
    let api = Client::start();
    let refusal = |task: &Value| {
        let reply = api.post("/api/scheduled-tasks", task);
        reply.expect(422);
        reply.text
    };
    for (schema, reason) in [
        (json!({ "type": "string", "secret": true }), "cannot ask for a secret"),
        (json!({ "type": "file" }), "cannot ask for a file"),
        (json!({ "from": "/scheduled_at" }), "has no `from`"),
        (json!({ "default": "{{run.date}}" }), "is a constant"),
    ] {
        let mut task = release();
        task["steps"][0]["approval"]["parameters"]["other"] = schema;
        assert!(refusal(&task).contains(reason), "{reason}");
    }
    for (path, reason) in [("parameters.versoin", "no parameter `versoin`"), ("version", "its values are in")]
    {
        let mut task = release();
        task["steps"][1]["action"]["parameters"] =
            json!({ "tag": format!("{{{{steps.gate.result.{path}}}}}") });
        assert!(refusal(&task).contains(reason), "{reason}");
    }
}
