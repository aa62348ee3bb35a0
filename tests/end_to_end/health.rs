//! A leader is reported only while it has a quorum: by the metrics, the API, the command line, readiness and
//! the dashboard.

use serde_json::Value;

use crate::harness::cluster::Cluster;
use crate::harness::development::Development;
use crate::harness::metrics::{await_metric, metric};
use crate::harness::program::run_cli;
use crate::harness::wait::until;

const IS_LEADER: &str = "escapement_raft_is_leader";

#[track_caller]
fn assert_no_leader_is_reported(cluster: &Cluster, id: u64) {
    let api = cluster.api(id);
    until(&format!("node {id} reports no leader"), || cluster.status(id)["leader"].is_null());
    let status = cluster.status(id);
    let has_leader_role = |node: &Value| node["role"] == "leader";
    assert!(!status["nodes"].as_array().expect("nodes").iter().any(has_leader_role), "{status}");
    assert_eq!(metric(&api, IS_LEADER), 0);
    assert_eq!(api.send("GET", "/readyz", &[], None).status, 503);
    assert_eq!(api.send("GET", "/healthz", &[], None).status, 200, "a restart would not help");
    let printed = run_cli(&api, &["cluster", "status"], None).out;
    assert!(printed.starts_with("no quorum") && !printed.contains(" leader "), "{printed}");
    let cookie = format!("escapement={}", api.token.as_deref().expect("a token"));
    let page = api.anonymous().send("GET", "/cluster", &[("Cookie", &cookie)], None).body;
    assert!(page.contains("No leader among"), "{page}");
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn a_leader_is_not_reported_while_it_has_no_quorum() {
    let mut cluster = Cluster::start(5);
    let leader = cluster.leader();
    let followers: Vec<u64> = (1..=5).filter(|id| *id != leader).collect();
    await_metric(&cluster.api(leader), &format!("{IS_LEADER} 1"));
    followers[1..].iter().for_each(|id| cluster.kill(*id));
    assert_no_leader_is_reported(&cluster, leader);
    // This follower still receives heartbeats.
    assert_no_leader_is_reported(&cluster, followers[0]);

    cluster.restart(followers[1]);
    cluster.await_ready();
    until("the leader exports its role again", || metric(&cluster.api(cluster.leader()), IS_LEADER) == 1);
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn the_last_follower_does_not_report_a_dead_leader() {
    let mut cluster = Cluster::start(3);
    let leader = cluster.leader();
    let survivor = cluster.follower();
    cluster.kill(cluster.follower_except(survivor));
    cluster.kill(leader);
    assert_no_leader_is_reported(&cluster, survivor);
}

#[test]
fn a_ready_node_has_registered_its_current_configuration() {
    let mut development = Development::start();
    for slots in 1..=4 {
        development.restart_as(|mut command| {
            command.env("ESCAPEMENT__EXECUTION__SLOTS", slots.to_string());
            command
        });
        assert_eq!(development.api().get("/api/workers")["items"][0]["slots"], slots);
    }
}
