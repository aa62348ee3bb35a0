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
fn offline_needs_a_host_and_reaches_every_job() {
    let directory = tempfile::tempdir().expect("a directory");
    let path = directory.path().join("jobs");
    fs::write(&path, "0 2 * * * /bin/true\n").expect("written");
    let path = path.to_str().expect("UTF-8");
    let import =
        |options: &[&str]| escapement(&[&["-o", "json", "import", "crontab", path], options].concat());

    let imported = import(&["--host", "web-1", "--offline", "2h"]).expect(0);
    assert_eq!(imported.json()["tasks"][0]["offline"], "2h");
    assert!(import(&["--offline", "2h"]).expect(2).err.contains("--host"));
    assert!(import(&["--host", "web-1", "--offline", "1s"]).expect(1).err.contains("--offline"));
}

#[test]
fn a_cron_job_of_the_first_release_is_updated_and_not_duplicated() {
    let development = Development::start();
    let api = development.api();
    api.create(&json!({
        "name": "test",
        "trigger": { "type": "cron", "expression": "0 1 1 1 *" },
        "action": { "type": "process", "program": "/bin/sh", "args": ["-c", "cd; test -x /bin/true && /bin/true", "sh"] },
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
fn a_printed_import_keeps_the_meaning_of_its_commands_and_passes_the_check() {
    let development = Development::start();
    let api = development.api();
    let crontab = "PATH=$HOME/bin:/bin\n0 1 1 1 * cd /srv; ls $UNSET | wc\n";
    let printed = run_cli(&api, &["import", "crontab", "-"], Some(crontab)).expect(0).out;
    assert!(printed.contains("( ls $UNSET; )) | wc") && printed.contains("import-job"), "{printed}");
    assert!(!run_cli(&api, &["check", "-"], Some(&printed)).expect(0).err.contains("warning"));

    run_cli(&api, &["apply", "-f", "-"], Some(&printed)).expect(0);
    run_cli(&api, &["import", "crontab", "-", "--apply"], Some(crontab)).expect(0);
    assert_eq!(api.all("/api/scheduled-tasks/?limit=9").len(), 1);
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

/// Writes a file and imports it with `--apply`. Returns the messages.
fn import_file(api: &Api, format: &str, path: &std::path::Path, text: &str, options: &[&str]) -> String {
    fs::write(path, text).expect("written");
    let arguments = ["import", format, path.to_str().expect("UTF-8"), "--apply"];
    run_cli(api, &[&arguments[..], options].concat(), None).expect(0).err
}

/// Writes a file whose import is refused. Returns the error.
fn refused_import(api: &Api, format: &str, path: &std::path::Path, text: &str) -> String {
    fs::write(path, text).expect("written");
    run_cli(api, &["import", format, path.to_str().expect("UTF-8"), "--apply"], None).expect(1).err
}

#[test]
fn an_edited_crontab_is_refused_until_the_old_task_is_deleted() {
    let development = Development::start();
    let api = development.api();
    let directory = tempfile::tempdir().expect("a directory");
    let path = directory.path().join("jobs");
    import_file(&api, "crontab", &path, "0 1 1 1 * /bin/echo old\n", &[]);

    let edited = "0 1 1 1 * /bin/echo new\n";
    assert!(refused_import(&api, "crontab", &path, edited).contains("beside the task `echo`"));
    assert_versions(&api, &[("echo", 1)]);
    run_cli(&api, &["task", "delete", "echo"], None).expect(0);
    import_file(&api, "crontab", &path, edited, &[]);
    assert_versions(&api, &[("echo", 1)]);
}

fn assert_versions(api: &Api, expected: &[(&str, u64)]) {
    let mut found = names_and_versions(api).as_array().expect("a list").clone();
    found.sort_by_key(|task| task[0].as_str().map(str::to_owned));
    assert_eq!(json!(found), json!(expected));
}

#[test]
fn cron_jobs_of_other_files_labels_and_prefixes_stay_separate() {
    let development = Development::start();
    let api = development.api();
    let directory = tempfile::tempdir().expect("a directory");
    let import = |file: &str, database: &str, options: &[&str]| {
        let text = format!("DB={database}\n0 1 1 1 * /bin/echo dump $DB\n");
        import_file(&api, "crontab", &directory.path().join(file), &text, &[options, &["--strict"]].concat())
    };
    for _ in 0..2 {
        import("one", "one", &["--prefix", "web10-"]);
        import("one", "one", &["--prefix", "web1"]);
        import("one", "one", &["--label", "host=a"]);
        import("one", "one", &["--label", "host=b"]);
    }
    import("two", "two", &["--label", "host=c"]);
    import("two", "edited", &["--label", "host=c"]);
    assert_versions(&api, &[("echo", 1), ("echo-2", 1), ("echo-3", 2), ("web10-echo", 1), ("web1echo", 1)]);
}

#[test]
fn a_timer_is_refused_beside_an_active_namesake_or_the_task_of_a_lost_trigger() {
    let development = Development::start();
    let api = development.api();
    let action = json!({ "type": "process", "shell": "/bin/echo" });
    api.create(&json!({ "name": "report", "trigger": { "type": "manual" }, "action": action }));
    let directory = tempfile::tempdir().expect("a directory");
    fs::write(directory.path().join("report.service"), "[Service]\nExecStart=/bin/echo a\n")
        .expect("written");
    let path = directory.path().join("report.timer");
    let both = "[Timer]\nOnCalendar=yearly\nOnCalendar=monthly\n";
    assert!(refused_import(&api, "systemd", &path, both).contains("beside the task `report`"));
    run_cli(&api, &["task", "pause", "report"], None).expect(0);
    assert!(import_file(&api, "systemd", &path, both, &[]).contains("named `report-3`"));
    assert!(
        refused_import(&api, "systemd", &path, "[Timer]\nOnCalendar=yearly\n")
            .contains("the task `report-2`")
    );
    assert_versions(&api, &[("report", 1), ("report-2", 1), ("report-3", 1)]);
}

#[test]
fn a_missing_parent_and_a_task_that_stays_paused_are_reported() {
    let development = Development::start();
    let api = development.api();
    let directory = tempfile::tempdir().expect("a directory");
    let path = directory.path().join("jobs.json");
    let job = |name: &str, field: &str, value: Value| json!({ "name": name, field: value, "executor": "shell", "executor_config": { "command": "true" } });
    let import = |jobs: Value| import_file(&api, "dkron", &path, &jobs.to_string(), &["--prefix", "q-"]);
    let child = job("b", "parent_job", json!("a"));
    let messages = import(json!([job("a", "disabled", json!(true)), job("c", "parent_job", json!("x"))]));
    assert!(messages.contains("`q-c` is not imported: there is no task `q-x`"), "{messages}");
    assert!(import(job("a", "disabled", json!(false))).contains("stays paused"));
    assert!(!import(child).contains("warning"));
    escapement(&["import", "dkron", path.to_str().expect("UTF-8"), "--strict"]).expect(1);
}

#[test]
fn a_comparison_with_the_log_of_cron_fails_if_a_start_differs() {
    let directory = tempfile::tempdir().expect("a directory");
    let crontab = directory.path().join("jobs");
    let log = directory.path().join("syslog");
    fs::write(&crontab, "0 2 * * * /bin/true\n").expect("written");
    let lines = [6, 7, 8].map(|day| format!("Jan  {day} 02:00:01 vm CRON[812]: (ann) CMD (/bin/true)\n"));
    fs::write(&log, lines.concat()).expect("written");
    let crontab = crontab.to_str().expect("UTF-8");
    let command = ["-o", "json", "import", "crontab", crontab, "--compare", log.to_str().expect("UTF-8")];
    let compare =
        |options: &[&str]| escapement(&[&command[..], &["--timezone", "UTC"][..], options].concat());

    assert!(compare(&[]).expect(1).err.contains("--log-year"));
    assert_eq!(compare(&["--log-year", "2027"]).expect(0).json()["equal"], 1);
    fs::write(crontab, "0 3 * * * /bin/true\n").expect("written");
    assert_eq!(compare(&["--log-year", "2027"]).expect(1).json()["differences"][1]["change"], "moved");
}
