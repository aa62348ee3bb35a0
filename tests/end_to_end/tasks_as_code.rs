//! Tasks defined in files, imports from other schedulers, and the most common commands.

use std::fs;

use serde_json::{Value, json};

use crate::harness::api::{Api, items, text};
use crate::harness::cluster::{Cluster, Settings};
use crate::harness::definitions::{await_status, every_second, manual, noop, run, with};
use crate::harness::development::Development;
use crate::harness::program::{CliOutput, command, run_cli};

const TASKS: &str = "\
name: report
trigger: {type: after, tasks: [nightly]}
action: {type: builtin, operation: noop}
labels: {team: ops}
---
name: nightly
trigger: {type: cron, expression: '0 2 * * *', timezone: Europe/Berlin}
action: {type: process, shell: 'echo hello'}
labels: {team: ops}
";

fn apply(api: &Api, text: &str, options: &[&str]) -> CliOutput {
    let arguments: Vec<&str> = ["-o", "json", "apply", "-f", "-"].iter().chain(options).copied().collect();
    run_cli(api, &arguments, Some(text))
}

fn names(api: &Api) -> Vec<String> {
    items(&api.get("/api/scheduled-tasks/")).iter().map(|task| text(task, "name")).collect()
}

#[test]
fn apply_makes_the_tasks_match_the_files() {
    let development = Development::start();
    let api = development.api();
    let dry = apply(&api, TASKS, &["--dry-run"]).expect(0).json();
    assert_eq!((&dry["created"], names(&api).len()), (&json!(["nightly", "report"]), 0));
    apply(&api, TASKS, &[]).expect(0);
    assert_eq!(names(&api), ["nightly", "report"]);
    let again = apply(&api, TASKS, &[]).expect(0).json();
    assert_eq!(again["unchanged"], json!(["nightly", "report"]));
    let version = |name: &str| api.get(&format!("/api/scheduled-tasks/by-name/{name}"))["version"].clone();
    assert_eq!(version("nightly"), 1);

    let changed = TASKS.replace("0 2", "0 3");
    assert_eq!(apply(&api, &changed, &[]).expect(0).json()["changed"], json!(["nightly"]));
    // One invalid task prevents all changes.
    let invalid = format!("{}---\nname: bad\ntrigger: {{type: cron, expression: '61 * * * *'}}\n", TASKS);
    let warned = apply(&api, &format!("{invalid}script: echo $(fetch)\n"), &[]).expect(1);
    assert!(warned.err.contains("[ignored-failure]"), "an error hides no warning: {}", warned.err);
    let refused = apply(&api, &invalid, &[]).expect(1);
    let message = ["nothing was changed", "standard input:12:23: `bad`", "/trigger/expression", "/action"];
    assert!(message.iter().all(|part| refused.err.contains(part)), "{}", refused.err);
    assert_eq!((version("nightly"), names(&api).len()), (json!(2), 2));

    // An export reproduces what was applied, also on another cluster.
    let exported = run_cli(&api, &["export"], None).expect(0).out;
    assert!(exported.contains("- nightly\n") && exported.contains("shell: echo hello\n"), "{exported}");
    let other = Development::start();
    let there = other.api();
    assert_eq!(apply(&there, &exported, &[]).expect(0).json()["created"], json!(["nightly", "report"]));
    assert_eq!(apply(&api, &exported, &[]).expect(0).json()["unchanged"], json!(["nightly", "report"]));

    let only = exported.split("---\n").find(|task| task.contains("name: nightly")).expect("there");
    let pruned = apply(&api, only, &["--prune", "team=ops"]).expect(0).json();
    assert_eq!((&pruned["deleted"], names(&api)), (&json!(["report"]), vec!["nightly".to_owned()]));
}

