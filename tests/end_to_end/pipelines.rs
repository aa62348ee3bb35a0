//! Calls, `finally` steps, numbers, titles and the causes of failures, as the CLI shows them.

use std::fs;

use serde_json::{Value, json};

use crate::agents::{fleet, on_web};
use crate::harness::api::{Api, items, text};
use crate::harness::definitions::{await_status, event_log, execution, manual, run, script, with};
use crate::harness::development::Development;
use crate::harness::program::{repository, run_cli};
use crate::harness::target::Target;
use crate::harness::wait::{eventually, instant_in, until};

/// Returns both output streams of a command.
#[track_caller]
pub(crate) fn cli(api: &Api, arguments: &[&str], status: i32) -> String {
    let output = run_cli(api, arguments, None).expect(status);
    output.out + &output.err
}

#[track_caller]
pub(crate) fn apply(api: &Api, yaml: &str, options: &[&str], status: i32) -> String {
    let output = run_cli(api, &[&["apply", "-f", "-"], options].concat(), Some(yaml)).expect(status);
    output.out + &output.err
}

#[track_caller]
pub(crate) fn assert_has(text: &str, parts: &[&str]) {
    for part in parts {
        assert!(text.contains(part), "{part} in {text}");
    }
}

#[track_caller]
pub(crate) fn shown(api: &Api, reference: &str) -> Value {
    run_cli(api, &["execution", "show", reference, "--output", "json"], None).expect(0).json()
}

/// The example of the manual, with a build that fails while the file `broken` exists.
fn manual_example(development: &Development, target: &Target) -> String {
    let page = fs::read_to_string(repository().join("docs/guides/workflow-calls.md")).expect("the page");
    let yaml = page.split("```yaml\n").nth(1).and_then(|block| block.split("```").next()).expect("a block");
    let directory = development.scratch_dir().display().to_string();
    let build = format!(
        "test -e {directory}/broken && echo no space left && exit 3; echo built; echo '{{\"image\": \"v7\"}}' > $ESCAPEMENT_RESULT_FILE"
    );
    let yaml = yaml.replace("/srv/build \"$PARAM_COMMIT\"", &Value::from(build).to_string());
    yaml.replace("https://deploy.example", &target.url("")).replace("https://api.github.com", &target.url(""))
}

