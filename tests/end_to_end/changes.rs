//! What happens to open executions when they are cancelled, or their breaker is set manually.

use serde_json::{Value, json};

use crate::harness::api::text;
use crate::harness::breakers::{breaker, half_open, key_of};
use crate::harness::definitions::{await_status, call, cancel, execution, manual, run, with};
use crate::harness::development::Development;
use crate::harness::program::run_cli;
use crate::harness::target::Target;

#[test]
fn a_retrying_execution_is_cancelled_immediately_and_retried_only_manually() {
    let development = Development::start();
    let target = Target::start();
    let api = development.api();
    let retry = json!({ "retry": { "max_attempts": 5, "initial_delay": "1h", "max_delay": "1h" } });
    let task = api.create_id(&with(call("failing", &manual(), &target.url("/fail/1")), retry));
    let id = run(&api, &task);
    await_status(&api, &id, "retrying");
    api.post(&format!("/api/executions/{id}/cancel"), &Value::Null).expect(202);
    let ended = await_status(&api, &id, "cancelled");
    assert_eq!(ended["attempt"], 1, "{ended}");
    run_cli(&api, &["execution", "retry", &id], None).expect(0);
    let ended = await_status(&api, &id, "succeeded");
    assert_eq!((&ended["attempt"], target.calls_to("/fail/1").len()), (&json!(2), 2), "{ended}");
}

#[test]
fn a_breaker_set_manually_during_its_probe_keeps_that_state() {
    let development = Development::start();
    let target = Target::start();
    let api = development.api();
    let (probe, waits) = half_open(&api, &target, "at_least_once");
    let key = key_of(&target);
    let state = || text(&breaker(&api, &target), "state");
    run_cli(&api, &["breaker", "open", &key], None).expect(0);
    cancel(&api, &probe);
    assert_eq!((state(), &execution(&api, &waits)["attempt"]), ("open".into(), &json!(0)));
    run_cli(&api, &["breaker", "close", &key], None).expect(0);
    await_status(&api, &waits, "succeeded");
    assert_eq!(state(), "closed");
}
