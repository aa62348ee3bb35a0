//! Steps with `split`, across retries of their run.

use std::fs;

use serde_json::json;

use crate::harness::api::text;
use crate::harness::definitions::{await_status, event_log, manual, run};
use crate::harness::development::Development;
use crate::harness::program::run_cli;
use crate::harness::wait::until;

/// Each name is a case that takes that many seconds.
const SCRIPT: &str = r#"
names=$(escapement tests split < "$LISTS/$ESCAPEMENT_SHARD_INDEX")
{ echo '<testsuite>'
  for name in $names; do echo "<testcase name='$name' time='$name'/>"; done
  echo '</testsuite>'; } > report.xml"#;

#[test]
fn a_retried_shard_must_read_the_list_of_the_kept_one_and_gets_the_rest() {
    let development = Development::start();
    let api = development.api();
    let lists = development.scratch_dir();
    let step = json!({ "split": 2, "max_parallel": 1, "junit": "report.xml", "script": SCRIPT });
    let task =
        json!({ "name": "suite", "trigger": manual(), "env": { "LISTS": lists }, "steps": { "test": step } });
    fs::write(lists.join("1"), "1\n2\n3\n90\n").expect("written");
    fs::write(lists.join("2"), "1\n2\n3\n").expect("written");

    let id = run(&api, &api.create_id(&task));
    let error = text(&await_status(&api, &id, "failed"), "error");
    assert!(error.contains("shard=2/2") && error.contains("--from test"), "{error}");
    let retry = ["run", "retry", "suite", "--wait"];
    run_cli(&api, &retry, None).expect(1);

    fs::copy(lists.join("1"), lists.join("2")).expect("copied");
    run_cli(&api, &retry, None).expect(0);
    let attempts = || {
        let cases = api.all(&format!("/api/executions/{id}/tests?limit=100"));
        let mut names: Vec<_> =
            cases.iter().map(|case| format!("{}:{}", text(case, "name"), case["attempts"])).collect();
        names.sort();
        names.join(" ")
    };
    assert_eq!(attempts(), "1:1 2:1 3:1 90:1");

    // The durations that the run itself has recorded would move a case to the other shard.
    run_cli(&api, &["run", "retry", "suite", "--from", "test", "--wait"], None).expect(0);
    assert_eq!(attempts(), "1:2 2:2 3:2 90:2");
}

#[test]
fn a_split_counts_the_time_of_a_suite_and_the_cases_that_only_name_their_file() {
    let development = Development::start();
    let api = development.api();
    // By number, or by the time of the cases with these names, `a` and `c` would share a shard.
    let script = r#"for name in $(printf '%s\n' a b c d | escapement tests split); do
        case $name in
            a) echo "<testsuite time='60'><testcase classname='a' name='t' time='0.5'/></testsuite>" ;;
            c) echo "<testsuite><testcase name='slow' file='/src/c' time='60'/></testsuite>" ;;
            *) echo "<testsuite time='1'><testcase classname='$name' name='t' time='0.5'/></testsuite>" ;;
        esac > TEST-$name.xml
    done"#;
    let step = json!({ "split": 2, "junit": "TEST-*.xml", "script": script });
    let task = api.create_id(&json!({ "name": "suite", "steps": { "test": step } }));
    await_status(&api, &run(&api, &task), "succeeded");
    until("the run is recorded", || event_log(&api).iter().any(|it| it["type"] == "TestResultsRecorded"));

    let output = run_cli(&api, &["task", "run", "suite", "--follow"], None).expect(0).out;
    assert_eq!(output.matches("2 of 4 names, for about 1m").count(), 2, "{output}");
}
