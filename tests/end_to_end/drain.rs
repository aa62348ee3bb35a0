//! A manually drained node finishes its attempts and accepts no new ones until it is undrained.

use serde_json::{Value, json};

use crate::harness::api::{Api, items, text};
use crate::harness::cluster::Cluster;
use crate::harness::definitions::{
    await_count, await_status, call, every_second, execution, executions, manual, run, with,
};
use crate::harness::program::run_cli;
use crate::harness::target::Target;
use crate::harness::wait::{eventually, until};

/// A node's entry in the cluster status.
#[track_caller]
fn node_status(api: &Api, node: u64) -> Value {
    let status = api.get("/api/cluster/status");
    let nodes = status["nodes"].as_array().expect("a list");
    nodes
        .iter()
        .find(|other| other["id"] == node)
        .unwrap_or_else(|| panic!("node {node} in {status}"))
        .clone()
}

fn attempts_on(execution: &Value, node: u64) -> usize {
    let attempts = execution["attempts"].as_array().expect("a list");
    attempts.iter().filter(|attempt| attempt["worker"] == format!("node-{node}")).count()
}

/// The number of a task's attempts that ran on a node.
#[track_caller]
fn starts_on(api: &Api, task: &str, node: u64) -> usize {
    executions(api, task).iter().map(|execution| attempts_on(execution, node)).sum()
}

/// Starts a task until one of its executions runs on `node`, and returns that execution.
#[track_caller]
fn run_on(api: &Api, task: &str, node: u64) -> String {
    eventually(&format!("an attempt on node {node}"), || {
        let id = run(api, task);
        let running = eventually("a node runs the execution", || {
            let execution = execution(api, &id);
            (execution["status"] == "running").then_some(execution)
        });
        (attempts_on(&running, node) == 1).then_some(id)
    })
}

/// A task whose executions always overlap, so that every node that accepts work has some.
fn steady(target: &Target) -> Value {
    with(call("beat", &every_second(), &target.url("/slow/3500")), json!({ "overlap": "allow" }))
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn a_drained_node_finishes_its_attempts_and_accepts_none_until_it_is_undrained() {
    let cluster = Cluster::start_steady();
    let target = Target::start();
    let node = cluster.follower();
    let api = cluster.api(cluster.leader());
    let beat = api.create_id(&steady(&target));
    let slow = with(call("slow", &manual(), &target.url("/held/0")), json!({ "overlap": "allow" }));
    let slow = api.create_id(&slow);
    until("the node has work", || starts_on(&api, &beat, node) > 0);
    let held = run_on(&api, &slow, node);
    let ordered = run_cli(&cluster.api(node), &["cluster", "drain", &node.to_string()], None).expect(0);
    assert!(ordered.out.contains("accepts no new work"), "{ordered:?}");
    let drained = node_status(&api, node);
    assert_eq!((&drained["work"], &drained["drained"]), (&json!("draining"), &json!(true)), "{drained}");
    let before = starts_on(&api, &beat, node);
    let workers = items(&api.get("/api/workers"));
    let worker = workers.iter().find(|worker| worker["node"] == node).expect("the node is listed");
    assert_eq!(worker["state"], "draining", "{worker}");
    let holds = worker["holds"].as_array().expect("a list");
    assert!(holds.iter().any(|one| one["execution_id"] == *held && one["task_id"] == *slow), "{worker}");
    // The drained state survives a leader change.
    run_cli(&api, &["cluster", "transfer-leadership", &node.to_string()], None).expect(0);
    await_count(&api, &beat, "succeeded", executions(&api, &beat).len() + 3);
    target.release();
    let waited = run_cli(&api, &["cluster", "drain", &node.to_string(), "--wait"], None).expect(0);
    assert!(waited.err.contains("nothing runs on node"), "{waited:?}");
    let ended = await_status(&api, &held, "succeeded");
    assert_eq!((ended["attempt"].as_u64(), attempts_on(&ended, node)), (Some(1), 1), "{ended}");
    assert_eq!(starts_on(&api, &beat, node), before, "nothing new started there");
    let again = run_cli(&api, &["cluster", "undrain", &node.to_string()], None).expect(0);
    assert!(again.out.contains("accepts work again"), "{again:?}");
    until("the node has work", || starts_on(&api, &beat, node) > before);
    let events = items(&api.get("/api/audit/events?tenant=$cluster&limit=1000"));
    let of_drain = |event: &&Value| matches!(event["type"].as_str(), Some("NodeDrained" | "NodeUndrained"));
    let recorded: Vec<(String, String)> =
        events.iter().filter(of_drain).map(|event| (text(event, "type"), text(event, "actor"))).collect();
    let by_ann = |name: &str| (name.to_owned(), "ann".to_owned());
    assert_eq!(
        recorded,
        [by_ann("NodeDrained"), by_ann("NodeUndrained")],
        "each change is recorded once, with its author"
    );
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn a_drained_node_is_drained_after_its_restart_too() {
    let mut cluster = Cluster::start_steady();
    let target = Target::start();
    let node = cluster.follower();
    let api = cluster.api(cluster.leader());
    let path = |verb: &str| format!("/api/cluster/nodes/{node}/{verb}");
    api.post(&path("drain"), &Value::Null).expect(200);
    assert_eq!(cluster.terminate(node), Some(0));
    cluster.restart(node);
    cluster.await_ready();
    let joined = eventually("the node is listed as a worker", || {
        let entry = node_status(&api, node);
        entry["work"].is_string().then_some(entry)
    });
    assert_eq!((&joined["work"], &joined["running"]), (&json!("draining"), &json!(0)), "{joined}");
    let undrained = api.post(&path("undrain"), &Value::Null).expect(200);
    assert!(!undrained["warnings"].to_string().contains("drained"), "{undrained}");
    let beat = api.create_id(&steady(&target));
    until("it has work again", || starts_on(&api, &beat, node) > 0);
}

#[test]
fn draining_requires_a_cluster_admin_and_an_existing_node() {
    let cluster = Cluster::start(1);
    let api = cluster.any();
    api.post("/api/cluster/nodes/7/drain", &Value::Null).expect(404);
    let operator = api.with_token(&cluster.mint("olga", "acme", &["admin"]));
    for verb in ["drain", "undrain"] {
        operator.post(&format!("/api/cluster/nodes/1/{verb}"), &Value::Null).expect(403);
    }
    let unknown = run_cli(&api, &["cluster", "drain", "7"], None).expect(1);
    assert!(unknown.err.contains("node 7 is not a member"), "{unknown:?}");
}
