//! Steps with `split`, across retries of their run.

use std::fs;

use serde_json::json;

use crate::harness::api::text;
use crate::harness::definitions::{await_status, manual, run};
use crate::harness::development::Development;
use crate::harness::program::run_cli;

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
