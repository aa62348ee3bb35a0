//! Stragglers: a node that was frozen during an attempt, and an external worker that stops reporting.

use std::fs;
use std::path::Path;

use serde_json::{Value, json};

use crate::harness::api::{Api, items, text};
use crate::harness::cluster::Cluster;
use crate::harness::definitions::{
    await_pid_and_token, await_status, call, execution, manual, refused_tokens, repeatable_script,
    reporting_script, run, with, worker_of,
};
use crate::harness::external_worker::{lease, path, queued, succeed};
use crate::harness::program::is_process_alive;
use crate::harness::program::run_cli;
use crate::harness::target::{Call, Target};
use crate::harness::wait::{millis, until};

/// Freezes the node that runs an attempt until the execution is lost or has restarted elsewhere, and then
/// thaws it.
#[track_caller]
fn freeze_the_holder(cluster: &Cluster, target: &Target, delivery: &str) -> (u64, String, Vec<Call>) {
    let place = "/slow/4000";
    let fields = json!({ "delivery": delivery, "timeout": "1m", "retry": { "max_attempts": 3 } });
    let api = cluster.any();
    let id = run(&api, &api.create_id(&with(call("slow", &manual(), &target.url(place)), fields)));
    until("the call has reached the target", || target.calls_to(place).iter().any(|call| call.key() == id));
    let holder = worker_of(&execution(&api, &id)).expect("a node");
    cluster.node(holder).freeze();
    let others: Vec<u64> = cluster.running().into_iter().filter(|node| *node != holder).collect();
    let api = cluster.api(others[0]);
    until("the other nodes continue without it", || {
        let reply = api.try_send("GET", &format!("/api/executions/{id}"), &[], None);
        let Some(current) = reply.ok().filter(|reply| reply.status == 200).map(|reply| reply.json()) else {
            return false;
        };
        current["status"] == "lost" || current["attempt"] == 2 && current["status"] == "running"
    });
    cluster.node(holder).thaw();
    cluster.await_caught_up(holder);
    (holder, id.clone(), target.calls_to(place).into_iter().filter(|call| call.key() == id).collect())
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn a_frozen_node_cannot_complete_an_attempt_after_another_has_started() {
    let cluster = Cluster::start(3);
    let target = Target::start();
    let (holder, id, _) = freeze_the_holder(&cluster, &target, "at_least_once");
    let ended = await_status(&cluster.any(), &id, "succeeded");
    assert_eq!((&ended["attempt"], &ended["attempts"][0]["outcome"]), (&json!(2), &json!("lost")), "{ended}");
    let second = text(&ended["attempts"][1], "worker");
    assert_ne!(second, format!("node-{holder}"), "{ended}");
    let calls: Vec<Call> = target.calls().into_iter().filter(|call| call.key() == id).collect();
    assert_eq!(calls.len(), 2);
    let tokens = [calls[0].fencing(), calls[1].fencing()];
    assert!(tokens[1] > tokens[0], "{tokens:?}");
    // Any report of the first attempt was rejected, and recorded with its token.
    let refused = refused_tokens(&cluster.any(), &id);
    assert!(refused.iter().all(|token| *token == tokens[0]), "{refused:?} of {tokens:?}");
    for node in cluster.running() {
        assert_eq!(execution(&cluster.api(node), &id), ended, "on node {node}");
    }
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn an_at_most_once_execution_stays_lost_when_its_node_resumes() {
    let cluster = Cluster::start(3);
    let target = Target::start();
    let (_, id, calls) = freeze_the_holder(&cluster, &target, "at_most_once");
    assert_eq!(calls.len(), 1);
    // By the time this slower call has finished, the thawed node has received its response.
    let later = with(call("later", &manual(), &target.url("/slow/4500")), json!({ "timeout": "1m" }));
    let api = cluster.any();
    await_status(&api, &run(&api, &api.create_id(&later)), "succeeded");
    let ended = execution(&api, &id);
    assert_eq!((&ended["status"], &ended["attempt"]), (&json!("lost"), &json!(1)), "{ended}");
    assert_eq!(target.calls_to("/slow/4000").len(), 1);
}

/// A script whose attempts each wait for their own file. The first then succeeds, and the second fails.
fn gated_script(place: &Path) -> String {
    let go = place.join("go");
    let wait = format!("while [ ! -e {}-$ESCAPEMENT_ATTEMPT ]; do sleep 0.05; done", go.display());
    reporting_script(place, &format!("{wait}; exit $((ESCAPEMENT_ATTEMPT - 1))"))
}

/// Lets the second attempt of a [`gated_script`] script finish. Asserts that it determines the execution's result,
/// and that the first attempt was lost.
#[track_caller]
fn check_second_counts(api: &Api, place: &Path, id: &str) -> Value {
    let running = execution(api, id);
    assert_eq!((&running["status"], &running["attempt"]), (&json!("running"), &json!(2)), "{running}");
    fs::write(place.join("go-2"), "").expect("written");
    let ended = await_status(api, id, "failed");
    assert_eq!((&ended["attempt"], &ended["error"]), (&json!(2), &json!("exit code 1")), "{ended}");
    let outcomes = [&ended["attempts"][0]["outcome"], &ended["attempts"][1]["outcome"]];
    assert_eq!(outcomes, [&json!("lost"), &json!("failed")], "{ended}");
    assert_ne!(ended["attempts"][0]["worker"], ended["attempts"][1]["worker"], "{ended}");
    ended
}

/// An execution's rejected reports from an audit export, as (token used, token that was current). A report
/// that was repeated because its response was lost appears once.
#[track_caller]
fn exported_refusals(api: &Api, id: &str) -> Vec<(Value, Value)> {
    let exported = run_cli(api, &["audit", "export", "--format", "jsonl"], None).expect(0).out;
    let events = exported.lines().map(|line| serde_json::from_str::<Value>(line).expect("a line is JSON"));
    let refused = events.filter(|event| event["type"] == "TaskResultRefused");
    let of_execution = refused.filter(|event| event["data"]["execution_id"] == id);
    let mut tokens: Vec<(Value, Value)> = of_execution
        .map(|event| (event["data"]["fencing_token"].clone(), event["data"]["current_token"].clone()))
        .collect();
    tokens.dedup();
    tokens
}

/// The attempt succeeds while its node has no quorum to report to. When the quorum returns, the node is
/// frozen until another attempt has started.
#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn a_late_report_of_a_node_is_rejected_and_audited_with_both_tokens() {
    let mut cluster = Cluster::start(3);
    // The first idle node gets the attempt, so this makes sure that it is not the leader.
    cluster.make_leader(3);
    let api = cluster.any();
    let place = cluster.scratch_dir().to_path_buf();
    let id = run(&api, &api.create_id(&repeatable_script("late", &manual(), &gated_script(&place))));
    let (_, first) = await_pid_and_token(&place, 1);
    let holder = worker_of(&execution(&api, &id)).expect("a node");
    let others: Vec<u64> = cluster.running().into_iter().filter(|node| *node != holder).collect();
    others.iter().for_each(|&node| cluster.kill(node));
    fs::write(place.join("go-1"), "").expect("written");
    let alone = cluster.api(holder);
    let path = format!("/api/executions/{id}/logs?consistency=local");
    until("its node has seen the program end", || {
        let reply = alone.try_send("GET", &path, &[], None);
        reply.is_ok_and(|reply| reply.status == 200 && reply.body.contains("exit code 0"))
    });
    cluster.node(holder).freeze();
    others.iter().for_each(|&node| cluster.restart(node));
    let (_, second) = await_pid_and_token(&place, 2);
    assert!(second > first, "{second} after {first}");
    cluster.node(holder).thaw();
    cluster.await_caught_up(holder);
    let api = cluster.api(others[0]);
    until("its report is rejected", || !refused_tokens(&api, &id).is_empty());
    let ended = check_second_counts(&api, &place, &id);
    for node in cluster.running() {
        let api = cluster.api(node);
        assert_eq!(exported_refusals(&api, &id), [(json!(first), json!(second))], "on node {node}");
        assert_eq!(execution(&api, &id), ended, "on node {node}");
    }
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn a_frozen_node_kills_its_program_when_it_resumes_and_reports_nothing() {
    let cluster = Cluster::start(3);
    let api = cluster.any();
    let place = cluster.scratch_dir().to_path_buf();
    let id = run(&api, &api.create_id(&repeatable_script("long", &manual(), &gated_script(&place))));
    let (program, first) = await_pid_and_token(&place, 1);
    let holder = worker_of(&execution(&api, &id)).expect("a node");
    cluster.node(holder).freeze();
    let (_, second) = await_pid_and_token(&place, 2);
    assert!(second > first, "{second} after {first}");
    assert!(is_process_alive(program), "the frozen node cannot kill the program");
    cluster.node(holder).thaw();
    until("it is ended", || !is_process_alive(program));
    let work = cluster.data(holder).join("work");
    until("its directory is gone", || fs::read_dir(&work).expect("read").count() == 0);
    cluster.await_caught_up(holder);
    let api = cluster.api(cluster.leader());
    // The node rejoins as a new worker once it has nothing left to report as the old one.
    until("it takes work again", || {
        let workers = items(&api.get("/api/workers"));
        workers.iter().any(|worker| worker["node"] == holder && worker["state"] == "ready")
    });
    check_second_counts(&api, &place, &id);
    assert_eq!(refused_tokens(&api, &id), [] as [u64; 0]);
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn a_new_leader_expires_a_lease_without_heartbeats() {
    let mut cluster = Cluster::start(3);
    let leader = cluster.leader();
    let api = cluster.api(cluster.follower());
    let id = run(&api, &api.create_id(&queued("suite", "suites")));
    let request = |worker: &str| json!({ "worker": worker, "lease": "2s", "wait": "20s" });
    let first = lease(&api, "suites", &request("dies")).remove(0);
    assert_eq!(text(&first, "id"), id);
    cluster.kill(leader);
    cluster.leader();
    let second = lease(&api, "suites", &request("lives")).remove(0);
    let token = |mine: &Value| text(mine, "lease_token").parse::<u64>().expect("a number");
    assert_eq!(text(&second, "id"), id);
    assert!(token(&second) > token(&first));
    let again = millis(&second["attempts"][1]["started_at"]);
    assert!(again >= millis(&first["lease_until"]), "not before its end: {second}");
    let late = json!({ "lease_token": first["lease_token"], "outcome": "succeeded" });
    assert_eq!(api.post(&path(&first, "complete"), &late).status, 409);
    succeed(&api, &second);
}
