//! Which events are notified: late starts, security events, replayed events, and none from before a change.

use super::*;
use crate::harness::cluster::Cluster;
use crate::harness::definitions::{cancel, long, noop, with};
use crate::harness::wait::now_ms;

#[test]
fn an_execution_that_waits_behind_a_concurrency_limit_is_reported_as_late() {
    let fixture = Fixture::start();
    let (api, receivers) = (&fixture.api, &fixture.receivers);
    let rule = json!({ "events": ["TaskLate"], "late_after": "1s", "tasks": { "names": ["waiting"] } });
    fixture.put("late", &with(rule, json!({ "channel": receivers.webhook("/chat") })));
    run_cli(api, &["limit", "put", "label", "team=qa", "--max-concurrent", "1"], None).expect(0);
    let labels = json!({ "labels": { "team": "qa" } });
    let blocker = run(api, &api.create_id(&long("blocker", labels.clone())));
    await_status(api, &blocker, "running");
    let waiting = run(api, &api.create_id(&with(noop("waiting", &manual()), labels)));
    let late = now_ms() + 1_000;
    until("it has waited too long", || now_ms() > late);
    cancel(api, &blocker);
    let subject = &receivers.await_message("/chat", "TaskLate", "waiting")["data"]["subjects"][0];
    assert_eq!(text(subject, "execution_id"), waiting);
    assert!(text(subject, "error").contains("after its scheduled time"), "{subject}");
}

#[test]
fn an_item_that_begins_to_fail_during_an_incident_is_notified() {
    let fixture = Fixture::start();
    let receivers = &fixture.receivers;
    fixture.put("sites", &json!({ "channel": receivers.webhook("/chat") }));
    let broken = fixture.development.scratch_dir();
    let step = json!({
        "matrix": { "site": ["web-1", "web-2"] },
        "script": format!("test ! -e {}/$MATRIX_SITE", broken.display()),
    });
    let task = fixture.api.create_id(&json!({ "name": "sites", "steps": { "check": step } }));

    std::fs::write(broken.join("web-1"), "").expect("written");
    fixture.fail(&task);
    receivers.await_message("/chat", "TaskFailed", "sites");
    fixture.fail(&task);

    std::fs::write(broken.join("web-2"), "").expect("written");
    fixture.fail(&task);
    let message = receivers.await_message("/chat", "TaskErrorChanged", "sites");
    assert!(message.to_string().contains("site=web-2"), "{message}");
}

#[test]
fn security_events_are_notified_and_those_of_the_cluster_need_its_administrator() {
    let cluster = Cluster::start(1);
    let receivers = Receivers::start();
    let api = cluster.any();
    let events = ["TokensRefused", "RequestsRefused", "UserDisabled"];
    let notification = json!({ "events": events, "channel": receivers.webhook("/chat") }).to_string();
    let put = |api: &Api| api.send("PUT", "/api/notifications/security", &[], Some(&notification));
    let refusal = put(&api.with_token(&cluster.mint("tom", "acme", &["admin"]))).expect(422).to_string();
    assert!(refusal.contains("TokensRefused") && refusal.contains("cluster-admin"), "{refusal}");
    put(&api).expect(201);

    api.with_token("nonsense").send("GET", "/api/executions/", &[], None).expect(401);
    put(&api.with_token(&cluster.mint("vera", "acme", &["viewer"]))).expect(403);
    api.post("/api/disabled-users", &json!({ "subject": "edd" })).expect(204);
    for (event, expected) in events.into_iter().zip(["from 127.0.0.1", "by vera", "user edd, by ann"]) {
        let message = eventually(&format!("{event} is notified"), || {
            receivers.accepted("/chat").into_iter().find(|message| message["type"] == event)
        });
        assert!(text(&message["data"]["subjects"][0], "error").contains(expected), "{message}");
    }
}

#[test]
fn a_replay_sends_old_events_again_and_leaves_the_incidents_unchanged() {
    let fixture = Fixture::start();
    let receivers = &fixture.receivers;
    fixture.put("chat", &json!({ "channel": receivers.webhook("/chat") }));
    let task = fixture.task("broken");
    fixture.fail(&task);
    receivers.await_count("/chat", 1);
    let problems = fixture.notification("chat")["problems"].clone();
    run_cli(&fixture.api, &["notification", "replay", "chat", "--after", "0"], None).expect(0);
    assert_eq!(subjects(&receivers.await_count("/chat", 2)[1]), ["broken"]);
    assert_eq!(fixture.notification("chat")["problems"], problems);
    fixture.succeed(&task);
    assert_eq!(
        column(&receivers.await_count("/chat", 3), "type"),
        ["TaskFailed", "TaskFailed", "TaskRecovered"]
    );
}

#[test]
fn a_changed_rule_applies_only_to_later_events_and_still_ends_open_incidents() {
    let fixture = Fixture::start();
    let receivers = &fixture.receivers;
    let put = |name: &str, channel: Value, event: &str| {
        fixture.put(name, &json!({ "channel": channel, "events": [event] }));
    };
    put("chat", receivers.webhook("/chat"), "TaskPaused");
    put("pager", receivers.pager("/pager"), "TaskFailed");
    let old = fixture.task("old");
    fixture.fail(&old);
    put("chat", receivers.webhook("/chat"), "TaskCreated");
    put("pager", receivers.pager("/pager"), "TaskPaused");
    receivers.await_open("/pager", &["old"]);

    fixture.task("new");
    assert_eq!(subjects(&receivers.await_count("/chat", 1)[0]), ["new"]);
    fixture.succeed(&old);
    receivers.await_open("/pager", &[]);
}
