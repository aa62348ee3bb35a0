//! The steps of workflows: who may save and lease them, and the pages of a matrix.

use super::*;

fn workflow(steps: Value) -> Value {
    with(json!({ "name": "flow", "trigger": manual() }), json!({ "steps": steps }))
}

fn report(parameters: Value) -> Value {
    json!({ "action": with(json!({ "type": "builtin", "operation": "report" }), json!({ "parameters": parameters })) })
}

#[track_caller]
fn assert_refused(api: &Client, task: &Value, pointer: &str) {
    let refused = api.post("/api/scheduled-tasks", task).expect(422);
    assert_eq!(refused["errors"][0]["pointer"], pointer, "{refused}");
    let refused = api.post("/api/scheduled-tasks/apply", &json!({ "tasks": [task] })).expect(422);
    assert_eq!(refused["errors"][0]["pointer"], format!("/tasks/0{pointer}"), "{refused}");
}

#[test]
fn the_service_refuses_a_step_at_the_place_where_it_was_written() {
    let admin = Client::start();
    let editor = admin.key("editor", "editor", json!({}));
    let secret = json!({ "value": "some-value", "allow": qa() }).to_string();
    admin.send("PUT", "/api/secrets/token", Some(&secret)).expect(201);
    let signed = json!({ "type": "http", "url": "https://a.example/", "headers": { "Authorization": "{{secrets.token}}" } });
    let backup =
        json!({ "type": "builtin", "operation": "backup", "parameters": { "directory": "/backups" } });
    for (step, pointer) in [
        (json!({ "action": signed }), "/action/headers/Authorization"),
        (report(json!({ "notification": "qa" })), "/action/parameters/notification"),
        (report(json!({ "compliance": true })), "/action/parameters/compliance"),
        (json!({ "action": backup }), "/action/operation"),
        (json!({ "approval": { "role": "opertor" } }), "/approval/role"),
        (with(report(json!({})), json!({ "resources": { "nowhere": 1 } })), "/resources/nowhere"),
    ] {
        assert_refused(&editor, &workflow(json!({ "a": step })), &format!("/steps/a{pointer}"));
        let long = json!({ "name": "flow", "trigger": manual(), "action": { "type": "workflow", "steps": { "a": step } } });
        assert_refused(&editor, &long, &format!("/action/steps/a{pointer}"));
    }
}

#[test]
fn a_key_for_one_queue_works_only_on_the_steps_in_that_queue() {
    let admin = Client::start();
    let worker = admin.key("worker", "operator", json!({ "queues": ["a"] }));
    let step = |queue: &str| json!({ "action": { "type": "queue", "queue": queue } });
    let whole = run(&admin, &admin.create_id(&workflow(json!({ "a": step("a"), "b": step("b") }))));
    let request = json!({ "worker": "w" });
    let (own, other) = (lease(&worker, "a", &request).remove(0), lease(&admin, "b", &request).remove(0));
    let report = |leased: &Value| json!({ "lease_token": leased["lease_token"], "outcome": "succeeded" });
    worker.post(&path(&other, "complete"), &report(&other)).expect(404);
    succeed(&worker, &own);
    succeed(&admin, &other);
    assert_status(&admin, &whole, "succeeded");
    // A report is repeated if its response was lost.
    let repeated = |api: &Client, leased: &Value| api.post(&path(leased, "complete"), &report(leased)).status;
    assert_eq!((repeated(&worker, &own), repeated(&worker, &other)), (repeated(&admin, &own), 404));
}

fn nothing() -> Value {
    json!({ "type": "builtin", "operation": "noop" })
}

#[track_caller]
fn step(run: &Value, name: &str) -> Value {
    let mut steps = run["steps"].as_array().expect("a list").iter();
    steps.find(|step| step["name"] == name).unwrap_or_else(|| panic!("{name} in {run}")).clone()
}

#[test]
fn the_items_of_a_matrix_are_paged_in_order() {
    let api = Client::start();
    let steps = json!({ "test": { "matrix": { "n": (0..250).collect::<Vec<u32>>() }, "action": nothing() } });
    let id = run(&api, &api.create_id(&workflow(steps)));
    api.work(TICK_MS);
    let matrix = step(&api.get(&format!("/api/runs/{id}")), "test")["matrix"].clone();
    assert_eq!((&matrix["total"], items(&matrix).len()), (&json!(250), 100));
    assert_status(&api, &id, "succeeded");
    let path = format!("/api/runs/{id}/steps/test/items");
    let rest = api.get(&format!("{path}?limit=1000&cursor={}", text(&matrix, "next_cursor")));
    let values: Vec<Value> = items(&rest).iter().map(|item| item["matrix"]["n"].clone()).collect();
    assert_eq!((values, &rest["next_cursor"]), ((100..250).map(Value::from).collect(), &Value::Null));
    api.send("GET", &format!("/api/runs/{id}/steps/other/items"), None).expect(404);
}
