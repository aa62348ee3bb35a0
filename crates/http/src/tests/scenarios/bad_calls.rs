//! Invalid requests that write no task are rejected with the JSON pointer of the error, and nothing is written.

use super::*;

/// Posts each body to `path` and asserts that it is rejected with the given JSON pointer.
#[track_caller]
fn assert_all_rejected(api: &Client, path: &str, cases: &[(Value, &str)]) {
    for (body, pointer) in cases {
        assert_rejected(api, "POST", path, &body.to_string(), Some(pointer));
    }
}

#[test]
fn invalid_lease_requests_are_rejected_with_a_pointer() {
    let api = Client::start();
    let id = run(&api, &api.create_id(&queued("waits", "suites")));
    let before = event_log(&api);
    let lease_request = |fields: Value| with(json!({ "worker": "w" }), fields);
    let cases = [
        (json!([]), ""),
        (json!({}), "/worker"),
        (json!({ "worker": null }), "/worker"),
        (json!({ "worker": 7 }), "/worker"),
        (json!({ "worker": "" }), "/worker"),
        (json!({ "worker": "a b" }), "/worker"),
        (json!({ "worker": "a/b" }), "/worker"),
        (json!({ "worker": "w".repeat(129) }), "/worker"),
        (lease_request(json!({ "max": 0 })), "/max"),
        (lease_request(json!({ "max": -1 })), "/max"),
        (lease_request(json!({ "max": 1.5 })), "/max"),
        (lease_request(json!({ "max": 101 })), "/max"),
        (lease_request(json!({ "max": "1" })), "/max"),
        (lease_request(json!({ "lease": "0s" })), "/lease"),
        (lease_request(json!({ "lease": "1ms" })), "/lease"),
        (lease_request(json!({ "lease": "61m" })), "/lease"),
        (lease_request(json!({ "lease": "-1s" })), "/lease"),
        (lease_request(json!({ "lease": 60 })), "/lease"),
        (lease_request(json!({ "wait": "61s" })), "/wait"),
        (lease_request(json!({ "wait": "1h" })), "/wait"),
        (lease_request(json!({ "wait": "-1s" })), "/wait"),
        (lease_request(json!({ "wait": 20 })), "/wait"),
        (lease_request(json!({ "colour": "red" })), "/colour"),
    ];
    assert_all_rejected(&api, "/api/workers/suites/lease", &cases);
    for queue in ["a%20b", "a%2Fb", &"q".repeat(129)] {
        assert_all_rejected(&api, &format!("/api/workers/{queue}/lease"), &[(lease_request(json!({})), "")]);
    }
    assert_eq!(event_log(&api), before, "nothing was written");
    assert_eq!(execution(&api, &id)["status"], "queued");
}

/// Starts an execution and returns its id and a worker's lease on it.
#[track_caller]
fn leased(api: &Client) -> (String, Value) {
    let id = run(api, &api.create_id(&queued("suite", "suites")));
    (id, lease(api, "suites", &json!({ "worker": "w", "lease": "5m" })).remove(0))
}

#[test]
fn invalid_heartbeats_and_progress_reports_are_rejected_with_a_pointer() {
    let api = Client::start();
    let (id, mine) = leased(&api);
    let known = execution(&api, &id);
    let before = event_log(&api);
    let with_lease_token = |fields: Value| with(json!({ "lease_token": mine["lease_token"] }), fields);
    let alive = [
        (json!([]), ""),
        (json!({}), "/lease_token"),
        (json!({ "lease_token": null }), "/lease_token"),
        (json!({ "lease_token": 7 }), "/lease_token"),
        (json!({ "lease_token": [mine["lease_token"]] }), "/lease_token"),
        (with_lease_token(json!({ "percent": 5 })), "/percent"),
        (with_lease_token(json!({ "colour": "red" })), "/colour"),
    ];
    assert_all_rejected(&api, &path(&mine, "heartbeat"), &alive);
    let far = [
        (json!("66"), ""),
        (json!({ "percent": 5 }), "/lease_token"),
        (json!({ "lease_token": 7, "percent": 5 }), "/lease_token"),
        (with_lease_token(json!({})), ""),
        (with_lease_token(json!({ "percent": null, "message": null })), ""),
        (with_lease_token(json!({ "percent": 101 })), "/percent"),
        (with_lease_token(json!({ "percent": -1 })), "/percent"),
        (with_lease_token(json!({ "percent": 0.5 })), "/percent"),
        (with_lease_token(json!({ "percent": "50" })), "/percent"),
        (with_lease_token(json!({ "percent": true })), "/percent"),
        (with_lease_token(json!({ "message": 7 })), "/message"),
        (with_lease_token(json!({ "percent": 5, "message": "x".repeat(1_025) })), "/message"),
        (with_lease_token(json!({ "percent": 5, "outcome": "succeeded" })), "/outcome"),
        (with_lease_token(json!({ "percent": 5, "colour": "red" })), "/colour"),
    ];
    assert_all_rejected(&api, &path(&mine, "progress"), &far);
    assert_eq!((execution(&api, &id), event_log(&api)), (known, before), "nothing was written");
}

