//! The incidents follow the list of problems, and one cause has one incident.

use std::time::Duration;

use escapement_domain::hosts::AgentRequest;
use escapement_domain::monitoring::notification::NotificationRequest;
use escapement_service::monitoring::notifications::Message;

use super::*;
use crate::tests::host_runs::join;

const MINUTE_MS: i64 = 60_000;
const DAY_MS: i64 = 24 * 60 * MINUTE_MS;

/// A trigger that fires a day after the test began, and on each later day.
fn daily() -> Value {
    json!({ "type": "cron", "expression": "0 12 * * *" })
}

fn unserved(name: &str) -> Value {
    with(noop(name, &daily()), json!({ "action": { "type": "queue", "queue": "serach" } }))
}

fn on_hosts(name: &str, hosts: Value) -> Value {
    with(script(name, &daily(), "true"), json!({ "hosts": hosts }))
}

fn join_host(api: &Client, name: &str) {
    api.system.block_on(join(&api.api, name));
}

fn set_online(api: &Client, name: &str, is_online: bool) {
    let tenant = api.node().replica.read(|state| state.tenant_number("acme")).expect("a tenant");
    let request = AgentRequest::SetOnline(vec![((tenant, name.into()), is_online)]);
    api.node().scheduler(Request::Agent(request, codec::Since)).outcome.expect("accepted");
}

/// Lets the next night fail, and returns its scheduled time.
fn fail_night(api: &Client, task: &str) -> Timestamp {
    api.pass(DAY_MS - 1_000);
    fail_next(api, task)
}

