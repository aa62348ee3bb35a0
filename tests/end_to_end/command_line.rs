//! The CLI: help, stable exit codes, tables for people and JSON for programs.

use std::fs;

use serde_json::{Value, json};

use crate::harness::cluster::Cluster;
use crate::harness::definitions::{call, manual, noop, script};
use crate::harness::development::Development;
use crate::harness::program::{escapement, escapement_in, run_cli};
use crate::harness::target::Target;
use crate::harness::wait::{eventually, until};

#[test]
fn help_and_the_version_go_to_standard_output() {
    for command in [&[][..], &["dev"], &["task", "create"]] {
        let mut arguments = command.to_vec();
        arguments.push("--help");
        let output = escapement(&arguments).expect(0);
        assert!(output.out.contains("Usage:"), "{command:?}: {}", output.out);
        assert!(output.err.is_empty(), "{command:?}: {}", output.err);
    }
    assert!(escapement(&["--version"]).expect(0).out.starts_with("escapement "));
    assert!(escapement(&[]).expect(0).out.contains("escapement dev"));
}

#[test]
fn wrong_usage_exits_with_2_and_a_failure_with_1() {
    for wrong in [
        &["nonsense"][..],
        &["task"],
        &["task", "show"],
        &["task", "list", "--colour"],
        &["schedule", "preview"],
        &["token", "mint"],
        &["task", "list", "--output", "xml"],
    ] {
        let output = escapement(wrong).expect(2);
        assert!(output.out.is_empty() && !output.err.is_empty(), "{wrong:?}: {output:?}");
    }
    let nobody = ["task", "list", "--address", "http://127.0.0.1:9", "--token", "x"];
    let output = escapement(&nobody).expect(1);
    assert!(output.out.is_empty() && output.err.contains("127.0.0.1:9"), "{output:?}");
    escapement(&["config", "check", "/nonexistent/cluster.toml"]).expect(1);
    escapement(&["server", "--config", "/nonexistent/cluster.toml", "--node", "1"]).expect(1);
}

#[test]
fn schedules_are_previewed_without_a_node() {
    let arguments = ["schedule", "preview", "--cron", "0 2 * * 1-5", "--timezone", "Europe/Berlin"];
    let mut full = arguments.to_vec();
    full.extend(["--from", "2026-03-27T12:00:00Z", "--count", "3", "--output", "json"]);
    let fires = escapement(&full).expect(0).out;
    // DST starts on 29 March. Saturday and Sunday do not match.
    for instant in ["2026-03-30T00:00:00.000Z", "2026-03-31T00:00:00.000Z", "2026-04-01T00:00:00.000Z"] {
        assert!(fires.contains(instant), "{fires}");
    }
    let wrong = escapement(&["schedule", "preview", "--cron", "0 0 30 2 *"]);
    assert!([1, 2].contains(&wrong.code) && wrong.out.is_empty(), "{wrong:?}");
    let vectors = concat!(env!("CARGO_MANIFEST_DIR"), "/crates/schedule/tests/vectors/cron.jsonl");
    let checked = escapement(&["schedule", "check", vectors]).expect(0);
    assert!(checked.out.trim_end().ends_with("passed, 0 failed"), "{}", checked.out);
    let directory = tempfile::tempdir().expect("a temporary directory");
    let file = directory.path().join("wrong.jsonl");
    let line =
        r#"{"expr":"* * * * *","tz":"UTC","from":"2026-01-01T00:00:00Z","next":["2026-01-01T00:02:00Z"]}"#;
    fs::write(&file, format!("{line}\n")).expect("written");
    let checked = escapement(&["schedule", "check", &file.display().to_string()]).expect(1);
    assert!(checked.out.trim_end().ends_with("0 passed, 1 failed"), "{}", checked.out);
}

