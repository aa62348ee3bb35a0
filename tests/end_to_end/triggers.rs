//! Schedules on the real clock: every occurrence fires once, none early and none omitted.

use serde_json::{Value, json};

use crate::harness::definitions::{await_count, call, due_in, executions, with};
use crate::harness::development::Development;
use crate::harness::target::Target;
use crate::harness::wait::{eventually, millis};

/// The scheduled times of executions, oldest first.
fn instants(executions: &[Value]) -> Vec<i64> {
    let mut instants: Vec<i64> =
        executions.iter().map(|execution| millis(&execution["scheduled_at"])).collect();
    instants.sort_unstable();
    instants
}

#[test]
fn a_cron_expression_fires_on_each_of_its_instants_and_never_before() {
    let development = Development::start();
    let target = Target::start();
    let api = development.api();
    let trigger = json!({ "type": "cron", "expression": "*/2 * * * * *", "timezone": "Asia/Kathmandu" });
    let task =
        api.create_id(&with(call("even", &trigger, &target.url("/ok")), json!({ "overlap": "queue_all" })));
    let succeeded = await_count(&api, &task, "succeeded", 3);
    let instants = instants(&succeeded);
    assert!(instants.iter().all(|instant| instant % 2_000 == 0), "{instants:?}");
    assert!(instants.windows(2).all(|pair| pair[1] - pair[0] == 2_000), "{instants:?}");
    for call in target.calls_to("/ok") {
        let scheduled = millis(&json!(call.header("Escapement-Scheduled-At")));
        assert!(call.at_ms >= scheduled, "{call:?} arrived before its scheduled time");
    }
    for execution in &succeeded {
        assert!(millis(&execution["fired_at"]) >= millis(&execution["scheduled_at"]));
        assert!(execution["lateness_ms"].as_u64().is_some(), "{execution}");
    }
}

#[test]
fn a_one_off_task_fires_once_and_is_finished() {
    let development = Development::start();
    let target = Target::start();
    let api = development.api();
    let task = api.create_id(&call("one", &due_in(1_500), &target.url("/ok")));
    await_count(&api, &task, "succeeded", 1);
    let read = eventually("it is finished", || {
        Some(api.get(&format!("/api/scheduled-tasks/{task}"))).filter(|task| task["state"] == "finished")
    });
    assert_eq!(read["next_fire_at"], Value::Null);
    assert_eq!((executions(&api, &task).len(), target.calls_to("/ok").len()), (1, 1));
}
