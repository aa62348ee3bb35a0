//! External workers: their reports, the end of their leases, and retries.

use super::*;

/// Every report that a worker can send with a lease token, as (path suffix, body).
fn reports(token: &Value) -> [(&'static str, Value); 3] {
    [
        ("heartbeat", json!({ "lease_token": token })),
        ("progress", json!({ "lease_token": token, "percent": 99 })),
        ("complete", json!({ "lease_token": token, "outcome": "succeeded" })),
    ]
}

/// The fencing tokens of an execution's rejected reports, in log order.
#[track_caller]
fn refused_tokens(api: &Client, execution: &str) -> Vec<u64> {
    let events = items(&api.get("/api/audit/events?limit=1000"));
    let refused = events.iter().filter(|event| event["type"] == "TaskResultRefused");
    let of_execution = refused.filter(|event| event["data"]["execution_id"] == execution);
    of_execution.map(|event| event["data"]["fencing_token"].as_u64().expect("a number")).collect()
}

#[test]
fn the_next_attempt_receives_the_failed_items() {
    let api = Client::start();
    let retry = json!({ "retry": { "max_attempts": 3, "initial_delay": "50ms", "jitter": 0 } });
    let id = run(&api, &api.create_id(&with(queued("suite", "suites"), retry)));
    let next = |worker: &str| lease(&api, "suites", &json!({ "worker": worker })).remove(0);
    let fail = |mine: &Value, failed: &Value| {
        let body = json!({ "lease_token": mine["lease_token"], "outcome": "failed", "failed_items": failed });
        api.post(&path(mine, "complete"), &body).expect(200);
    };
    let [many, few] = [json!(["b", { "case": 3 }]), json!([{ "case": 3 }])];
    let first = next("w1");
    assert_eq!(first["retry_items"], Value::Null, "{first}");
    fail(&first, &many);
    api.pass(50);
    let second = next("w2");
    assert_eq!((text(&second, "id"), &second["attempt"]), (id.clone(), &json!(2)), "{second}");
    assert_eq!((&second["retry_items"], &second["payload"]), (&many, &first["payload"]), "{second}");
    fail(&second, &few);
    api.pass(100);
    let third = next("w1");
    assert_eq!(third["retry_items"], few, "{third}");
    succeed(&api, &third);
    assert_eq!(assert_status(&api, &id, "succeeded")["attempt"], 3);
}

/// The old token was valid until a later attempt replaced it.
#[test]
fn a_report_with_a_stale_token_does_not_affect_the_next_attempt() {
    let api = Client::start();
    let task = api.create_id(&queued("suite", "flaky"));
    let id = run(&api, &task);
    let take = |worker: &str, lease_for: &str| {
        lease(&api, "flaky", &json!({ "worker": worker, "lease": lease_for })).remove(0)
    };
    let first = take("dies", "1s");
    api.expire(&first);
    let second = take("lives", "5m");
    let mine = &second["lease_token"];
    let far = json!({ "lease_token": mine, "percent": 40, "message": "2 of 5" });
    api.post(&path(&second, "progress"), &far).expect(200);
    let stream = || items(&api.get(&format!("/api/scheduled-tasks/{task}/events")));
    let known = execution(&api, &id);
    let before = stream();
    let next = json!((fencing(&second) + 1).to_string());
    for token in [&first["lease_token"], &next] {
        for (what, report) in reports(token) {
            let refused = api.post(&path(&second, what), &report);
            assert_eq!(refused.status, 409, "{what} under {token}: {}", refused.text);
        }
    }
    assert_eq!((execution(&api, &id), stream()), (known, before));
    let [old, unborn] = [fencing(&first), fencing(&second) + 1];
    assert_eq!(
        refused_tokens(&api, &id),
        [old, old, unborn, unborn],
        "rejected reports that would have changed the state are recorded"
    );
    api.post(&path(&second, "heartbeat"), &json!({ "lease_token": mine })).expect(200);
    assert_eq!(succeed(&api, &second)["result"], json!({ "passed": 3 }), "its worker has it still");
}

#[test]
fn the_first_completion_of_an_attempt_wins() {
    let api = Client::start();
    let retry =
        json!({ "retry": { "max_attempts": 2, "initial_delay": "1h", "max_delay": "1h", "jitter": 0 } });
    for (fields, outcome, status) in [
        (json!({}), "succeeded", "succeeded"),
        (json!({}), "failed", "failed"),
        (retry, "failed", "retrying"),
    ] {
        let id = run(&api, &api.create_id(&with(queued(&unique("suite"), "suites"), fields)));
        let mine = lease(&api, "suites", &json!({ "worker": "w" })).remove(0);
        let end = |outcome: &str, result: u32| {
            let body = json!({ "lease_token": mine["lease_token"], "outcome": outcome, "result": result });
            api.post(&path(&mine, "complete"), &body)
        };
        let ended = end(outcome, 1).expect(200);
        let attempt = &ended["attempts"][0];
        assert_eq!((&ended["status"], &attempt["outcome"]), (&json!(status), &json!(outcome)), "{ended}");
        for (second, result) in [("succeeded", 2), ("failed", 3), (outcome, 1)] {
            let refused = end(second, result);
            assert_eq!(refused.status, 409, "{second} after {status}: {}", refused.text);
        }
        for (what, report) in reports(&mine["lease_token"]) {
            assert_eq!(api.post(&path(&mine, what), &report).status, 409, "{what} after {status}");
        }
        assert_eq!(execution(&api, &id), ended, "the first report stands");
        assert_eq!(refused_tokens(&api, &id), [fencing(&mine); 5], "three ends, a progress and an end");
    }
    assert!(lease(&api, "suites", &json!({ "worker": "w" })).is_empty(), "nothing was retried");
}

#[test]
fn a_cancel_reaches_a_worker_with_its_next_heartbeat() {
    let api = Client::start();
    let id = run(&api, &api.create_id(&queued("long", "suites")));
    let mine = lease(&api, "suites", &json!({ "worker": "w", "lease": "30s" })).remove(0);
    api.post(&format!("/api/executions/{id}/cancel"), &Value::Null).expect(202);
    let beat =
        api.post(&path(&mine, "heartbeat"), &json!({ "lease_token": mine["lease_token"] })).expect(200);
    assert_eq!(beat["cancel"], true);
    let stopped = json!({ "lease_token": mine["lease_token"], "outcome": "failed", "error": "told to stop" });
    assert_eq!(api.post(&path(&mine, "complete"), &stopped).expect(200)["status"], "cancelled");
}

#[test]
fn cancelling_a_silent_worker_waits_for_its_lease_to_expire() {
    let api = Client::start();
    api.send("PUT", "/api/pools/devices", Some(r#"{"capacity": 1}"#)).expect(201);
    let shares = json!({ "resources": { "devices": 1 } });
    let id = run(&api, &api.create_id(&with(queued("suite", "suites"), shares)));
    let mine = lease(&api, "suites", &json!({ "worker": "silent", "lease": "2s" })).remove(0);
    api.post(&format!("/api/executions/{id}/cancel"), &Value::Null).expect(202);
    assert_status(&api, &id, "running");
    api.expire(&mine);
    assert_status(&api, &id, "cancelled");
    assert_eq!(api.get("/api/pools/devices")["held"], 0);
    assert!(lease(&api, "suites", &json!({ "worker": "other" })).is_empty(), "no further attempt");
}

/// However a lease ends, its pool shares are released.
#[test]
fn the_share_of_a_worker_that_is_silent_goes_to_the_next() {
    let api = Client::start();
    api.send("PUT", "/api/pools/devices", Some(r#"{"capacity": 1}"#)).expect(201);
    let once = |name: &str| {
        let fields = json!({ "resources": { "devices": 1 }, "delivery": "at_most_once" });
        run(&api, &api.create_id(&with(queued(name, "suites"), fields)))
    };
    let [first, second] = ["first", "second"].map(once);
    let request = |worker: &str| json!({ "worker": worker, "lease": "1s" });
    let held = lease(&api, "suites", &request("dies")).remove(0);
    assert_eq!(text(&held, "id"), first);
    api.expire(&held);
    let next = lease(&api, "suites", &request("lives")).remove(0);
    assert_eq!(text(&next, "id"), second, "the first is lost, and its share is free");
    assert_status(&api, &first, "lost");
    assert_eq!(api.get("/api/pools/devices")["held"], 1);
    succeed(&api, &next);
    assert_eq!(api.get("/api/pools/devices")["held"], 0);
}

/// A retry policy with a very short delay.
fn quick(more: Value) -> Value {
    with(json!({ "max_attempts": 3, "initial_delay": "50ms", "jitter": 0 }), more)
}

#[test]
fn a_worker_can_set_the_failure_class_and_retry_delay() {
    let api = Client::start();
    let retry = json!({ "retry": quick(json!({ "retry_on": { "http_status": ["5xx"] } })) });
    let id = run(&api, &api.create_id(&with(queued("suite", "suites"), retry)));
    let next = || lease(&api, "suites", &json!({ "worker": "w" })).remove(0);
    let fail = |mine: &Value, details: Value| {
        let body = with(json!({ "lease_token": mine["lease_token"], "outcome": "failed" }), details);
        api.post(&path(mine, "complete"), &body).expect(200);
    };
    let first = next();

    let busy = json!({ "class": "http_status", "code": 503 });
    fail(&first, json!({ "failure": busy, "retry_after": "2s" }));
    api.pass(2_000 - TICK_MS);
    assert_status(&api, &id, "retrying");
    api.pass(TICK_MS);
    let second = next();
    let wrong = json!({ "class": "exit_code", "code": 2 });
    fail(&second, json!({ "failure": wrong }));
    let ended = assert_status(&api, &id, "failed");
    let failures = [0, 1].map(|attempt| ended["attempts"][attempt]["failure"].clone());
    assert_eq!(failures, [busy, wrong]);
    assert!(text(&ended, "reason").contains("retry.retry_on"), "{ended}");
}

/// Fails the next attempt in the queue `suites`, and returns the time until its execution is queued again.
fn retry_delay(api: &Client) -> i64 {
    let mine = lease(api, "suites", &json!({ "worker": "w" })).remove(0);
    api.post(&path(&mine, "complete"), &json!({ "lease_token": mine["lease_token"], "outcome": "failed" }))
        .expect(200);

    let failed_at = api.now_ms();
    while execution(api, &text(&mine, "id"))["status"] == "retrying" {
        api.pass(2 * TICK_MS);
    }
    api.now_ms() - failed_at
}

#[test]
fn retry_delays_grow_up_to_max_delay() {
    let api = Client::start();
    let retry =
        quick(json!({ "max_attempts": 4, "initial_delay": "100ms", "multiplier": 10, "max_delay": "2s" }));
    run(&api, &api.create_id(&with(queued("patient", "suites"), json!({ "retry": retry }))));
    assert_eq!([(); 3].map(|()| retry_delay(&api)), [100, 1_000, 2_000]);
}

#[test]
fn jitter_spreads_the_retry_delays_of_a_tasks_executions() {
    let api = Client::start();
    let retry = json!({ "max_attempts": 2, "initial_delay": "1s", "jitter": 0.5 });
    let task = api.create_id(&with(queued("many", "suites"), json!({ "retry": retry })));
    let mut delays = [(); 12].map(|()| {
        run(&api, &task);
        let delay = retry_delay(&api);
        succeed(&api, &lease(&api, "suites", &json!({ "worker": "w" }))[0]);
        delay
    });

    delays.sort_unstable();
    let [least, .., most] = delays;
    assert!(least >= 500 && most <= 1_500 && most - least > 300, "{delays:?}");
}

#[test]
fn a_returned_job_counts_in_its_queue_until_its_queue_timeout() {
    let api = Client::start();
    let id = run(&api, &api.create_id(&with(queued("job", "work"), json!({ "queue_timeout": "2s" }))));
    let counts = || {
        let gauge = api.node().replica.read(|state| state.queue_depth());
        json!([api.get("/api/queues/work")["open"], api.get("/api/executions/status")["queue_depth"], gauge])
    };

    // The second delay ends only after the timeout.
    for _ in 0..2 {
        assert_eq!(counts(), json!([1, 1, 1]));
        let leased = &lease(&api, "work", &json!({ "worker": "w" }))[0];
        let returned = json!({ "lease_token": leased["lease_token"], "outcome": "not_started" });
        api.post(&path(leased, "complete"), &returned).expect(200);
        assert_eq!(counts(), json!([1, 1, 1]));
        api.pass(1_000);
    }

    assert_status(&api, &id, "timed_out");
    assert_eq!(counts(), json!([0, 0, 0]));
}

#[test]
fn held_and_delayed_jobs_do_not_count_in_their_queue() {
    let api = Client::start();
    let task = api.create_id(&queued("job", "work"));
    run(&api, &task);
    for (operation, body, status, open) in [
        ("run", json!({ "delay": "1h" }), 202, 1),
        ("pause", json!({ "hold": true }), 200, 0),
        ("resume", Value::Null, 200, 1),
    ] {
        api.post(&format!("/api/scheduled-tasks/{task}/{operation}"), &body).expect(status);
        assert_eq!(api.get("/api/queues/work")["open"], open, "after {operation}");
    }
}
