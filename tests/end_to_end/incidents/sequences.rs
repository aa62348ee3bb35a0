//! Flapping, storms, quiet hours, and the different ways in which an incident ends.

use std::collections::BTreeSet;

use super::*;
use crate::harness::cluster::Cluster;

#[test]
fn a_flapping_task_ends_up_open_at_a_healthy_a_quiet_and_an_unavailable_pager() {
    let fixture = Fixture::start();
    let receivers = &fixture.receivers;
    fixture.set_quiet(true);
    receivers.target.set_status("/pager/unavailable", 503);
    fixture.put("healthy", &json!({ "channel": receivers.pager("/pager/healthy") }));
    fixture.put("quiet", &json!({ "channel": receivers.pager("/pager/quiet"), "calendars": [NIGHT] }));
    fixture.put("unavailable", &json!({ "channel": receivers.pager("/pager/unavailable") }));
    let [flapping, marker] = ["flapping", "marker"].map(|name| fixture.task(name));
    fixture.fail(&flapping);
    until("a delivery has failed", || !receivers.target.calls_to("/pager/unavailable").is_empty());
    fixture.succeed(&flapping);
    fixture.fail(&flapping);
    // A pager receives its events in order, so the marker's is the last.
    fixture.fail(&marker);
    fixture.await_failing_tasks("quiet", 2);
    assert!(receivers.target.calls_to("/pager/quiet").is_empty());
    receivers.target.set_status("/pager/unavailable", 200);
    fixture.set_quiet(false);

    let await_open = |expected: &[&str]| {
        for path in ["/pager/healthy", "/pager/quiet", "/pager/unavailable"] {
            receivers.await_open(path, expected);
        }
    };
    await_open(&["flapping", "marker"]);
    fixture.succeed(&flapping);
    await_open(&["marker"]);
    fixture.fail(&flapping);
    await_open(&["flapping", "marker"]);
}

