//! Runs of workflows, end to end: they are shown, cancelled and retried, and survive a restart.

use serde_json::{Value, json};

use crate::harness::api::{Api, items, text};
use crate::harness::definitions::{
    all_executions, await_status, event_log, execution, executions, manual, noop, replace, run, with,
};
use crate::harness::development::Development;
use crate::harness::program::run_cli;
use crate::harness::target::Target;
use crate::harness::wait::{eventually, until};

fn workflow(steps: Value) -> Value {
    with(
        json!({ "name": "release", "trigger": manual(), "retry": { "max_attempts": 1 } }),
        Value::from_iter([("steps", steps)]),
    )
}

fn shell(script: &str) -> Value {
    json!({ "type": "process", "program": "/bin/sh", "args": ["-c", script, "sh"] })
}

fn post(url: &str) -> Value {
    json!({ "type": "http", "method": "POST", "url": url })
}

fn nothing() -> Value {
    json!({ "type": "builtin", "operation": "noop" })
}

#[track_caller]
fn await_run(api: &Api, id: &str, status: &str) -> Value {
    eventually(&format!("run {id} is {status}"), || {
        Some(api.get(&format!("/api/runs/{id}"))).filter(|run| run["status"] == status)
    })
}

#[track_caller]
fn step(run: &Value, name: &str) -> Value {
    let mut steps = run["steps"].as_array().expect("a list").iter();
    steps.find(|step| step["name"] == name).unwrap_or_else(|| panic!("{name} in {run}")).clone()
}

#[track_caller]
fn assert_statuses(run: &Value, expected: &[(&str, &str)]) {
    for (name, status) in expected {
        assert_eq!(step(run, name)["status"].as_str().unwrap_or("not reached"), *status, "{name} in {run}");
    }
}

#[track_caller]
fn await_step(api: &Api, id: &str, name: &str, status: &str) -> Value {
    eventually(&format!("step {name} is {status}"), || {
        Some(step(&api.get(&format!("/api/runs/{id}")), name)).filter(|step| step["status"] == status)
    })
}

/// `plan` returns the shards of the matrix `test`, and `deploy` reads its result too.
fn pipeline(target: &Target) -> Value {
    let plan =
        r#"echo planning; echo '{"shards": ["a", "b", "c"], "image": "v7"}' > "$ESCAPEMENT_RESULT_FILE""#;
    let deploy =
        with(post(&target.url("/deploy")), json!({ "body": { "image": "{{steps.plan.result.image}}" } }));
    workflow(json!({
        "plan": { "action": shell(plan) },
        "test": { "needs": ["plan"], "matrix": { "shard": "{{steps.plan.result.shards}}" },
                  "action": post(&target.url("/test/{{matrix.shard}}")) },
        "deploy": { "needs": ["test"], "action": deploy },
    }))
}

