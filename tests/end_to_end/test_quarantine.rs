//! Quarantined cases and excluded runs, from the command to the verdict of a run.

use serde_json::{Value, json};

use crate::harness::api::{Api, items, text};
use crate::harness::definitions::{await_status, manual, run};
use crate::harness::development::Development;
use crate::harness::program::run_cli;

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
    let action =
        json!({ "type": "process", "program": "/bin/sh", "args": ["-c", RUNNER], "junit": "report.xml" });
    json!({ "name": "nightly", "description": description, "trigger": manual(), "action": action, "retry": { "max_attempts": 1 } })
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
    await_status(&api, &run(&api, &task), "succeeded");

    for (key, status) in [("one", 204), ("one", 204), ("two", 422)] {
        api.send("DELETE", &format!("{path}?case=pays"), &[("Idempotency-Key", key)], None).expect(status);
    }
    await_status(&api, &run(&api, &task), "failed");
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
