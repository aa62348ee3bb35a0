//! A task is checked against the tasks, hooks and notifications that it needs, in every way of saving it.

use super::*;

/// The responses to an apply, a bulk creation and a single creation of one task.
fn save_in_every_way(api: &Client, task: &Value) -> [Reply; 3] {
    [
        api.post("/api/scheduled-tasks/apply?dry_run=true", &json!({ "tasks": [task] })),
        api.post("/api/scheduled-tasks/bulk?atomic=true", &json!([task])),
        api.post("/api/scheduled-tasks/", &with(task.clone(), json!({ "name": "other" }))),
    ]
}

#[track_caller]
fn assert_refused(api: &Client, task: &Value, reason: &str) {
    for reply in save_in_every_way(api, task) {
        assert!(reply.status == 422 && reply.text.contains(reason), "{}", reply.text);
    }
}

fn caller(parameters: Value) -> Value {
    json!({ "name": "outer", "steps": { "go": { "call": { "task": "inner", "parameters": parameters } } } })
}

fn gate() -> Value {
    json!({ "name": "inner", "steps": { "gate": { "approval": { "not_requester": true } } } })
}

fn on_push(task: Value) -> Value {
    with(task, json!({ "trigger": { "type": "event", "name": "ci.push" } }))
}

#[test]
fn a_call_must_match_the_parameters_that_its_task_has_after_the_request() {
    let api = Client::start();
    let inner =
        |name: &str| with(queued("inner", "work"), json!({ "parameters": { name: { "type": "string" } } }));
    api.create(&inner("shop"));
    assert_refused(&api, &caller(json!({})), "needs a value for its parameter `shop`");

    let renamed = caller(json!({ "store": "north" }));
    assert_refused(&api, &renamed, "has no such parameter");
    api.post("/api/scheduled-tasks/by-name/outer/plan", &renamed).expect(200);
    api.post("/api/scheduled-tasks/apply", &json!({ "tasks": [renamed, inner("store")] })).expect(200);
}

#[test]
fn a_task_cannot_name_a_notification_that_does_not_exist() {
    let api = Client::start();
    let task = with(queued("nightly", "work"), json!({ "notify": ["ops"] }));
    assert_refused(&api, &task, "there is no notification `ops`");

    api.put("/api/notifications/ops", &json!({ "channel": { "type": "event", "event": "problem" } }));
    api.create(&task);
}

#[test]
fn not_requester_and_a_hook_without_sender_exclude_each_other_in_either_order() {
    let api = Client::start();
    let anonymous = json!({ "verify": "none", "event": "ci.{type}" });
    api.put("/api/hooks/ci", &anonymous);
    assert_refused(&api, &on_push(gate()), "has no `sender`");
    api.create(&gate());
    assert_refused(&api, &on_push(caller(json!({}))), "has no `sender`");

    api.put("/api/hooks/ci", &with(anonymous.clone(), json!({ "sender": "/user" })));
    api.create(&on_push(caller(json!({}))));
    let refused = api.send("PUT", "/api/hooks/ci", Some(&anonymous.to_string()));
    assert_eq!(refused.expect(422)["errors"][0]["pointer"], "/sender");
}

#[test]
fn every_way_of_saving_gives_the_same_warnings() {
    let api = Client::start();
    for reply in save_in_every_way(&api, &with(queued("close", "work"), json!({ "deadline": "18:00" }))) {
        assert!(reply.status < 300 && reply.text.contains("[deadline]"), "{}", reply.text);
    }
}

#[test]
fn no_way_of_saving_lets_a_calendar_drop_a_month() {
    let api = Client::start();
    api.put("/api/calendars/bank", &json!({ "days": ["Sat", "Sun"] }));
    let monthly = json!({ "trigger": { "type": "cron", "expression": "0 6 1 * *" }, "calendars": ["bank"] });
    assert_refused(&api, &with(queued("close", "work"), monthly), "`roll: skip`");
}
