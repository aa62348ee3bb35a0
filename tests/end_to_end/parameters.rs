//! Parameters: from a request, a command line, a form or an event to the action that uses them.

use serde_json::{Value, json};

use crate::harness::api::{Api, items, text};
use crate::harness::definitions::{await_count, await_status, manual, run, script, with};
use crate::harness::development::Development;
use crate::harness::external_worker::{lease, path, queued};
use crate::harness::program::run_cli;
use crate::harness::target::Target;
use crate::harness::wait::eventually;

/// Prints its values, and fails for the database `crm`.
fn dump(name: &str) -> Value {
    let mut task = script(name, &manual(), r#"echo "dumping $1 for $DAYS days"; test "$1" != crm"#);
    task["action"]["args"].as_array_mut().expect("a list").push(json!("{{parameters.database}}"));
    task["action"]["env"] = json!({ "DAYS": "{{parameters.days}}" });
    let parameters = json!({
        "database": { "type": "string", "default": "shop" },
        "days": { "type": "integer", "minimum": 1, "default": 7 },
    });
    with(task, json!({ "parameters": parameters, "labels": { "team": "db" } }))
}

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

#[test]
fn task_run_types_its_values_and_exits_with_the_outcome() {
    let development = Development::start();
    let api = development.api();
    api.create(&dump("dump"));
    let cli = |line: &str| run_cli(&api, &words(line), None);
    let followed = cli("task run dump --param database=1;id --param days=3 --follow").expect(0);
    assert!(followed.out.contains("dumping 1;id for 3 days"), "{followed:?}");
    let failed = cli("task run dump --param database=crm --wait --output json").expect(1).json();
    assert_eq!(
        (&failed["status"], &failed["parameters"]),
        (&json!("failed"), &json!({ "database": "crm", "days": 7 }))
    );
    let refused = cli("task run dump --param days=0").expect(1);
    assert!(refused.err.contains("/parameters/days: must be at least 1"), "{refused:?}");

    api.create(&with(script("other", &manual(), "true"), json!({ "labels": { "team": "db" } })));
    cli("task run --label team=db --param days=2 --wait").expect(0);
    let partly = cli("task run --label team=db --param database=crm --wait").expect(1);
    assert!(partly.err.contains("1 of 2 tasks did not succeed"), "{partly:?}");
    assert!(cli("task run --label team=db --param dyas=2").expect(1).err.contains("`dyas`"));
}

#[test]
fn task_run_follows_a_workflow_to_its_end() {
    let development = Development::start();
    let api = development.api();
    let mut task = dump("release");
    let action = task.as_object_mut().expect("a task").remove("action");
    let first = json!({ "type": "process", "shell": "echo preparing" });
    task["steps"] =
        json!({ "prepare": { "action": first }, "dump": { "needs": ["prepare"], "action": action } });
    api.create(&task);
    let followed = run_cli(&api, &words("task run release --follow"), None).expect(0);
    assert!(followed.out.contains("preparing") && followed.out.contains("dumping shop"), "{followed:?}");
    run_cli(&api, &words("task run release --param database=crm --wait"), None).expect(1);
}

#[test]
fn a_retry_sends_the_same_values_and_none_becomes_a_secret() {
    let development = Development::start();
    let (api, target) = (development.api(), Target::start());
    api.send("PUT", "/api/secrets/key", &[], Some(r#"{"value":"hunter2"}"#)).expect(201);
    let body =
        json!({ "note": "{{parameters.note}}", "count": "{{parameters.count}}", "key": "{{secrets.key}}" });
    let task = api.create_id(&json!({
        "name": "call", "trigger": manual(),
        "parameters": { "note": { "type": "string" }, "count": { "type": "integer", "default": 2 } },
        "action": { "type": "http", "url": target.url("/status/500"), "body": body },
    }));
    let start = |body: Value| api.post(&format!("/api/scheduled-tasks/{task}/run"), &body);
    assert_eq!(start(json!({})).expect(422)["errors"][0]["pointer"], "/parameters/note");
    let id = text(&start(json!({ "parameters": { "note": "{{secrets.key}}\"" } })).expect(202), "id");
    await_status(&api, &id, "failed");
    api.post(&format!("/api/executions/{id}/retry"), &Value::Null).expect(202);
    for call in eventually("the retry calls", || Some(target.calls()).filter(|calls| calls.len() == 2)) {
        let sent: Value = serde_json::from_str(&call.body).expect("JSON");
        assert_eq!(sent, json!({ "note": "{{secrets.key}}\"", "count": 2, "key": "hunter2" }));
    }
}

#[test]
fn an_invalid_value_from_an_event_fails_without_a_retry() {
    let development = Development::start();
    let api = development.api();
    let fields = json!({
        "trigger": { "type": "event", "name": "push" }, "overlap": "allow", "retry": { "max_attempts": 3 },
        "parameters": { "days": { "type": "integer", "from": "/event/payload/days" }, "database": { "default": "a" } },
    });
    let program = api.create_id(&with(dump("program"), fields.clone()));
    let mut worker = with(queued("worker", "dumps"), fields);
    worker["action"]["payload"] = json!({ "days": "{{parameters.days}}" });
    let worker = api.create_id(&worker);
    for days in [json!("many"), json!(3)] {
        api.post("/api/events/", &json!({ "name": "push", "payload": { "days": days } })).expect(202);
    }
    let leased = lease(&api, "dumps", &json!({ "worker": "w", "max": 2 }));
    assert_eq!(leased.iter().map(|one| &one["payload"]).collect::<Vec<_>>(), [&json!({ "days": 3 })]);
    await_count(&api, &program, "succeeded", 1);
    for task in [program, worker] {
        let failed = await_count(&api, &task, "failed", 1).remove(0);
        assert_eq!(
            (&failed["attempt"], &failed["attempts"][0]["failure"]["class"]),
            (&json!(1), &json!("inputs"))
        );
        assert_eq!(failed["error"], "invalid parameter `days`: expected integer, got string");
    }
}

/// Starts a workflow whose second step takes its matrix from `list` in the result of the first.
fn start_sharded(api: &Api, name: &str, plan: &Value, list: &str) -> String {
    let work = json!({ "type": "queue", "queue": name, "payload": "{{matrix.shard}}" });
    let matrix = json!({ "shard": format!("{{{{steps.plan.result.{list}}}}}") });
    let steps = json!({ "plan": { "action": plan }, "work": { "needs": ["plan"], "matrix": matrix, "action": work } });
    run(api, &api.create_id(&json!({ "name": name, "trigger": manual(), "steps": steps })))
}

#[test]
fn a_result_that_feeds_a_matrix_may_be_longer() {
    let development = Development::start();
    let (api, target) = (development.api(), Target::start());
    let result = json!({ "shards": ["only"], "padding": "x".repeat(100_000) });
    let next = |queue: &str| lease(&api, queue, &json!({ "worker": "w", "wait": "10s" })).remove(0);
    let report = |token: Value| json!({ "lease_token": token, "outcome": "succeeded", "result": result });

    let copy = json!({ "type": "process", "shell": r#"cat > "$ESCAPEMENT_RESULT_FILE""#, "stdin": result.to_string() });
    start_sharded(&api, "program", &copy, "shards");
    let head = "HTTP/1.1 200 OK\r\nConnection: close\r\n\r\n";
    let server = crate::harness::raw_target::RawTarget::responding_with(format!("{head}{result}"));
    start_sharded(
        &api,
        "response",
        &json!({ "type": "http", "method": "GET", "url": server.url() }),
        "body.shards",
    );
    start_sharded(&api, "worker", &json!({ "type": "queue", "queue": "plans" }), "shards");
    let plan = next("plans");
    api.post(&path(&plan, "complete"), &report(plan["lease_token"].clone())).expect(200);
    let later = json!({ "type": "http", "url": target.url("/status/202"), "completion": "callback" });
    start_sharded(&api, "callback", &later, "shards");
    let call = eventually("the target is called", || target.calls().pop());
    let token = json!(call.header("Escapement-Lease-Token"));
    api.post(&format!("/api/executions/{}/complete", call.key()), &report(token)).expect(200);

    for queue in ["program", "response", "worker", "callback"] {
        let item = next(queue);
        assert_eq!(item["payload"], "only", "{queue}");
        let refused = api.post(&path(&item, "complete"), &report(item["lease_token"].clone())).expect(422);
        assert_eq!(refused["errors"][0]["pointer"], "/result");
    }
}

#[test]
fn the_dashboard_asks_for_values_and_shows_them() {
    let development = Development::start();
    let api = development.api();
    let mut task = dump("dump");
    task["parameters"]["database"]["enum"] = json!(["shop", "<b>"]);
    let task = api.create_id(&task);
    let cookie = format!("escapement={}", api.token.as_deref().unwrap_or_default());
    let origin = format!("http://{}", api.address);
    let headers =
        [("Cookie", &*cookie), ("Origin", &origin), ("Content-Type", "application/x-www-form-urlencoded")];
    let (browser, form) = (api.anonymous(), format!("/tasks/{task}/run"));
    let send = |body: &str| browser.send("POST", &form, &headers, Some(body));

    assert_eq!(send("").header("location"), Some(&*form));
    let page = browser.send("GET", &form, &headers[..1], None).body;
    assert!(page.contains(r#"<option value="shop" selected>"#) && page.contains(r#"value="7""#), "{page}");
    assert!(!page.contains(r#""<b>""#), "{page}");
    let refused = send("parameter.database=shop&parameter.days=0");
    assert!(refused.status == 422 && refused.body.contains("must be at least 1"), "{}", refused.body);
    assert!(items(&api.get("/api/executions/")).is_empty());

    let started = send("parameter.database=shop&parameter.days=4711");
    let page = browser.send("GET", started.header("location").expect("a redirect"), &headers[..1], None).body;
    assert!(page.contains("<h2>Parameters</h2>") && page.contains(": 4711"), "{page}");
}

#[test]
fn task_run_joins_a_delayed_job_by_its_key() {
    let development = Development::start();
    let api = development.api();
    api.create(&dump("dump"));
    let cli = |line: &str| run_cli(&api, &words(line), None);

    let first = cli("task run dump --key shelf-7 --delay 1h --priority 8 --output json").expect(0).json();
    assert_eq!(first["priority"], 8);
    let joined = cli("task run --label team=db --key shelf-7").expect(0);
    assert!(joined.err.contains("joined dump#1"), "{joined:?}");
    cli("task run dump --key shelf-7 --param days=1").expect(1);
    let shown = cli("execution show dump#1").expect(0);
    assert!(shown.out.contains("shelf-7") && shown.out.contains("delayed until"), "{shown:?}");
    cli("task run dump --delay 50ms --wait").expect(0);
}

#[test]
fn schedules_and_backfills_give_values() {
    let development = Development::start();
    let api = development.api();
    let trigger = json!([
        { "type": "event", "name": "push" },
        { "type": "cron", "expression": "0-58/2 * * * * *", "parameters": { "days": 2 } },
        { "type": "cron", "expression": "1-59/2 * * * * *", "parameters": { "days": 1 } },
    ]);
    let task = api.create(&with(dump("dump"), json!({ "trigger": trigger })));
    let task = text(&task, "id");

    let backfill =
        "task backfill dump --from 2020-01-01T00:00:00Z --to 2020-01-01T00:00:01Z --follow --param";
    run_cli(&api, &words(&format!("{backfill} days=0")), None).expect(1);
    run_cli(&api, &words(&format!("{backfill} database=old")), None).expect(0);
    for execution in await_count(&api, &task, "succeeded", 3) {
        let days = 2 - text(&execution, "scheduled_at")[17..19].parse::<u8>().expect("seconds") % 2;
        let database = if execution["trigger"] == "backfill" { "old" } else { "shop" };
        assert_eq!(execution["parameters"], json!({ "database": database, "days": days }));
    }
}

#[test]
fn a_retried_workflow_passes_the_result_of_a_kept_step_to_the_next_run() {
    let development = Development::start();
    let api = development.api();
    let directory = tempfile::tempdir().expect("a directory");
    let task = api.create(&json!({
        "name": "load",
        "parameters": { "since": { "type": "integer", "default": 0, "from": "/previous/result/copy/last" } },
        "steps": [
            { "name": "copy", "script": r#"echo "last=$((PARAM_SINCE + 10))" >> "$ESCAPEMENT_RESULT_FILE""# },
            { "name": "fails-once", "script": format!("! mkdir {}/once", directory.path().display()) },
        ],
    }));
    let task = text(&task, "id");

    let first = run(&api, &task);
    await_status(&api, &first, "failed");
    run_cli(&api, &["run", "retry", &first], None).expect(0);
    assert_eq!(await_status(&api, &first, "succeeded")["parameters"], json!({ "since": 0 }));
    assert_eq!(await_status(&api, &run(&api, &task), "succeeded")["parameters"], json!({ "since": 10 }));
}

#[test]
fn the_retry_of_a_skipped_run_moves_the_watermark_and_a_new_pointer_gets_a_warning() {
    let development = Development::start();
    let api = development.api();
    let gate = development.scratch_dir().join("gate");
    let mut load = json!({
        "name": "load",
        "parameters": { "n": { "type": "integer", "default": 0, "from": "/previous/result/n" } },
        "overlap": "skip",
        "env": { "GATE": gate },
        "script": r#"until test -e "$GATE"; do sleep 0.05; done; echo "n=$((PARAM_N + 1))" >> "$ESCAPEMENT_RESULT_FILE""#,
    });
    let task = api.create_id(&load);
    let first = run(&api, &task);
    await_status(&api, &first, "running");
    let refused = api.post(&format!("/api/scheduled-tasks/{task}/run"), &Value::Null).expect(409);
    let skipped = text(&refused, "execution_id");
    std::fs::write(gate, "").expect("written");
    await_status(&api, &first, "succeeded");

    run_cli(&api, &["execution", "retry", &skipped], None).expect(0);
    await_status(&api, &skipped, "succeeded");
    assert_eq!(await_status(&api, &run(&api, &task), "succeeded")["result"]["n"], 3);

    load["parameters"]["n"]["from"] = "/previous/result/last".into();
    let output = run_cli(&api, &["task", "update", "load", "-f", "-"], Some(&load.to_string())).expect(0);
    assert!(output.err.contains("the next run gets the default"), "{}", output.err);
    assert_eq!(await_status(&api, &first, "succeeded").get("missing_watermarks"), None);
    assert_eq!(await_status(&api, &run(&api, &task), "succeeded")["missing_watermarks"], json!(["/last"]));
}