#[test]
fn tasks_are_managed_from_the_command_line() {
    let development = Development::start();
    let api = development.api();
    let created = run_cli(
        &api,
        &["task", "create", "-f", "-", "--output", "json"],
        Some(&noop("typed", &manual()).to_string()),
    );
    let id = created.expect(0).json()["id"].as_str().expect("an id").to_owned();
    let table = run_cli(&api, &["task", "list"], None).expect(0).out;
    assert!(table.contains("typed") && table.contains(&id) && !table.contains('{'), "{table}");
    let list = run_cli(&api, &["task", "list", "--output", "json"], None).expect(0).json();
    assert_eq!(list["items"][0]["id"], json!(id));
    assert!(run_cli(&api, &["task", "show", &id], None).expect(0).out.contains("typed"));
    let file = development.scratch_dir().join("changed.json");
    fs::write(&file, noop("retyped", &manual()).to_string()).expect("written");
    run_cli(&api, &["task", "update", &id, "-f", &file.display().to_string()], None).expect(0);
    assert_eq!(api.get(&format!("/api/scheduled-tasks/{id}"))["name"], "retyped");
    run_cli(&api, &["task", "pause", &id], None).expect(0);
    run_cli(&api, &["task", "resume", &id], None).expect(0);
    run_cli(&api, &["task", "run", &id], None).expect(0);
    eventually("it ran", || {
        let list =
            run_cli(&api, &["execution", "list", "--task", &id, "--output", "json"], None).expect(0).json();
        (list["items"][0]["status"] == "succeeded").then_some(())
    });
    let hourly = noop("hourly", &json!({ "type": "cron", "expression": "@hourly" })).to_string();
    let hourly =
        run_cli(&api, &["task", "create", "-f", "-", "--output", "json"], Some(&hourly)).expect(0).json();
    let next = run_cli(
        &api,
        &["task", "next", hourly["id"].as_str().expect("an id"), "--count", "2", "--output", "json"],
        None,
    );
    assert_eq!(next.expect(0).json()["fires"].as_array().map(Vec::len), Some(2));
    run_cli(&api, &["task", "delete", &id], None).expect(0);
    let gone = run_cli(&api, &["task", "show", &id], None).expect(1);
    assert!(gone.out.is_empty() && !gone.err.is_empty(), "{gone:?}");
    let refused = run_cli(&api, &["task", "create", "-f", "-"], Some("{\"name\":\"x\"}")).expect(1);
    assert!(refused.err.contains("/action"), "{}", refused.err);
}

#[test]
fn executions_are_followed_cancelled_and_retried_from_the_command_line() {
    let development = Development::start();
    let target = Target::start();
    let api = development.api();
    let task = api.create_id(&script("talks", &manual(), "echo first; sleep 1; echo second"));
    let id = crate::harness::definitions::run(&api, &task);
    let followed = run_cli(&api, &["execution", "logs", &id, "--follow"], None).expect(0).out;
    assert!(followed.contains("first") && followed.contains("second"), "{followed}");
    let shown = run_cli(&api, &["execution", "show", &id], None).expect(0).out;
    assert!(shown.contains("succeeded"), "{shown}");
    run_cli(&api, &["execution", "cancel", &id], None).expect(1);
    let task = api.create_id(&call("fails", &manual(), &target.url("/fail/1")));
    let id = crate::harness::definitions::run(&api, &task);
    crate::harness::definitions::await_status(&api, &id, "failed");
    let failed = run_cli(&api, &["execution", "list", "--status", "failed"], None).expect(0).out;
    assert!(failed.contains(&id), "{failed}");
    run_cli(&api, &["execution", "retry", &id], None).expect(0);
    until("it succeeded", || api.get(&format!("/api/executions/{id}"))["status"] == "succeeded");
}

#[test]
fn the_token_of_a_development_node_is_found_automatically() {
    let development = Development::start();
    let address = format!("http://{}", development.address);
    let found = escapement_in(&development.scratch_dir(), &["--address", &address, "task", "list"]);
    found.expect(0);
    let elsewhere = tempfile::tempdir().expect("a temporary directory");
    let without = escapement_in(elsewhere.path(), &["--address", &address, "task", "list"]).expect(1);
    assert!(without.err.contains("token"), "{}", without.err);
    let file = development.data().join("admin.token").display().to_string();
    let arguments = ["--address", &address, "--token-file", &file, "task", "list"];
    escapement_in(elsewhere.path(), &arguments).expect(0);
}

