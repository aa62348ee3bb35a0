//! Everybody who has asked for a run is excluded by `not_requester`, however it was started and retried.

use super::*;

/// Creates a task that needs an approval, with these fields in its `after` trigger.
fn create_gate(api: &Client, after: Value) {
    let steps = json!({ "gate": { "approval": { "not_requester": true } } });
    api.create(
        &json!({ "name": "release", "trigger": with(json!({ "type": "after" }), after), "steps": steps }),
    );
}

fn retry_as(api: &Client, user: &'static str, what: &str, id: &str) {
    let reply = api.user(user, "acme", Role::Operator).post(&format!("/api/{what}/{id}/retry"), &Value::Null);
    assert!(reply.status < 300, "{}", reply.text);
}

#[track_caller]
fn assert_requesters(api: &Client, expected: &[&'static str]) {
    let approval = &api.list("/api/approvals")[0];
    assert_eq!(approval["requesters"], json!(expected));
    for user in expected {
        let refused = api.user(user, "acme", Role::Operator).post(&path(approval, "approve"), &json!({}));
        assert_eq!(refused.expect(403)["subcode"], "own_request");
    }
    api.post(&path(approval, "approve"), &json!({})).expect(200);
}

#[test]
fn the_retries_of_a_chain_keep_who_has_started_it_in_any_way() {
    let hourly = json!({ "type": "cron", "expression": "30 * * * *", "timezone": "UTC" });
    let last_hour = json!({ "from": instant(-3_600_000), "to": instant(-60_000) });
    for (trigger, start, body) in [
        (manual(), "scheduled-tasks/$task/run", json!({})),
        (hourly, "scheduled-tasks/$task/backfill", last_hour),
        (json!({ "type": "event", "name": "push" }), "events", json!({ "name": "push" })),
    ] {
        let api = Client::start();
        let build = api.create_id(&script("build", &trigger, "make"));
        create_gate(&api, json!({ "tasks": [build] }));
        let start = format!("/api/{}", start.replace("$task", &build));
        let started = api.user("ann", "acme", Role::Operator).post(&start, &body);
        assert!(started.status < 300, "{start}: {}", started.text);

        let first = text(&executions(&api, &build)[0], "id");
        for (user, what) in [("bob", "runs"), ("cy", "executions")] {
            api.fail(&first);
            retry_as(&api, user, what, &first);
        }
        api.succeed_running();
        assert_requesters(&api, &["ann", "bob", "cy"]);
    }
}

#[test]
fn the_retry_of_a_later_task_keeps_the_requesters_of_the_earlier_ones_through_a_join() {
    let api = Client::start();
    let build = api.create_id(&script("build", &manual(), "make"));
    let test = api.create_id(&script("test", &json!({ "type": "after", "tasks": [build] }), "make test"));
    let scan = api.create_id(&script("scan", &manual(), "make scan"));
    create_gate(&api, json!({ "tasks": [test, scan], "by": "order" }));
    run(&api.user("cy", "acme", Role::Operator), &scan);
    api.succeed_running();

    let first = run(&api.user("ann", "acme", Role::Operator), &build);
    api.node().succeed(first.parse().expect("an id"));
    api.fail(&text(&executions(&api, &test)[0], "id"));
    retry_as(&api, "bob", "runs", &first);
    api.succeed_running();
    assert_requesters(&api, &["ann", "bob", "cy"]);
}
