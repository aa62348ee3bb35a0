//! Proof of schedule: every occurrence is reconciled, both by a running node and from a stopped node's log.

use std::time::Duration;

use serde_json::{Value, json};

use crate::harness::api::{Api, items, text};
use crate::harness::definitions::{await_count, every_second, noop, with};
use crate::harness::development::Development;
use crate::harness::program::{escapement, run_cli};
use crate::harness::wait::{instant_in, now_ms, until};
use crate::retention::{LargeTask, SHORT_RETENTION};

/// The occurrences in a reconciliation report that have this status.
fn with_status<'a>(report: &'a Value, status: &str) -> Vec<&'a Value> {
    report["items"].as_array().into_iter().flatten().filter(|fire| fire["status"] == status).collect()
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn a_task_that_ran_is_proved_by_a_node_and_by_its_log_at_rest() {
    let mut development = Development::start();
    let api = development.api();
    let from = instant_in(-1_000);
    let task = api.create_id(&noop("beat", &every_second()));
    await_count(&api, &task, "succeeded", 3);
    api.post(&format!("/api/scheduled-tasks/{task}/pause"), &Value::Null).expect(200);
    let succeeded = await_count(&api, &task, "succeeded", 3);
    let to = text(&succeeded[0], "scheduled_at").replace('Z', "+00:00");
    let range = ["audit", "fires", "--from", &from, "--to", &to, "--output", "json"];
    let report = run_cli(&api, &range, None).expect(0).json();
    let fired = [with_status(&report, "on_time"), with_status(&report, "late")].concat();
    // The last one is at the end of the range, which is exclusive.
    assert_eq!(fired.len(), succeeded.len() - 1, "{report}");
    for (fire, execution) in fired.iter().rev().zip(&succeeded[1..]) {
        assert_eq!((&fire["execution_id"], &fire["log_index"]), (&execution["id"], &execution["log_index"]));
    }
    assert_eq!(report["totals"]["missed"], 0);
    let shown = run_cli(&api, &range[..6], None).expect(0).out;
    assert!(shown.contains(" 0 missed") && shown.contains(" beat "), "{shown}");
    let listed = api
        .get(&format!("/api/audit/fires?from={from}&to={}&task={task}", text(&succeeded[0], "scheduled_at")));
    assert_eq!(items(&listed), report["items"].as_array().cloned().unwrap_or_default());
    assert_eq!(development.node.terminate(Duration::from_secs(10)), Some(0));
    let data = development.data().display().to_string();
    let stopped = escapement(&[&range[..], &["--data", &data]].concat()).expect(0).json();
    assert_eq!(stopped["items"], report["items"]);
}

#[test]
fn occurrences_lost_in_an_outage_are_reported_as_missed_with_exit_code_1() {
    let mut development = Development::start();
    let api = development.api();
    let from = instant_in(0);
    let misfire = json!({ "misfire": { "policy": "skip", "grace": "1s", "window": "1h" } });
    let task = api.create_id(&with(noop("beat", &every_second()), misfire));
    let before = await_count(&api, &task, "succeeded", 1).len();
    assert_eq!(development.node.terminate(Duration::from_secs(10)), Some(0));
    let stopped = now_ms();
    until("occurrences have passed", || now_ms() > stopped + 4_000);
    development.restart();
    let api = development.api();
    await_count(&api, &task, "succeeded", before + 1);
    let arguments = ["audit", "fires", "--from", &from, "--to", &instant_in(0), "--task", &task];
    let report = run_cli(&api, &[&arguments[..], &["--output", "json"]].concat(), None).expect(1).json();
    let missed = with_status(&report, "missed");
    assert!(missed.len() >= 2 && missed.iter().all(|fire| fire["reason"] == "passed_over"), "{report}");
    assert!(run_cli(&api, &arguments, None).expect(1).out.contains("missed"));
}

/// Creates a task with the timers `0`, `1` and so on, all for one time. Returns its path.
fn task_with_timers(api: &Api, count: u32, at: &str) -> String {
    let task =
        format!("/api/scheduled-tasks/{}", api.create_id(&noop("remind", &json!({ "type": "timer" }))));
    let timers: Value = (0..count).map(|key| json!({ "key": key.to_string(), "at": at })).collect();
    assert_eq!(api.post(&format!("{task}/timers/bulk"), &timers).json()["created"], count);
    task
}

/// Reconciles a range on a node, stops the node, and asserts that its log gives the same items.
fn prove_twice(mut development: Development, from: &str, to: &str) -> Vec<Value> {
    let range = ["audit", "fires", "--from", from, "--to", to, "--output", "json"];
    let listed = items(&run_cli(&development.api(), &range, None).expect(0).json());
    assert_eq!(development.node.terminate(Duration::from_secs(10)), Some(0));
    let data = development.data().display().to_string();
    assert_eq!(items(&escapement(&[&range[..], &["--data", &data]].concat()).expect(0).json()), listed);
    listed
}

#[test]
fn timers_are_paged_and_explained_and_agree_with_the_log_at_rest() {
    let development = Development::start();
    let api = development.api();
    let [from, at, to] = [0, 3_600_000, 7_200_000].map(instant_in);
    let task = task_with_timers(&api, 1_100, &at);
    api.create(&noop("once", &json!({ "type": "once", "at": at })));
    assert_eq!(api.send("DELETE", &format!("{task}/timers/0"), &[], None).status, 204);
    let sooner = api.post(&format!("{task}/timers/bulk"), &json!([{ "key": "1", "at": from }])).json();
    assert_eq!(sooner["replaced"], 1);
    let fired = await_count(&api, &text(&api.get(&task), "id"), "succeeded", 1).remove(0);

    let page = api.get(&format!("/api/audit/fires?from={at}&to={to}&limit=3"));
    assert_eq!((items(&page).len(), &page["totals"]["pending"]), (3, &json!(1_099)), "{page}");
    for (at, expected) in [
        (&text(&fired, "scheduled_at"), "timer `1`: it fired"),
        (&at, "the last of 1100 timers"),
        (&to, "no timer of the task"),
    ] {
        let explanation = text(&api.get(&format!("{task}/explain?at={at}"))["instant"], "explanation");
        assert!(explanation.contains(expected), "{explanation}");
    }
    let listed = prove_twice(development, &from, &to);
    assert_eq!((listed.len(), &listed[0]["execution_id"]), (1_102, &fired["id"]));
    let first: Value = listed[1..4].iter().map(|fire| json!([fire["timer_key"], fire["reason"]])).collect();
    assert_eq!(first, json!([["0", "cancelled"], ["1", "replaced"], ["2", null]]));
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn timers_that_were_set_in_pruned_events_are_reconciled() {
    let development = Development::start_as(|mut command| {
        command.envs(SHORT_RETENTION);
        command
    });
    let api = development.api();
    let [at, to] = [3_600_000, 7_200_000].map(instant_in);
    let task = task_with_timers(&api, 2, &at);
    let large = LargeTask::create(&api);
    until("the timers' events are pruned", || {
        large.change(&api);
        items(&api.get("/api/audit/chains")).iter().any(|chain| chain["let_go_seq"].as_u64() > Some(20))
    });
    let listed = prove_twice(development, &at, &to);
    let timers: Value = listed.iter().map(|fire| json!([fire["timer_key"], fire["status"]])).collect();
    assert_eq!(timers, json!([["0", "pending"], ["1", "pending"]]), "{task}");
}
