//! What the command line keeps, replaces and reports when a task changes, and how it shows scripts and output.

use std::fs::{self, File};
use std::process::Stdio;

use serde_json::{Value, json};

use crate::agents::{fleet, on_web};
use crate::harness::api::{items, text};
use crate::harness::definitions::{await_status, executions, manual, noop, replace, run, script};
use crate::harness::development::Development;
use crate::harness::program::{command_to, run_cli};

#[test]
fn one_schedule_replaces_several_in_their_zone_and_with_a_warning() {
    let development = Development::start();
    let api = development.api();
    let cron = |expression: &str, zone: &str| json!({ "type": "cron", "expression": expression, "timezone": zone, "dst": { "gap": "skip" } });
    let bell =
        |zone: &str| noop("bell", &json!([cron("45 7 * * 1-4", "America/Denver"), cron("15 9 * * 5", zone)]));
    let id = api.create_id(&bell("America/Denver"));
    let update = |words: &[&str]| run_cli(&api, &[&["task", "update", "bell"], words].concat(), None);
    let trigger = || api.get(&format!("/api/scheduled-tasks/{id}"))["trigger"].take();

    let warning = update(&["--cron", "0 8 * * *"]).expect(0).err;
    assert_eq!(
        (&trigger()["timezone"], &trigger()["dst"]["gap"]),
        (&json!("America/Denver"), &json!("skip"))
    );
    assert!(warning.contains("45 7 * * 1-4") && warning.contains("15 9 * * 5"), "{warning}");

    replace(&api, &id, &bell("Asia/Tokyo"));
    assert!(update(&["--cron", "0 8 * * *"]).expect(2).err.contains("--timezone"));
    update(&["--timezone", "Europe/Paris"]).expect(0);
    assert_eq!(trigger()["schedules"][1]["timezone"], "Europe/Paris");
}

#[test]
fn a_retry_of_a_changed_workflow_says_how_to_run_the_new_version() {
    let development = Development::start();
    let api = development.api();
    let workflow = |line: &str| {
        json!({ "name": "it's new", "trigger": manual(), "steps": { "a": { "action": { "type": "process", "shell": line } } },
                "parameters": { "note": { "type": "string" }, "any": {}, "list": { "type": "array" } } })
    };
    let task = api.create_id(&workflow("false"));
    let values = json!({ "note": "a 'b' $HOME\n`c`", "any": "5", "list": [1, "x y"] });
    let started = api.post(&format!("/api/scheduled-tasks/{task}/run"), &json!({ "parameters": values }));
    let id = text(&started.json(), "id");
    let retry = |noun: &str| {
        await_status(&api, &id, "failed");
        run_cli(&api, &[noun, "retry", &id], None).expect(0).err
    };
    assert_eq!(retry("run"), "");

    replace(&api, &task, &workflow("true"));
    let notice = retry("run");
    assert!(notice.contains("version 1") && notice.contains("version 2"), "{notice}");
    assert_eq!(retry("execution"), notice);

    await_status(&api, &id, "failed");
    assert!(notice.contains("--latest"), "{notice}");
    run_cli(&api, &["run", "retry", &id, "--latest", "--wait"], None).expect(0);
    let new = executions(&api, &task).into_iter().find(|it| it["task_version"] == 2).expect("the run");
    assert_eq!(new["parameters"], values);

    let plain = api.create_id(&script("plain", &manual(), "false"));
    await_status(&api, &run(&api, &plain), "failed");
    replace(&api, &plain, &script("plain", &manual(), "true"));
    assert!(
        run_cli(&api, &["run", "retry", "plain", "--wait"], None).expect(0).err.contains("runs version 2")
    );
}

#[test]
fn logs_and_exec_keep_empty_lines() {
    let (_cluster, api, _agents) = fleet(1);
    let line = r"printf 'a\n\n\nb\n'";
    for task in [script("on-node", &manual(), line), on_web("on-agent", line)] {
        let id = run(&api, &api.create_id(&task));
        await_status(&api, &id, "succeeded");
        let printed = run_cli(&api, &["logs", &id, "--follow"], None).expect(0).out;
        let lines = printed.lines().filter_map(|line| Some(line.split_once(" stdout ")?.1));
        assert_eq!(Vec::from_iter(lines), ["a", "", "", "b"], "{printed}");
    }
    let printed = run_cli(&api, &["exec", "--on", "web-1", "--", "/bin/sh", "-c", line], None).expect(0).out;
    assert!(printed.contains("  a\n  \n  \n  b\n"), "{printed}");
}

