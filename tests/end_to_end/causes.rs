//! Every change of an execution is an event in the log that records its cause.

use serde_json::{Value, json};

use crate::harness::api::{Api, text};
use crate::harness::definitions::{
    await_count, await_status, call, cancel, event_log, long, manual, run, run_skipped, script, with,
};
use crate::harness::development::Development;
use crate::harness::external_worker::{lease, path, queued};
use crate::harness::target::Target;

/// The fields in which each execution event records its cause, in addition to the actor.
const CAUSES: [(&str, &[&str]); 16] = [
    ("TaskScheduled", &["/trigger", "/made_by"]),
    ("TaskSkipped", &["/trigger", "/made_by", "/reason", "/explanation"]),
    ("TaskReleased", &["/cause"]),
    ("TaskStarted", &["/attempt", "/worker"]),
    ("TaskRetry", &["/ended/failure/class", "/ended/error", "/retry_at"]),
    ("TaskRequeued", &["/cause"]),
    ("TaskCompleted", &["/ended/fencing_token"]),
    ("TaskFailed", &["/cause", "/ended/failure/class"]),
    ("TaskTimedOut", &["/cause", "/ended/failure/class"]),
    ("TaskCancelRequested", &["/cause"]),
    ("TaskCancelled", &["/cause"]),
    ("TaskLost", &["/cause", "/fencing_token"]),
    ("TaskReopened", &["/trigger", "/previous_status"]),
    ("TaskResultRefused", &["/fencing_token"]),
    ("TaskProgress", &["/fencing_token", "/percent"]),
    ("TaskPriorityChanged", &["/priority"]),
];

/// The data of an execution's events of one type.
#[track_caller]
fn event_data(api: &Api, kind: &str, execution: &str) -> Vec<Value> {
    let mut log = event_log(api);
    log.retain(|event| event["type"] == kind && event["data"]["execution_id"] == execution);
    log.into_iter().map(|event| event["data"].clone()).collect()
}

/// Creates a task with one running execution and one queued behind it.
#[track_caller]
fn one_waits_for_another(api: &Api, name: &str) -> (String, [String; 2]) {
    let task = api.create_id(&long(name, json!({ "overlap": "queue_all" })));
    let first = run(api, &task);
    await_status(api, &first, "running");
    let second = run(api, &task);
    (task, [first, second])
}

/// Causes every kind of failure: automatic and manual retries, a timeout, a skip, and a lost attempt whose
/// worker reports too late.
#[track_caller]
fn cause_failures(api: &Api, target: &Target) {
    let flaky = with(
        call("flaky", &manual(), &target.url("/fail/2")),
        json!({ "retry": { "max_attempts": 2, "initial_delay": "50ms", "jitter": 0 } }),
    );
    let flaky = run(api, &api.create_id(&flaky));
    await_status(api, &flaky, "failed");
    api.post(&format!("/api/executions/{flaky}/retry"), &Value::Null).expect(202);
    let slow = with(
        script("slow", &manual(), "sleep 300"),
        json!({ "timeout": "5s", "retry": { "max_attempts": 1 }, "overlap": "skip" }),
    );
    let slow = api.create_id(&slow);
    let late = run(api, &slow);
    await_status(api, &run_skipped(api, &slow), "skipped");
    await_status(api, &late, "timed_out");
    let lost = api.create_id(&with(queued("lost", "suites"), json!({ "delivery": "at_most_once" })));
    let lost = run(api, &lost);
    api.send("PATCH", &format!("/api/executions/{lost}"), &[], Some(r#"{"priority": 9}"#)).expect(200);
    let leased = lease(api, "suites", &json!({ "worker": "silent", "lease": "1s", "wait": "20s" })).remove(0);
    let progress = json!({ "lease_token": leased["lease_token"], "percent": 10 });
    api.post(&path(&leased, "progress"), &progress).expect(200);
    await_status(api, &lost, "lost");
    let body = json!({ "lease_token": leased["lease_token"], "outcome": "succeeded" });
    api.post(&path(&leased, "complete"), &body).expect(409);
    await_status(api, &flaky, "succeeded");
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn every_change_of_an_execution_records_its_cause() {
    let development = Development::start();
    let target = Target::start();
    let api = development.api();
    cause_failures(&api, &target);
    let (_, [first, second]) = one_waits_for_another(&api, "in turn");
    cancel(&api, &first);
    await_status(&api, &second, "running");
    cancel(&api, &second);
    let log = event_log(&api);
    for (kind, places) in CAUSES {
        let mut events = log.iter().filter(|event| event["type"] == kind).peekable();
        assert!(events.peek().is_some(), "no {kind} event was recorded");
        for event in events {
            assert!(!text(event, "actor").is_empty(), "{event}");
            assert!(!text(event, "correlation_id").is_empty(), "{event}");
            for place in places {
                let event_data = event["data"].pointer(place).filter(|event_data| !event_data.is_null());
                assert!(event_data.is_some(), "{place} of {event}");
            }
        }
    }
    let known: Vec<&str> = CAUSES.iter().map(|(kind, _)| *kind).collect();
    let of_executions = log.iter().filter(|event| event["data"]["execution_id"].is_string());
    let unknown: Vec<&Value> =
        of_executions.filter(|event| !known.contains(&event["type"].as_str().expect("a name"))).collect();
    assert!(unknown.is_empty(), "{unknown:?}");
}

#[test]
fn an_execution_records_what_created_it() {
    let development = Development::start();
    let api = development.api();
    let noop = json!({ "type": "builtin", "operation": "noop" });
    let listener =
        json!({ "name": "hears", "action": noop, "trigger": { "type": "event", "name": "merged" } });
    let listener = api.create_id(&listener);
    let follows = json!({ "name": "follows", "action": noop,
                          "trigger": { "type": "after", "tasks": [listener], "condition": "all_succeeded" } });
    let follows = api.create_id(&follows);
    let published = api.post("/api/events/", &json!({ "name": "merged", "payload": {} })).expect(202);
    let triggered = await_count(&api, &listener, "succeeded", 1).remove(0);
    let next = await_count(&api, &follows, "succeeded", 1).remove(0);
    let cause_of = |execution: &Value| {
        let scheduled_events = event_data(&api, "TaskScheduled", &text(execution, "id"));
        assert_eq!(scheduled_events.len(), 1, "{scheduled_events:?}");
        scheduled_events[0]["made_by"].clone()
    };
    assert_eq!(cause_of(&triggered), json!({ "event_id": published["id"] }));
    assert_eq!(cause_of(&next), json!({ "run_id": triggered["id"], "round": 0 }));
    let manual_execution = json!({ "id": run(&api, &listener) });
    assert!(cause_of(&manual_execution)["command_id"].is_string());
}