#[test]
fn invalid_completions_are_rejected_with_a_pointer() {
    let api = Client::start();
    let (id, mine) = leased(&api);
    let known = execution(&api, &id);
    let before = event_log(&api);
    let with_lease_token = |fields: Value| with(json!({ "lease_token": mine["lease_token"] }), fields);
    let succeeded = |fields: Value| with_lease_token(with(json!({ "outcome": "succeeded" }), fields));
    let failed = |fields: Value| with_lease_token(with(json!({ "outcome": "failed" }), fields));
    let class = |class: Value| failed(json!({ "failure": class }));
    let cases = [
        (json!([]), ""),
        (json!({ "outcome": "succeeded" }), "/lease_token"),
        (json!({ "outcome": "succeeded", "lease_token": 7 }), "/lease_token"),
        (with_lease_token(json!({})), "/outcome"),
        (with_lease_token(json!({ "outcome": null })), "/outcome"),
        (with_lease_token(json!({ "outcome": "perhaps" })), "/outcome"),
        (with_lease_token(json!({ "outcome": "Succeeded" })), "/outcome"),
        (with_lease_token(json!({ "outcome": true })), "/outcome"),
        (succeeded(json!({ "result": "x".repeat(20_000) })), "/result"),
        (succeeded(json!({ "error": "no" })), "/error"),
        (succeeded(json!({ "failed_items": [1] })), "/failed_items"),
        (succeeded(json!({ "failure": { "class": "other" } })), "/failure"),
        (succeeded(json!({ "retry_after": "1s" })), "/retry_after"),
        (succeeded(json!({ "percent": 100 })), "/percent"),
        (succeeded(json!({ "colour": "red" })), "/colour"),
        (failed(json!({ "error": "" })), "/error"),
        (failed(json!({ "error": 7 })), "/error"),
        (failed(json!({ "error": "x".repeat(4_097) })), "/error"),
        (failed(json!({ "failed_items": {} })), "/failed_items"),
        (failed(json!({ "failed_items": "a" })), "/failed_items"),
        (failed(json!({ "failed_items": ["x".repeat(20_000)] })), "/failed_items"),
        (failed(json!({ "retry_after": "25h" })), "/retry_after"),
        (failed(json!({ "retry_after": "-1s" })), "/retry_after"),
        (failed(json!({ "retry_after": 5 })), "/retry_after"),
        (class(json!("timeout")), "/failure"),
        (class(json!({})), "/failure/class"),
        (class(json!({ "class": "tired" })), "/failure/class"),
        (class(json!({ "class": "exit_code" })), "/failure/code"),
        (class(json!({ "class": "exit_code", "code": 256 })), "/failure/code"),
        (class(json!({ "class": "http_status", "code": "503" })), "/failure/code"),
        (class(json!({ "class": "signal", "code": 0 })), "/failure/code"),
        (class(json!({ "class": "timeout", "code": 5 })), "/failure/code"),
        (class(json!({ "class": "other", "why": "so" })), "/failure/why"),
        (failed(json!({ "failure": { "class": "timeout" }, "result": 5 })), "/result"),
    ];
    assert_all_rejected(&api, &path(&mine, "complete"), &cases);
    assert_eq!((execution(&api, &id), event_log(&api)), (known, before), "nothing was written");
}

