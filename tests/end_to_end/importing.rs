//! The options of `import`, and importing into a cluster that already has the jobs.

use std::fs;

use serde_json::{Value, json};

use crate::harness::api::Api;
use crate::harness::cluster::Cluster;
use crate::harness::development::Development;
use crate::harness::program::{escapement, run_cli};

fn names_and_versions(api: &Api) -> Value {
    api.all("/api/scheduled-tasks/?limit=9")
        .iter()
        .map(|task| json!([task["name"], task["version"]]))
        .collect()
}

#[test]
fn an_unreadable_file_stops_only_a_strict_import() {
    let directory = tempfile::tempdir().expect("a directory");
    let jobs = json!([
        { "name": "a", "schedule": "@daily", "executor": "shell", "executor_config": { "command": "true" } },
        { "name": "b", "parent_job": "a", "executor": "shell", "executor_config": { "command": "true" } },
    ]);
    fs::write(directory.path().join("broken.json"), b"\xfc").expect("written");
    fs::write(directory.path().join("jobs.json"), jobs.to_string()).expect("written");
    let path = directory.path().to_str().expect("UTF-8");
    let import = |options: &[&str]| escapement(&[&["-o", "json", "import", "dkron", path], options].concat());

    let imported = import(&["--prefix", "qa-", "--label", "team=qa"]).expect(0);
    assert!(imported.err.contains("broken.json: cannot be read"), "{}", imported.err);
    let second = &imported.json()["tasks"][1];
    assert_eq!(
        json!([second["name"], second["trigger"]["tasks"], second["labels"]["team"]]),
        json!(["qa-b", ["qa-a"], "qa"])
    );
    assert_eq!(import(&["--strict"]).expect(1).out, "");
    assert!(import(&["--label", "=qa"]).expect(1).err.contains("--label"));
}

#[test]
fn a_cron_job_of_the_first_release_is_updated_and_not_duplicated() {
    let development = Development::start();
    let api = development.api();
    api.create(&json!({
        "name": "test",
        "trigger": { "type": "cron", "expression": "0 1 1 1 *" },
        "action": { "type": "process", "shell": "cd; test -x /bin/true && /bin/true" },
    }));
    let crontab = "MAILTO=ops@example.com\n0 1 1 1 * test -x /bin/true && /bin/true\n";
    for _ in 0..2 {
        run_cli(&api, &["import", "crontab", "-", "--apply", "--strict"], Some(crontab)).expect(0);
        assert_eq!(names_and_versions(&api), json!([["test", 2]]));
    }
    let task = api.get("/api/scheduled-tasks/by-name/test");
    assert_eq!(
        json!([task["action"]["directory"], task["notify"]]),
        json!(["~", ["mailto-ops-example.com"]])
    );
    let notification = api.get("/api/notifications/mailto-ops-example.com");
    assert_eq!(notification["channel"]["to"], json!(["ops@example.com"]));
}

#[test]
fn an_editor_imports_a_crontab_without_its_notification() {
    let cluster = Cluster::start(1);
    let api = cluster.any().with_token(&cluster.mint("eve", "acme", &["editor"]));
    let crontab = "MAILTO=ops@example.com\n0 1 1 1 * /bin/echo\n";
    let imported = run_cli(&api, &["import", "crontab", "-", "--apply"], Some(crontab)).expect(0);
    assert!(imported.err.contains("continuing without notifications"), "{}", imported.err);
    assert_eq!(names_and_versions(&api), json!([["echo", 1]]));
}