#[test]
fn the_pipeline_of_the_manual_explains_a_failure_and_reports_every_outcome() {
    let (development, target) = (Development::start(), Target::start());
    let (api, approver) = (development.api(), development.user("approver", "operator"));
    run_cli(&api, &["secret", "put", "github-token"], Some("made-up-token")).expect(0);
    let yaml = manual_example(&development, &target);
    apply(&api, &yaml, &[], 0);
    assert_has(&apply(&api, &cli(&api, &["export"], 0), &[], 0), &["2 tasks are unchanged"]);
    let states = || -> Vec<String> {
        let calls = target.calls_to("/repos/acme/shop/statuses/4f2a91c");
        calls.iter().map(|call| text(&serde_json::from_str(&call.body).expect("JSON"), "state")).collect()
    };
    let decide = |decision: &str| {
        until("an approval waits", || !items(&api.get("/api/approvals")).is_empty());
        cli(&approver, &[decision, "release"], 0);
    };

    let broken = development.scratch_dir().join("broken");
    fs::write(&broken, "").expect("written");
    let failed = cli(&api, &["task", "run", "release", "--param", "commit=4f2a91c", "--wait"], 1);
    for report in [failed, cli(&api, &["run", "show", "release#1"], 0), cli(&api, &["status"], 0)] {
        assert_has(&report, &["`build`", "exit code 3", "no space left"]);
    }
    assert_has(&cli(&api, &["logs", "release"], 0), &["[build] no space left"]);
    assert_has(&cli(&api, &["execution", "retry", "build"], 1), &["call"]);
    let first = shown(&api, "release#1");
    assert_eq!((&first["title"], states()), (&json!("4f2a91c"), vec!["failure".to_owned()]));

    fs::remove_file(broken).expect("removed");
    cli(&api, &["run", "retry", &text(&first, "id")[..24]], 0);
    decide("approve");
    let retried = await_status(&api, &text(&first, "id"), "succeeded");
    assert_eq!(target.calls_to("/")[0].body, r#"{"image":"v7"}"#);
    assert_eq!(
        (&shown(&api, "build")["number"], &shown(&api, "build")["calling_run_id"]),
        (&json!(1), &retried["id"])
    );

    cli(&api, &["task", "run", "release", "--param", "commit=4f2a91c"], 0);
    decide("reject");
    await_status(&api, &text(&shown(&api, "release#2"), "id"), "failed");
    assert_eq!(states(), ["failure", "success", "failure"]);
    assert_has(&cli(&api, &["execution", "show", "release#3"], 1), &["no run 3"]);
}

#[test]
fn a_call_shares_its_callers_pool_is_never_skipped_and_is_cancelled_with_it() {
    let development = Development::start();
    let api = development.api();
    let tasks = "pools: [{name: db, capacity: 1}]\ntasks:\n\
        - {name: migrate, trigger: {type: manual}, resources: {db: 1}, action: {type: queue, queue: nobody}}\n\
        - {name: twice, trigger: {type: manual}, resources: {db: 1}, steps: {a: {call: {task: migrate}}, b: {call: {task: migrate}}}}\n";
    apply(&api, tasks, &[], 0);
    cli(&api, &["task", "run", "twice"], 0);
    let calls = ["migrate#1", "migrate#2"].map(|call| text(&shown(&api, call), "id"));
    let leased = api.post("/api/workers/nobody/lease", &json!({ "worker": "w", "max": 1 })).expect(200);
    assert!(leased.to_string().contains(&calls[0]), "{leased}");
    assert_has(&cli(&api, &["task", "delete", "migrate"], 1), &["depend on this task"]);
    let caller = text(&shown(&api, "twice"), "id");
    cli(&api, &["run", "cancel", "twice"], 0);
    await_status(&api, &calls[1], "cancelled");
    assert_eq!(execution(&api, &caller)["status"], "running", "it holds the pool until its calls have ended");
    assert!(
        event_log(&api)
            .iter()
            .any(|event| event["type"] == "TaskCancelRequested" && event.to_string().contains(&calls[0]))
    );

    let cycle = "{name: migrate, trigger: {type: manual}, steps: {again: {call: {task: twice}}}}";
    assert_has(&apply(&api, cycle, &[], 1), &["cycle"]);
    let foreign = "{name: borrowed, trigger: {type: manual}, steps: {it: {call: {task: migrate}}}}";
    assert_has(
        &apply(&development.user("eve", "editor"), foreign, &[], 1),
        &["may not start the called task"],
    );
}

#[test]
fn a_call_that_would_deadlock_fails_and_the_other_run_continues() {
    let development = Development::start();
    let api = development.api();
    let tasks = "pools: [{name: db, capacity: 2}, {name: gate, capacity: 1}]\ntasks:\n\
        - {name: whole, trigger: {type: manual}, resources: {db: 2}, action: {type: builtin, operation: noop}}\n\
        - {name: ask, trigger: {type: manual}, overlap: allow, steps: {it: {approval: {}}}}\n\
        - {name: half, trigger: {type: manual}, overlap: allow, resources: {db: 1}, steps: {ask: {call: {task: ask}}, \
           it: {needs: [ask], call: {task: whole}}, last: {needs: [it], resources: {gate: 1}, action: {type: builtin, operation: noop}}}}\n";
    apply(&api, tasks, &[], 0);
    for _ in 0..2 {
        cli(&api, &["task", "run", "half"], 0);
    }
    let [first, second] = ["half#1", "half#2"].map(|run| {
        cli(&api, &["approve", run], 0);
        text(&shown(&api, run), "id")
    });
    assert_has(&text(&await_status(&api, &second, "failed"), "error"), &["deadlock", "`db`"]);
    await_status(&api, &first, "succeeded");
}

#[test]
fn a_matrix_of_calls_names_its_failed_items() {
    let development = Development::start();
    let api = development.api();
    let tasks = "tasks:\n\
        - {name: get, trigger: {type: manual}, parameters: {code: {type: integer}}, \
           action: {type: process, env: {C: '{{parameters.code}}'}, shell: 'echo HTTP $C && exit 1'}}\n\
        - {name: all, trigger: {type: manual}, steps: {it: {matrix: {c: [404, 503]}, call: {task: get, parameters: {code: '{{matrix.c}}'}}}}}\n";
    apply(&api, tasks, &[], 0);
    let report = cli(&api, &["task", "run", "all", "--wait"], 1);
    assert_has(
        &report,
        &["`it`, c=404: exit code 1", "| HTTP 404", "`it`, c=503: exit code 1", "| HTTP 503"],
    );
}

#[test]
fn apply_shows_what_changes_without_credentials() {
    let development = Development::start();
    let api = development.api();
    let tasks = |path: &str, token: &str| {
        format!(
            "name: release\nsteps:\n  gate: {{approval: {{}}}}\n  \
             ship: {{needs: [gate], action: {{type: http, url: 'https://a.example/{path}', headers: {{Authorization: {token}}}}}}}\n"
        )
    };
    apply(&api, &tasks("old", "made-up-1"), &[], 0);
    let report = apply(&api, &tasks("new", "made-up-2"), &["--dry-run"], 0);
    assert_has(&report, &["ship:", "url: https://a.example/old", "url: https://a.example/new"]);
    assert!(!report.contains("made-up") && !report.contains(" gate:\n"), "{report}");
}

#[test]
fn one_apply_adds_not_requester_with_the_sender_and_the_notification_that_the_task_needs() {
    let development = Development::start();
    let api = development.api();
    let hook = |sender: &str| format!("hooks: [{{name: ci, verify: none, event: push{sender}}}]\n");
    let rest = "notifications: [{name: ops, channel: {type: event, event: problem}}]\ntasks:\n\
        - {name: release, notify: [ops], trigger: {type: event, name: push}, steps: {gate: {approval: {not_requester: true}}}}";

    apply(&api, &hook(""), &[], 0);
    assert_has(&apply(&api, &(hook("") + rest), &[], 1), &["nothing was changed", "has no `sender`"]);
    apply(&api, &(hook(", sender: /user") + rest), &["--dry-run"], 0);
    apply(&api, &(hook(", sender: /user") + rest), &[], 0);
}

#[test]
fn the_author_of_a_push_cannot_approve_it() {
    let development = Development::start();
    let api = development.api();
    let steps = json!({ "gate": { "approval": { "not_requester": true } } });
    api.create(&json!({ "name": "release", "trigger": { "type": "event", "name": "push" }, "steps": steps }));
    let put = [
        "hook",
        "put",
        "ci",
        "--verify",
        "none",
        "--event",
        "push",
        "--sender",
        "/user",
        "--subject",
        "octo=ann",
        "--output",
        "json",
    ];
    let hook = run_cli(&api, &put, None).expect(0).json();
    let path = format!("/hooks/{}", text(&hook, "url").rsplit('/').next().expect("a key"));
    let deliver = |form| {
        api.anonymous().send(
            "POST",
            &path,
            &[("Content-Type", "application/x-www-form-urlencoded")],
            Some(form),
        )
    };
    deliver("ref=main").expect(422);
    deliver("user=octo&ref=main").expect(202);
    assert_has(&cli(&development.user("ann", "operator"), &["approve", "release"], 1), &["not_requester"]);
    cli(&development.user("bob", "operator"), &["approve", "release"], 0);
}

#[test]
fn hosts_that_failed_in_the_same_way_are_named_together() {
    let (_cluster, api, _agents) = fleet(3);
    let line =
        "case $H in web-3) echo locked; exit 1;; esac; echo \"$H: disk full at $(date +%s%N)\"; exit 1";
    let hosts = json!({ "hosts": { "match": { "role": "web" }, "run": "each" } });
    let mut task = with(on_web("patch", line), hosts);
    task["action"]["env"] = json!({ "H": "{{matrix.host}}" });
    api.create(&task);
    let report = cli(&api, &["task", "run", "patch", "--wait"], 1);
    assert_has(&report, &["3 of 3 hosts", "web-1, web-2: ", "web-3: exit code 1", "| locked", "disk full"]);
    assert_eq!(api.get("/api/agents/web-3")["last_result"]["status"], "failed");
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn a_program_reports_progress_and_a_retry_does_not_count_the_pause_before_it() {
    let development = Development::start();
    let api = development.api();
    let gate = development.scratch_dir().join("gate").display().to_string();
    let line = format!(
        "test -e {gate} && exit 0; echo '::progress 40% copying'; until test -e {gate}; do sleep 0.05; done; exit 1"
    );
    let id = run(&api, &api.create_id(&script("copy", &manual(), &line)));
    let progress = eventually("progress is reported", || {
        Some(execution(&api, &id)["progress"].take()).filter(Value::is_object)
    });
    assert_eq!((&progress["percent"], &progress["message"]), (&json!(40), &json!("copying")));
    fs::write(gate, "").expect("written");
    let failed = await_status(&api, &id, "failed");
    let pause_ends = instant_in(2_000);
    until("the pause has passed", || instant_in(0) > pause_ends);
    cli(&api, &["run", "retry", "copy", "--wait"], 0);
    let durations =
        [&failed, &execution(&api, &id)].map(|it| it["duration_ms"].as_u64().expect("a duration"));
    assert!(durations[1] < durations[0] + 2_000, "{durations:?}");
}

#[test]
fn a_retry_from_a_call_asks_before_it_discards_the_approval_inside() {
    let development = Development::start();
    let api = development.api();
    let tasks = "tasks:\n- {name: gate, trigger: {type: manual}, steps: {ok: {approval: {}}}}\n\
                 - {name: outer, trigger: {type: manual}, steps: {inner: {call: {task: gate}}}}";
    apply(&api, tasks, &[], 0);
    cli(&api, &["task", "run", "outer"], 0);
    until("the approval waits", || !items(&api.get("/api/approvals")).is_empty());
    cli(&api, &["approve", "gate"], 0);
    let id = text(&shown(&api, "outer"), "id");
    await_status(&api, &id, "succeeded");
    let cookie = format!("escapement={}", api.token.as_deref().expect("a token"));
    let page = api.anonymous().send("GET", &format!("/executions/{id}"), &[("Cookie", &cookie)], None).body;
    assert_has(&page, &["inner (the whole call)", "Discards the approval of inner"]);
}

#[test]
fn no_node_or_agent_runs_the_call_of_an_invalid_event_and_status_shows_a_skipped_one() {
    let (_cluster, api, _agents) = fleet(1);
    let yaml = r"
tasks:
- {name: noop, trigger: {type: manual}, action: {type: builtin, operation: noop}}
- {name: on-node, trigger: {type: manual}, action: {type: process, shell: exit 0}}
- {name: on-agent, trigger: {type: manual}, hosts: {match: {role: web}}, action: {type: process, shell: exit 0}}
- {name: busy, trigger: {type: event, name: push}, overlap: skip, action: {type: queue, queue: unattended}}
- name: hook
  trigger: {type: event, name: push}
  parameters: {target: {enum: [staging], from: /event/payload}}
  steps: {a: {call: {task: noop}}, b: {call: {task: on-node}}, c: {call: {task: on-agent}}}
";
    apply(&api, yaml, &[], 0);

    for (target, status) in [("production", "failed"), ("staging", "succeeded")] {
        api.post("/api/events", &json!({ "name": "push", "payload": target })).expect(202);
        await_status(&api, &text(&shown(&api, "hook"), "id"), status);
        for task in ["noop", "on-node", "on-agent"] {
            let called = shown(&api, task);
            assert_eq!(called["status"], status, "{called}");
            assert_eq!(called["error"].to_string().contains("`target`"), status == "failed", "{called}");
        }
    }
    assert_has(&cli(&api, &["status"], 0), &["1 skipped", "recent skips", "\nbusy "]);
}
