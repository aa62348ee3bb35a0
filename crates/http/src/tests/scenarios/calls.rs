//! The checks before an attempt of a called task: its callers' values, and the rights of the calls' authors.

use super::*;

fn job(name: &str) -> Value {
    json!({ "action": { "type": "queue", "queue": "work", "payload": name } })
}

fn call(task: &str) -> Value {
    json!({ "call": { "task": task } })
}

fn workflow(name: &str, steps: Value) -> Value {
    with(with(json!({ "name": name, "trigger": manual() }), json!({ "steps": steps })), qa())
}

/// Two steps and a clean-up.
fn deploy() -> Value {
    let steps =
        json!({ "first": job("first"), "second": with(job("second"), json!({ "needs": ["first"] })) });
    with(
        workflow("deploy", steps),
        json!({ "finally": { "tidy": job("tidy") }, "retry": { "max_attempts": 3 } }),
    )
}

const ALL_STEPS: [&str; 3] = ["first", "second", "tidy"];

/// Completes the jobs that a worker gets until the queue is empty, and returns their payloads.
fn drain(api: &Client) -> Vec<String> {
    let mut payloads = Vec::new();
    while api.get("/api/queues/work")["waiting"] != 0 {
        for leased in lease(api, "work", &json!({ "worker": "w" })) {
            payloads.push(text(&leased, "payload"));
            succeed(api, &leased);
        }
    }
    payloads
}

#[track_caller]
fn assert_runs(api: &Client, task: &str) {
    let id = run(api, task);
    assert_eq!(drain(api), ALL_STEPS);
    assert_status(api, &id, "succeeded");
}

#[track_caller]
fn assert_nothing_runs(api: &Client, id: &str, culprit: &str) {
    assert_eq!(drain(api), [""; 0]);
    let error = text(&assert_status(api, id, "failed"), "error");
    assert!(error.contains(culprit), "{error}");
}

fn grant(admin: &Client, subject: &str) {
    admin.put("/api/grants/run", &with(json!({ "subject": subject, "role": "runner" }), qa()));
}

fn revoke(admin: &Client) {
    admin.send("DELETE", "/api/grants/run", None).expect(204);
}

/// Makes a task listen to `push`, and accept only `staging`.
fn listener(task: Value) -> Value {
    let parameters =
        json!({ "targets": { "type": "array", "items": { "enum": ["staging"] }, "from": "/event/payload" } });
    with(task, json!({ "trigger": { "type": "event", "name": "push" }, "parameters": parameters }))
}

fn push(api: &Client, target: &str) -> String {
    let published = api.post("/api/events", &json!({ "name": "push", "payload": [target] })).expect(202);
    published["executions"][0].as_str().expect("an id").to_owned()
}

#[test]
fn an_invalid_value_of_a_caller_stops_nested_calls_and_their_retries() {
    let api = Client::start();
    api.create(&deploy());
    api.create(&workflow("middle", json!({ "go": call("deploy") })));
    api.create(&listener(workflow("hook", json!({ "go": call("middle") }))));

    let id = push(&api, "production");
    assert_nothing_runs(&api, &id, "`targets");
    api.post(&format!("/api/executions/{id}/retry"), &Value::Null).expect(202);
    assert_nothing_runs(&api, &id, "`targets");

    push(&api, "staging");
    assert_eq!(drain(&api), ALL_STEPS);
}

#[test]
fn a_call_in_finally_needs_only_the_values_that_it_uses() {
    let api = Client::start();
    api.create(&deploy());
    api.create(&with(noop("report", &manual()), job("report")));
    let each = with(call("deploy"), json!({ "matrix": { "target": "{{parameters.targets}}" } }));
    let finally = json!({ "finally": { "each": each, "report": call("report") } });
    api.create(&listener(with(workflow("hook", json!({ "own": job("own") })), finally)));

    push(&api, "production");
    assert_eq!(drain(&api), ["report"]);
}

#[test]
fn an_approval_with_an_invalid_value_can_only_be_rejected() {
    let api = Client::start();
    api.create(&listener(workflow("gate", json!({ "ask": { "approval": {} } }))));
    for (target, decisions) in
        [("production", &[("approve", 403), ("reject", 200)][..]), ("staging", &[("approve", 200)])]
    {
        push(&api, target);
        let approval = &api.list("/api/approvals")[0];
        for (decision, status) in decisions {
            api.post(&path(approval, decision), &json!({})).expect(*status);
        }
    }
}

