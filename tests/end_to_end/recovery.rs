//! Recovery from crashes, including of all nodes at once: every acknowledged write survives.

use serde_json::{Value, json};

use crate::failover::assert_fires_every_second;
use crate::harness::api::{items, text};
use crate::harness::cluster::{Cluster, Settings};
use crate::harness::definitions::{
    all_executions, await_count, await_status, call, every_second, manual, noop, run, with,
};
use crate::harness::metrics::await_metric;
use crate::harness::program::{escapement, run_cli};
use crate::harness::target::Target;
use crate::harness::wait::{eventually, now_ms, until};

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn nothing_is_lost_when_all_nodes_are_killed() {
    let mut cluster = Cluster::start(3);
    let target = Target::start();
    let api = cluster.any();
    let beat = with(call("beat", &every_second(), &target.url("/ok")), json!({ "overlap": "allow" }));
    let beat = api.create_id(&beat);
    await_count(&api, &beat, "succeeded", 2);
    let many: Vec<Value> = (0..300).map(|n| noop(&format!("many-{n}"), &manual())).collect();
    api.post("/api/scheduled-tasks/bulk", &json!(many)).expect(200);
    let last = api.create(&noop("last", &manual()));
    (1..=3).for_each(|id| cluster.kill(id));
    let down_at = now_ms();
    until("the outage has lasted long enough", || now_ms() > down_at + 2_500);
    (1..=3).for_each(|id| cluster.restart(id));
    cluster.await_ready();
    let api = cluster.any();
    let read = api.get(&format!("/api/scheduled-tasks/{}", text(&last, "id")));
    assert_eq!((&read["version"], &read["created_at"]), (&last["version"], &last["created_at"]));
    assert_eq!(items(&api.get("/api/scheduled-tasks/?limit=1000")).len(), 302);
    // The occurrences during the outage are caught up: they are late, but within the grace period.
    assert_fires_every_second(&api, &beat);
}

/// Nodes that have applied the same entries return the same executions and tasks.
#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn every_node_returns_the_same_data() {
    let cluster = Cluster::start_with(3, Settings::slow_elections());
    let api = cluster.any();
    let tasks: Vec<String> = (0..5).map(|n| api.create_id(&noop(&format!("same-{n}"), &manual()))).collect();
    for task in &tasks {
        for _ in 0..4 {
            let id = run(&api, task);
            await_status(&api, &id, "succeeded");
        }
    }
    let per_node: Vec<Vec<Value>> = (1..=3).map(|id| all_executions(&cluster.api(id))).collect();
    assert_eq!(per_node[0].len(), 20);
    assert_eq!(per_node[0], per_node[1]);
    assert_eq!(per_node[1], per_node[2]);
    // Each export is itself an event, which the next export may contain.
    let exported: Vec<Vec<String>> = (1..=3)
        .map(|id| run_cli(&cluster.api(id), &["audit", "export", "--format", "jsonl"], None).expect(0).out)
        .map(|log| log.lines().filter(|line| !line.contains("AuditRead")).map(str::to_owned).collect())
        .collect();
    assert!(exported[0].len() > 60);
    assert_eq!(exported[0], exported[1]);
    assert_eq!(exported[1], exported[2]);
}

/// Nodes are killed repeatedly, at arbitrary moments, while clients write.
#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn acknowledged_writes_survive_node_crashes() {
    let mut cluster = Cluster::start(3);
    let mut acknowledged = Vec::new();
    for round in 0..4_u64 {
        for n in 0..8 {
            let api = cluster.any();
            let body = noop(&format!("r{round}-{n}"), &manual()).to_string();
            let key = format!("key-{round}-{n}");
            let headers = [("Idempotency-Key", key.as_str())];
            if n == 4 {
                let victim = if round % 2 == 0 { cluster.leader() } else { cluster.follower() };
                cluster.kill(victim);
                acknowledged.push((None, victim));
            }
            // Retry with the same idempotency key until there is a response. The create takes effect once.
            let created = eventually("the create gets a response", || {
                let api = if api_is_down(&cluster, &api) { cluster.any() } else { api.clone() };
                let reply = api.try_send("POST", "/api/scheduled-tasks/", &headers, Some(&body)).ok()?;
                (reply.status == 201).then(|| reply.json())
            });
            acknowledged.push((Some(text(&created, "id")), 0));
        }
        if let Some(&(None, victim)) = acknowledged.iter().rev().find(|(id, _)| id.is_none()) {
            cluster.restart(victim);
            cluster.await_ready();
        }
    }
    let ids: Vec<&String> = acknowledged.iter().filter_map(|(id, _)| id.as_ref()).collect();
    assert_eq!(ids.len(), 32);
    for node in 1..=3 {
        let listed = items(&cluster.api(node).get("/api/scheduled-tasks/?limit=1000"));
        assert_eq!(listed.len(), ids.len(), "each was created once");
        for id in &ids {
            assert!(listed.iter().any(|task| task["id"] == id.as_str()), "{id} at node {node}");
        }
    }
}

fn api_is_down(cluster: &Cluster, api: &crate::harness::api::Api) -> bool {
    !cluster.running().iter().any(|&id| cluster.api(id).address == api.address)
}

