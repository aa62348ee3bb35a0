//! Execution and queue timeouts, and how quickly and gracefully a running attempt is stopped.

use std::fs;

use serde_json::{Value, json};

use crate::harness::api::{Api, items, text};
use crate::harness::cluster::{Cluster, Settings};
use crate::harness::definitions::{await_status, call, execution, manual, noop, run, script, unique, with};
use crate::harness::development::Development;
use crate::harness::raw_target::RawTarget;
use crate::harness::target::Target;
use crate::harness::wait::{WAIT_TIMEOUT, eventually, now_ms, until};

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn the_execution_timeout_cancels_an_execution() {
    let development = Development::start();
    let target = Target::start();
    let api = development.api();
    let bounded = json!({ "execution_timeout": "1s" });
    let long = run(&api, &api.create_id(&with(script("long", &manual(), "sleep 300"), bounded.clone())));
    let hanging = call("hanging", &manual(), &target.url("/slow/60000"));
    let hanging = run(&api, &api.create_id(&with(hanging, bounded.clone())));
    let retry = json!({ "max_attempts": 100, "initial_delay": "200ms", "max_delay": "200ms", "jitter": 0 });
    let stubborn = with(call("stubborn", &manual(), &target.url("/status/500")), json!({ "retry": retry }));
    let stubborn = run(&api, &api.create_id(&with(stubborn, bounded)));
    for (id, outcome) in [(long, "cancelled"), (hanging, "cancelled"), (stubborn, "failed")] {
        let ended = await_status(&api, &id, "timed_out");
        assert!(text(&ended, "reason").contains("execution_timeout"), "{ended}");
        assert_eq!(ended["attempts"][0]["outcome"], outcome, "{ended}");
        let task = text(&ended, "task_id");
        let events = items(&api.get(&format!("/api/scheduled-tasks/{task}/events")));
        let last = events.iter().find(|event| event["type"] == "TaskTimedOut").expect("it timed out");
        assert_eq!(last["data"]["cause"], "execution_timeout", "{last}");
    }
}

#[test]
fn an_execution_without_a_free_slot_times_out_and_never_starts() {
    let cluster = Cluster::start_with(1, Settings { slots: Some(1), ..Settings::default() });
    let api = cluster.any();
    let busy = run(&api, &api.create_id(&script("busy", &manual(), "sleep 300")));
    await_status(&api, &busy, "running");
    let task = api.create_id(&with(noop("hurried", &manual()), json!({ "queue_timeout": "1s" })));
    let start = now_ms();
    let id = run(&api, &task);
    let ended = await_status(&api, &id, "timed_out");
    assert!(now_ms() - start >= 1_000, "{ended}");
    assert!(text(&ended, "reason").contains("queue_timeout"), "{ended}");
    // The slot becomes free too late.
    api.post(&format!("/api/executions/{busy}/cancel"), &Value::Null).expect(202);
    await_status(&api, &busy, "cancelled");
    await_status(&api, &run(&api, &api.create_id(&noop("patient", &manual()))), "succeeded");
    let ended = execution(&api, &id);
    assert_eq!((&ended["status"], &ended["attempt"]), (&json!("timed_out"), &json!(0)), "{ended}");
    assert_eq!((&ended["attempts"], &ended["started_at"]), (&json!([]), &Value::Null), "{ended}");
    let events = items(&api.get(&format!("/api/scheduled-tasks/{task}/events")));
    let types: Vec<&str> = events.iter().filter_map(|event| event["type"].as_str()).collect();
    assert_eq!(types, ["TaskCreated", "TaskScheduled", "TaskTimedOut"]);
    assert_eq!(events[2]["data"]["cause"], "queue_timeout", "{events:?}");
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn a_program_that_ignores_sigterm_is_killed_after_ten_seconds() {
    let development = Development::start();
    let api = development.api();
    let ready = development.scratch_dir().join("ready");
    let marker = development.scratch_dir().join("told");
    let trap = format!("trap 'date +%s%3N > {}' TERM; echo > {}", marker.display(), ready.display());
    let stubborn = script("stubborn", &manual(), &format!("{trap}; while true; do sleep 0.1; done"));
    let id = run(&api, &api.create_id(&stubborn));
    until("the trap is set", || ready.exists());
    let start = now_ms();
    api.post(&format!("/api/executions/{id}/cancel"), &Value::Null).expect(202);
    let signalled_at: i64 =
        eventually("the script receives SIGTERM", || fs::read_to_string(&marker).ok()?.trim().parse().ok());
    assert!(signalled_at - start < 1_000, "SIGTERM after {} ms", signalled_at - start);
    assert_eq!(execution(&api, &id)["status"], "running", "it does not go");
    await_status(&api, &id, "cancelled");
    let took = now_ms() - start;
    assert!((9_500..13_000).contains(&took), "SIGKILL after {took} ms");
}

/// With `sh -c "suite; upload"` the shell exits on the signal immediately, while the suite still has to clean
/// up.
#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn the_grace_period_applies_to_the_whole_process_group() {
    let development = Development::start();
    let api = development.api();
    let [ready, left] = ["ready", "left"].map(|name| development.scratch_dir().join(name));
    let trap = format!("trap \"sleep 1; echo > {}; exit\" TERM; echo > {}", left.display(), ready.display());
    let leader = format!("sh -c '{trap}; while true; do sleep 0.1; done'; echo never");
    let id = run(&api, &api.create_id(&script("suite", &manual(), &leader)));
    until("the trap is set", || ready.exists());
    let start = now_ms();
    api.post(&format!("/api/executions/{id}/cancel"), &Value::Null).expect(202);
    await_status(&api, &id, "cancelled");
    let took = now_ms() - start;
    assert!(left.exists(), "killed after {took} ms");
    assert!((1_000..6_000).contains(&took), "the processes exited after {took} ms");
}

/// Starts a call that hangs and cancels it through the API that `by_way_of` picks for the attempt's worker.
/// Asserts that the target's connection closes within a second.
#[track_caller]
fn check_call_is_dropped(api: &Api, choose_api: impl FnOnce(&str) -> Api) {
    let (target, call_times) = RawTarget::silent();
    let id = run(api, &api.create_id(&call(&unique("hanging"), &manual(), &target.url())));
    call_times.recv_timeout(WAIT_TIMEOUT).expect("the target is called");
    let running = await_status(api, &id, "running");
    let cancelling_api = choose_api(&text(&running["attempts"][0], "worker"));
    let start = now_ms();
    cancelling_api.post(&format!("/api/executions/{id}/cancel"), &Value::Null).expect(202);
    let closed = call_times.recv_timeout(WAIT_TIMEOUT).expect("its connection is closed");
    assert!(closed - start < 1_000, "closed after {} ms", closed - start);
    await_status(api, &id, "cancelled");
    assert!(now_ms() - start < 1_500, "{} ms", now_ms() - start);
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn a_call_that_hangs_is_dropped_within_a_second() {
    let development = Development::start();
    check_call_is_dropped(&development.api(), |_| development.api());
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn a_call_can_be_cancelled_through_another_node() {
    let cluster = Cluster::start_steady();
    let leader = cluster.leader();
    let follower = cluster.follower();
    for via_node in [leader, follower] {
        check_call_is_dropped(&cluster.api(via_node), |worker| {
            let elsewhere = cluster.running().into_iter().find(|id| !worker.contains(&id.to_string()));
            cluster.api(elsewhere.expect("three of them"))
        });
    }
}
