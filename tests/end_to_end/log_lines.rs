//! What nodes log at the default level: failed executions, failovers, and no errors in an orderly stop.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use serde_json::json;

use crate::harness::api::Api;
use crate::harness::cluster::Cluster;
use crate::harness::definitions::{await_count, await_status, every_second, manual, noop, run, script, with};
use crate::harness::wait::until;

/// The lines of all nodes that contain a text.
fn lines_with(cluster: &Cluster, text: &str) -> Vec<String> {
    let logs: String = cluster.addresses().map(|(id, _)| cluster.node(id).printed()).collect();
    logs.lines().filter(|line| line.contains(text)).map(str::to_owned).collect()
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn a_failed_execution_is_logged_once_and_without_its_output() {
    let mut cluster = Cluster::start_steady();
    let api = cluster.any();
    api.send("PUT", "/api/secrets/db", &[], Some(r#"{"value": "hunter2-secret"}"#));
    let mut task = script("nightly \"backup\"", &manual(), "echo private $DB >&2; exit 3");
    task["action"]["env"] = json!({ "DB": "{{secrets.db}}" });
    let failed = run(&api, &api.create_id(&task));
    await_status(&api, &failed, "failed");
    let slow = with(script("slow", &manual(), "sleep 60"), json!({ "timeout": "1s" }));
    await_status(&api, &run(&api, &api.create_id(&slow)), "timed_out");
    await_status(&api, &run(&api, &api.create_id(&noop("good", &manual()))), "succeeded");
    cluster.terminate_all(Duration::from_secs(30));

    let lines = lines_with(&cluster, "execution failed");
    assert_eq!(lines.len(), 2, "{lines:#?}");
    let line = lines.iter().find(|line| line.contains(&failed)).expect("names the execution");
    for part in ["WARN", r#"tenant="acme""#, r#"failure="exit_code" code=3"#] {
        assert!(line.contains(part), "{part} in {line}");
    }
    assert!(lines.iter().any(|line| line.contains(r#"status="timed_out""#)), "{lines:#?}");
    for private in ["hunter2", "private $DB", "private *"] {
        assert_eq!(lines_with(&cluster, private), Vec::<String>::new());
    }
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn failures_beyond_the_rate_limit_are_counted() {
    let mut cluster = Cluster::start(1);
    let api = cluster.any();
    let task = api.create_id(&with(script("noisy", &manual(), "exit 1"), json!({ "overlap": "allow" })));
    (0..30).for_each(|_| drop(run(&api, &task)));
    await_count(&api, &task, "failed", 30);
    cluster.terminate(1);

    let logged = lines_with(&cluster, "execution failed").len();
    let count = |line: &String| line.rsplit('=').next()?.parse::<usize>().ok();
    let suppressed: usize = lines_with(&cluster, "suppressed=").iter().filter_map(count).sum();
    assert!(suppressed > 0 && logged + suppressed == 30, "{logged} logged, {suppressed} suppressed");
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn a_failover_and_a_lost_quorum_are_logged() {
    let mut cluster = Cluster::start(3);
    let await_line = |cluster: &Cluster, node: u64, text: &str| {
        until(text, || cluster.node(node).printed().contains(text));
    };
    let old = cluster.leader();
    cluster.kill(old);
    let new = cluster.leader();
    let follower = cluster.follower();
    await_line(&cluster, new, "won the election");
    await_line(&cluster, follower, &format!("leader elected leader={new}"));
    await_line(&cluster, new, &format!("peer is unreachable: it does not respond to heartbeats peer={old}"));

    let last = cluster.leader();
    let other = cluster.follower();
    cluster.kill(other);
    await_line(&cluster, last, "lost quorum");
}

/// Ends the load when dropped, also after a failed assertion.
struct StopLoad<'a>(&'a AtomicBool);

impl Drop for StopLoad<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// Runs `stops` while tasks fire and a client of each node writes and reads, then asserts that no node logged
/// an error.
fn assert_no_errors_under_load(mut cluster: Cluster, stops: impl FnOnce(&mut Cluster)) {
    let apis: Vec<Api> = cluster.running().into_iter().map(|id| cluster.api(id)).collect();
    apis[0].create(&script("scheduled", &every_second(), "echo done"));
    let task = apis[0].create_id(&with(noop("manual", &manual()), json!({ "overlap": "allow" })));
    let path = format!("/api/scheduled-tasks/{task}");
    let done = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let _stop = StopLoad(&done);
        for api in &apis {
            scope.spawn(|| {
                while !done.load(Ordering::Relaxed) {
                    let written = api.try_send("POST", &format!("{path}/run"), &[], None);
                    if written.and(api.try_send("GET", &path, &[], None)).is_err() {
                        std::thread::sleep(Duration::from_millis(20));
                    }
                }
            });
        }
        stops(&mut cluster);
    });
    assert_eq!(lines_with(&cluster, "ERROR"), Vec::<String>::new());
}

#[track_caller]
fn restart(cluster: &mut Cluster, id: u64) {
    let api = cluster.api(id);
    until("the node is under load", || api.send("GET", "/metrics", &[], None).body.contains("/run\""));
    assert_eq!(cluster.terminate(id), Some(0));
    cluster.restart(id);
    cluster.await_ready();
}

#[test]
fn orderly_stops_of_a_single_node_log_no_errors() {
    assert_no_errors_under_load(Cluster::start(1), |cluster| (0..3).for_each(|_| restart(cluster, 1)));
}

#[test]
#[ignore = "long"]
fn orderly_stops_of_leaders_followers_and_the_whole_cluster_log_no_errors() {
    assert_no_errors_under_load(Cluster::start(3), |cluster| {
        for round in 0..6 {
            let id = if round % 2 == 0 { cluster.leader() } else { cluster.follower() };
            restart(cluster, id);
        }
        assert_eq!(cluster.terminate_all(Duration::from_secs(30)), [Some(0); 3]);
    });
}