#[test]
fn a_single_node_without_its_raft_log_is_rescued_from_its_event_log() {
    let mut cluster = Cluster::start(1);
    let task = cluster.any().create_id(&noop("kept", &manual()));
    let execution = run(&cluster.any(), &task);
    await_status(&cluster.any(), &execution, "succeeded");
    assert_eq!(cluster.terminate(1), Some(0));
    // Only the event log still shows that the node had a history.
    std::fs::remove_dir_all(cluster.data(1).join("raft-log")).expect("removed");
    std::fs::remove_file(cluster.data(1).join("raft-synced")).expect("removed");
    cluster.restart(1);
    assert_eq!(cluster.await_exit(1), Some(1));
    let printed = cluster.node(1).printed();
    assert!(printed.contains("but this node has applied entry"), "{printed}");
    assert!(printed.contains("escapement backup create FILE --data DIR"), "{printed}");

    let [damaged, backup, configuration] = [
        cluster.scratch_dir().join("damaged"),
        cluster.scratch_dir().join("rescued"),
        cluster.configuration(),
    ]
    .map(|path| path.display().to_string());
    std::fs::rename(cluster.data(1), &damaged).expect("moved");
    escapement(&["backup", "create", &backup, "--data", &damaged]).expect(0);
    assert!(
        !escapement(&["backup", "verify", &backup]).expect(1).out.contains("all hash chains"),
        "it is encrypted"
    );
    escapement(&["backup", "restore", &backup, "--config", &configuration, "--node", "1"]).expect(0);
    cluster.restart(1);
    cluster.await_ready();
    await_status(&cluster.any(), &execution, "succeeded");
    await_status(&cluster.any(), &run(&cluster.any(), &task), "succeeded");
    run_cli(&cluster.any(), &["audit", "verify"], None).expect(0);
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn a_node_that_recovers_runs_nothing_and_its_repair_is_audited() {
    let mut cluster = Cluster::start(3);
    cluster.make_leader(1);
    let task = cluster.api(1).create_id(&noop("kept", &manual()));
    cluster.await_caught_up(2);
    assert_eq!([2, 3].map(|id| cluster.terminate(id)), [Some(0); 2]);
    std::fs::remove_dir_all(cluster.data(2).join("raft-log")).expect("removed");
    cluster.restart(2);
    for id in [1, 2] {
        until(&format!("node {id} reports the recovery"), || {
            let reply = cluster.api(id).try_send("GET", "/api/cluster/status?consistency=local", &[], None);
            let warnings = reply.map(|reply| reply.json()["warnings"].to_string()).unwrap_or_default();
            warnings.contains("node 2 may have lost acknowledged data")
                && warnings.contains("waiting for node 3")
        });
    }
    // A round of reports that began while node 2 was down hides its recovery until the next round.
    until("node 2 is shown as recovering", || {
        cluster.api(1).get("/api/cluster/status?consistency=local")["nodes"][1]["work"] == "recovering"
    });
    let readiness = cluster.api(2).send("GET", "/readyz", &[], None).expect(503).to_string();
    assert!(readiness.contains("recovering"), "{readiness}");
    await_metric(&cluster.api(2), "escapement_damaged_files{kind=\"raft_log\"} 1");
    cluster.restart(3);
    cluster.await_ready();
    await_metric(&cluster.api(2), "escapement_damaged_files{kind=\"raft_log\"} 0");
    await_status(&cluster.api(2), &run(&cluster.api(2), &task), "succeeded");
    until("the repair is in the audit log", || {
        let events =
            run_cli(&cluster.api(1), &["audit", "export", "--tenant", "$cluster", "--format", "jsonl"], None)
                .out;
        events.lines().any(|event| event.contains("DataRepaired") && event.contains("recovered from peers"))
    });
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn a_rescue_recovers_the_writes_after_the_damage_and_reports_missing_entries() {
    let mut cluster = Cluster::start(1);
    cluster.any().create(&noop("early", &manual()));
    // Waits until the event log has the entry that is going to be damaged.
    cluster.any().get("/api/audit/chains");
    let data = cluster.data(1);
    let older = cluster.scratch_dir().join("older");
    std::fs::create_dir(&older).expect("made");
    let copy = |from: &std::path::Path, to: &std::path::Path| {
        for part in ["events", "store"] {
            let _ = std::fs::remove_dir_all(to.join(part));
            let copied = std::process::Command::new("cp").arg("-a").arg(from.join(part)).arg(to).status();
            assert!(copied.expect("cp runs").success());
        }
    };
    assert_eq!(cluster.terminate(1), Some(0));
    copy(&data, &older);
    cluster.restart(1);
    cluster.await_ready();
    (0..5).for_each(|number| drop(cluster.any().create(&noop(&format!("late {number}"), &manual()))));
    cluster.kill(1);
    // As if the crash had come before the last events were written.
    copy(&older, &data);
    let log = data.join("raft-log/r-00_000_000_000_000_000_000.wal");
    let mut bytes = std::fs::read(&log).expect("readable");
    bytes[100] ^= 1;
    let rescued = |bytes: &[u8], name: &str| {
        std::fs::write(&log, bytes).expect("written");
        let [data, backup, key] =
            [data.clone(), cluster.scratch_dir().join(name), cluster.scratch_dir().join("master.key")]
                .map(|path| path.display().to_string());
        let created = escapement(&["backup", "create", &backup, "--data", &data]).expect(0);
        (created.err, escapement(&["backup", "verify", &backup, "--master-key-file", &key]).expect(0).out)
    };
    let (warnings, verified) = rescued(&bytes, "whole");
    assert!(!warnings.contains("warning") && verified.contains("\n6 tasks"), "{warnings}{verified}");
    let (warnings, verified) = rescued(&bytes[..bytes.len() - 700], "cut");
    assert!(
        warnings.contains("the backup lacks log entries") && !verified.contains("\n6 tasks"),
        "{warnings}{verified}"
    );
}
