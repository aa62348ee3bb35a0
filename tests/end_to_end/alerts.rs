//! Alert rules on a tenant's own metrics, evaluated live and against history.

use serde_json::{Value, json};

use crate::harness::api::{Api, items, text};
use crate::harness::cluster::Cluster;
use crate::harness::definitions::{
    await_count, await_status, cancel, event_log, long, manual, noop, run, script, with,
};
use crate::harness::development::Development;
use crate::harness::external_worker::{lease, queued};
use crate::harness::program::run_cli;
use crate::harness::wait::{eventually, until};

#[track_caller]
fn put(api: &Api, path: &str, body: &Value) {
    api.send("PUT", path, &[], Some(&body.to_string())).expect(201);
}

/// The alerts that a rule has currently raised.
#[track_caller]
fn raised(api: &Api, alert: &str) -> Vec<Value> {
    let alert = api.get(&format!("/api/alerts/{alert}"));
    alert["raised"].as_array().expect("a list").clone()
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn a_high_failure_rate_raises_an_alert_that_runs_a_task_and_resolves_on_recovery() {
    let cluster = Cluster::start(1);
    let api = cluster.any();
    let repair = noop("repair", &json!({ "type": "event", "name": "repair" }));
    let repair = api.create_id(&with(repair, json!({ "overlap": "allow" })));
    put(&api, "/api/notifications/repair", &json!({ "channel": { "type": "event", "event": "repair" } }));
    let rule = json!({ "figure": "failure_rate", "limit": 0.5, "at_least": 2, "tasks": { "names": ["nightly", "daily"] } });
    put(&api, "/api/alerts/failures", &rule);
    let nightly = api.create_id(&script("nightly", &manual(), "exit 3"));
    (0..2).for_each(|_| drop(await_status(&api, &run(&api, &nightly), "failed")));
    let found = eventually("it is raised", || raised(&api, "failures").pop());
    assert!(text(&found, "reason").starts_with("100.0 % of 2 executions failed in the last 1h"), "{found}");
    // Once for the task that fails, and once for the alert.
    await_count(&api, &repair, "succeeded", 2);
    let tried = run_cli(&api, &["alert", "test", "failures"], None).expect(0).out;
    assert!(tried.contains("100.0 % of 2 executions failed"), "{tried}");
    let lax =
        ["alert", "test", "lax", "--metric", "failure_rate", "--threshold", "1", "--min-executions", "2"];
    assert!(run_cli(&api, &lax, None).expect(0).out.contains("would not have fired"));

    let daily = api.create_id(&noop("daily", &manual()));
    (0..2).for_each(|_| drop(await_status(&api, &run(&api, &daily), "succeeded")));
    until("it is settled", || raised(&api, "failures").is_empty());
    let log = event_log(&api);
    let event_types: Vec<&str> = log.iter().filter_map(|event| event["type"].as_str()).collect();
    let event_types: Vec<&str> = event_types.into_iter().filter(|name| name.starts_with("Alert")).collect();
    assert_eq!(event_types, ["AlertPut", "AlertRaised", "AlertSettled"]);
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn a_long_running_execution_raises_an_alert_until_it_ends() {
    let cluster = Cluster::start(1);
    let api = cluster.any();
    let put = ["alert", "put", "slow", "--metric", "running_time", "--threshold", "1s"];
    run_cli(&api, &put, None).expect(0);
    let busy = run(&api, &api.create_id(&long("busy", json!({}))));
    let found = eventually("it is raised", || raised(&api, "slow").pop());
    assert_eq!((&found["execution_id"], &found["task_name"]), (&json!(busy), &json!("busy")), "{found}");
    assert!(run_cli(&api, &["alert", "list"], None).expect(0).out.contains("the threshold is 1s"));
    cancel(&api, &busy);
    until("it is settled", || raised(&api, "slow").is_empty());
    run_cli(&api, &["alert", "delete", "slow"], None).expect(0);
    assert!(items(&api.get("/api/alerts")).is_empty());
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn a_queue_backlog_raises_an_alert() {
    let cluster = Cluster::start(1);
    let api = cluster.any();
    let of_queue = |name: &str, metric: &str, limit: &str| {
        let put = ["alert", "put", name, "--metric", metric, "--threshold", limit, "--queue", "suites"];
        run_cli(&api, &put, None).expect(0);
    };
    of_queue("length", "queue_length", "1");
    of_queue("age", "queue_age", "1s");
    run(&api, &api.create_id(&queued("elsewhere", "other")));
    let task = api.create_id(&queued("nightly", "suites"));
    (0..2).for_each(|_| drop(run(&api, &task)));
    let found = eventually("the length is raised", || raised(&api, "length").pop());
    let expected_message = "executions waiting for a worker in queue suites: 2; the threshold is 1";
    assert_eq!(text(&found, "reason"), expected_message);
    eventually("the age is raised", || raised(&api, "age").pop());
    let leased = lease(&api, "suites", &json!({ "worker": "w-1", "max": 2 }));
    assert_eq!(leased.len(), 2);
    until("both are settled", || raised(&api, "length").is_empty() && raised(&api, "age").is_empty());
    let untried = run_cli(&api, &["alert", "test", "length"], None).expect(1).err;
    assert!(untried.contains("history is not recorded"), "{untried}");
}

#[test]
fn a_rule_on_a_result_is_applied_exported_and_raised() {
    let development = Development::start();
    let api = development.api();
    let cli = |arguments: &[&str], input: Option<&str>| run_cli(&api, arguments, input).expect(0).out;
    let file = r#"
tasks:
- {name: dump, script: 'echo bytes=20 >> "$ESCAPEMENT_RESULT_FILE"'}
alerts:
- {name: size, figure: result, pointer: /bytes, below: 1000, tasks: {names: [dump]}}
"#;
    cli(&["apply", "-f", "-"], Some(file));
    let exported = cli(&["export", "--all"], None);
    assert!(exported.contains("below: 1000") && !exported.contains("over"), "{exported}");
    cli(&["apply", "-f", "-"], Some(&exported));
    assert_eq!(api.get("/api/alerts/size")["version"], 1);

    cli(&["task", "run", "dump", "--wait"], None);
    let found = eventually("it is raised", || raised(&api, "size").pop());
    assert_eq!(text(&found, "reason"), "`/bytes` was 20; the minimum is 1,000");
    assert!(cli(&["alert", "list"], None).contains("result /bytes < 1000"));
    let lax = [
        "alert",
        "test",
        "lax",
        "--metric",
        "result",
        "--pointer",
        "/bytes",
        "--below",
        "-1",
        "--task",
        "dump",
    ];
    assert!(cli(&lax, None).contains("would not have fired"));

    cli(&["apply", "-f", "-"], Some(&file.replace("below: 1000, ", "")));
    let rule = api.get("/api/alerts/size");
    assert_eq!((&rule["below"], &rule["raised"]), (&Value::Null, &json!([])));
}

#[test]
fn a_rejected_rule_names_the_flags_that_were_typed() {
    let cluster = Cluster::start(1);
    let api = cluster.any();
    let put = |flags: &[&str]| run_cli(&api, &[&["alert", "put", "rule"], flags].concat(), None);
    let missing = put(&["--metric", "disk_free"]).expect(1).err;
    assert!(
        missing.contains("--threshold: required for `disk_free`") && !missing.contains("limit"),
        "{missing}"
    );
    let flags = ["--metric", "duration", "--threshold", "7", "--window", "1s", "--min-executions", "0"];
    let wrong = put(&flags).expect(1).err;
    assert!(
        ["--threshold: ", "--window: ", "--min-executions: "].iter().all(|flag| wrong.contains(flag)),
        "{wrong}"
    );
    let misplaced = put(&["--metric", "duration", "--queue", "suites"]).expect(1).err;
    assert!(misplaced.contains("--queue: only allowed with"), "{misplaced}");
    let saved = put(&["--metric", "disk_full_in"]).expect(0).out;
    assert!(saved.contains("disk_full_in < 1d"), "{saved}");
}
