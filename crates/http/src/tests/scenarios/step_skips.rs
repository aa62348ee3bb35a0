//! Runs that go on past a failed step: after a correction, and after an operator's skip.

use super::*;

const HOUR_MS: i64 = 3_600_000;

fn work(name: &str) -> Value {
    json!({ "name": name, "action": { "type": "builtin", "operation": "noop" } })
}

fn release(lint: &Value) -> Value {
    json!({ "name": "release", "steps": [work("build"), lint, work("ship")] })
}

fn step(api: &Client, run: &str, name: &str) -> Value {
    let steps = api.get(&format!("/api/runs/{run}"))["steps"].take();
    steps.as_array().into_iter().flatten().find(|step| step["name"] == name).expect("the step").clone()
}

fn pass(api: &Client, run: &str, name: &str) {
    api.node().succeed(text(&step(api, run, name), "execution_id").parse().expect("an id"));
}

fn fail_at(api: &Client, run: &str, name: &str) {
    api.fail(&text(&step(api, run, name), "execution_id"));
    assert_status(api, run, "failed");
}

fn skip(api: &Client, run: &str, name: &str) -> Reply {
    api.post(&format!("/api/runs/{run}/skip"), &json!({ "step": name, "reason": "checked manually" }))
}

#[test]
fn the_steps_after_a_failure_run_once_it_is_allowed() {
    let api = Client::start();
    let task = api.create_id(&release(&work("lint")));
    let id = run(&api, &task);
    pass(&api, &id, "build");
    fail_at(&api, &id, "lint");

    replace(&api, &task, &release(&with(work("lint"), json!({ "allow_failure": true }))));
    api.post(&format!("/api/runs/{id}/retry"), &json!({ "latest": true })).expect(202);
    assert_status(&api, &id, "running");
    pass(&api, &id, "ship");
    assert_eq!(assert_status(&api, &id, "succeeded")["failed_steps"], json!(["lint"]));
}

#[test]
fn a_skip_outlasts_a_retry_and_shows_in_the_run_the_log_and_the_ledger() {
    let api = Client::start();
    let trigger = json!({ "trigger": { "type": "cron", "expression": "0 18 * * *" } });
    let task = api.create_id(&with(release(&work("lint")), trigger));
    api.pass(6 * HOUR_MS);
    let id = text(&executions(&api, &task)[0], "id");
    pass(&api, &id, "build");
    fail_at(&api, &id, "lint");

    skip(&api.user("vera", "acme", Role::Viewer), &id, "lint").expect(403);
    assert_eq!(skip(&api, &id, "lnit").problem(422, "invalid"), ["/step"]);
    skip(&api, &id, "ship").problem(409, "skip_refused");
    skip(&api.user("olga", "acme", Role::Operator), &id, "lint").expect(202);
    fail_at(&api, &id, "ship");
    api.post(&format!("/api/runs/{id}/retry"), &Value::Null).expect(202);
    pass(&api, &id, "ship");

    assert_eq!(assert_status(&api, &id, "succeeded")["skipped_steps"], json!(["lint"]));
    let lint = step(&api, &id, "lint");
    assert_eq!([&lint["status"], &lint["reason"]], ["skipped", "skipped by olga: checked manually"]);
    let event = event_log(&api).into_iter().find(|event| event["type"] == "StepSkipped").expect("recorded");
    assert_eq!([&event["actor"], &event["data"]["reason"]], ["olga", "checked manually"]);
    let entry = api.list(&format!("/api/ledger?task={task}&from=2026-03-01&to=2026-03-01")).remove(0);
    assert_eq!(
        [&entry["verdict"], &entry["reason"]],
        ["done", "step `lint` was skipped by olga: checked manually"]
    );
}

#[test]
fn a_wait_can_be_skipped_but_an_approval_cannot() {
    let api = Client::start();
    let steps = json!([{ "name": "pause", "wait": "1h" }, { "name": "gate", "approval": {} }, work("ship")]);
    let id = run(&api, &api.create_id(&json!({ "name": "release", "steps": steps })));

    skip(&api, &id, "pause").expect(202);
    assert_eq!(step(&api, &id, "pause")["status"], "skipped");
    skip(&api, &id, "gate").problem(409, "skip_refused");
    let gate = text(&step(&api, &id, "gate"), "execution_id");
    api.post(&format!("/api/executions/{gate}/reject"), &json!({})).expect(200);
    skip(&api, &id, "gate").problem(409, "skip_refused");
    assert_status(&api, &id, "failed");
}

#[test]
fn a_parameter_from_a_skipped_step_does_not_get_its_default() {
    let api = Client::start();
    let task = api.create_id(&release(&work("lint")));
    let trigger = json!({ "type": "after", "tasks": ["release"] });
    let from = |step: &str| json!({ "from": format!("/tasks/release/result/{step}/passed"), "default": 0 });
    let parameters = json!({ "parameters": { "built": from("build"), "linted": from("lint") } });
    let report = api.create_id(&with(noop("report", &trigger), parameters));

    let id = run(&api, &task);
    pass(&api, &id, "build");
    fail_at(&api, &id, "lint");
    skip(&api, &id, "lint").expect(202);
    pass(&api, &id, "ship");

    let next = execution(&api, &text(&executions(&api, &report)[0], "id"));
    assert_eq!(next["parameters"], json!({ "built": 7, "linted": { "$skipped": null } }));
}
