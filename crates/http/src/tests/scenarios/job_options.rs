//! Starts with a key, a delay or a priority.

use super::*;

const RUN: &str = "/api/scheduled-tasks/by-name/refresh/run";
const RUNS: &str = "/api/scheduled-tasks/by-name/refresh/runs";

fn with_task() -> Client {
    let api = Client::start();
    let fields = json!({ "parameters": { "shelf": { "type": "integer", "default": 1 } } });
    api.create(&with(with(queued("refresh", "shelves"), fields), qa()));
    api
}

fn take(api: &Client) -> Option<Value> {
    lease(api, "shelves", &json!({ "worker": "w" })).pop()
}

#[test]
fn starts_with_a_key_share_the_waiting_job_and_one_more_waits_behind_the_running_one() {
    let api = with_task();
    let keyed = json!({ "key": "a" });
    let first = api.post(RUN, &keyed).expect(202);
    assert_eq!((&first["key"], &first["joined"]), (&json!("a"), &json!(false)));

    let bob = api.user("bob", "acme", Role::Operator);
    let join = |body| bob.send_with("POST", RUN, &[("Idempotency-Key", "once")], Some(body));
    let joined = join(r#"{"key": "a"}"#).expect(202);
    assert_eq!((&joined["id"], &joined["requesters"]), (&first["id"], &json!(["ada", "bob"])));
    assert_eq!(join(r#"{"key": "b"}"#).expect(422)["code"], "idempotency_key_reused");
    let conflict = api.post(RUN, &json!({ "key": "a", "parameters": { "shelf": 2 } })).expect(409);
    assert_eq!((&conflict["code"], &conflict["execution_id"]), (&json!("key_conflict"), &first["id"]));

    let running = take(&api).expect("a job");
    let repeated = join(r#"{"key": "a"}"#).expect(202);
    assert_eq!((&repeated["id"], &repeated["joined"]), (&first["id"], &json!(true)));
    let second = api.post(RUN, &keyed).expect(202);
    assert_eq!((&second["joined"], take(&api)), (&json!(false), None));
    succeed(&api, &running);
    assert_eq!(take(&api).expect("a job")["id"], second["id"]);

    let joins: Vec<_> = event_log(&api).into_iter().filter(|it| it["type"] == "TaskStartJoined").collect();
    assert_eq!((joins.len(), &joins[0]["data"]["execution_id"]), (1, &first["id"]));
}

#[test]
fn a_bulk_start_has_options_for_each_job_and_starts_all_or_none() {
    let api = with_task();
    let runs = json!([{ "key": "a" }, null, { "key": "a", "parameters": { "shelf": 1 } }, { "priority": 9 }]);
    let started = api.post(RUNS, &json!({ "runs": runs })).expect(202);
    assert_eq!(started["joined"], json!([false, false, true, false]));
    assert_eq!(started["ids"][0], started["ids"][2]);
    assert_eq!(take(&api).expect("a job")["id"], started["ids"][3]);

    let runs = json!([{ "key": "b" }, { "key": "b", "parameters": { "shelf": 2 } }]);
    assert_eq!(api.post(RUNS, &json!({ "runs": runs })).expect(409)["code"], "key_conflict");
    for (field, value) in [
        ("key", json!("")),
        ("key", json!("k".repeat(257))),
        ("delay", json!("367d")),
        ("priority", json!(10)),
        ("override_calendar", json!(" ")),
    ] {
        let job = json!({ field: value });
        assert_rejected(&api, "POST", RUN, &job.to_string(), Some(&format!("/{field}")));
        let bulk = json!({ "runs": [{}, job] }).to_string();
        assert_rejected(&api, "POST", RUNS, &bulk, Some(&format!("/runs/1/{field}")));
    }
    assert_eq!(api.execution_ids("").len(), 3);
}

#[test]
fn a_delay_is_no_start_delay_and_ends_with_a_retry() {
    let api = with_task();
    let [waiting, retried] = [(); 2].map(|()| api.post(RUN, &json!({ "delay": "1m" })).expect(202));
    assert_eq!(waiting["delayed_until"], instant(60_000));
    api.pass(59_000);
    assert_eq!(take(&api), None);

    api.post(&path(&retried, "cancel"), &Value::Null).expect(202);
    let retried = api.post(&path(&retried, "retry"), &Value::Null).expect(202);
    assert_eq!(retried["delayed_until"], instant(59_000));
    assert_eq!(take(&api).expect("a job")["start_delay_ms"], 0);

    api.pass(1_200);
    let leased = take(&api).expect("a job");
    assert_eq!((&leased["start_delay_ms"], &leased["lateness_ms"]), (&json!(200), &json!(0)));
}

#[test]
fn a_runner_controls_a_job_that_they_joined_but_cannot_raise_a_priority_or_override() {
    let api = with_task();
    api.put("/api/grants/rita", &with(qa(), json!({ "subject": "key:rita", "role": "runner" })));
    let runner = api.key("rita", "viewer", json!({}));
    runner.post(RUN, &json!({ "priority": 6 })).expect(403);
    runner.post(RUNS, &json!({ "runs": [{}, { "priority": 6 }] })).expect(403);
    api.key("hr", "operator", json!({ "labels": { "team": "hr" } })).post(RUN, &Value::Null).expect(404);
    let overriding = json!({ "override_calendar": "hotfix" });
    api.user("bob", "acme", Role::Operator).post(RUN, &overriding).expect(403);
    assert_eq!(api.post(RUN, &overriding).expect(202)["override_calendar"], "hotfix");

    let keyed = json!({ "key": "a", "priority": 2 });
    let job = api.post(RUN, &keyed).expect(202);
    runner.post(&path(&job, "cancel"), &Value::Null).expect(403);
    runner.post(RUN, &keyed).expect(202);
    runner.post(&path(&job, "cancel"), &Value::Null).expect(202);
    let retried =
        api.user("bob", "acme", Role::Operator).post(&path(&job, "retry"), &Value::Null).expect(202);
    assert_eq!(
        (&retried["requesters"], &retried["priority"]),
        (&json!(["ada", "bob", "key:rita"]), &json!(2))
    );
    runner.post(&path(&job, "cancel"), &Value::Null).expect(202);
}

#[test]
fn a_user_who_joined_a_run_cannot_approve_it_even_after_a_retry() {
    let api = Client::start();
    let steps = json!({ "gate": { "approval": { "not_requester": true } } });
    api.create(&json!({ "name": "refresh", "trigger": manual(), "steps": steps }));
    let bob = api.user("bob", "acme", Role::Operator);
    let keyed = json!({ "key": "a", "delay": "1s" });
    let run = api.post(RUN, &keyed).expect(202);
    bob.post(RUN, &keyed).expect(202);
    api.pass(1_000);

    for _ in 0..2 {
        let approval = &api.list("/api/approvals")[0];
        assert_eq!(bob.post(&path(approval, "approve"), &json!({})).expect(403)["subcode"], "own_request");
        api.post(&path(&run, "cancel"), &Value::Null).expect(202);
        api.post(&path(&run, "retry"), &Value::Null).expect(202);
    }
}

#[test]
fn headers_reach_retries_steps_and_calls_and_only_leases_show_them() {
    let api = with_task();
    let step = json!({ "type": "queue", "queue": "shelves" });
    let steps = json!({ "own": { "action": step }, "other": { "call": { "task": "refresh" } } });
    api.create(&json!({ "name": "flow", "trigger": manual(), "steps": steps }));
    let start = json!({ "headers": { "user": "zebra" } });

    let job = api.post(RUN, &start).expect(202);
    api.send("POST", &path(&job, "cancel"), None);
    let retried = api.send("POST", &path(&job, "retry"), None).expect(202);
    api.post("/api/scheduled-tasks/by-name/flow/run", &start).expect(202);
    for _ in 0..3 {
        assert_eq!(take(&api).expect("a job")["headers"], start["headers"]);
    }
    assert!(!json!([job, retried, event_log(&api)]).to_string().contains("zebra"));

    for (headers, pointer) in [
        (json!({ "a": 1 }), "/headers/a"),
        (json!({ "": "b" }), "/headers"),
        (json!({ "a": "b".repeat(4_096) }), "/headers"),
    ] {
        assert_rejected(&api, "POST", RUN, &json!({ "headers": headers }).to_string(), Some(pointer));
    }
}

#[test]
fn a_lease_names_the_given_parameters_that_are_still_declared() {
    let api = with_task();
    for (values, names) in [
        (json!({}), Value::Null),
        (json!({ "shelf": 1 }), json!(["shelf"])),
        (json!({ "shelf": 2 }), json!(["shelf"])),
    ] {
        let job = api.post(RUN, &json!({ "parameters": values })).expect(202);
        api.send("POST", &path(&job, "cancel"), None);
        api.send("POST", &path(&job, "retry"), None).expect(202);
        assert_eq!(take(&api).expect("a job")["explicit_parameters"], names);
    }

    let job = api.post(RUN, &json!({ "parameters": { "shelf": 2 } })).expect(202);
    replace(&api, text(&job, "task_id").as_ref(), &queued("refresh", "shelves"));
    assert_eq!(take(&api).expect("a job")["explicit_parameters"], Value::Null);
}

#[test]
fn the_reason_of_a_hand_back_is_the_error_until_another_worker_has_the_job() {
    let api = with_task();
    api.post(RUN, &json!({})).expect(202);
    let job = take(&api).expect("a job");
    let report =
        json!({ "lease_token": job["lease_token"], "outcome": "not_started", "error": "no `shelf`" });
    assert_eq!(api.post(&path(&job, "complete"), &report).expect(200)["error"], "no `shelf`");

    let job = lease(&api, "shelves", &json!({ "worker": "new" })).remove(0);
    assert_eq!((&job["error"], &job["attempts"][0]["error"]), (&Value::Null, &report["error"]));
}

#[test]
fn a_start_is_found_by_its_idempotency_key_unless_it_was_refused() {
    let api = with_task();
    for (key, body, status) in [
        ("plain", "{}", 202),
        ("keyed", r#"{"key": "a"}"#, 202),
        ("joined", r#"{"key": "a"}"#, 202),
        ("refused", r#"{"key": "a", "parameters": {"shelf": 2}}"#, 409),
    ] {
        let job = api.send_with("POST", RUN, &[("Idempotency-Key", key)], Some(body)).expect(status);
        let found = api.get(&format!("/api/starts?idempotency_key={key}&from={}", api.instant_in(-60_000)));
        assert_eq!(found, json!({ "execution_id": job["id"], "certain": true, "next_cursor": null }));
    }
}

#[test]
fn a_default_that_a_call_passes_on_is_explicit_only_if_it_was_given() {
    let api = with_task();
    let steps =
        json!({ "go": { "call": { "task": "refresh", "parameters": { "shelf": "{{parameters.place}}" } } } });
    let parameters = json!({ "place": { "type": "integer", "default": 1 } });
    api.create(&json!({ "name": "flow", "trigger": manual(), "parameters": parameters, "steps": steps }));
    for (values, names) in [(json!({}), Value::Null), (json!({ "place": 1 }), json!(["shelf"]))] {
        api.post("/api/scheduled-tasks/by-name/flow/run", &json!({ "parameters": values })).expect(202);
        let job = take(&api).expect("a job");
        assert_eq!(job["explicit_parameters"], names);
        succeed(&api, &job);
    }
}