#[test]
fn exec_runs_a_script_and_refuses_other_input() {
    let (_cluster, api, _agents) = fleet(1);
    let refuses = |input: Stdio| {
        let mut exec =
            command_to(&api, &["exec", "--on", "web-1", "--", "/bin/sh", "-c", "uname | wc; true"]);
        let output = exec.stdin(input).output().expect("it runs");
        let is_refused = String::from_utf8_lossy(&output.stderr).contains("nothing was run");
        assert_eq!(output.status.success(), !is_refused, "{output:?}");
        is_refused
    };
    // This pipe stays open, so a command that read it would never end.
    let (reader, mut writer) = std::io::pipe().expect("a pipe");
    assert!(!refuses(reader.try_clone().expect("a copy").into()));
    std::io::Write::write_all(&mut writer, b"uptime\n").expect("written");
    assert!(refuses(reader.into()));
    assert!(refuses(File::open("/etc/passwd").expect("a file").into()));
    assert!(!refuses(Stdio::null()));

    let exec = |words: &[&str], input| run_cli(&api, &[&["exec", "--on", "web-1"], words].concat(), input);
    let ran = exec(&["--script", "-"], Some("#!/bin/sh\r\necho $((6 * 7)) '{{.Id}}'\r\n")).expect(0);
    assert!(ran.out.contains("  42 {{.Id}}\n") && ran.err.is_empty(), "{}{}", ran.out, ran.err);
    assert!(exec(&["--script", "-"], None).expect(1).err.contains("standard input is empty"));
    assert!(
        exec(&["--user", "nobody", "--", "/bin/sh", "-c", "true"], None).expect(1).out.contains("nobody")
    );
    assert_eq!(items(&api.get("/api/scheduled-tasks/")), [] as [Value; 0]);
}

#[test]
fn a_script_is_shown_exported_and_compared_as_lines() {
    let development = Development::start();
    let api = development.api();
    let cli = |words: &[&str], input: Option<&str>| run_cli(&api, words, input).expect(0).out;
    let first = "if true; then\n\techo 'a: b' \n\nfi\nTOKEN=hunter2\n";
    cli(&["task", "create", "one", "--script", "-", "--env", "A=1"], Some(first));
    let shown = cli(&["task", "show", "one"], None);
    let lines: Vec<&str> =
        shown.lines().skip_while(|line| !line.starts_with("env")).map(|line| &line[10..]).collect();
    assert_eq!(lines[..4], ["A=1", "if true; then", "\techo 'a: b' ", ""], "{shown}");

    cli(&["task", "update", "one", "--script", "-"], Some(&first.replace("true", ":").replace("2", "3")));
    let difference = cli(&["task", "diff", "one"], None);
    for line in ["-   if true; then\n+   if :; then\n", "\n    fi\n", "+   TOKEN=*** (changed)\n"] {
        assert!(difference.contains(line) && !difference.contains("hunter"), "{difference}");
    }

    let long = format!("echo {}", "word  ".repeat(40));
    let scripts = ["\n  a\n---\n# b\n\n\n", "\ta: * * *\n  ", "a\u{1b}\rb\n", "a\u{a0}\n...\n", &long];
    let steps = (0..)
        .zip(scripts)
        .map(|(index, text)| (format!("s{index}"), json!({ "script": text, "description": "Why" })));
    api.create(&json!({ "name": "many", "env": { "B": "1.10" }, "steps": Value::Object(steps.collect()) }));
    cli(&["task", "update", "many", "--env", "DB_PASSWORD=hunter2"], None);
    let difference = cli(&["task", "diff", "many"], None);
    assert!(difference.contains("+   DB_PASSWORD: \"***\""), "{difference}");
    let shown = cli(&["task", "show", "many"], None);
    assert!(shown.contains("B=1.10\n") && shown.contains("  description  Why\n"), "{shown}");

    let exported = cli(&["export"], None);
    assert!(exported.contains("script: |\n  if :; then\n"), "{exported}");
    let file = development.scratch_dir().join("tasks.yaml");
    fs::write(&file, exported).expect("written");
    assert_eq!(cli(&["apply", "-f", file.to_str().expect("UTF-8")], None), "2 tasks are unchanged\n");
}
