//! Deadlines of tasks, and queues whose work waits with no worker.

use serde_json::{Value, json};

use crate::harness::api::{Api, text};
use crate::harness::definitions::{await_status, event_log, execution, manual, run, script, with};
use crate::harness::development::Development;
use crate::harness::external_worker::{lease, queued, succeed};
use crate::harness::program::run_cli;
use crate::harness::wait::{eventually, instant_in, millis, now_ms, until};

/// The data of the events of one type.
fn recorded(api: &Api, kind: &str) -> Vec<Value> {
    event_log(api)
        .into_iter()
        .filter(|event| event["type"] == kind)
        .map(|event| event["data"].clone())
        .collect()
}

#[test]
fn a_failed_execution_is_overdue_once_also_after_a_restart() {
    let mut development = Development::start();
    let api = development.api();
    let deadline = json!({ "deadline": "2s" });
    let id = run(&api, &api.create_id(&with(script("report", &manual(), "exit 3"), deadline)));
    let failed = await_status(&api, &id, "failed");
    development.node.kill();
    development.restart();
    let api = development.api();
    let overdue = eventually("it is overdue", || recorded(&api, "TaskOverdue").pop());
    assert_eq!((&overdue["execution_id"], &overdue["predicted"]), (&json!(id), &json!(false)));
    assert_eq!(millis(&overdue["deadline"]), millis(&failed["scheduled_at"]) + 2_000);
    assert!(now_ms() >= millis(&overdue["deadline"]), "{overdue}");
    assert_eq!(recorded(&api, "TaskOverdue").len(), 1);
    assert_eq!(execution(&api, &id), failed, "the event does not change the execution");
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn a_queued_execution_is_warned_of_before_its_time_of_day() {
    let development = Development::start();
    let api = development.api();
    let task = api.create_id(&with(queued("report", "reports"), json!({ "deadline": "1h" })));
    run(&api, &task);
    let leased = lease(&api, "reports", &json!({ "worker": "w", "wait": "20s" })).remove(0);
    let leased_at = now_ms();
    until("the attempt has taken a second", || now_ms() > leased_at + 1_000);
    succeed(&api, &leased);
    let due = instant_in(4_000);
    run_cli(&api, &["task", "update", "report", "--deadline", &due[11..19]], None).expect(0);
    let id = run(&api, &task);
    let events = eventually("it is overdue", || {
        Some(recorded(&api, "TaskOverdue"))
            .filter(|events| events.iter().any(|event| event["predicted"] == false))
    });
    assert_eq!(
        events.iter().map(|event| &event["predicted"]).collect::<Vec<_>>(),
        [true, false],
        "{events:?}"
    );
    for event in &events {
        assert!(event["execution_id"] == id && event["status"] == "queued", "{event}");
        assert_eq!(text(event, "deadline")[..19], due[..19]);
    }
}

#[test]
fn a_deadline_is_validated_shown_exported_and_removed() {
    let development = Development::start();
    let api = development.api();
    let cli = |arguments: &[&str]| run_cli(&api, arguments, None);
    let create = |deadline| {
        cli(&["task", "create", "a", "--queue", "q", "--cron", "0 2 * * *", "--deadline", deadline])
    };
    let refused = create("25:00");
    assert!(refused.code != 0 && refused.err.contains("expected a time of day"), "{refused:?}");
    create("9:00").expect(0);
    let shown = cli(&["task", "show", "a"]).expect(0).out;
    assert!(shown.lines().any(|line| line.starts_with("deadline") && line.ends_with("09:00")), "{shown}");
    let exported = cli(&["export"]).expect(0).out;
    cli(&["task", "update", "a", "--deadline", "none"]).expect(0);
    assert!(!cli(&["export"]).expect(0).out.contains("deadline"));
    run_cli(&api, &["apply", "-f", "-"], Some(&exported)).expect(0);
    assert_eq!(api.get("/api/scheduled-tasks/by-name/a")["deadline"], "09:00");
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn a_queue_without_a_worker_is_unattended_until_one_leases() {
    let development = Development::start();
    let api = development.api();
    run(&api, &api.create_id(&queued("backup", "pings")));
    let start = now_ms();
    run(&api, &api.create_id(&queued("convert", "files")));
    until("the queue is unattended", || !recorded(&api, "QueueUnattended").is_empty());
    assert!(now_ms() - start >= 10_000);
    assert_eq!(lease(&api, "files", &json!({ "worker": "w" })).len(), 1);
    let attended = eventually("it is attended", || recorded(&api, "QueueAttended").pop());
    assert_eq!(attended["queue"], "files");
    assert_eq!(recorded(&api, "QueueUnattended"), [json!({ "queue": "files" })]);
}