#[test]
fn invalid_pools_limits_and_breakers_are_rejected_with_a_pointer() {
    let api = Client::start();
    let before = event_log(&api);
    let pool = "/api/pools/staging";
    let limit = "/api/limits/queue/ios";
    for wrong in [json!(-1), json!(1.5), json!(1_000_001), json!("four"), json!([4]), Value::Null] {
        let body = json!({ "capacity": wrong }).to_string();
        assert_rejected(&api, "PUT", pool, &body, Some("/capacity"));
        let body = json!({ "max_concurrent": wrong }).to_string();
        assert_rejected(&api, "PUT", limit, &body, Some("/max_concurrent"));
    }
    for wrong in [json!("ajar"), json!("half_open"), json!("Open"), json!(true), Value::Null] {
        let body = json!({ "state": wrong }).to_string();
        assert_rejected(&api, "PUT", "/api/breakers/http:runner.example", &body, Some("/state"));
    }
    let capacity = json!({ "capacity": 1 });
    let most = json!({ "max_concurrent": 1 });
    let open = json!({ "state": "open" });
    let long = format!("/api/pools/{}", "x".repeat(129));
    for (path, body, pointer) in [
        (pool, json!({}), "/capacity"),
        (pool, json!([]), ""),
        (pool, with(capacity.clone(), json!({ "size": 2 })), "/size"),
        ("/api/pools/a%20b", capacity.clone(), ""),
        (&long, capacity, ""),
        (limit, json!({}), "/max_concurrent"),
        (limit, json!(1), ""),
        (limit, with(most.clone(), json!({ "colour": "red" })), "/colour"),
        ("/api/limits/label/team", most.clone(), ""),
        ("/api/limits/colour/red", most.clone(), ""),
        ("/api/limits/tenant/other", most.clone(), ""),
        ("/api/limits/queue/a%20b", most, ""),
        ("/api/breakers/queue:ios", json!({}), "/state"),
        ("/api/breakers/queue:ios", json!("open"), ""),
        ("/api/breakers/queue:ios", with(open.clone(), json!({ "colour": "red" })), "/colour"),
        ("/api/breakers/http:Runner.example", open.clone(), ""),
        ("/api/breakers/process:true", open.clone(), ""),
        ("/api/breakers/runner.example", open, ""),
    ] {
        assert_rejected(&api, "PUT", path, &body.to_string(), Some(pointer));
    }
    for path in [pool, limit, "/api/breakers/queue:ios"] {
        assert_rejected(&api, "PUT", path, "", None);
    }
    assert_eq!(event_log(&api), before, "nothing was written");
    for list in ["pools", "limits", "breakers"] {
        assert_eq!(items(&api.get(&format!("/api/{list}"))), Vec::<Value>::new(), "{list}");
    }
}

#[test]
fn invalid_operator_requests_are_rejected_with_a_pointer() {
    let api = Client::start();
    let task = api.create_id(&queued("waits", "ios"));
    let id = run(&api, &task);
    let known = execution(&api, &id);
    let before = event_log(&api);
    let queue = "/api/queues/ios";
    let events = "/api/events/";
    let place = format!("/api/executions/{id}");
    for wrong in [json!(10), json!(-1), json!(5.5), json!("high"), json!("5"), json!(1e300), Value::Null] {
        assert_rejected(&api, "PATCH", &place, &json!({ "priority": wrong }).to_string(), Some("/priority"));
    }
    let waits = json!({ "priority": 1, "status": "failed" });
    for (body, pointer) in [(json!({}), "/priority"), (json!(9), ""), (waits, "/status")] {
        assert_rejected(&api, "PATCH", &place, &body.to_string(), Some(pointer));
    }
    for (path, body, pointer) in [
        (format!("{queue}/pause"), json!({ "paused": false }), "/paused"),
        (format!("{queue}/pause"), json!(true), ""),
        (format!("{queue}/resume"), json!([]), ""),
        ("/api/queues/a%2Fb/pause".into(), Value::Null, ""),
        (format!("/api/queues/{}/pause", "q".repeat(129)), json!({}), ""),
        (format!("{place}/cancel"), json!({ "force": true }), "/force"),
        (format!("{place}/retry"), json!({ "attempts": 3 }), "/attempts"),
        (format!("/api/runs/{id}/cancel"), json!({ "force": true }), "/force"),
        (format!("/api/runs/{id}/retry"), json!("all"), ""),
        (format!("/api/scheduled-tasks/{task}/run"), json!({ "payload": 1 }), "/payload"),
        ("/api/dead-letters/retry".into(), json!({ "limit": 5 }), "/limit"),
        (events.into(), json!([]), ""),
        (events.into(), json!({ "payload": 1 }), "/name"),
        (events.into(), json!({ "name": null }), "/name"),
        (events.into(), json!({ "name": 7 }), "/name"),
        (events.into(), json!({ "name": "" }), "/name"),
        (events.into(), json!({ "name": " " }), "/name"),
        (events.into(), json!({ "name": "a\nb" }), "/name"),
        (events.into(), json!({ "name": "x".repeat(257) }), "/name"),
        (events.into(), json!({ "name": "x", "nme": "x" }), "/nme"),
        (events.into(), json!({ "name": "x", "payload": "x".repeat(16 * 1_024) }), "/payload"),
    ] {
        assert_rejected(&api, "POST", &path, &body.to_string(), Some(pointer));
    }
    assert_eq!((execution(&api, &id), event_log(&api)), (known, before), "nothing was written");
    assert_eq!(api.get(queue)["paused"], false);
}

#[test]
fn the_event_log_rejects_writes() {
    let api = Client::start();
    for method in ["POST", "PUT", "DELETE", "PATCH"] {
        let reply = api.send(method, "/api/audit/events", Some("{}"));
        assert!([404, 405].contains(&reply.status), "{method}: {}", reply.text);
    }
}
