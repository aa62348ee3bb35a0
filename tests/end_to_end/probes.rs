//! The probe of a half-open breaker: what happens to it and to the breaker when its node or the leader dies.

use serde_json::json;

use crate::harness::api::{items, text};
use crate::harness::breakers::{PROBE_PATH, breaker, breaker_transitions, half_open};
use crate::harness::cluster::Cluster;
use crate::harness::definitions::{await_status, execution, run, worker_of};
use crate::harness::metrics::await_metric;
use crate::harness::target::Target;
use crate::harness::wait::{millis, until};

/// Waits until every node's metrics report `count` breakers in this state.
#[track_caller]
fn await_breakers(cluster: &Cluster, state: &str, count: usize) {
    let line = format!("escapement_breakers{{state=\"{state}\"}} {count}");
    cluster.running().into_iter().for_each(|node| await_metric(&cluster.api(node), &line));
}

/// Asserts that a target's breaker opened once, became half-open, and is now closed.
#[track_caller]
fn check_closed(cluster: &Cluster, target: &Target) {
    let api = cluster.any();
    let closed = breaker(&api, target);
    assert_eq!((&closed["state"], &closed["failures"]), (&json!("closed"), &json!(0)), "{closed}");
    assert_eq!(breaker_transitions(&api), ["Opened", "HalfOpened", "Closed"]);
    await_breakers(cluster, "closed", 1);
    await_breakers(cluster, "half_open", 0);
}

/// Makes a breaker half-open and kills the node that runs the probe, as the leader or as a follower. Returns
/// the probe and an execution that waits for it.
#[track_caller]
fn kill_the_prober(cluster: &mut Cluster, target: &Target, leads: bool, delivery: &str) -> (String, String) {
    let (probe, waits) = half_open(&cluster.any(), target, delivery);
    let prober = worker_of(&execution(&cluster.any(), &probe)).expect("a node");
    let other = cluster.running().into_iter().find(|node| *node != prober).expect("another node");
    cluster.make_leader(if leads { prober } else { other });
    await_breakers(cluster, "half_open", 1);
    assert_eq!(target.calls_to(PROBE_PATH).len(), 1, "the state survives a leader change");
    cluster.kill(prober);
    cluster.leader();
    (probe, waits)
}

/// Asserts that a probe whose node dies is retried alone on another node, and that the breaker then closes.
#[track_caller]
fn check_probe_is_retried(leads: bool) {
    let mut cluster = Cluster::start(3);
    let target = Target::start();
    let (probe, waits) = kill_the_prober(&mut cluster, &target, leads, "at_least_once");
    let api = cluster.any();
    until("the probe is retried", || target.calls_to(PROBE_PATH).len() == 2);
    let again = execution(&api, &probe);
    assert_eq!((&again["attempt"], &again["attempts"][0]["outcome"]), (&json!(2), &json!("lost")), "{again}");
    let shown = breaker(&api, &target);
    assert_eq!((&shown["state"], &shown["probe"]), (&json!("half_open"), &json!(probe)), "{shown}");
    assert_eq!((&shown["waiting"], &execution(&api, &waits)["attempt"]), (&json!(1), &json!(0)), "{shown}");
    target.release();
    [&probe, &waits].into_iter().for_each(|id| drop(await_status(&api, id, "succeeded")));
    let calls = target.calls();
    let paths: Vec<&str> = calls.iter().map(|call| call.path.as_str()).collect();
    assert_eq!(paths, ["/status/503", PROBE_PATH, PROBE_PATH, "/ok"]);
    assert_eq!(target.peak_concurrency(PROBE_PATH), 1);
    check_closed(&cluster, &target);
}

#[test]
#[ignore = "long"]
fn a_probe_whose_node_dies_is_retried_on_another_node() {
    check_probe_is_retried(false);
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn a_probe_on_a_leader_that_dies_is_retried_on_another_node() {
    check_probe_is_retried(true);
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn the_next_execution_probes_when_a_probe_is_lost() {
    let mut cluster = Cluster::start(3);
    let target = Target::start();
    let (probe, waits) = kill_the_prober(&mut cluster, &target, false, "at_most_once");
    let api = cluster.any();
    let lost = await_status(&api, &probe, "lost");
    let next = await_status(&api, &waits, "succeeded");
    assert!(millis(&next["started_at"]) >= millis(&lost["finished_at"]), "{lost} {next}");
    assert_eq!((target.calls_to(PROBE_PATH).len(), target.calls_to("/ok").len()), (1, 1));
    check_closed(&cluster, &target);
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn a_new_leader_keeps_the_probe_and_starts_no_other() {
    let mut cluster = Cluster::start(3);
    let target = Target::start();
    let (probe, waits) = half_open(&cluster.any(), &target, "at_least_once");
    let prober = worker_of(&execution(&cluster.any(), &probe)).expect("a node");
    let leader = cluster.running().into_iter().find(|node| *node != prober).expect("another node");
    cluster.make_leader(leader);
    let api = cluster.api(prober);
    let before = breaker(&api, &target);
    cluster.kill(leader);
    assert_ne!(cluster.leader(), leader);
    assert_eq!(breaker(&api, &target), before, "the state, probe and time of the last change are the same");
    assert_eq!(items(&api.get("/api/breakers")), [before]);
    let good = text(&execution(&api, &waits), "task_id");
    let mut waiting: Vec<String> = (0..3).map(|_| run(&api, &good)).collect();
    waiting.push(waits);
    for id in &waiting {
        let blocked = execution(&api, id);
        assert_eq!(blocked["attempt"], 0, "{blocked}");
        assert!(text(&blocked, "waiting_for").contains("breaker"), "{blocked}");
    }
    await_breakers(&cluster, "half_open", 1);
    let shown = breaker(&api, &target);
    assert_eq!((&shown["probe"], &shown["waiting"]), (&json!(probe), &json!(4)), "{shown}");
    assert_eq!((target.calls_to(PROBE_PATH).len(), target.calls_to("/ok").len()), (1, 0));
    target.release();
    assert_eq!(await_status(&api, &probe, "succeeded")["attempt"], 1, "the probe was not interrupted");
    waiting.iter().for_each(|id| drop(await_status(&api, id, "succeeded")));
    check_closed(&cluster, &target);
}
