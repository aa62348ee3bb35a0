//! Quarantined cases and excluded runs, from the command to the verdict of a run.

use serde_json::{Value, json};

use crate::harness::api::{Api, items, text};
use crate::harness::definitions::{await_status, event_log, manual, run};
use crate::harness::development::Development;
use crate::harness::program::run_cli;
use crate::harness::wait::until;

const RUNNER: &str = "echo '<testsuite><testcase classname=\"shop\" name=\"pays\"><failure/></testcase>\
    <testcase classname=\"bank\" name=\"pays\"/></testsuite>' > report.xml; exit 1";

fn cli(api: &Api, command: &str) -> String {
    run_cli(api, &Vec::from_iter(command.split(' ')), None).expect(0).out
}

pub(crate) fn quarantine(api: &Api, case: &str) {
    cli(api, &format!("tests quarantine nightly {case} --until +1d --reason slow"));
}

pub(crate) fn quarantined(api: &Api, task: &str) -> Vec<String> {
    let list = api.get(&format!("/api/scheduled-tasks/{task}/tests/exemptions"));
    items(&list).iter().map(|it| text(it, "case")).collect()
}

fn undo_latest(api: &Api) {
    cli(api, &format!("undo {}", api.get("/api/changes")["items"][0]["id"]));
}

fn nightly(description: &str) -> Value {
    let action = json!({ "type": "process", "program": "/bin/sh", "args": ["-c", RUNNER, "sh"], "junit": "report.xml" });
    json!({ "name": "nightly", "description": description, "trigger": manual(), "action": action, "retry": { "max_attempts": 1 } })
}

#[test]
fn the_retry_of_a_runner_that_says_it_has_stopped_gets_no_items() {
    let development = Development::start();
    let api = development.api();
    let mut definition = nightly("");
    definition["action"]["args"][1] = json!(format!("echo '!!! stopping after 1 failures !!!'; {RUNNER}"));
    definition["retry"] = json!({ "max_attempts": 2, "initial_delay": "10ms" });

    let execution = await_status(&api, &run(&api, &api.create_id(&definition)), "failed");
    assert!(execution["retry_items"].as_array().is_none_or(Vec::is_empty), "{execution}");
}

#[test]
fn a_quarantine_outlasts_apply_and_deletion_and_can_be_undone() {
    let development = Development::start();
    let api = development.api();
    let task = api.create_id(&nightly("first"));
    let path = format!("/api/scheduled-tasks/{task}/tests/exemptions");
    await_status(&api, &run(&api, &task), "failed");

    for (case, year, expected) in
        [("pays", 2099, "bank::pays"), ("shop::pyas", 2099, "shop::pays"), ("shop::pays", 2001, "/until")]
    {
        let body = json!({ "case": case, "until": format!("{year}-01-01T00:00:00Z"), "reason": "slow" });
        let problem = api.post(&path, &body).expect(422).to_string();
        assert!(problem.contains(expected), "{problem}");
    }

    quarantine(&api, "shop.py::pays");
    run_cli(&api, &["apply", "-f", "-"], Some(&nightly("second").to_string())).expect(0);
    api.send("DELETE", &format!("/api/scheduled-tasks/{task}"), &[], None).expect(204);
    undo_latest(&api);
    let names_remedy = || {
        text(&await_status(&api, &run(&api, &task), "failed"), "error").contains("tests quarantined --for")
    };
    assert!(names_remedy());

    for (key, status) in [("one", 204), ("one", 204), ("two", 422)] {
        api.send("DELETE", &format!("{path}?case=pays"), &[("Idempotency-Key", key)], None).expect(status);
    }
    assert!(!names_remedy());
    undo_latest(&api);

    cli(&api, "tests exclude nightly 1 --reason outage");
    let cookie = format!("escapement={}", api.token.as_deref().expect("a token"));
    let page =
        api.anonymous().send("GET", &format!("/tasks/{task}/tests/quarantine"), &[("Cookie", &cookie)], None);
    for list in [page.body, cli(&api, "tests quarantined nightly")] {
        assert!(list.contains("shop::pays") && list.contains("#1") && list.contains("outage"), "{list}");
    }
    undo_latest(&api);
    assert_eq!(quarantined(&api, &task), ["shop::pays"]);
}

#[test]
fn a_case_is_refused_if_the_runner_of_its_step_would_leave_out_another() {
    let development = Development::start();
    let api = development.api();
    let report = RUNNER.replace("bank", "shop").replace("pays\"/>", "pays/late\"/>");
    let script = format!("echo $(escapement tests quarantined --for=go); {report}");
    let steps = json!([{ "name": "suite", "script": script, "junit": "report.xml" }]);
    let task = api.create_id(&json!({ "name": "nightly", "steps": steps }));
    await_status(&api, &run(&api, &task), "failed");

    let body = json!({ "case": "shop::pays", "until": "2099-01-01T00:00:00Z", "reason": "slow" });
    let problem = api.post(&format!("/api/scheduled-tasks/{task}/tests/exemptions"), &body).expect(422);
    assert!(problem.to_string().contains("shop::pays/late"), "{problem}");
    quarantine(&api, "shop::pays/late");
}

#[test]
fn the_exit_code_stands_in_a_step_that_has_asked_for_the_quarantined_cases() {
    let development = Development::start();
    let api = development.api();
    let script = format!("echo arguments: $(escapement tests quarantined --for maven); {RUNNER}");
    let task = api.create_id(&json!({ "name": "nightly", "script": script, "junit": "report.xml" }));
    await_status(&api, &run(&api, &task), "failed");
    until("the run is recorded", || event_log(&api).iter().any(|it| it["type"] == "TestResultsRecorded"));
    quarantine(&api, "shop::pays");

    let output = run_cli(&api, &["task", "run", "nightly", "--follow"], None).expect(1).out;
    assert!(output.contains("arguments: -Dtest=!shop#pays"), "{output}");
    assert!(cli(&api, "tests quarantined nightly --for maven --only").starts_with("-Dtest=shop#pays\n"));
}
