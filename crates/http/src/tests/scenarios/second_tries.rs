//! Retries and resumes after something has changed: a task, its values, or what later runs have done.

use super::*;

fn retry(api: &Client, id: &str, body: Value) -> Reply {
    api.post(&format!("/api/executions/{id}/retry"), &body)
}

fn purge(parameter: &str) -> Value {
    long("purge", json!({ "parameters": { parameter: { "type": "boolean", "default": false } } }))
}

fn failed_purge(api: &Client, task: &str) -> String {
    let body = json!({ "parameters": { "dry_run": true } });
    let id = text(&api.post(&format!("/api/scheduled-tasks/{task}/run"), &body).expect(202), "id");
    api.fail(&id);
    id
}

fn release(steps: &[&str]) -> Value {
    let step = |name: &&str| match *name {
        "gate" => json!({ "name": name, "approval": {} }),
        _ => json!({ "name": name, "action": { "type": "builtin", "operation": "noop" } }),
    };
    let steps = Vec::from_iter(steps.iter().map(step));
    json!({ "name": "release", "overlap": "queue_all", "parameters": { "region": { "default": "eu" } }, "steps": steps })
}

fn step(api: &Client, run: &str, name: &str) -> Value {
    let steps = api.get(&format!("/api/runs/{run}"))["steps"].take();
    steps
        .as_array()
        .and_then(|steps| steps.iter().find(|step| step["name"] == name))
        .expect("the step")
        .clone()
}

/// Ends the open execution of a step, and returns the response to an approval.
fn pass(api: &Client, run: &str, name: &str) -> Value {
    let id = text(&step(api, run, name), "execution_id");
    if name == "gate" {
        return api.post(&format!("/api/executions/{id}/approve"), &json!({})).expect(200);
    }
    api.node().succeed(id.parse().expect("an id"));
    Value::Null
}

fn fail_at_deploy(api: &Client, run: &str, earlier: &[&str]) {
    for name in earlier {
        pass(api, run, name);
    }
    api.fail(&text(&step(api, run, "deploy"), "execution_id"));
    assert_status(api, run, "failed");
}

fn awaits_approval(api: &Client, run: &str) -> bool {
    !api.list(&format!("/api/approvals?run_id={run}")).is_empty()
}

#[test]
fn a_retry_is_refused_until_the_value_of_a_renamed_parameter_is_passed_on() {
    let api = Client::start();
    let task = api.create_id(&purge("dry_run"));
    let id = failed_purge(&api, &task);
    replace(&api, &task, &purge("preview"));

    assert!(retry(&api, &id, Value::Null).text.contains("--unset dry_run"));
    retry(&api, &id, json!({ "parameters": { "preview": true } })).problem(409, "value_not_declared");
    for (body, pointer) in [
        (json!({ "unset": ["dry_run"], "parameters": { "preview": "yes" } }), "/parameters/preview"),
        (json!({ "unset": ["dryrun"] }), "/unset"),
        (json!({ "lastest": true }), "/lastest"),
    ] {
        assert_eq!(retry(&api, &id, body).problem(422, "invalid"), [pointer]);
    }

    let retried =
        retry(&api, &id, json!({ "unset": ["dry_run"], "parameters": { "preview": true } })).expect(202);
    assert_eq!(retried["parameters"], json!({ "preview": true }));
    let reopened =
        event_log(&api).into_iter().find(|event| event["type"] == "TaskReopened").expect("recorded");
    assert_eq!(reopened["data"]["is_corrected"], true, "{reopened}");
}

#[test]
fn a_bulk_retry_corrects_the_values_of_each_job() {
    let api = Client::start();
    let task = api.create_id(&purge("dry_run"));
    let jobs = [(); 3].map(|()| failed_purge(&api, &task));
    replace(&api, &task, &purge("preview"));

    let correction = json!({ "unset": ["dry_run"], "parameters": { "preview": true } });
    api.post("/api/bulk-operations?action=retry", &correction).problem(422, "invalid");
    api.post(&format!("/api/bulk-operations?action=retry&task_id={task}"), &correction).expect(202);
    while api.system.block_on(api.node().service.execution_service().advance_bulk_operations()) {}
    assert_eq!(
        jobs.map(|id| execution(&api, &id)["parameters"].take()),
        [(); 3].map(|()| json!({ "preview": true }))
    );
}

