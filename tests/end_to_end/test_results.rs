//! Test results: `junit` reports from the program to the API, the CLI, the dashboard and reports.
//!
//! `tests/test_runner/check.py` does the same with pytest and cargo-nextest.

use serde_json::{Value, json};

use crate::harness::api::{Api, items, text};
use crate::harness::cluster::Cluster;
use crate::harness::definitions::{await_status, manual, run, with};
use crate::harness::development::Development;
use crate::harness::program::run_cli;

/// A test runner with the cases `shop::t1` to `shop::t7`. It runs the retry items, or else all cases, and the
/// case `$FAILING` fails unless it is being retried. The exit code is always 0.
const RUNNER: &str = r#"
{ echo '<testsuite>'
  for n in 1 2 3 4 5 6 7; do
    case "${ESCAPEMENT_RETRY_ITEMS-shop::t$n}" in *"shop::t$n"*) ;; *) continue;; esac
    echo "<testcase classname='shop' name='t$n' time='0.25'>"
    if [ "t$n$ESCAPEMENT_RETRY_ITEMS" = "$FAILING" ]; then echo "<failure message='&lt;b>refused $PW'/>"; fi
    echo '</testcase>'
  done
  echo '</testsuite>'; } > report.xml"#;

fn action(script: &str, env: &Value) -> Value {
    json!({ "type": "process", "program": "/bin/sh", "args": ["-c", script], "env": env, "junit": "report.xml" })
}

fn task(name: &str, attempts: u32, fields: Value) -> Value {
    let retry = json!({ "max_attempts": attempts, "initial_delay": "10ms", "jitter": 0 });
    with(json!({ "name": name, "trigger": manual(), "retry": retry }), fields)
}

fn tests(api: &Api, execution: &str, query: &str) -> Value {
    api.get(&format!("/api/executions/{execution}/tests?{query}"))
}

fn page(api: &Api, path: &str) -> String {
    let cookie = format!("escapement={}", api.token.as_deref().expect("a token"));
    let reply = api.anonymous().send("GET", path, &[("Cookie", &cookie)], None);
    assert_eq!(reply.status, 200, "{path}: {}", reply.body);
    reply.body
}