#[test]
fn failures_with_many_causes_are_not_sent_as_a_recovery() {
    let fixture = Fixture::start();
    let receivers = &fixture.receivers;
    fixture.set_quiet(false);
    fixture.put("chat", &json!({ "channel": receivers.webhook("/chat"), "calendars": [NIGHT] }));
    let recovering = fixture.task("recovering");
    fixture.fail(&recovering);
    receivers.await_count("/chat", 1);
    until("the delivery is recorded", || !fixture.notification("chat")["last_told"].is_null());

    // Quiet hours put all of it into one batch, however slow the machine is.
    fixture.set_quiet(true);
    let tasks = fixture.numbered_tasks(1..=25);
    fixture.run_all(&tasks[..19], "failed");
    fixture.succeed(&recovering);
    fixture.run_all(&tasks[19..], "failed");
    fixture.await_failing_tasks("chat", 25);
    fixture.set_quiet(false);
    let messages = receivers.await_count("/chat", 3);
    assert_eq!(column(&messages, "type"), ["TaskFailed", "TaskFailed", "TaskRecovered"]);
    assert_eq!(subjects(&messages[1]).into_iter().collect::<BTreeSet<_>>().len(), 25);
    assert_eq!(subjects(&messages[2]), ["recovering"]);
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn the_end_of_a_running_time_alert_does_not_resolve_the_failure_that_ended_it() {
    let fixture = Fixture::start();
    let api = &fixture.api;
    fixture.put("pager", &json!({ "channel": fixture.receivers.pager("/pager") }));
    run_cli(api, &["alert", "put", "slow", "--metric", "running_time", "--threshold", "1s"], None).expect(0);
    let flag = fixture.development.scratch_dir().join("stop");
    let slow = format!("until test -e {}; do sleep 0.1; done; exit 1", flag.display());
    run(api, &api.create_id(&script("release", &manual(), &slow)));
    fixture.receivers.await_count("/pager", 1);
    std::fs::write(&flag, "").expect("written");
    let events = fixture.receivers.await_count("/pager", 3);
    assert_eq!(column(&events, "event_action"), ["trigger", "trigger", "resolve"]);
    let keys = column(&events, "dedup_key");
    assert!(keys[2] == keys[0] && keys[2] != keys[1], "{keys:?}");
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn thirty_failures_open_and_resolve_thirty_pager_incidents() {
    let fixture = Fixture::start();
    fixture.put("pager", &json!({ "channel": fixture.receivers.pager("/pager") }));
    let names: Vec<String> = (0..30).map(|number| format!("t{number:02}")).collect();
    let tasks = fixture.numbered_tasks([1; 30]);
    fixture.run_all(&tasks, "failed");
    fixture.receivers.await_open("/pager", &names.iter().map(String::as_str).collect::<Vec<_>>());
    fixture.run_all(&tasks, "succeeded");
    fixture.receivers.await_open("/pager", &[]);
}

#[test]
fn repeated_failures_of_one_task_are_not_titled_as_other_tasks() {
    let fixture = Fixture::start();
    fixture.set_quiet(true);
    let channel = fixture.receivers.webhook("/chat");
    fixture.put("chat", &json!({ "channel": channel, "remind_every": "0s", "calendars": [NIGHT] }));
    let task = fixture.task("broken");
    for _ in 0..3 {
        fixture.fail(&task);
    }
    until("all failures are counted", || fixture.notification("chat")["problems"][0]["failures"] == 3);
    fixture.set_quiet(false);
    let message = &fixture.receivers.await_count("/chat", 1)[0]["data"];
    assert_eq!((text(message, "title"), &message["count"]), ("broken failed (3 times)".into(), &json!(3)));
}

#[test]
fn the_first_failure_after_quiet_hours_begin_waits_for_their_end() {
    let fixture = Fixture::start();
    let receivers = &fixture.receivers;
    fixture.set_quiet(false);
    fixture.put("day", &json!({ "channel": receivers.pager("/pager"), "calendars": [NIGHT] }));
    fixture.put("always", &json!({ "channel": receivers.webhook("/chat") }));
    let [evening, night] = ["evening", "night"].map(|name| fixture.task(name));
    fixture.fail(&evening);
    receivers.await_open("/pager", &["evening"]);
    fixture.set_quiet(true);
    fixture.fail(&night);
    // A webhook's message is gathered for a second, and a pager's is not.
    receivers.await_message("/chat", "TaskFailed", "night");
    assert_eq!(receivers.accepted("/pager").len(), 1);
    fixture.set_quiet(false);
    receivers.await_open("/pager", &["evening", "night"]);
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn frequent_reminders_do_not_prevent_an_escalation_and_a_recovery_resolves_it() {
    let fixture = Fixture::start();
    let receivers = &fixture.receivers;
    let escalate = json!([{ "after": "2s", "channel": receivers.pager("/pager") }]);
    fixture.put(
        "chat",
        &json!({ "channel": receivers.webhook("/chat"), "remind_every": "1s", "escalate": escalate }),
    );
    let task = fixture.task("broken");
    until("it is escalated while it keeps failing", || {
        fixture.fail(&task);
        !receivers.accepted("/pager").is_empty()
    });
    assert_eq!(receivers.await_count("/chat", 2)[1]["data"]["phase"], "reminder");
    fixture.succeed(&task);
    receivers.await_open("/pager", &[]);
    assert_eq!(column(&receivers.accepted("/pager"), "event_action"), ["trigger", "resolve"]);
}

#[test]
fn a_test_a_deleted_task_and_a_deleted_notification_leave_nothing_open_at_a_pager() {
    let fixture = Fixture::start();
    let (api, receivers) = (&fixture.api, &fixture.receivers);
    fixture.put("pager", &json!({ "channel": receivers.pager("/pager") }));
    run_cli(api, &["notification", "test", "pager"], None).expect(0);
    assert_eq!(column(&receivers.accepted("/pager"), "event_action"), ["trigger", "resolve"]);

    let tasks = ["deleted", "kept"].map(|name| fixture.task(name));
    fixture.run_all(&tasks, "failed");
    receivers.await_open("/pager", &["deleted", "kept"]);
    api.send("DELETE", &format!("/api/scheduled-tasks/{}", tasks[0]), &[], None).expect(204);
    receivers.await_open("/pager", &["kept"]);
    fixture.await_failing_tasks("pager", 1);
    api.send("DELETE", "/api/notifications/pager", &[], None).expect(204);
    receivers.await_open("/pager", &[]);
}

#[test]
fn a_pager_that_moves_to_another_step_keeps_its_incident_until_the_tenant_is_deleted() {
    let cluster = Cluster::start(1);
    let receivers = Receivers::start();
    let api = cluster.any().with_token(&cluster.mint("tom", "globex", &["admin"]));
    let put = |channel: Value, escalation: Value| {
        let body = json!({ "channel": channel, "escalate": [{ "after": "1s", "channel": escalation }] });
        api.send("PUT", "/api/notifications/on-call", &[], Some(&body.to_string()))
    };
    put(receivers.webhook("/chat"), receivers.pager("/pager")).expect(201);
    run(&api, &api.create_id(&script("broken", &manual(), "exit 1")));
    receivers.await_open("/pager", &["broken"]);
    put(receivers.pager("/pager"), receivers.webhook("/chat")).expect(200);
    assert_eq!(column(&receivers.await_count("/pager", 2), "event_action"), ["trigger", "trigger"]);
    run_cli(&cluster.any(), &["tenant", "delete", "globex", "--yes"], None).expect(0);
    receivers.await_open("/pager", &[]);
}