/// Runs the notification as the leader does, while time passes, until it has sent a message of a type.
fn await_message(api: &Client, event: &str) -> Message {
    let node = api.node();
    let tenant = node.replica.read(|state| state.tenant_number("acme")).expect("a tenant");
    let sent = async {
        loop {
            if let Some(message) = node.messages.sent.lock().iter().find(|it| it.event == event) {
                return message.clone();
            }
            node.advance(1_000);
            let notifications = vec![(tenant, ON_CALL.into())];
            node.scheduler(Request::Notification(NotificationRequest::Due {
                notifications,
                since: codec::Since,
            }));
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    api.system.block_on(async {
        tokio::select! {
            sent = tokio::time::timeout(Duration::from_secs(60), sent) => sent.expect("a message"),
            ended = node.service.notification_service().notify_next("acme", ON_CALL) => panic!("{ended:?}"),
        }
    })
}

#[test]
fn a_run_that_waits_for_a_worker_and_the_nights_behind_it_are_one_incident() {
    let api = start();
    // This clock jumps past the later nights by a quarter of an hour, which must not count as an outage.
    api.create(&with(unserved("reindex"), json!({ "misfire": { "policy": "run_latest", "grace": "1h" } })));
    api.pass(DAY_MS);
    api.pass(14 * MINUTE_MS);
    assert!(incidents(&api).is_empty());

    // No event follows, so the leader's own check must find it.
    let message = await_message(&api, "TaskWaiting");
    assert_eq!(message.title(), "reindex did not start in time");
    let text = message.text();
    assert!(text.contains("the queue serach") && text.contains("escapement queue list"), "{text}");

    api.pass(DAY_MS);
    api.pass(DAY_MS);
    assert_eq!(incidents(&api), ["reindex waiting"]);

    let head = api.node().replica.applied();
    api.system
        .block_on(api.node().service.notification_service().observe_now("acme", ON_CALL))
        .expect("read");
    assert_eq!(api.node().replica.applied(), head, "an unchanged list costs no command");

    // The cause is gone, but the skipped nights are still to be done.
    succeed(&api, &lease(&api, "serach", &json!({ "worker": "w" }))[0]);
    assert_eq!(incidents(&api), ["reindex missed"]);
}

#[test]
fn a_dead_host_is_one_incident_with_all_that_waits_or_is_skipped_for_it() {
    let api = start();
    join_host(&api, "web-1");
    put_notification(&api, "own", json!({ "tasks": { "names": ["skips"] } }));
    put_notification(&api, "other", json!({ "tasks": { "names": ["elsewhere"] } }));
    put_notification(&api, "no-hosts", json!({ "events": ["TaskMissed"] }));
    api.create(&on_hosts("waits", json!({ "names": ["web-1"] })));
    api.create(&on_hosts("skips", json!({ "names": ["web-1"], "if_offline": "skip" })));
    set_online(&api, "web-1", false);
    api.pass(DAY_MS);
    api.pass(DAY_MS);

    assert_eq!(incidents(&api), ["web-1 agent"]);
    assert_eq!(incidents_of(&api, "own"), ["web-1 agent"]);
    let reason = text(&observed(&api, "own")[0], "reason");
    assert!(reason.contains("holds up skips;") && !reason.contains("waits"), "{reason}");
    assert!(incidents_of(&api, "other").is_empty());
    assert_eq!(incidents_of(&api, "no-hosts"), ["skips missed", "waits waiting"]);
}

#[test]
fn a_filter_reports_a_shared_wait_without_the_other_tasks() {
    let api = start();
    put_notification(&api, "own", json!({ "tasks": { "names": ["mine"] } }));
    let theirs = run(&api, &api.create_id(&queued("theirs", "idle")));
    api.pass(1_000);
    let mine = run(&api, &api.create_id(&queued("mine", "idle")));
    api.pass(15 * MINUTE_MS);
    assert_eq!(incidents(&api).len(), 1);
    assert_eq!(incidents_of(&api, "own"), ["mine waiting"]);
    let shown = json!(observed(&api, "own")).to_string();
    assert!(!shown.contains("theirs") && !shown.contains(&theirs), "{shown}");

    api.post(&format!("/api/executions/{mine}/cancel"), &Value::Null);
    assert!(incidents_of(&api, "own").is_empty());
    assert_eq!(incidents(&api).len(), 1);
}

#[test]
fn a_failed_predecessor_is_one_incident_unless_the_filter_does_not_cover_it() {
    let api = start();
    put_notification(&api, "own", json!({ "tasks": { "names": ["load"] } }));
    let extract = api.create_id(&noop("extract", &daily()));
    api.create(&noop("load", &json!({ "type": "after", "tasks": [extract] })));
    fail_night(&api, &extract);
    assert_eq!(incidents(&api), ["extract failure"]);
    assert_eq!(incidents_of(&api, "own"), ["load missed"]);
}

#[test]
fn resolving_the_newest_of_three_failures_leaves_the_incident_open() {
    let api = start();
    let task = api.create_id(&noop("backup", &daily()));
    let [first, second, third] = [(); 3].map(|()| fail_night(&api, &task));
    for at in [third, first] {
        resolve(&api, &task, at);
        assert_eq!(incidents(&api), ["backup failure"]);
        assert_eq!(observed(&api, ON_CALL)[0]["count"], 3);
    }

    resolve(&api, &task, second);
    let text = await_message(&api, "OccurrenceResolved").text();
    assert!(text.contains(&format!("ada closed the occurrence at {second}: restored")), "{text}");
    assert!(incidents(&api).is_empty());
}

#[test]
fn a_later_success_ends_the_incident_and_says_what_is_still_open() {
    for is_manual in [false, true] {
        let api = start();
        let task = api.create_id(&noop("backup", &daily()));
        fail_night(&api, &task);
        fail_night(&api, &task);
        assert_eq!(incidents(&api), ["backup failure"]);

        api.pass(if is_manual { MINUTE_MS } else { DAY_MS });
        if is_manual {
            run(&api, &task);
        }
        api.succeed_running();
        let text = await_message(&api, "TaskRecovered").text();
        assert!(text.contains("2 earlier occurrences of backup are still open"), "{text}");
        assert!(incidents(&api).is_empty(), "the list does not open it again");
    }
}

#[test]
fn a_join_whose_predecessor_has_ended_has_an_incident_until_it_is_paused() {
    let api = start();
    let ending = api.create_id(&with(noop("ending", &daily()), json!({ "end_at": instant(DAY_MS) })));
    let lasting = api.create_id(&noop("lasting", &daily()));
    let join = api.create_id(&noop("report", &json!({ "type": "after", "tasks": [ending, lasting] })));
    assert!(incidents(&api).is_empty());

    api.pass(DAY_MS);
    api.succeed_running();
    api.pass(MINUTE_MS);
    api.succeed_running();
    assert_eq!(incidents(&api), ["report stopped"]);
    api.post(&format!("/api/scheduled-tasks/{join}/pause"), &Value::Null).expect(200);
    assert!(incidents(&api).is_empty());
}

#[test]
fn a_host_that_was_left_out_has_an_incident_once_it_is_back() {
    let api = start();
    join_host(&api, "web-1");
    join_host(&api, "web-2");
    api.create(&on_hosts(
        "patch",
        json!({ "match": { "role": "web" }, "run": "each", "if_offline": "skip" }),
    ));
    set_online(&api, "web-2", false);
    api.pass(DAY_MS);
    assert_eq!(incidents(&api), ["web-2 agent"]);

    set_online(&api, "web-2", true);
    assert_eq!(incidents(&api), ["patch left_out"]);
    assert!(text(&observed(&api, ON_CALL)[0], "reason").ends_with("--on web-2"));
}

#[test]
fn a_revoked_key_is_one_incident_for_twenty_tasks_and_a_cancelled_run() {
    let api = start();
    let deploy = api.key("deploy", "editor", json!({}));
    for number in 0..20 {
        deploy.create(&noop(&format!("task-{number}"), &daily()));
    }
    let job = run(&deploy, &deploy.create_id(&queued("job", "idle")));
    api.send("DELETE", "/api/api-keys/deploy?stop_tasks=true", None).expect(204);
    lease(&api, "idle", &json!({ "worker": "w" }));
    api.pass(DAY_MS);
    assert_status(&api, &job, "cancelled");

    let open = observed(&api, ON_CALL);
    assert_eq!(Vec::from_iter(open.iter().map(|it| text(it, "kind"))), ["stopped"]);
    assert!(text(&open[0], "subject").ends_with("and 18 more"), "{open:?}");
    assert!(text(&open[0], "reason").contains("escapement user transfer"), "{open:?}");
}

#[test]
fn a_key_that_runs_out_has_an_incident_until_it_is_revoked() {
    let api = start();
    api.key("deploy", "viewer", json!({ "expires_in": "100d" }));
    assert!(incidents(&api).is_empty());
    api.pass(95 * DAY_MS);
    assert_eq!(incidents(&api), ["deploy expiring"]);
    api.send("DELETE", "/api/api-keys/deploy", None).expect(204);
    assert!(incidents(&api).is_empty());
}

#[test]
fn a_new_notification_reports_the_problems_that_are_open() {
    let api = Client::start();
    let task = api.create_id(&noop("backup", &daily()));
    fail_night(&api, &task);
    put_notification(&api, ON_CALL, json!({}));
    put_notification(&api, "pauses", json!({ "events": ["TaskPaused"] }));
    assert_eq!(incidents(&api), ["backup failure"]);
    assert!(incidents_of(&api, "pauses").is_empty());

    fail_night(&api, &task);
    assert_eq!(observed(&api, ON_CALL)[0]["count"], 2);
}

#[test]
fn before_format_26_the_effects_are_reported_instead_of_a_new_kind() {
    let api = Client::on(|| Api::in_format(25));
    put_notification(&api, ON_CALL, json!({}));
    api.create(&unserved("reindex"));
    api.pass(DAY_MS);
    api.pass(20 * MINUTE_MS);
    assert!(incidents(&api).is_empty());
    api.pass(DAY_MS - 20 * MINUTE_MS);
    assert_eq!(incidents(&api), ["reindex missed"]);

    api.adopt_newest_format();
    assert_eq!(incidents(&api), ["reindex missed", "reindex waiting"]);
}