#[test]
fn a_retry_repeats_only_what_failed_with_the_original_definition() {
    let (development, target) = (Development::start(), Target::start());
    let api = development.api();
    target.set_status("/test/b", 500);
    let task = api.create_id(&pipeline(&target));
    let id = run(&api, &task);
    let failed = await_run(&api, &id, "failed");
    assert_statuses(&failed, &[("plan", "succeeded"), ("test", "failed"), ("deploy", "skipped")]);
    assert_eq!(step(&failed, "test")["needs"], json!(["plan"]));
    assert_eq!(step(&failed, "test")["matrix"]["counts"], json!({ "failed": 1, "succeeded": 2 }));
    let item = items(&api.get(&format!("/api/runs/{id}/steps/test/items?status=failed"))).remove(0);
    let item = execution(&api, &text(&item, "execution_id"));
    assert_eq!(
        (&item["step"], &item["matrix"], &item["run_id"]),
        (&json!("test"), &json!({ "shard": "b" }), &json!(id))
    );

    for history in [executions(&api, &task), all_executions(&api), api.all("/api/dead-letters/")] {
        assert_eq!(history.iter().map(|one| text(one, "id")).collect::<Vec<_>>(), [id.as_str()]);
    }
    assert_eq!(api.all(&format!("/api/executions/?run_id={id}")).len(), 6);

    replace(&api, &task, &noop("release", &manual()));
    assert_eq!(api.get(&format!("/api/runs/{id}"))["steps"], failed["steps"]);
    target.set_status("/test/b", 200);
    assert_eq!(api.post("/api/dead-letters/retry", &Value::Null).json()["retried"], json!([id]));
    let ended = await_run(&api, &id, "succeeded");
    assert_eq!(step(&ended, "plan"), step(&failed, "plan"));
    assert_eq!(step(&ended, "test")["matrix"]["counts"], json!({ "succeeded": 3 }));
    let calls = ["/test/a", "/test/b", "/test/c", "/deploy"].map(|path| target.calls_to(path).len());
    assert_eq!(calls, [1, 2, 1, 1]);
    assert_eq!(target.calls_to("/deploy")[0].body, r#"{"image":"v7"}"#);

    let log = event_log(&api);
    let resumed = log.iter().find(|event| event["type"] == "WorkflowResumed").expect("an event");
    assert_eq!(resumed["data"]["kept"][1]["succeeded_items"], json!([0, 2]), "{resumed}");
    assert!(log.iter().any(|event| event["data"]["matrix"] == json!({ "shard": "c" })));

    api.send("DELETE", &format!("/api/scheduled-tasks/{task}"), &[], None);
    let orphan = api.get(&format!("/api/runs/{id}"));
    assert_statuses(&orphan, &[("plan", "succeeded"), ("test", "succeeded"), ("deploy", "succeeded")]);
    assert_eq!(step(&orphan, "plan")["task_name"], Value::Null);
}

#[test]
fn a_run_that_succeeded_is_repeated_from_a_step() {
    let (development, target) = (Development::start(), Target::start());
    let api = development.api();
    let id = run(&api, &api.create_id(&pipeline(&target)));
    await_run(&api, &id, "succeeded");
    assert!(run_cli(&api, &["run", "retry", &id], None).expect(1).err.contains("retry"));
    let misspelt = run_cli(&api, &["run", "retry", &id, "--from", "deplyo"], None);
    assert!(misspelt.err.contains("did you mean `deploy`?"), "{}", misspelt.err);

    run_cli(&api, &["run", "retry", &id, "--from", "deploy"], None).expect(0);
    await_run(&api, &id, "succeeded");
    assert_eq!(["/test/a", "/deploy"].map(|path| target.calls_to(path).len()), [1, 2]);
    assert_eq!(target.calls_to("/deploy")[1].body, r#"{"image":"v7"}"#);

    let (path, body) = (format!("/api/runs/{id}/retry"), Some(r#"{"from": "test"}"#));
    for _ in 0..2 {
        api.send("POST", &path, &[("Idempotency-Key", "again")], body).expect(202);
    }
    await_run(&api, &id, "succeeded");
    assert_eq!(["/test/a", "/deploy"].map(|path| target.calls_to(path).len()), [2, 3]);

    let shown = run_cli(&api, &["run", "show", &id], None).expect(0).out;
    assert!(shown.contains("items: 3 succeeded") && shown.contains("NEEDS"), "{shown}");
    assert!(run_cli(&api, &["run", "show", &id, "--step", "test"], None).expect(0).out.contains("shard=c"));
}

#[test]
fn retrying_a_step_retries_its_run_and_a_skipped_one_needs_force() {
    let (development, target) = (Development::start(), Target::start());
    let api = development.api();
    target.set_status("/test/b", 500);
    let id = run(&api, &api.create_id(&pipeline(&target)));
    let failed = await_run(&api, &id, "failed");
    let retry = |execution: &str, query: &str| {
        api.post(&format!("/api/executions/{execution}/retry{query}"), &Value::Null)
    };
    let skipped = text(&step(&failed, "deploy"), "execution_id");
    assert_eq!(retry(&skipped, "").expect(409)["code"], "condition_not_met");
    assert_eq!(retry(&skipped, "?force=true").expect(202)["id"], json!(id));
    assert_statuses(&await_run(&api, &id, "failed"), &[("test", "failed"), ("deploy", "succeeded")]);
    assert_eq!(retry(&skipped, "?force=true").expect(409)["code"], "superseded");

    target.set_status("/test/b", 200);
    retry(&text(&step(&failed, "test")["matrix"]["items"][1], "execution_id"), "").expect(202);
    await_run(&api, &id, "succeeded");
    assert_eq!(["/test/a", "/test/b"].map(|path| target.calls_to(path).len()), [1, 2]);
}

#[test]
fn a_cancelled_run_holds_its_resources_until_it_has_cleaned_up() {
    let (development, target) = (Development::start(), Target::start());
    let api = development.api();
    api.send("PUT", "/api/pools/lab", &[], Some(r#"{"capacity": 1}"#));
    let steps = json!({
        "test": { "matrix": { "n": [1, 2, 3] }, "max_parallel": 1, "action": shell("sleep 300") },
        "report": { "needs": ["test"], "action": nothing() },
        "reset": { "needs": ["test"], "when": "always", "action": post(&target.url("/held/0")) },
    });
    let lab = json!({ "resources": { "lab": 1 } });
    let id = run(&api, &api.create_id(&with(workflow(steps), lab.clone())));
    await_step(&api, &id, "test", "running");
    let next = run(&api, &api.create_id(&with(noop("next", &manual()), lab)));

    run_cli(&api, &["run", "cancel", &id], None).expect(0);
    await_step(&api, &id, "reset", "running");
    let cleaning = api.get(&format!("/api/runs/{id}"));
    assert_eq!(cleaning["status"], "running");
    assert_statuses(&cleaning, &[("test", "cancelled"), ("report", "skipped")]);
    assert_eq!(step(&cleaning, "test")["matrix"]["not_started"], 2);
    assert_eq!(execution(&api, &next)["waiting_for"], "waiting for the pool `lab`");
    assert_eq!(api.post(&format!("/api/runs/{id}/retry"), &Value::Null).expect(409)["code"], "run_open");

    target.release();
    assert_statuses(&await_run(&api, &id, "cancelled"), &[("reset", "succeeded")]);
    await_status(&api, &next, "succeeded");
    api.post(&format!("/api/runs/{id}/cancel"), &Value::Null).expect(409);
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn a_run_that_times_out_cleans_up_and_its_retry_runs_the_skipped_steps() {
    let development = Development::start();
    let api = development.api();
    let marker = development.scratch_dir().join("second");
    let steps = json!({
        "test": { "action": shell(&format!("test -e {} || sleep 300", marker.display())) },
        "report": { "needs": ["test"], "action": nothing() },
        "reset": { "needs": ["test"], "when": "always", "action": nothing() },
    });
    let id = run(&api, &api.create_id(&with(workflow(steps), json!({ "execution_timeout": "1s" }))));
    await_status(&api, &id, "timed_out");
    let ended = await_run(&api, &id, "failed");
    assert_statuses(&ended, &[("test", "cancelled"), ("report", "skipped"), ("reset", "succeeded")]);

    std::fs::write(marker, "").expect("written");
    run_cli(&api, &["execution", "retry", &id], None).expect(0);
    await_step(&api, &id, "report", "succeeded");
}

#[test]
fn a_run_continues_after_a_restart_without_repeating_a_step() {
    let (mut development, target) = (Development::start(), Target::start());
    let api = development.api();
    let steps = json!({
        "build": { "matrix": { "n": [1, 2] }, "action": post(&target.url("/build")) },
        "none": { "matrix": { "n": "{{parameters.shards}}" }, "action": nothing() },
        "approve": { "needs": ["build", "none"], "approval": {} },
        "deploy": { "needs": ["approve"], "action": post(&target.url("/deploy")) },
    });
    let parameters = json!({ "parameters": { "shards": { "type": "array", "default": [] } } });
    let id = run(&api, &api.create_id(&with(workflow(steps), parameters)));
    let approval = text(&await_step(&api, &id, "approve", "queued"), "execution_id");
    let before = api.get(&format!("/api/runs/{id}"));
    assert_statuses(&before, &[("none", "succeeded"), ("deploy", "not reached")]);

    development.restart();
    let api = development.api();
    assert_eq!(api.get(&format!("/api/runs/{id}")), before);
    assert_eq!(execution(&api, &approval)["waiting_for"], "waiting for an approval");
    api.post(&format!("/api/executions/{approval}/approve"), &json!({}));
    await_run(&api, &id, "succeeded");
    assert_eq!(["/build", "/deploy"].map(|path| target.calls_to(path).len()), [2, 1]);
}

#[test]
fn a_workflow_starts_a_chain_and_is_a_step_of_one() {
    let (development, target) = (Development::start(), Target::start());
    let api = development.api();
    target.set_status("/second", 500);
    let first = api.create_id(&workflow(json!({ "build": { "action": nothing() } })));
    let steps = json!({
        "one": { "action": post(&target.url("/first")) },
        "two": { "needs": ["one"], "action": post(&target.url("/second")) },
    });
    let after = json!({ "name": "publish", "trigger": { "type": "after", "tasks": [first] } });
    api.create_id(&with(workflow(steps), after));
    let id = run(&api, &first);
    let chain = await_run(&api, &id, "failed");
    let listed = chain["steps"].as_array().expect("a list");
    assert_eq!(
        listed.iter().map(|step| text(step, "task_name")).collect::<Vec<_>>(),
        ["release/build", "release", "publish"]
    );
    let inner = text(&listed[2], "execution_id");
    assert_statuses(&await_run(&api, &inner, "failed"), &[("one", "succeeded"), ("two", "failed")]);

    for retried in [&inner, &id] {
        api.post(&format!("/api/runs/{retried}/retry"), &Value::Null).expect(202);
        await_run(&api, &id, "failed");
    }
    assert_eq!(["/first", "/second"].map(|path| target.calls_to(path).len()), [1, 3]);
}

#[test]
fn logs_of_a_workflow_are_those_of_its_steps() {
    let development = Development::start();
    let api = development.api();
    let test = with(shell("echo testing $N"), json!({ "env": { "N": "{{matrix.n}}" } }));
    let steps = json!({
        "build": { "action": shell("sleep 0.3; echo building") },
        "test": { "needs": ["build"], "matrix": { "n": [1, 2] }, "action": test },
    });
    let id = run(&api, &api.create_id(&workflow(steps)));
    let lines = |arguments: &[&str]| {
        let out = run_cli(&api, arguments, None).expect(0).out;
        let mut lines: Vec<String> =
            out.lines().filter_map(|line| Some(line.split_once("stdout ")?.1.to_owned())).collect();
        lines.sort();
        lines
    };
    let all = ["[build] building", "[test n=1] testing 1", "[test n=2] testing 2"];
    assert_eq!(lines(&["logs", &id, "--follow"]), all);
    assert_eq!(lines(&["logs", "release"]), all);
    assert_eq!(lines(&["logs", "release", "--step", "test"]), all[1..]);
    assert!(run_cli(&api, &["logs", &id, "--step", "tset"], None).expect(1).err.contains("build, test"));
}

#[test]
fn the_page_of_a_run_shows_its_steps_and_retries_from_one() {
    let (development, target) = (Development::start(), Target::start());
    let api = development.api();
    let id = run(&api, &api.create_id(&pipeline(&target)));
    let ended = await_run(&api, &id, "succeeded");
    let form = ("Content-Type", "application/x-www-form-urlencoded");
    let token = format!("token={}", api.token.clone().expect("a token"));
    let browser = api.anonymous();
    let signed_in = browser.send("POST", "/sign-in", &[form], Some(&token));
    let cookie =
        signed_in.header("set-cookie").and_then(|cookie| cookie.split(';').next()).expect("a session");
    let page = |path: &str| browser.send("GET", path, &[("Cookie", cookie)], None).body;

    let plan = text(&step(&ended, "plan"), "execution_id");
    let retry = format!("/executions/{id}/steps/deploy/retry");
    let shown = page(&format!("/executions/{id}?step=test"));
    for part in ["3 succeeded", "shard=b", &plan, &retry] {
        assert!(shown.contains(part), "{part} in {shown}");
    }
    for path in [format!("/executions/{plan}"), format!("/executions/{id}?select={plan}")] {
        assert!(page(&path).contains("planning"), "{path}");
    }

    let origin = format!("http://{}", api.address);
    let headers = [("Cookie", cookie), ("Origin", &origin), ("Sec-Fetch-Site", "same-origin"), form];
    assert_eq!(browser.send("POST", &retry, &headers, Some("")).status, 303);
    until("deploy runs again", || target.calls_to("/deploy").len() == 2);
}

#[test]
fn a_retry_that_needs_too_many_results_is_refused_with_a_remedy() {
    let development = Development::start();
    let api = development.api();
    let large = shell(r#"printf '"%015000d"' 0 > "$ESCAPEMENT_RESULT_FILE""#);
    let large = json!({ "matrix": { "n": (0..10).collect::<Vec<u32>>() }, "action": large });
    let reads = json!({ "/steps/one/status": "succeeded", "/steps/two/status": "succeeded" });
    let last = json!({ "needs": ["one", "two"], "if": reads, "action": shell("exit 1") });
    let id = run(&api, &api.create_id(&workflow(json!({ "one": large, "two": large, "last": last }))));
    assert_statuses(&await_run(&api, &id, "failed"), &[("two", "succeeded"), ("last", "failed")]);
    let path = format!("/api/runs/{id}/retry");
    assert!(text(&api.post(&path, &Value::Null).expect(409), "detail").contains("from an earlier step"));
    api.post(&path, &json!({ "from": "two" })).expect(202);
}