/// A file of tasks, each either manual or triggered after others.
fn file(tasks: &[(&str, &[&str])]) -> String {
    let task = |(name, after): &(&str, &[&str])| {
        let trigger = if after.is_empty() { manual() } else { json!({ "type": "after", "tasks": after }) };
        with(noop(name, &trigger), json!({ "labels": { "team": "ops" }, "overlap": "queue_all" }))
    };
    tasks.iter().map(task).collect::<Value>().to_string()
}

#[test]
fn a_refusal_by_a_quota_or_a_cycle_leaves_nothing_behind() {
    let development = Development::start();
    let api = development.api();
    apply(&api, &file(&[("y1", &[]), ("y2", &["y1"])]), &[]).expect(0);
    let tenant = text(&api.get("/api/scheduled-tasks/by-name/y1"), "tenant");
    run_cli(&api, &["quota", "put", &tenant, "--tasks", "3"], None).expect(0);
    for (tasks, message) in [
        (file(&[("a", &[]), ("b", &[]), ("c", &[])]), "`b`: the tenant's quota is reached"),
        (
            file(&[("n1", &[]), ("y1", &["n1", "y2"])]),
            "`y1`: /trigger/tasks/1: the tasks form a dependency cycle",
        ),
    ] {
        for options in [&["--dry-run"][..], &[]] {
            let refused = apply(&api, &tasks, options).expect(1);
            assert!(
                refused.err.contains("nothing was changed") && refused.err.contains(message),
                "{refused:?}"
            );
            assert_eq!(names(&api), ["y1", "y2"]);
        }
    }
    // Pruned tasks free up quota, and a manual task may be changed to follow a new one.
    let replaced = file(&[("a", &[]), ("b", &[]), ("y1", &["a"])]);
    let done = apply(&api, &replaced, &["--prune", "team=ops"]).expect(0);
    assert_eq!((&done.json()["changed"], done.err.as_str()), (&json!(["y1"]), ""));
    assert_eq!(names(&api), ["y1", "a", "b"]);
    assert_eq!(api.get("/api/scheduled-tasks/by-name/y1")["trigger"]["type"], "after");
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn concurrent_deployments_create_one_task_per_name() {
    let cluster = Cluster::start_with(3, Settings::slow_elections());
    apply(&cluster.any(), &file(&[("first", &[])]), &[]).expect(0);
    for round in 0..5 {
        let a = format!("a{round}");
        let b = format!("b{round}");
        let changes = json!({ "tasks": [noop(&a, &manual()), noop(&b, &manual())] });
        let path = format!("/api/scheduled-tasks/by-name/{b}");
        let task = changes["tasks"][1].to_string();
        std::thread::scope(|scope| {
            for node in 1..=3 {
                let api = cluster.api(node);
                let other = cluster.api(node);
                let changes = &changes;
                let path = &path;
                let task = &task;
                scope.spawn(move || api.post("/api/scheduled-tasks/apply", changes).expect(200));
                scope.spawn(move || assert!(other.send("PUT", path, &[], Some(task)).status <= 201));
            }
        });
    }
    assert_eq!(names(&cluster.any()).len(), 11);
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn tasks_that_fire_all_the_time_are_changed_in_one_step() {
    let cluster = Cluster::start_with(2, Settings::slow_elections());
    let api = cluster.api(cluster.follower());
    // The anchors spread the occurrences over the second.
    let task = |number: u32, priority| {
        let anchor = json!({ "anchor": format!("2026-01-01T00:00:00.{:03}Z", number * 16) });
        with(noop(&format!("t{number}"), &with(every_second(), anchor)), json!({ "priority": priority }))
    };
    api.post("/api/scheduled-tasks/bulk", &(0..60).map(|number| task(number, 0)).collect()).expect(200);
    for priority in 1..=9 {
        let tasks: Value = (0..60).map(|number| task(number, priority)).collect();
        let done = api.post("/api/scheduled-tasks/apply", &json!({ "tasks": tasks })).expect(200);
        assert_eq!(done["changed"].as_array().map(Vec::len), Some(60));
    }
    run_cli(&api, &["audit", "verify"], None).expect(0);
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn an_apply_that_cannot_be_atomic_runs_in_several_steps() {
    let check = |api: &Api, tasks: &str, count: usize, why: &str| {
        let done = apply(api, tasks, &[]).expect(0);
        assert!(done.err.contains("in several steps") && done.err.contains(why), "{}", done.err);
        assert_eq!(names(api).len(), count);
    };
    let cluster = Cluster::start(1);
    let api = cluster.any();
    let large =
        |number| with(noop(&format!("t{number}"), &manual()), json!({ "description": "x".repeat(4_000) }));
    check(&api, &(0..64).map(large).collect::<Value>().to_string(), 64, "too large");
    let create = ["token", "create", "--name", "ci", "--role", "editor", "--call"];
    let calls = ["put_task_by_name,plan_task_by_name,list_tasks"];
    let key = api.with_token(run_cli(&api, &[&create[..], &calls[..]].concat(), None).expect(0).out.trim());
    check(&key, &file(&[("a", &[])]), 65, "apply_tasks");
}

#[test]
fn a_key_that_is_limited_to_a_label_applies_within_it() {
    let cluster = Cluster::start(1);
    let api = cluster.any();
    let other = api.create_id(&noop("other", &manual()));
    let create = ["token", "create", "--name", "ci", "--role", "admin", "--label", "team=ops"];
    let key = api.with_token(run_cli(&api, &create, None).expect(0).out.trim());
    assert_eq!(apply(&key, &file(&[("a", &[]), ("b", &["a"])]), &[]).expect(0).err, "");
    let send = |changes: Value| key.post("/api/scheduled-tasks/apply", &changes);
    for tasks in
        [file(&[("c", &["other"])]), file(&[("c", &[&other])]), json!([noop("c", &manual())]).to_string()]
    {
        send(json!({ "tasks": serde_json::from_str::<Value>(&tasks).expect("JSON") })).expect(422);
    }
    assert_eq!(send(json!({ "delete": [other] })).expect(200)["deleted"], json!([]));
    assert_eq!(names(&api), ["other", "a", "b"]);
}

#[test]
fn a_task_in_toml_names_its_predecessor_and_is_edited_so() {
    let development = Development::start();
    let api = development.api();
    let nightly = api.create_id(&noop("nightly", &manual()));
    let directory = tempfile::tempdir().expect("temporary directory");
    let path = directory.path().join("b.toml");
    let shown = directory.path().join("shown");
    let task = "name = 'b'\ntrigger = {type = 'after', tasks = ['nightly']}\naction = {type = 'builtin', operation = 'noop'}";
    fs::write(&path, task).expect("written");
    for words in [&["task", "create"][..], &["task", "update", "b"]] {
        run_cli(&api, &[words, &["-f", path.to_str().expect("UTF-8")]].concat(), None).expect(0);
    }
    let edit = |priority: u8| {
        let mut edit = command(&["task", "edit", "b"]);
        let script =
            format!("sed -i -e 'w {}' -e '/^priority/d' -e '1a priority: {priority}'", shown.display());
        edit.env("VISUAL", script).env("ESCAPEMENT_ADDRESS", development.address.to_string());
        let edited =
            edit.env("ESCAPEMENT_TOKEN", api.token.clone().expect("a token")).output().expect("it runs");
        assert!(edited.status.success(), "{edited:?}");
        let task = api.get("/api/scheduled-tasks/by-name/b");
        assert_eq!((&task["priority"], &task["trigger"]["tasks"]), (&json!(priority), &json!([nightly])));
        fs::read_to_string(&shown).expect("it was shown")
    };
    assert!(edit(1).contains("- nightly\n"));
}

#[test]
fn a_crontab_is_imported_and_its_jobs_are_found_by_name() {
    let development = Development::start();
    let api = development.api();
    let crontab =
        "MAILTO=ops@example.com\n# Greets\n0 4 * * * echo \"hello from $PWD\" | tr a-z A-Z\n@reboot x\n";
    let imported =
        run_cli(&api, &["import", "crontab", "-", "--timezone", "Europe/Berlin", "--apply"], Some(crontab))
            .expect(0);
    assert!(imported.err.contains("crontab:1: ") && imported.err.contains("crontab:4: "), "{}", imported.err);
    let task = api.get("/api/scheduled-tasks/by-name/echo");
    assert_eq!(
        (&task["description"], &task["trigger"]["timezone"]),
        (&json!("Greets"), &json!("Europe/Berlin"))
    );
    let execution = run(&api, &text(&task, "id"));
    await_status(&api, &execution, "succeeded");
    let home = std::env::var("HOME").unwrap_or_else(|_| "/".into()).to_uppercase();
    let logs = run_cli(&api, &["logs", "echo"], None).expect(0).out;
    assert!(logs.contains("HELLO FROM ") && logs.contains(&home), "{logs}");
    assert_eq!(run_cli(&api, &["ls", "-o", "name"], None).expect(0).out, "echo\n");
    assert_eq!(run_cli(&api, &["execution", "ls", "-q"], None).expect(0).out.trim(), execution);
    let status = run_cli(&api, &["-o", "json", "status"], None).expect(0).json();
    assert_eq!(status["next"][0]["name"], "echo");
    let watched = run_cli(&api, &["--watch=1", "task", "run", "echo"], None).expect(2);
    assert!(watched.err.contains("only works with read-only commands"), "{}", watched.err);
}

#[test]
fn a_short_export_has_the_forms_that_people_write_and_the_same_meaning() {
    let development = Development::start();
    let api = development.api();
    let written = "name: ordered\nretry: 3\nsteps:\n- {name: b, script: ls}\n- {name: a, wait: 5m}\n\
                   finally:\n- {name: z, script: ls}\n- {name: x, script: ls}\n---\n\
                   name: graph\nsteps:\n  a: {script: ls}\n  b: {script: ls}\n  c: {needs: a, call: ordered}\n";
    apply(&api, written, &[]).expect(0);

    let exported = run_cli(&api, &["export", "--short"], None).expect(0).out;
    for form in ["retry: 3\n", "- name: a\n", "wait: 5m\n", "- name: x\n", "needs: a\n", "call: ordered\n"] {
        assert!(exported.contains(form), "{form} in {exported}");
    }
    assert!(!exported.contains("manual"), "{exported}");
    assert_eq!(apply(&api, &exported, &[]).expect(0).json()["unchanged"], json!(["ordered", "graph"]));
}

#[test]
fn a_task_is_edited_as_a_file() {
    let development = Development::start();
    let api = development.api();
    apply(&api, TASKS, &[]).expect(0);
    let edit = |editor: &str| {
        let token = fs::read_to_string(development.data().join("admin.token")).expect("a token");
        let mut edit = command(&["task", "edit", "nightly"]);
        edit.env("VISUAL", editor).env("ESCAPEMENT_ADDRESS", development.address.to_string());
        edit.env("ESCAPEMENT_TOKEN", token.trim()).output().expect("it runs")
    };
    let task = || -> Value { api.get("/api/scheduled-tasks/by-name/nightly") };
    assert!(edit("true").status.success());
    assert_eq!(task()["version"], 1, "nothing was changed");
    assert!(edit("sed -i 's/0 2/0 5/'").status.success());
    assert_eq!(
        (&task()["trigger"]["expression"], &task()["labels"]["team"]),
        (&json!("0 5 * * *"), &json!("ops"))
    );
    let refused = edit("sed -i 's/0 5/0 99/'");
    let message = String::from_utf8_lossy(&refused.stderr).into_owned();
    let kept = message
        .split("escapement apply -f ")
        .nth(1)
        .expect("the output has the path")
        .trim()
        .trim_end_matches('`');
    assert!(fs::read_to_string(kept).expect("it is kept").contains("0 99"), "{message}");
    fs::remove_file(kept).expect("removed");
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn a_removed_node_names_the_others() {
    let cluster = Cluster::start(3);
    let leader = cluster.leader();
    let removed = cluster.follower();
    run_cli(&cluster.api(leader), &["cluster", "remove-node", &removed.to_string()], None).expect(0);
    let refused = run_cli(&cluster.api(removed), &["task", "list"], None).expect(1);
    assert!(
        refused.err.contains(&format!("node {removed} is no longer a member of the cluster")),
        "{}",
        refused.err
    );
    assert!(refused.err.contains("--address: 127.0.0.1:"), "{}", refused.err);
}

#[test]
fn pruning_with_empty_input_needs_allow_empty() {
    let development = Development::start();
    let api = development.api();
    apply(&api, TASKS, &[]).expect(0);
    let check = |path: &str, input: &str| {
        for options in [&[][..], &["--dry-run"]] {
            let arguments = [&["apply", "-f", path, "--prune", "team=ops"], options].concat();
            let refused = run_cli(&api, &arguments, Some(input)).expect(1);
            assert!(refused.err.contains("--allow-empty") && refused.out.is_empty(), "{path}: {refused:?}");
        }
    };
    for input in ["", "\n", "# no tasks\n", "---\n---\n", "tasks: []", "tasks:", "[]", "null"] {
        check("-", input);
    }
    let directory = tempfile::tempdir().expect("a temporary directory");
    let directory_name = directory.path().display().to_string();
    check(&directory_name, "");
    for (name, contents) in [("a.yaml", ""), ("b.json", ""), ("c.toml", "# none\n"), ("d.toml", "tasks = []")]
    {
        fs::write(directory.path().join(name), contents).expect("written");
        check(&format!("{directory_name}/{name}"), "");
    }
    let truncated = run_cli(&api, &["apply", "-f", &directory_name, "-f", "-"], Some(TASKS)).expect(1);
    assert!(truncated.err.contains("b.json is not JSON"), "{truncated:?}");
    apply(&api, "", &[]).expect(0);
    assert_eq!(names(&api), ["nightly", "report"]);
    apply(&api, "", &["--prune", "team=ops", "--allow-empty"]).expect(0);
    assert!(names(&api).is_empty());
}

#[test]
fn successors_in_a_file_follow_a_new_zone_unless_they_name_their_own() {
    let development = Development::start();
    let api = development.api();
    let in_zone = |zone: &str| {
        let daily = json!({ "type": "cron", "expression": "0 3 * * *", "timezone": zone });
        let tasks = [
            noop("send", &json!({ "type": "after", "tasks": ["join"] })),
            noop("join", &json!({ "type": "after", "tasks": ["sales", "rates"] })),
            noop("own", &json!({ "type": "after", "tasks": ["sales"], "timezone": "Asia/Tokyo" })),
            noop("sales", &daily),
            noop("rates", &daily),
        ];
        json!(tasks).to_string()
    };
    let zone =
        |name: &str| api.get(&format!("/api/scheduled-tasks/by-name/{name}"))["trigger"]["timezone"].clone();
    apply(&api, &in_zone("Asia/Tokyo"), &[]).expect(0);

    let moved = in_zone("Europe/Berlin");
    assert_eq!(apply(&api, &moved, &[]).expect(0).json()["changed"], json!(["sales", "rates", "send"]));
    assert_eq!([zone("send"), zone("own")], ["Europe/Berlin", "Asia/Tokyo"]);
    for text in [moved, run_cli(&api, &["export"], None).expect(0).out] {
        assert_eq!(apply(&api, &text, &[]).expect(0).json()["changed"], json!([]));
    }

    let hourly = in_zone("UTC").replace("0 3 * * *", "0 * * * *");
    assert!(run_cli(&api, &["check", "-"], Some(&hourly)).expect(1).err.contains("`by: order`"));
}
