//! Recorded durations and quarantines reach an attempt, whichever engine runs it.

use serde_json::{Value, json};

use crate::agents::fleet;
use crate::harness::api::{Api, items, text};
use crate::harness::definitions::{await_status, call, manual, run, with};
use crate::harness::external_worker::queued;
use crate::harness::program::run_cli;
use crate::harness::target::Target;
use crate::harness::wait::until;
use crate::test_results::{deliver, leased, report};

/// Runs the files in `$part`, of which `c` is slow and `a` fails.
const RUNNER: &str = r#"
{ echo '<testsuite>'
  for file in $part; do
    case $file in
      a) echo '<testcase classname="a" name="t" time="1"><failure/></testcase>'; status=1;;
      c) echo '<testcase classname="c" name="t" time="9"/>';;
      *) echo "<testcase classname='$file' name='t' time='1'/>";;
    esac
  done
  echo '</testsuite>'; } > report.xml
exit ${status-0}"#;

/// Waits until the first run of a task has failed and is recorded, and quarantines a case.
fn quarantine_after(api: &Api, task: &str, execution: &str, case: &str) {
    await_status(api, execution, "failed");
    until("the run is recorded", || {
        api.all(&format!("/api/scheduled-tasks/{task}/events"))
            .iter()
            .any(|it| it["type"] == "TestResultsRecorded")
    });
    run_cli(api, &["tests", "quarantine", task, case, "--until", "in 1d", "--reason", "flaky"], None)
        .expect(0);
}

fn once() -> Value {
    json!({ "retry": { "max_attempts": 1 } })
}

#[test]
fn shards_on_an_agent_are_balanced_by_their_durations() {
    let (_cluster, api, _agents) = fleet(1);
    // The binary hands over to the script on the `PATH`.
    let script =
        format!("part=$(printf '%s\\n' a b c d | {} tests split){RUNNER}", env!("CARGO_BIN_EXE_escapement"));
    let action = json!({ "type": "process", "program": "/bin/sh", "args": ["-c", script, "sh"], "junit": "report.xml" });
    let step = with(once(), json!({ "split": 2, "action": action }));
    let task = api.create_id(&json!({ "name": "nightly", "trigger": manual(), "hosts": { "match": { "role": "web" } }, "steps": { "test": step } }));
    quarantine_after(&api, &task, &run(&api, &task), "a::t");

    let second = run(&api, &task);
    await_status(&api, &second, "failed");
    let rows = items(&api.get(&format!("/api/executions?run_id={second}&status=failed")));
    // Without durations, `a` would share its shard with `c`, and have two cases.
    assert!(
        rows.iter().any(|row| text(row, "error").contains("1 of 3 test cases failed: a::t;")),
        "{rows:?}"
    );
}

#[test]
fn the_error_of_a_quarantined_case_names_the_remedy_for_programs_calls_and_workers() {
    let (_cluster, api, _agents) = fleet(1);
    let target = Target::start();
    let action = json!({ "type": "process", "program": "/bin/sh", "args": ["-c", format!("part='a b'{RUNNER}"), "sh"], "junit": "report.xml" });
    let program = json!({ "name": "program", "trigger": manual(), "hosts": { "match": { "role": "web" } }, "action": action });
    let mut direct = call("direct", &manual(), &target.url("/report"));
    direct["action"]["junit"] = json!(true);

    for (definition, case) in [(program, "a::t"), (direct, "a"), (queued("suite", "suites"), "shop::b")] {
        let task = api.create_id(&with(definition.clone(), once()));
        let start = || {
            let execution = run(&api, &task);
            if definition["name"] == "suite" {
                deliver(&api, &leased(&api), &[("junit", "r.xml", &report("b"))]).expect(200);
            }
            execution
        };
        quarantine_after(&api, &task, &start(), case);
        let error = text(&await_status(&api, &start(), "failed"), "error");
        assert!(error.contains("tests quarantined --for"), "{error}");
    }
}
