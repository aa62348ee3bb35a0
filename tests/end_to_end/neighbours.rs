//! One tenant's largest inputs, beside another tenant's schedule. `.ci/long neighbours` runs this with an optimized build.

mod computation;
mod uploads;

use parking_lot::Mutex;
use serde_json::{Map, Value, json};

use crate::harness::api::Api;
use crate::harness::cluster::Cluster;
use crate::harness::definitions::{
    await_count, await_status, every_second, executions, manual, noop, run, unique, with,
};
use crate::harness::wait::millis;

/// Each test measures lateness, so the other must not run beside it.
static MACHINE: Mutex<()> = Mutex::new(());

fn named(count: usize, value: &Value) -> Map<String, Value> {
    (0..count).map(|number| (format!("n{number}"), value.clone())).collect()
}

#[track_caller]
fn assert_on_time(api: &Api, task: &str, late_ms_max: i64) {
    let started = executions(api, task).into_iter().filter(|execution| !execution["started_at"].is_null());
    let lateness: Vec<i64> = started
        .map(|execution| millis(&execution["started_at"]) - millis(&execution["scheduled_at"]))
        .collect();
    println!("lateness in ms: {lateness:?}");
    assert!(lateness.iter().all(|late| *late < late_ms_max), "{lateness:?}");
    assert!(executions(api, task).iter().all(|execution| execution["status"] != "skipped"));
}

#[test]
#[ignore = "long"]
fn a_task_stays_on_time_while_another_tenant_combines_features_at_their_limits() {
    let _alone = MACHINE.lock();
    let cluster = Cluster::start(1);
    let [quiet, busy] =
        ["quiet", "busy"].map(|tenant| cluster.any().with_token(&cluster.mint("ada", tenant, &["admin"])));
    let queued = json!({ "type": "queue", "queue": "unattended" });
    let step = json!({ "matrix": { "large": "{{parameters.large}}", "n": "{{parameters.list}}" }, "action": queued });
    let parameters = json!({ "large": { "default": ["x".repeat(60_000)] }, "list": { "default": Vec::from_iter(0..1_000) } });
    let matrix = busy.create_id(&json!({ "name": "matrix", "trigger": manual(), "parameters": parameters, "steps": named(64, &step) }));
    let listener = noop("listener", &json!({ "type": "event", "name": "push" }));
    let listener = with(listener, json!({ "parameters": named(64, &json!({ "from": "/event/payload" })) }));
    let listeners = (0..200).map(|_| with(listener.clone(), json!({ "name": unique("listener") })));
    busy.post("/api/scheduled-tasks/bulk", &listeners.collect()).expect(200);
    let default: String = (0..60_000_u32)
        .map(|number| ['a', 'b'][number.wrapping_mul(number).count_ones() as usize % 2])
        .collect();
    let with_pattern = |pattern| {
        with(
            noop("pattern", &manual()),
            json!({ "parameters": { "a": { "not": { "pattern": pattern }, "default": default } } }),
        )
    };

    let task = quiet.create_id(&noop("every second", &every_second()));
    await_count(&quiet, &task, "succeeded", 1);
    let large_run = run(&busy, &matrix);
    busy.post("/api/events", &json!({ "name": "push", "payload": ["y".repeat(16_000)] })).expect(202);
    busy.post("/api/scheduled-tasks", &with_pattern("[ab]*a[ab]{5000}[^ab]")).expect(422);
    std::thread::scope(|threads| {
        for _ in 0..4 {
            threads.spawn(|| {
                busy.create(&with(with_pattern("[ab]*a[ab]{900}[^ab]"), json!({ "name": unique("pattern") })))
            });
        }
    });
    await_count(&quiet, &task, "succeeded", 12);
    assert!(busy.post(&format!("/api/runs/{large_run}/cancel"), &Value::Null).status < 300);
    await_status(&busy, &large_run, "cancelled");
    await_count(&quiet, &task, "succeeded", executions(&quiet, &task).len() + 1);
    assert_on_time(&quiet, &task, 1_000);
}

/// With a workspace, the set-up must consider the conditions of all steps. Without one, each step is a large decision.
#[test]
#[ignore = "long"]
fn a_task_stays_on_time_while_another_tenant_searches_a_long_list_in_every_step() {
    let _alone = MACHINE.lock();
    let cluster = Cluster::start(1);
    let [quiet, busy] =
        ["quiet", "busy"].map(|tenant| cluster.any().with_token(&cluster.mint("ada", tenant, &["admin"])));
    let condition =
        Vec::from_iter((1..=16).map(|number| format!("{number} in parameters.list"))).join(" || ");
    let step = json!({ "if": condition, "action": { "type": "process", "program": "/bin/echo" } });
    let parameters = json!({ "list": { "default": vec![0; 30_000] } });
    let plain =
        json!({ "name": "plain", "overlap": "allow", "parameters": parameters, "steps": named(140, &step) });
    let with_workspace = with(plain.clone(), json!({ "name": "with a workspace", "workspace": true }));
    let tasks = [with_workspace, plain].map(|task| busy.create_id(&task));

    let task = quiet.create_id(&noop("every second", &every_second()));
    await_count(&quiet, &task, "succeeded", 1);
    // A run can end between two occurrences, so they are repeated.
    let occurrences = executions(&quiet, &task).len() + 8;
    while executions(&quiet, &task).len() < occurrences {
        for large in &tasks {
            await_status(&busy, &run(&busy, large), "succeeded");
        }
    }
    assert_on_time(&quiet, &task, 250);
}