#[test]
fn a_call_needs_the_grant_of_its_author_whoever_edits_the_timeout() {
    for subject in ["eve", "group:testers"] {
        let admin = Client::start();
        let token = |api: &Api| {
            let hour = std::time::Duration::from_secs(3_600);
            api.keys
                .mint_with_groups("eve", "acme", &[Role::Editor], &["testers".into()], hour, NOW)
                .expect("a token")
        };
        let eve = Client { token: Rc::new(token), ..admin.clone() };
        admin.create(&deploy());
        let middle = workflow("middle", json!({ "go": call("deploy") }));
        let called = admin.create_id(&middle);
        grant(&admin, subject);
        let definition = workflow("own", json!({ "go": call("middle") }));
        let task = eve.create_id(&definition);
        assert_runs(&admin, &task);

        replace(&admin, &task, &with(definition, json!({ "timeout": "1h" })));
        revoke(&admin);
        let id = run(&eve, &task);
        assert_nothing_runs(&admin, &id, "`eve`");
        eve.post(&format!("/api/executions/{id}/retry"), &Value::Null).expect(202);
        assert_nothing_runs(&admin, &id, "`eve`");

        grant(&admin, subject);
        assert_runs(&admin, &task);
        replace(&admin, &called, &with(middle, json!({ "labels": { "team": "hr" } })));
        assert_nothing_runs(&admin, &run(&eve, &task), "`eve`");
    }
}

#[test]
fn a_called_run_that_has_acted_cleans_up_after_a_revocation() {
    let admin = Client::start();
    admin.create(&deploy());
    admin.create(&with(noop("unlock", &manual()), job("unlock")));
    let finally = json!({ "finally": { "unlock": call("unlock") } });
    admin.create(&with(workflow("middle", json!({ "go": call("deploy") })), finally));
    grant(&admin, "eve");
    let own = with(
        workflow("own", json!({ "go": call("middle") })),
        json!({ "finally": { "again": call("deploy") } }),
    );
    let id = run(&admin, &admin.user("eve", "acme", Role::Editor).create_id(&own));

    let first = lease(&admin, "work", &json!({ "worker": "w" }));
    revoke(&admin);
    succeed(&admin, &first[0]);

    assert_eq!(drain(&admin), ["tidy", "unlock"]);
    assert_status(&admin, &id, "failed");
}

#[test]
fn the_owner_takes_over_the_call_of_a_revoked_key_or_a_disabled_user() {
    let admin = Client::start();
    admin.create(&deploy());
    let task = admin.create_id(&workflow("own", json!({ "go": job("own") })));

    replace(&admin.key("ci", "admin", qa()), &task, &workflow("own", json!({ "go": call("deploy") })));
    assert_runs(&admin, &task);
    admin.send("DELETE", "/api/api-keys/ci", None).expect(204);
    assert_nothing_runs(&admin, &run(&admin, &task), "`key:ci`");
    admin.key("ci", "admin", json!({ "labels": { "team": "hr" } }));
    assert_nothing_runs(&admin, &run(&admin, &task), "`key:ci`");

    let renamed = workflow("own", json!({ "ship": call("deploy") }));
    replace(&admin.user("bob", "acme", Role::Admin), &task, &renamed);
    replace(&admin, &task, &renamed);
    assert_runs(&admin, &task);
    admin.post("/api/disabled-users", &json!({ "subject": "bob" })).expect(204);
    assert_nothing_runs(&admin, &run(&admin, &task), "`bob`");

    replace(&admin, &task, &renamed);
    assert_runs(&admin, &task);
}

#[test]
fn a_call_with_too_large_results_names_their_size_and_the_limit() {
    for (items, limit) in [(5, "65536"), (11, "163840")] {
        let api = Client::start();
        api.create(&with(queued("sum", "work"), json!({ "parameters": { "all": { "type": "array" } } })));
        let each = with(job("each"), json!({ "matrix": { "item": Vec::from_iter(0..items) } }));
        let sum = json!({ "task": "sum", "parameters": { "all": "{{steps.each.result}}" } });
        let steps = json!({ "each": each, "then": { "needs": ["each"], "call": sum } });
        let id = run(&api, &api.create_id(&workflow("fan", steps)));

        for _ in 0..items {
            let leased = lease(&api, "work", &json!({ "worker": "w" })).remove(0);
            let report = json!({ "lease_token": leased["lease_token"], "outcome": "succeeded", "result": "x".repeat(15_998) });
            api.post(&path(&leased, "complete"), &report).expect(200);
        }
        assert_nothing_runs(&api, &id, limit);
        assert_nothing_runs(&api, &id, &format!("{} bytes", items * 16_000));
    }
}