#[test]
fn the_retry_of_an_older_release_waits_for_the_newer_one_and_for_another_approval() {
    let api = Client::start();
    let task = api.create_id(&release(&["gate", "migrate", "deploy"]));
    let first = run(&api, &task);
    fail_at_deploy(&api, &first, &["gate", "migrate"]);
    retry(&api, &first, Value::Null).expect(202);
    assert!(!awaits_approval(&api, &first));
    fail_at_deploy(&api, &first, &[]);

    api.pass(1_000);
    let second = run(&api, &task);
    let migration = step(&api, &first, "migrate");
    assert!(
        text(&retry(&api, &first, Value::Null).expect(202), "waiting_for").contains("waits for an approval")
    );
    for name in ["gate", "migrate", "deploy"] {
        pass(&api, &second, name);
    }

    let shown = api.get(&format!("/api/runs/{first}"));
    assert!(shown["later_run_id"] == second && text(&shown, "later_run").contains("`deploy`"), "{shown}");
    assert!(awaits_approval(&api, &first) && step(&api, &first, "deploy")["status"].is_null());
    pass(&api, &first, "gate");
    pass(&api, &first, "deploy");
    assert_status(&api, &first, "succeeded");
    assert_eq!(step(&api, &first, "migrate"), migration);
}

#[test]
fn a_corrected_run_keeps_its_successes_and_asks_for_its_approval_again() {
    let api = Client::start();
    let task = api.create_id(&release(&["build", "gate", "deploy"]));
    let id = run(&api, &task);
    fail_at_deploy(&api, &id, &["build", "gate"]);
    let build = step(&api, &id, "build");

    let path = format!("/api/runs/{id}/retry");
    api.post(&path, &json!({ "parameters": { "region": "us" } })).expect(202);
    assert_eq!(api.list("/api/approvals")[0]["parameters"], json!({ "region": "us" }));
    fail_at_deploy(&api, &id, &["gate"]);

    replace(&api, &task, &release(&["lint", "build", "gate", "deploy"]));
    assert!(api.post(&path, &json!({ "latest": true })).text.contains("--from lint"));
    replace(&api, &task, &release(&["build", "gate", "deploy", "announce"]));
    api.post(&path, &json!({ "latest": true })).expect(202);
    for name in ["gate", "deploy", "announce"] {
        pass(&api, &id, name);
    }
    let ended = assert_status(&api, &id, "succeeded");
    assert_eq!((&ended["task_version"], &ended["parameters"]), (&json!(3), &json!({ "region": "us" })));
    assert_eq!(step(&api, &id, "build"), build);
}

#[test]
fn a_retry_of_an_older_version_sets_no_value_that_the_task_has_withdrawn() {
    let api = Client::start();
    let offering = |parameters: Value| {
        let mut definition = release(&["deploy"]);
        definition["parameters"] = parameters;
        definition
    };
    let region = json!({ "enum": ["eu", "us", "asia"], "default": "eu" });
    let task = api.create_id(&offering(json!({ "region": region, "note": { "default": "" } })));
    let id = run(&api, &task);
    fail_at_deploy(&api, &id, &[]);
    replace(&api, &task, &offering(json!({ "region": { "enum": ["asia"], "default": "asia" } })));

    for path in [format!("/api/runs/{id}/retry"), format!("/api/executions/{id}/retry")] {
        for (body, pointer) in [
            (json!({ "parameters": { "region": "us" } }), "/parameters/region"),
            (json!({ "unset": ["region"] }), "/parameters/region"),
            (json!({ "parameters": { "note": "again" } }), "/parameters/note"),
        ] {
            assert_eq!(api.post(&path, &body).problem(422, "invalid"), [pointer]);
        }
    }

    retry(&api, &id, Value::Null).expect(202);
    fail_at_deploy(&api, &id, &[]);
    retry(&api, &id, json!({ "parameters": { "region": "asia" } })).expect(202);
}

#[test]
fn an_approval_that_is_asked_for_again_reads_the_results_of_kept_steps() {
    let api = Client::start();
    let mut definition = release(&["build", "gate", "deploy"]);
    for step in [1, 2] {
        definition["steps"][step]["if"] = json!({ "/steps/build/result/passed": 7 });
    }
    let id = run(&api, &api.create_id(&definition));
    fail_at_deploy(&api, &id, &["build", "gate"]);

    retry(&api, &id, json!({ "parameters": { "region": "us" } })).expect(202);
    assert!(awaits_approval(&api, &id));
}

#[test]
fn a_correction_decides_a_skipped_step_again_unless_that_would_repeat_a_success() {
    let api = Client::start();
    let mut definition = release(&["backup", "migrate", "deploy"]);
    definition["steps"][0]["if"] = "parameters.region == 'us'".into();
    let task = api.create_id(&definition);
    let correction = json!({ "parameters": { "region": "us" } });

    let id = run(&api, &task);
    fail_at_deploy(&api, &id, &["migrate"]);
    assert!(retry(&api, &id, correction.clone()).text.contains("--from backup"));

    let id = run(&api, &task);
    api.fail(&text(&step(&api, &id, "migrate"), "execution_id"));
    retry(&api, &id, correction).expect(202);
    assert_eq!(step(&api, &id, "backup")["status"], "running");
}

