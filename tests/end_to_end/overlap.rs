//! What happens when a task is due while an earlier execution of it is open.

use serde_json::{Value, json};

use crate::harness::api::{Api, text};
use crate::harness::definitions::{await_status, call, execution, executions, manual, run, with};
use crate::harness::development::Development;
use crate::harness::target::Target;
use crate::harness::wait::until;

/// Starts a task whose calls are held three times in a row, and returns the executions in order.
#[track_caller]
fn run_thrice(api: &Api, target: &Target, overlap: &str) -> [String; 3] {
    let task = with(call(overlap, &manual(), &target.url("/held/0")), json!({ "overlap": overlap }));
    let task = api.create_id(&task);
    let first = run(api, &task);
    until("the first one runs", || target.calls().iter().any(|call| call.key() == first));
    [first, run(api, &task), run(api, &task)]
}

#[test]
fn a_waiting_execution_can_be_cancelled() {
    let development = Development::start();
    let target = Target::start();
    let api = development.api();
    let ids = run_thrice(&api, &target, "queue_all");
    api.post(&format!("/api/executions/{}/cancel", ids[1]), &Value::Null).expect(202);
    await_status(&api, &ids[1], "cancelled");
    target.release();
    await_status(&api, &ids[2], "succeeded");
    let called = target.calls().iter().filter(|call| call.key() == ids[1]).count();
    assert_eq!(called, 0, "it never ran");
    let task = text(&execution(&api, &ids[0]), "task_id");
    assert_eq!(executions(&api, &task).len(), 3);
}
