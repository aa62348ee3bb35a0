//! `execution.env_deny`: variables that a task may not set.

use std::time::Duration;

use serde_json::{Value, json};

use crate::harness::api::text;
use crate::harness::definitions::{await_status, manual, run, script, with};
use crate::harness::development::Development;

fn setting(variable: &str) -> Value {
    let mut task = with(script(variable, &manual(), "true"), json!({ "retry": { "max_attempts": 1 } }));
    task["action"]["env"] = json!({ variable: "/nonexistent" });
    task
}

#[test]
fn a_denied_variable_is_refused_on_save_and_fails_a_stored_task() {
    let mut development = Development::start();
    let stored = development.api().create_id(&setting("LD_LIBRARY_PATH"));
    await_status(&development.api(), &run(&development.api(), &stored), "succeeded");
    development.node.terminate(Duration::from_secs(30));
    development.restart_as(|mut command| {
        command.env("ESCAPEMENT__EXECUTION__ENV_DENY", r#"["LD_*", "BASH_ENV"]"#);
        command
    });
    let api = development.api();
    let failed = await_status(&api, &run(&api, &stored), "failed");
    assert_eq!(
        text(&failed, "error"),
        "the variable `LD_LIBRARY_PATH` is not allowed: `execution.env_deny` of this node lists `LD_*`"
    );
    let refused = api.post("/api/scheduled-tasks/", &setting("BASH_ENV"));
    assert!((400..500).contains(&refused.status), "{}", refused.body);
    assert!(refused.body.contains("/action/env/BASH_ENV") && refused.body.contains("execution.env_deny"));
    await_status(&api, &run(&api, &api.create_id(&setting("OLD_PATH"))), "succeeded");
}
