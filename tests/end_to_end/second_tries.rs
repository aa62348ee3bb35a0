//! What the commands say and do when a job is corrected, held or blocked.

use serde_json::json;

use crate::harness::api::Api;
use crate::harness::definitions::{await_status, execution, run};
use crate::harness::development::Development;
use crate::harness::program::run_cli;
use crate::harness::wait::until;

/// Both streams of a command that exits with `code`.
fn cli(api: &Api, command: &str, code: i32) -> String {
    let output = run_cli(api, &Vec::from_iter(command.split(' ')), None).expect(code);
    output.out + &output.err
}

fn apply(api: &Api, task: &serde_json::Value) -> String {
    run_cli(api, &["apply", "-f", "-"], Some(&task.to_string())).expect(0).err
}

#[test]
fn a_held_job_gets_the_corrected_script_and_a_failed_one_a_corrected_value() {
    let development = Development::start();
    let api = development.api();
    let task = |script: &str| json!({ "name": "discount", "parameters": { "percent": { "type": "integer", "default": 90 } }, "script": script });
    let id = api.create_id(&task("true"));
    cli(&api, "task pause discount --hold", 0);
    let job = run(&api, &id);
    assert!(apply(&api, &task("test $PARAM_PERCENT = 9")).contains("task resume --latest"));

    assert!(run_cli(&api, &["task", "resume", "discount"], None).expect(1).err.contains("--keep-version"));
    cli(&api, "task resume discount --latest", 0);
    await_status(&api, &job, "failed");
    cli(&api, "execution retry --all --task discount --param percent=90 --set percent=10", 0);
    until("the retry has failed", || {
        execution(&api, &job)["attempt"] == 2 && execution(&api, &job)["status"] == "failed"
    });
    cli(&api, "execution retry discount --param percent=9", 0);
    assert_eq!(await_status(&api, &job, "succeeded")["parameters"], json!({ "percent": 9 }));
}

#[test]
fn a_failure_names_the_cause_that_later_attempts_hide() {
    let development = Development::start();
    let api = development.api();
    let script = "if [ $ESCAPEMENT_ATTEMPT = 1 ]; then echo push refused; else echo lock exists; fi; false";
    apply(
        &api,
        &json!({ "name": "publish", "script": script, "retry": { "max_attempts": 2, "initial_delay": "10ms" } }),
    );
    let output = cli(&api, "task run publish --wait", 1);
    assert!(
        output.contains("attempt 1 failed for another reason") && output.contains("push refused"),
        "{output}"
    );
}

#[test]
fn status_and_why_name_the_approval_that_blocks_later_runs() {
    let development = Development::start();
    let api = development.api();
    let steps = json!([{ "name": "gate", "approval": {} }, { "name": "deploy", "script": "true" }]);
    let task = api.create_id(&json!({ "name": "release", "overlap": "queue_all", "steps": steps }));
    let [_, second] = [(); 2].map(|()| run(&api, &task));
    assert!(cli(&api, "status", 0).contains("release has waited at step `gate`"));
    assert!(cli(&api, &format!("why {second}"), 0).contains("which waits for an approval"));
}
