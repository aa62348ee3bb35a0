//! Executions that wait for others, because of an overlap policy or a pool.

use super::*;

/// Ends the attempts that are being cancelled.
fn stop_cancelled(api: &Client) {
    let cancelled: Vec<_> = api.node().replica.read(|state| {
        state.executions().values().filter(|open| open.cancelling.is_some()).map(|open| open.id).collect()
    });
    for id in cancelled {
        api.node().end(id, AttemptOutcome::Cancelled);
    }
}

/// Starts a task three times in a row, and returns the executions in order.
fn run_thrice(api: &Client, overlap: &str) -> [String; 3] {
    let task = api.create_id(&with(noop(overlap, &manual()), json!({ "overlap": overlap })));
    [(); 3].map(|()| {
        let reply = api.post(&format!("/api/scheduled-tasks/{task}/run"), &Value::Null);
        if reply.status == 409 {
            text(&reply.expect(409), "execution_id")
        } else {
            text(&reply.expect(202), "id")
        }
    })
}

#[track_caller]
fn ends(api: &Client, overlap: &str, expected: [&str; 3]) -> [Value; 3] {
    let ids = run_thrice(api, overlap);
    api.work(TICK_MS);
    let mut at = expected.into_iter();
    ids.map(|id| assert_status(api, &id, at.next().expect("three")))
}

#[track_caller]
fn check_reason(execution: &Value, expected: Option<&str>) {
    let reason = execution["reason"].as_str();
    let has_reason = expected.is_none_or(|part| reason.is_some_and(|reason| reason.contains(part)));
    assert!(has_reason && reason.is_some() == expected.is_some(), "{expected:?} in {execution}");
}

#[test]
fn each_policy_does_what_it_says() {
    let api = Client::start();
    let waited = Some("to finish (overlap policy)");
    for (policy, statuses, reasons) in [
        ("skip", ["succeeded", "skipped", "skipped"], [None, Some("overlap: skip"), Some("overlap: skip")]),
        ("queue_one", ["succeeded", "succeeded", "skipped"], [None, waited, Some("overlap: queue_one")]),
        ("queue_all", ["succeeded"; 3], [None, waited, waited]),
        ("allow", ["succeeded"; 3], [None; 3]),
    ] {
        for (execution, reason) in ends(&api, policy, statuses).iter().zip(reasons) {
            check_reason(execution, reason);
        }
    }
    let cancelled = run_thrice(&api, "cancel_running");
    stop_cancelled(&api);
    api.work(TICK_MS);
    check_reason(&assert_status(&api, &cancelled[0], "cancelled"), Some("overlap: cancel_running"));
    assert_status(&api, &cancelled[2], "succeeded");
    assert_ne!(execution(&api, &cancelled[1])["status"], "succeeded");
}

/// The policies also apply to scheduled occurrences, and reconciliation shows their effect.
#[test]
fn each_policy_applies_to_scheduled_occurrences_and_is_reconciled() {
    let api = Client::start();
    let from = api.instant_in(0);
    let delayed = ("delayed_by_overlap", None);
    let expected = [
        ("skip", vec![("skipped", Some("overlap"))]),
        ("queue_one", vec![delayed, ("skipped", Some("overlap_queue_full"))]),
        ("queue_all", vec![delayed]),
        ("cancel_running", vec![delayed]),
        ("allow", vec![]),
    ];
    let tasks: Vec<(String, _)> = expected
        .into_iter()
        .map(|(policy, expected)| {
            let task = noop(policy, &every_second());
            (api.create_id(&with(task, json!({ "overlap": policy }))), expected)
        })
        .collect();
    for _ in 0..2 {
        (0..7).for_each(|_| api.pass(500));
        stop_cancelled(&api);
        api.work(TICK_MS);
    }

    for (task, expected) in &tasks {
        let path = |to: &str| format!("/api/audit/fires?from={from}&to={to}&task={task}&limit=1000");

        let reconciled = items(&api.get(&path(&api.instant_in(0))));
        let is_reconciled = |(status, reason): &(&str, Option<&str>)| {
            reconciled.iter().any(|fire| fire["status"] == *status && fire["reason"].as_str() == *reason)
        };
        assert!(expected.iter().all(is_reconciled), "{expected:?} in {reconciled:?}");
        let known = |fire: &Value| {
            let fire = (text(fire, "status"), fire["reason"].as_str());
            ["on_time", "late", "pending"].contains(&fire.0.as_str())
                || expected.iter().any(|known| (known.0, known.1) == (fire.0.as_str(), fire.1))
        };
        assert!(reconciled.iter().all(known), "only {expected:?} in {reconciled:?}");
        for (status, reason) in expected {
            let fire = reconciled
                .iter()
                .find(|fire| fire["status"] == *status && fire["reason"].as_str() == *reason);
            let at = text(fire.expect("the occurrence is listed"), "at");
            let explained = api.get(&format!("/api/scheduled-tasks/{task}/explain?at={at}"));
            assert_eq!(explained["instant"]["status"], *status, "{explained}");
            assert!(text(&explained["instant"], "explanation").contains("earlier"), "{explained}");
        }
    }
    let cancelled = executions(&api, &tasks[3].0);
    let replaced = cancelled.iter().find(|one| one["status"] == "cancelled").expect("one was replaced");
    check_reason(replaced, Some("overlap: cancel_running"));
}

#[test]
fn queued_executions_do_not_run_concurrently() {
    let api = Client::start();
    for id in run_thrice(&api, "queue_all") {
        let running = api.all("/api/executions?status=running");
        assert!(running.len() == 1 && running[0]["id"] == id, "{running:?}");
        api.node().succeed(id.parse().expect("an id"));
    }
}
#[test]
fn a_large_claim_on_a_pool_is_not_starved_by_small_ones_that_came_later() {
    let api = Client::start();
    api.send("PUT", "/api/pools/licence", Some(r#"{"capacity": 3}"#)).expect(201);
    let begin = |name: &str, shares: u32| {
        run(&api, &api.create_id(&with(noop(name, &manual()), json!({ "resources": { "licence": shares } }))))
    };
    let held = [begin("one", 1), begin("two", 1)];
    held.iter().for_each(|id| drop(assert_status(&api, id, "running")));
    let large = begin("large", 3);
    let small = [begin("small", 1), begin("tiny", 1)];
    let waits = |id: &str| assert_eq!(execution(&api, id)["attempt"], 0, "{id} waits in line");
    [&large, &small[0], &small[1]].into_iter().for_each(|id| waits(id));
    assert_eq!(api.get("/api/pools/licence")["held"], 2, "one share is reserved for the first in line");
    cancel(&api, &held[0]);
    [&large, &small[0], &small[1]].into_iter().for_each(|id| waits(id));
    cancel(&api, &held[1]);
    assert_status(&api, &large, "running");
    assert_eq!(api.get("/api/pools/licence")["held"], 3);
    cancel(&api, &large);
    small.iter().for_each(|id| drop(assert_status(&api, id, "running")));
}
