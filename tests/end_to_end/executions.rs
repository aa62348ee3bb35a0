//! Execution control: listing, cancelling, manual retry and automatic retry.

use serde_json::{Value, json};

use crate::harness::api::{items, text};
use crate::harness::definitions::{await_status, call, execution, executions, manual, noop, run, with};
use crate::harness::development::Development;
use crate::harness::raw_target::RawTarget;
use crate::harness::target::Target;
use crate::harness::wait::{eventually, now_ms, until};

#[test]
fn executions_are_listed_newest_first_and_narrowed_by_filters() {
    let development = Development::start();
    let target = Target::start();
    let api = development.api();
    let good = api.create_id(&noop("good", &manual()));
    let bad = api.create_id(&call("bad", &manual(), &target.url("/status/503")));
    let mut started_ids = Vec::new();
    for _ in 0..3 {
        let id = run(&api, &good);
        await_status(&api, &id, "succeeded");
        started_ids.push(id);
    }
    let failed = run(&api, &bad);
    let ended = await_status(&api, &failed, "failed");
    assert!(ended["error"].as_str().is_some_and(|error| error.contains("503")), "{ended}");
    started_ids.push(failed.clone());
    started_ids.reverse();
    let ids = |query: &str| -> Vec<String> {
        items(&api.get(&format!("/api/executions/{query}"))).iter().map(|item| text(item, "id")).collect()
    };
    assert_eq!(ids(""), started_ids);
    assert_eq!(ids("?status=failed"), std::slice::from_ref(&failed));
    assert_eq!(ids(&format!("?task_id={good}&status=succeeded")).len(), 3);
    assert_eq!(ids(&format!("?task_id={good}&status=failed")).len(), 0);
    let page = api.get("/api/executions/?limit=3");
    let next = text(&page, "next_cursor");
    let rest = api.get(&format!("/api/executions/?limit=3&cursor={next}"));
    let seen: Vec<String> =
        [items(&page), items(&rest)].concat().iter().map(|item| text(item, "id")).collect();
    assert_eq!(seen, started_ids);
    assert_eq!(ids("?to=2026-01-01T00:00:00Z").len(), 0);
    let unknown = "/api/executions/01900000-0000-7000-8000-000000000000";
    api.send("GET", unknown, &[], None).expect(404);
    api.send("GET", "/api/executions/not-an-id", &[], None).expect(404);
    let wrong = api.send("GET", "/api/executions/?status=odd", &[], None);
    assert!([400, 422].contains(&wrong.status), "{wrong:?}");
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn a_failed_attempt_is_retried_with_backoff_and_the_same_key() {
    let development = Development::start();
    let target = Target::start();
    let api = development.api();
    let retry = json!({ "max_attempts": 4, "initial_delay": "300ms", "multiplier": 2.0, "max_delay": "5s", "jitter": 0 });
    let task = with(call("stubborn", &manual(), &target.url("/fail/3")), json!({ "retry": retry }));
    let task = api.create_id(&task);
    let id = run(&api, &task);
    let ended = await_status(&api, &id, "succeeded");
    let calls = target.calls_to("/fail/3");
    assert_eq!(calls.iter().map(|call| call.attempt()).collect::<Vec<_>>(), [1, 2, 3, 4]);
    assert!(calls.iter().all(|call| call.key() == id));
    assert!(calls.windows(2).all(|pair| pair[0].fencing() < pair[1].fencing()), "{calls:?}");
    for (pair, wait) in calls.windows(2).zip([300, 600, 1_200]) {
        let gap = pair[1].at_ms - pair[0].at_ms;
        assert!((wait..wait + 1_500).contains(&gap), "{gap} ms rather than {wait}");
    }
    let attempts = ended["attempts"].as_array().expect("a list").clone();
    let outcomes: Vec<&Value> = attempts.iter().map(|attempt| &attempt["outcome"]).collect();
    assert_eq!(outcomes, ["failed", "failed", "failed", "succeeded"]);
    assert!(attempts[0]["error"].as_str().is_some_and(|error| error.contains("500")), "{ended}");
    let events = items(&api.get(&format!("/api/scheduled-tasks/{task}/events")));
    assert_eq!(events.iter().filter(|event| event["type"] == "TaskRetry").count(), 3, "{events:?}");
}

#[test]
fn a_failed_execution_can_be_retried_manually() {
    let development = Development::start();
    let target = Target::start();
    let api = development.api();
    let task = api.create_id(&call("again", &manual(), &target.url("/fail/1")));
    let id = run(&api, &task);
    await_status(&api, &id, "failed");
    let path = format!("/api/executions/{id}/retry");
    api.post(&path, &Value::Null).expect(202);
    let ended = eventually("it succeeded", || {
        Some(execution(&api, &id)).filter(|execution| execution["status"] == "succeeded")
    });
    assert_eq!(ended["attempt"], 2);
    let calls = target.calls_to("/fail/1");
    assert_eq!((calls.len(), calls[0].key() == calls[1].key()), (2, true));
    assert!(calls[0].fencing() < calls[1].fencing());
    assert_eq!(executions(&api, &task).len(), 1, "it is still one execution");
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn a_slow_call_times_out_and_its_late_response_is_ignored() {
    let development = Development::start();
    let target = Target::start();
    let api = development.api();
    let slow = with(call("slow", &manual(), &target.url("/slow/3000")), json!({ "timeout": "700ms" }));
    let task = api.create_id(&slow);
    let start = now_ms();
    let id = run(&api, &task);
    await_status(&api, &id, "timed_out");
    let took = now_ms() - start;
    assert!((700..2_900).contains(&took), "{took} ms");
    until("the response has arrived", || now_ms() - start > 3_500);
    assert_eq!(execution(&api, &id)["status"], "timed_out");
}

#[test]
fn a_target_that_is_not_public_is_called_only_if_the_node_allows_it() {
    let development = Development::start_as(|mut command| {
        command.env("ESCAPEMENT__EXECUTION__EGRESS_ALLOW", "[\"127.0.0.1\"]");
        command
    });
    let api = development.api();
    let target =
        RawTarget::responding_with("HTTP/1.1 200 OK\r\nContent-Length: 0\r\nConnection: close\r\n\r\n");
    let call_by = |host: &str, status: &str| {
        let task = api.create_id(&call(host, &manual(), &target.url_by(host)));
        await_status(&api, &run(&api, &task), status)
    };
    // The same target also listens on this address.
    let refused = call_by("127.0.0.2", "failed");
    let error = refused["error"].as_str().unwrap_or_default();
    assert!(error.contains("127.0.0.2 is a loopback address") && error.contains("egress_allow"), "{refused}");
    assert_eq!(target.connections(), 0);
    call_by("127.0.0.1", "succeeded");
    assert_eq!(target.connections(), 1);
}

/// Read-your-writes: an execution is listed as soon as its start is acknowledged.
#[test]
fn an_acknowledged_execution_is_listed_immediately() {
    let development = Development::start();
    let api = development.api();
    let task = api.create_id(&noop("seen", &manual()));
    for _ in 0..20 {
        let id = run(&api, &task);
        let found = executions(&api, &task).iter().any(|execution| execution["id"] == id.as_str());
        assert!(found, "{id} is in the list at once");
        await_status(&api, &id, "succeeded");
    }
}
