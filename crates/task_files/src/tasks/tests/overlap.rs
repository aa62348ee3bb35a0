//! The default `overlap`, and catching up with every missed occurrence.

use super::*;

fn cron(expression: &str) -> Value {
    json!({ "type": "cron", "expression": expression })
}

fn job(trigger: Value, misfire: Value) -> Value {
    json!({ "name": "job", "script": "ls", "trigger": trigger, "misfire": misfire })
}

/// Tasks without `overlap`, and what they get.
fn defaults_by_trigger() -> Vec<(Value, Overlap)> {
    let event = json!({ "type": "event", "name": "push" });
    let interval = json!({ "type": "interval", "every": "1h" });
    let triggers = [
        (cron("@daily"), Overlap::Skip),
        (json!({ "type": "once", "at": "2030-01-01T00:00:00Z" }), Overlap::Skip),
        (json!({ "type": "rrule", "rule": "FREQ=DAILY", "start": "2026-01-01T02:00:00" }), Overlap::Skip),
        (json!([cron("@daily"), interval]), Overlap::Skip),
        (json!([cron("@daily"), event]), Overlap::QueueAll),
        (event, Overlap::QueueAll),
        (json!({ "type": "manual" }), Overlap::QueueAll),
        (json!({ "type": "timer" }), Overlap::QueueAll),
        (json!({ "type": "after", "tasks": [TaskId(7).to_string()] }), Overlap::QueueAll),
    ];
    let mut tasks = Vec::from_iter(triggers.map(|(trigger, overlap)| (job(trigger, json!({})), overlap)));
    tasks.push((job(cron("@daily"), json!("run_all")), Overlap::QueueAll));
    tasks
}

#[test]
fn only_a_task_whose_triggers_are_all_schedules_skips_by_default() {
    for (task, expected) in defaults_by_trigger() {
        let definition = accepted(&task);
        assert_eq!(definition.overlap, expected, "{task}");
        assert!(
            !minimal_fields(&definition_json(&definition), &defaults()).contains_key("overlap"),
            "{task}"
        );
    }
}

#[test]
fn an_export_keeps_an_overlap_that_is_not_the_default_of_its_task() {
    for (task, default) in defaults_by_trigger() {
        let (overlap, word) =
            if default == Overlap::Skip { (Overlap::QueueAll, "queue_all") } else { (Overlap::Skip, "skip") };
        let stored = Definition { overlap, ..accepted(&task) };
        assert_eq!(minimal_fields(&definition_json(&stored), &defaults())["overlap"], word, "{task}");
    }
}

#[test]
fn run_all_is_refused_with_an_overlap_that_drops_occurrences() {
    let mut task = job(cron("@hourly"), json!("run_all"));
    for overlap in ["skip", "queue_one", "cancel_running"] {
        task["overlap"] = overlap.into();
        refused(&task, "/overlap", "remove `overlap`");
    }
    task["overlap"] = "allow".into();
    accepted(&task);
}

#[test]
fn run_all_is_refused_with_a_window_that_is_shorter_than_its_period() {
    let weekdays = |window| job(cron("0 22 * * 1-5"), json!({ "policy": "run_all", "window": window }));
    refused(&weekdays("1h"), "/misfire/window", "remove `window`");
    accepted(&weekdays("1d"));

    let leap_days = accepted(&job(cron("0 0 29 2 *"), json!("run_all")));
    assert_eq!(accepted(&definition_json(&leap_days)), leap_days);
}

#[test]
fn run_all_without_the_cluster_needs_overlapping_runs() {
    let mut task = job(cron("@hourly"), json!("run_all"));
    task["hosts"] = json!({ "names": ["web-1"] });
    task["offline"] = "1d".into();
    refused(&task, "/overlap", "must be `allow`");
    task["overlap"] = "skip".into();
    refused(&task, "/overlap", "must be `allow`");
    task["overlap"] = "allow".into();
    accepted(&task);
}