#[test]
fn all_configuration_errors_are_reported() {
    let cluster = Cluster::start(1);
    let good = cluster.configuration().display().to_string();
    escapement(&["config", "check", &good]).expect(0);
    let text = fs::read_to_string(&good).expect("readable");
    let wrong = text.replace("\"50ms\"", "\"fast\"").replace("slots = 256", "slots = -1\ncolour = \"red\"");
    let file = cluster.scratch_dir().join("wrong.toml");
    fs::write(&file, wrong).expect("written");
    let output = escapement(&["config", "check", &file.display().to_string()]).expect(1);
    let printed = format!("{}{}", output.out, output.err);
    for part in ["wrong.toml:9", "raft.heartbeat", "execution.slots", "execution.colour", "5ms to 5s"] {
        assert!(printed.contains(part), "{part} in {printed}");
    }
    let server = escapement(&["server", "--config", &file.display().to_string(), "--node", "1"]).expect(1);
    assert!(server.err.contains("heartbeat"), "{}", server.err);
    let unknown = escapement(&["server", "--config", &good, "--node", "9"]);
    assert!([1, 2].contains(&unknown.code) && unknown.err.contains('9'), "{unknown:?}");
    let example = concat!(env!("CARGO_MANIFEST_DIR"), "/cluster.toml");
    let output = escapement_in(cluster.scratch_dir(), &["config", "check", example]);
    // The README has the user create the key file. Nothing else may be wrong with the example.
    assert!(output.code == 0 || output.err.contains("jwt") || output.out.contains("jwt"), "{output:?}");
}

#[test]
fn the_cluster_s_state_is_shown() {
    let cluster = Cluster::start(1);
    let api = cluster.any();
    let table = run_cli(&api, &["cluster", "status"], None).expect(0).out;
    assert!(table.contains("leader"), "{table}");
    let status: Value = run_cli(&api, &["cluster", "status", "--output", "json"], None).expect(0).json();
    assert_eq!((&status["leader"], &status["nodes"][0]["id"]), (&json!(1), &json!(1)));
    assert!(status["term"].as_u64().is_some() && status["version"].is_string(), "{status}");
}

#[test]
fn apply_refuses_a_call_only_if_the_files_leave_it_wrong() {
    let development = Development::start();
    let apply = |declared: &str, passed: &str| {
        let file = format!(
            "tasks:\n- {{name: a, script: ls, parameters: {{{declared}: {{type: string}}}}}}\n\
             - {{name: b, steps: {{s: {{call: {{task: a, parameters: {{{passed}: v}}}}}}}}}}"
        );
        run_cli(&development.api(), &["apply", "-f", "-"], Some(&file))
    };

    apply("old", "old").expect(0);
    apply("new", "new").expect(0);
    let refused = apply("new", "typo").expect(1).err;
    assert!(refused.contains("no such parameter") && refused.contains("needs a value"), "{refused}");
}

#[test]
fn every_apply_gives_the_warnings_of_check() {
    let development = Development::start();
    let file = "tasks:\n\
        - {name: close, script: ls, deadline: '18:00'}\n\
        - {name: report, script: 'echo $(fetch)', trigger: {type: after, tasks: [close]}}\n";
    let warnings = |arguments: &[&str]| {
        let printed = run_cli(&development.api(), arguments, Some(file)).expect(0).err;
        Vec::from_iter(printed.lines().filter(|line| line.starts_with("warning: ")).map(str::to_owned))
    };

    let of_check = warnings(&["check", "-"]);
    assert_eq!(of_check.len(), 2, "{of_check:?}");
    assert_eq!(warnings(&["apply", "-f", "-"]), of_check, "the first apply");
    assert_eq!(warnings(&["apply", "-f", "-"]), of_check, "the second apply");
}