#[test]
fn a_call_continues_unless_its_own_values_change_and_its_latest_version_needs_approval() {
    let api = Client::start();
    let child = with(release(&["charge", "deploy"]), json!({ "name": "child" }));
    let called = api.create_id(&child);
    let call = json!({ "task": "child", "parameters": { "region": "{{parameters.region}}" } });
    let task = api.create_id(&json!({
        "name": "parent", "parameters": { "region": { "default": "eu" }, "note": { "default": "" } },
        "steps": [{ "name": "gate", "approval": {} }, { "name": "inner", "call": call }],
    }));
    let id = run(&api, &task);
    pass(&api, &id, "gate");
    let callee = text(&api.list(&format!("/api/executions?task_id={called}"))[0], "id");
    fail_at_deploy(&api, &callee, &["charge"]);
    let charge = step(&api, &callee, "charge");

    replace(&api, &called, &with(child, json!({ "timeout": "5m" })));
    for correction in [json!({ "parameters": { "note": "again" } }), json!({ "latest": true })] {
        retry(&api, &id, correction).expect(202);
        assert!(awaits_approval(&api, &id));
        pass(&api, &id, "gate");
        fail_at_deploy(&api, &callee, &[]);
        assert_eq!(step(&api, &callee, "charge"), charge);
    }
}

#[test]
fn a_resume_with_the_latest_version_does_not_release_the_retry_of_an_older_one() {
    let api = Client::start();
    let task = api.create_id(&release(&["deploy"]));
    let (id, path) = (run(&api, &task), format!("/api/scheduled-tasks/{task}"));
    fail_at_deploy(&api, &id, &[]);
    api.post(&format!("{path}/pause"), &json!({ "hold": true })).expect(200);
    retry(&api, &id, Value::Null).expect(202);

    replace(&api, &task, &release(&["deploy", "announce"]));
    let refusal = api.post(&format!("{path}/resume?latest=true"), &Value::Null);
    assert!(refusal.text.contains(&format!("run retry {id} --latest")), "{}", refusal.text);
}

#[test]
fn an_approver_is_told_of_a_hold_and_the_work_waits_for_its_end() {
    let api = Client::start();
    let task = api.create_id(&release(&["gate", "deploy"]));
    let id = run(&api, &task);
    api.post(&format!("/api/scheduled-tasks/{task}/pause"), &json!({ "hold": true })).expect(200);

    assert_eq!(pass(&api, &id, "gate")["hold"]["reason"], "held");
    assert!(text(&execution(&api, &id), "waiting_for").contains("held until"));
    assert!(step(&api, &id, "deploy")["status"].is_null());
    api.pass(60_000);
    assert!(api.get(&format!("/api/executions/{id}/why")).to_string().contains("\"held\""));
    api.post(&format!("/api/scheduled-tasks/{task}/resume"), &Value::Null).expect(200);
    assert_eq!(step(&api, &id, "deploy")["status"], "running");
}

#[test]
fn a_resume_must_say_which_version_the_held_jobs_use() {
    for (query, version) in [("?latest=false", 1), ("?latest=true", 3)] {
        let api = Client::start();
        let task = api.create_id(&purge("dry_run"));
        let path = format!("/api/scheduled-tasks/{task}");
        api.post(&format!("{path}/pause"), &json!({ "hold": true })).expect(200);
        let id = run(&api, &task);

        replace(&api, &task, &purge("preview"));
        assert!(api.post(&format!("{path}/resume?latest=true"), &Value::Null).text.contains("`dry_run`"));
        let corrected = with(purge("dry_run"), json!({ "timeout": "5m" }));
        assert!(api.send("PUT", &path, Some(&corrected.to_string())).text.contains("1 waiting job keeps"));

        let refusal = api.post(&format!("{path}/resume"), &Value::Null).expect(422);
        assert_eq!(refusal["errors"][0]["pointer"], "?latest");
        assert_eq!(api.get(&path)["state"], "paused");

        let resumed = api.post(&format!("{path}/resume{query}"), &Value::Null);
        assert_eq!(resumed.text.contains("1 waiting job keeps"), version == 1, "{}", resumed.text);
        assert_eq!(assert_status(&api, &id, "running")["task_version"], version);
    }
}

#[test]
fn a_start_that_gives_a_watermark_moves_it_only_if_it_is_declared_regular() {
    for (is_regular, next) in [(false, 0), (true, 7)] {
        let api = Client::start();
        let since = json!({ "since": { "from": "/previous/result/passed", "default": 0 } });
        let task = api.create_id(&long("load", json!({ "overlap": "skip", "parameters": since })));
        let body = json!({ "parameters": { "since": 3 }, "regular": is_regular });
        let started = api.post(&format!("/api/scheduled-tasks/{task}/run"), &body).expect(202);
        api.node().succeed(text(&started, "id").parse().expect("an id"));

        api.pass(1);
        assert_eq!(execution(&api, &run(&api, &task))["parameters"], json!({ "since": next }));
    }
}
