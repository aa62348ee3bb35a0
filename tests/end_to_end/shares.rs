//! The order of priorities, and limits after a restart.

use serde_json::json;

use crate::harness::api::text;
use crate::harness::cluster::{Cluster, Settings};
use crate::harness::definitions::{await_status, cancel, event_log, long, manual, noop, run, with};
use crate::harness::development::Development;
use crate::harness::external_worker::{lease, queued, succeed};
use crate::harness::program::run_cli;

#[test]
fn a_paused_queue_and_a_limit_hold_after_a_restart() {
    let mut development = Development::start();
    let api = development.api();
    run_cli(&api, &["queue", "pause", "closed"], None).expect(0);
    run_cli(&api, &["limit", "put", "queue", "narrow", "--max-concurrent", "1"], None).expect(0);
    run_cli(&api, &["breaker", "open", "queue:broken"], None).expect(0);
    let breaker = json!({ "circuit_breaker": { "failure_threshold": 2, "open_for": "1s" } });
    let [closed, narrow, broken] = ["closed", "narrow", "broken"].map(|queue| {
        api.create_id(&with(
            queued(queue, queue),
            if queue == "broken" { breaker.clone() } else { json!({}) },
        ))
    });
    run(&api, &closed);
    run(&api, &broken);
    let [first, second] = [run(&api, &narrow), run(&api, &narrow)];
    development.node.kill();
    development.restart();
    let api = development.api();
    let take = |queue: &str| lease(&api, queue, &json!({ "worker": "w", "max": 5, "wait": "1s" }));
    assert!(take("closed").is_empty() && take("broken").is_empty());
    assert_eq!(api.get("/api/queues/closed")["paused"], true);
    assert_eq!(text(&api.get("/api/breakers/queue:broken"), "state"), "open");
    let leased = take("narrow");
    assert_eq!((leased.len(), text(&leased[0], "id")), (1, first));
    assert!(take("narrow").is_empty(), "one at a time");
    succeed(&api, &leased[0]);
    assert_eq!(text(&take("narrow")[0], "id"), second);
    run_cli(&api, &["queue", "resume", "closed"], None).expect(0);
    run_cli(&api, &["breaker", "close", "queue:broken"], None).expect(0);
    assert_eq!((take("closed").len(), take("broken").len()), (1, 1));
}

#[test]
fn the_ten_priorities_start_in_order() {
    let cluster = Cluster::start_with(1, Settings { slots: Some(1), ..Settings::default() });
    let api = cluster.any();
    let blocker = run(&api, &api.create_id(&long("blocker", json!({}))));
    await_status(&api, &blocker, "running");
    let mut queued: Vec<(u8, String)> = Vec::new();
    for priority in [3, 9, 0, 7, 5, 1, 8, 2, 6, 4] {
        let task = with(noop(&format!("priority {priority}"), &manual()), json!({ "priority": priority }));
        queued.push((priority, run(&api, &api.create_id(&task))));
    }
    cancel(&api, &blocker);
    queued.iter().for_each(|(_, id)| drop(await_status(&api, id, "succeeded")));
    let log = event_log(&api);
    let started = log.iter().filter(|event| event["type"] == "TaskStarted");
    let order: Vec<u8> = started
        .filter_map(|event| queued.iter().find(|(_, id)| event["data"]["execution_id"] == json!(id)))
        .map(|(priority, _)| *priority)
        .collect();
    assert_eq!(order, [9, 8, 7, 6, 5, 4, 3, 2, 1, 0]);
}