#[test]
fn a_retry_runs_the_failed_case_and_all_seven_cases_remain() {
    let development = Development::start();
    let api = development.api();
    api.send("PUT", "/api/secrets/pw", &[], Some(r#"{"value": "made-up-password"}"#)).expect(201);
    let env = json!({ "FAILING": "t3", "PW": "{{secrets.pw}}" });
    let id = api.create_id(&task("nightly", 2, json!({ "action": action(RUNNER, &env) })));
    let executions = [(); 2].map(|()| {
        let execution = run(&api, &id);
        let ended = await_status(&api, &execution, "succeeded");
        assert_eq!(ended["attempts"][0]["error"], "exit code 0, but 1 of 7 test cases failed: shop::t3");
        execution
    });

    let found = tests(&api, &executions[1], "limit=2");
    assert_eq!(found["counts"], json!({ "total": 7, "passed": 7, "failed": 0, "skipped": 0, "flaky": 1 }));
    let fields = ["name", "status", "attempts", "duration_ms", "message"];
    let rows: Vec<Value> = items(&found).iter().map(|case| json!(fields.map(|field| &case[field]))).collect();
    assert_eq!(
        rows,
        [json!(["shop::t3", "flaky", 2, 250, "<b>refused ***"]), json!(["shop::t1", "passed", 1, 250, null])]
    );
    assert_eq!(api.all(&format!("/api/executions/{}/tests?status=passed&limit=4", executions[1])).len(), 6);
    let report = api.send(
        "GET",
        &format!("/api/executions/{}/artifacts/content?path=report.xml&attempt=1", executions[1]),
        &[],
        None,
    );
    assert!(report.body.contains("refused ***"), "{}", report.body);

    let history = api.get(&format!("/api/scheduled-tasks/{id}/tests/history?case=shop::t3"));
    let listed: Vec<String> = items(&history).iter().rev().map(|case| text(case, "execution_id")).collect();
    assert_eq!(listed, executions);
    api.send("GET", &format!("/api/scheduled-tasks/{id}/tests/history"), &[], None).expect(400);
    let flaky = api.get(&format!("/api/scheduled-tasks/{id}/tests/flaky?executions=1"));
    assert_eq!((&flaky["total"], &flaky["items"][0]["flaky"]), (&json!(1), &json!(1)), "{flaky}");

    for (arguments, expected) in [
        (&["tests", "list", "nightly"][..], "7 passed (1 flaky), 0 failed, 0 skipped"),
        (&["tests", "flaky", "nightly"], "shop::t3"),
        (&["tests", "history", "nightly", "shop::t3"], &executions[0]),
        (&["report"], "nightly: shop::t3: flaky in 2 of 2 results"),
    ] {
        let out = run_cli(&api, arguments, None).expect(0).out;
        assert!(out.contains(expected), "{arguments:?}: {out}");
    }
    let (of_execution, of_task) =
        (format!("/executions/{}/tests", executions[1]), format!("/tasks/{id}/tests"));
    for path in [&of_execution, &of_task] {
        assert!(page(&api, path.trim_end_matches("/tests")).contains(path), "no link to {path}");
        let shown = page(&api, path);
        assert!(
            shown.contains("shop::t3") && shown.contains("refused ***") && !shown.contains("<b>refused"),
            "{shown}"
        );
    }
    assert!(page(&api, &format!("{of_task}?case=shop::t3")).contains("2 passed (2 flaky)"));
}

#[test]
fn a_missing_stale_or_broken_report_fails_the_attempt() {
    let development = Development::start();
    let api = development.api();
    let directory = development.scratch_dir().join("checkout");
    std::fs::create_dir(&directory).expect("created");
    std::fs::write(directory.join("report.xml"), "<testsuite><testcase name='old'/></testsuite>")
        .expect("written");
    let missing = "this attempt wrote no test report that matches `report.xml`";
    for (name, action, expected) in [
        ("missing", action("true", &json!({})), missing),
        ("broken", action("echo '<testsuite>' > report.xml", &json!({})), "cannot read report.xml"),
        ("stale", with(action("true", &json!({})), json!({ "directory": directory })), missing),
    ] {
        let execution = run(&api, &api.create_id(&task(name, 1, json!({ "action": action }))));
        let ended = await_status(&api, &execution, "failed");
        assert!(text(&ended, "error").contains(expected), "{ended}");
        let found = tests(&api, &execution, "");
        assert!(
            found["counts"]["total"] == 0 && found["problems"][0].to_string().contains(expected),
            "{found}"
        );
    }
}

#[test]
fn the_failed_items_of_a_program_replace_its_failed_cases() {
    let development = Development::start();
    let api = development.api();
    for (name, written, expected) in [("own", "mine", json!(["mine"])), ("none", "[]", Value::Null)] {
        let script = format!("{RUNNER}; echo '{written}' > $ESCAPEMENT_FAILED_ITEMS_FILE; exit 1");
        let action = action(&script, &json!({ "FAILING": "t1" }));
        let execution = run(&api, &api.create_id(&task(name, 1, json!({ "action": action }))));
        assert_eq!(await_status(&api, &execution, "failed")["retry_items"], expected);
    }
}

#[test]
fn every_node_merges_the_steps_and_retries_of_a_run() {
    let cluster = Cluster::start(3);
    let api = cluster.any();
    let marker = cluster.scratch_dir().join("fixed");
    let script = format!("[ -e {} ] && FAILING=none; {RUNNER}", marker.display());
    let steps = json!({
        "unit": { "action": action(RUNNER, &json!({ "FAILING": "none" })) },
        "suite": { "matrix": { "failing": ["none", "t2"] },
                   "action": action(&script, &json!({ "FAILING": "{{matrix.failing}}" })) },
    });
    let id = run(&api, &api.create_id(&task("campaign", 1, json!({ "steps": steps }))));
    await_status(&api, &id, "failed");
    let found = tests(&api, &id, "status=failed");
    assert_eq!((&found["counts"]["total"], &found["counts"]["failed"]), (&json!(21), &json!(1)), "{found}");
    let case = &found["items"][0];
    assert_eq!((&case["step"], &case["matrix"]), (&json!("suite"), &json!({ "failing": "t2" })));

    std::fs::write(marker, "").expect("written");
    api.post(&format!("/api/runs/{id}/retry"), &json!({})).expect(202);
    await_status(&api, &id, "succeeded");
    for node in cluster.running() {
        let found = tests(&cluster.api(node), &id, "");
        assert_eq!(
            found["counts"],
            json!({ "total": 21, "passed": 21, "failed": 0, "skipped": 0, "flaky": 1 })
        );
        assert_eq!(found["problems"], json!([]));
    }
}
