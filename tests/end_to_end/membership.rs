//! Membership changes while tasks fire.

use std::fs;
use std::net::SocketAddr;
use std::time::Duration;

use serde_json::{Value, json};

use crate::failover::assert_fired_every_second;
use crate::harness::api::{items, text};
use crate::harness::cluster::{Cluster, Settings, applied};
use crate::harness::definitions::{await_count, call, every_second, executions, manual, noop, unique, with};
use crate::harness::development::Development;
use crate::harness::node::Node;
use crate::harness::ports::free_port;
use crate::harness::program::{CliOutput, command, escapement, run_cli, run_to_completion};
use crate::harness::target::Target;
use crate::harness::wait::{eventually, instant_in, until, within};

#[track_caller]
fn cluster_command(cluster: &Cluster, arguments: &[&str]) -> CliOutput {
    let mut full = vec!["cluster"];
    full.extend(arguments);
    run_cli(&cluster.any(), &full, None)
}

fn beat() -> Value {
    with(noop("beat", &every_second()), json!({ "overlap": "allow" }))
}

#[test]
fn the_status_shows_the_version_of_every_node() {
    let version = env!("CARGO_PKG_VERSION");
    let cluster = Cluster::start_steady();
    for id in [cluster.leader(), cluster.follower()] {
        eventually("every node has reported its version", || {
            let status = cluster.status(id);
            (0..3).all(|node| status["nodes"][node]["version"] == version).then_some(())
        });
    }
    eventually("the heading and every row show the version", || {
        (cluster_command(&cluster, &["status"]).expect(0).out.matches(version).count() == 4).then_some(())
    });
}

/// The status on any node shows the zone data version of every node.
#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn the_status_shows_the_zone_data_of_every_node() {
    let cluster = Cluster::start_steady();
    for id in [cluster.leader(), cluster.follower()] {
        let status = eventually("every node has reported its version", || {
            let status = cluster.status(id);
            let nodes = status["nodes"].as_array().cloned().unwrap_or_default();
            (nodes.len() == 3 && nodes.iter().all(|node| node["zone_data"].is_string())).then_some(status)
        });
        let nodes = status["nodes"].as_array().cloned().unwrap_or_default();
        assert!(nodes.iter().all(|node| node["zone_data"] == status["zone_data"]), "{status}");
        assert!(!status["warnings"].to_string().contains("zone data"), "{status}");
        let shown = cluster_command(&cluster, &["status"]).expect(0).out;
        let version = status["zone_data"].as_str().expect("a version");
        assert!(shown.contains(&format!("zone data {version}")) && shown.contains("ZONE DATA"), "{shown}");
    }
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn a_fourth_node_joins_and_the_first_leaves_while_tasks_fire() {
    let mut cluster = Cluster::start(3);
    let api = cluster.api(2);
    let tasks: Vec<String> =
        (0..4).map(|_| api.create_id(&with(beat(), json!({ "name": unique("beat") })))).collect();
    await_count(&api, &tasks[0], "succeeded", 1);
    let (address, peer) = cluster.join(4);
    let added = cluster_command(&cluster, &["add-node", "4", "--api", &address, "--peer", &peer]).expect(0);
    assert!(added.err.contains("escapement cluster promote 4"), "{}", added.err);
    assert!(!added.err.contains('%'), "a progress bar is only for terminals: {}", added.err);
    let role = |cluster: &Cluster, id: u64| {
        let status = cluster.status(2);
        let nodes = status["nodes"].as_array().cloned().unwrap_or_default();
        nodes.iter().find(|node| node["id"] == id).map(|node| node["role"].clone())
    };
    assert_eq!(role(&cluster, 4), Some(json!("learner")));
    cluster.await_caught_up(4);
    cluster_command(&cluster, &["promote", "4"]).expect(0);
    until("it votes", || role(&cluster, 4).is_some_and(|role| role != "learner"));
    // Once it is a member, it restarts like any other node.
    cluster.kill(4);
    cluster.restart(4);
    cluster.await_ready();
    cluster_command(&cluster, &["remove-node", "1"]).expect(0);
    until("it is gone", || role(&cluster, 1).is_none());
    cluster.kill(1);
    // Three voters remain, so one more may die.
    cluster.await_ready();
    let leader = cluster.leader();
    cluster.kill(leader);
    let api = cluster.api(cluster.leader());
    let end = instant_in(1_000);
    for task in &tasks {
        until("it fires under the new leader", || {
            executions(&api, task).iter().any(|beat| text(beat, "scheduled_at") > end)
        });
        assert_fired_every_second(&api, task);
    }
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn a_removal_that_would_lose_the_quorum_is_refused_with_its_reason() {
    let mut cluster = Cluster::start(3);
    let dead = cluster.follower();
    cluster.kill(dead);
    let alive = cluster.follower();
    let refused = cluster_command(&cluster, &["remove-node", &alive.to_string()]).expect(1);
    assert!(refused.err.contains("quorum") || refused.err.contains("majority"), "{}", refused.err);
    cluster.any().create(&noop("still", &manual()));
    let unknown = cluster_command(&cluster, &["remove-node", "77"]).expect(1);
    assert!(unknown.err.contains("77"), "{}", unknown.err);
    cluster_command(&cluster, &["promote", "77"]).expect(1);
    // The dead node can be removed.
    cluster_command(&cluster, &["remove-node", &dead.to_string()]).expect(0);
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn a_known_node_with_a_new_disk_is_rejected_until_it_has_a_new_id() {
    let mut cluster = Cluster::start(3);
    let lost = cluster.follower();
    let task = cluster.any().create_id(&noop("kept", &manual()));
    cluster.kill(lost);
    fs::remove_dir_all(cluster.data(lost)).expect("removed");
    cluster.restart(lost);
    until("the node logs the reason", || cluster.node(lost).printed().contains("disk lost"));
    cluster.kill(lost);
    cluster_command(&cluster, &["remove-node", &lost.to_string()]).expect(0);
    let (address, peer) = cluster.join(4);
    cluster_command(&cluster, &["add-node", "4", "--api", &address, "--peer", &peer]).expect(0);
    cluster.await_caught_up(4);
    cluster_command(&cluster, &["promote", "4"]).expect(0);
    assert_eq!(cluster.api(4).get(&format!("/api/scheduled-tasks/{task}"))["name"], "kept");
}

/// Snapshots are frequent enough that the entries the absent node needs are purged long before it returns.
#[test]
#[ignore = "long"]
fn a_node_absent_for_long_returns_by_snapshot_with_its_whole_event_log() {
    let raft = "snapshot_entries = 200\nlog_entries_kept = 1000\n".into();
    let mut cluster = Cluster::start_with(3, Settings { raft, ..Settings::default() });
    let first = cluster.any().create_id(&beat());
    await_count(&cluster.any(), &first, "succeeded", 1);
    let absent = cluster.follower();
    cluster.kill(absent);
    let api = cluster.any();
    for n in 0..1_700 {
        api.create(&noop(&format!("meanwhile-{n}"), &manual()));
    }
    cluster.restart(absent);
    cluster.await_ready();
    cluster.await_caught_up(absent);
    cluster.await_ready();
    let back = cluster.api(absent);
    let events = |after: u64| items(&back.get(&format!("/api/audit/events?after={after}&limit=10")));
    let earliest = eventually("its history is restored", || events(0).into_iter().next());
    assert_eq!(earliest["seq"], 1);
    let path = format!("/api/scheduled-tasks/{first}/events?limit=1");
    assert_eq!(items(&back.get(&path))[0]["type"], "TaskCreated");
    run_cli(&back, &["audit", "verify"], None).expect(0);
    // The command compares the hash of the replayed state with that of the node's state.
    run_cli(&back, &["audit", "replay"], None).expect(0);
    assert_eq!(cluster.terminate(absent), Some(0));
    let data = cluster.data(absent);
    let arguments = ["--data", &data.display().to_string(), "--output", "json"];
    let audit = |what| escapement(&[&["audit", what], &arguments[..]].concat()).expect(0).json();
    let verified = audit("verify");
    let replayed = audit("replay");
    for purged in ["raft-log", "snapshots"] {
        fs::remove_dir_all(data.join(purged)).expect("removed");
    }
    assert_eq!((audit("verify"), audit("replay")), (verified, replayed));
}

/// A single voter produces this many entries fastest, so the absent node is a learner. Each occurrence is
/// skipped, because the previous execution of its task never ends.
#[test]
#[ignore = "long"]
fn a_node_absent_for_fifty_thousand_entries_has_its_event_log_from_the_first_record() {
    const ENTRIES: u64 = 50_000;
    let raft = "snapshot_entries = 5000\nlog_entries_kept = 1000\n".into();
    let mut cluster = Cluster::start_with(1, Settings { raft, slots: Some(1), ..Settings::default() });
    let target = Target::start();
    let (address, peer) = cluster.join(2);
    cluster_command(&cluster, &["add-node", "2", "--api", &address, "--peer", &peer]).expect(0);
    cluster.await_ready();
    cluster.kill(2);
    let api = cluster.api(1);
    let before = applied(&cluster.status(1), 1).expect("it is in its own list");
    let busy: Vec<Value> = (0..1_000)
        .map(|n| {
            let anchor = format!("2026-01-01T00:00:00.{n:03}Z");
            let trigger = json!({ "type": "interval", "every": "1s", "anchor": anchor });
            call(&format!("busy-{n}"), &trigger, &target.url("/slow/3600000"))
        })
        .collect();
    api.post("/api/scheduled-tasks/bulk", &json!(busy)).expect(200);
    within(Duration::from_secs(400), "the log has enough entries", || {
        (applied(&cluster.status(1), 1) >= Some(before + ENTRIES)).then_some(())
    });
    cluster.restart(2);
    // Catching up competes with the load and with other tests, so it can outlast the usual timeout.
    let await_ready = || {
        within(Duration::from_secs(400), "node 2 is ready", || {
            cluster.api(2).try_send("GET", "/readyz", &[], None).ok().filter(|reply| reply.status == 200)
        });
    };
    await_ready();
    cluster.await_caught_up(2);
    assert!(cluster.node(2).printed().contains("replaced by a snapshot"), "{}", cluster.node(2).printed());
    // The node is ready again once it has fetched the events that the snapshot covers.
    await_ready();
    let verified = run_cli(&cluster.api(2), &["audit", "verify", "--output", "json"], None).expect(0).json();
    let own =
        verified["tenants"].as_array().and_then(|tenants| tenants.iter().find(|one| one["tenant"] == "acme"));
    assert!(own.is_some_and(|own| own["events"].as_u64() >= Some(ENTRIES)), "{verified}");
}

#[test]
fn a_node_that_waits_to_be_added_takes_no_part() {
    let mut cluster = Cluster::start(1);
    cluster.join(2);
    let api = cluster.api(2);
    until("it lives", || api.try_send("GET", "/healthz", &[], None).is_ok_and(|reply| reply.status == 200));
    assert_eq!(api.anonymous().send("GET", "/readyz", &[], None).status, 503);
    let status = cluster.status(1);
    assert_eq!(status["nodes"].as_array().map(Vec::len), Some(1), "{status}");
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn a_three_node_cluster_forms_with_all_three_and_restarts_with_two() {
    let mut cluster = Cluster::start(3);
    // Once formed, the cluster restarts with two of the three nodes.
    for id in 1..=3 {
        cluster.kill(id);
    }
    cluster.restart(1);
    cluster.restart(3);
    cluster.await_ready();
    cluster.any().create(&noop("two of three", &manual()));
    assert_eq!(cluster.terminate(3), Some(0));
    cluster.restart(2);
    cluster.await_ready();
    assert!([1, 2].contains(&cluster.leader()));
    cluster.restart(3);
    cluster.await_ready();
    cluster.kill(1);
    eventually("the other nodes keep working", || {
        let reply = cluster.any().post("/api/scheduled-tasks/", &noop(&unique("one gone"), &manual()));
        (reply.status == 201).then_some(())
    });
    assert_eq!(cluster.running().len(), 2);
}

/// A node's API address, as reported by a running node.
fn address_of(cluster: &Cluster, id: u64) -> Value {
    let status = cluster.status(cluster.running()[0]);
    let nodes = status["nodes"].as_array().cloned().unwrap_or_default();
    nodes.iter().find(|node| node["id"] == id).map_or(Value::Null, |node| node["api"].clone())
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn nodes_that_move_are_found_again_one_by_one_and_all_at_once() {
    let mut cluster = Cluster::start(3);
    let task = cluster.any().create_id(&beat());
    let moving = cluster.follower();
    cluster.terminate(moving);
    let moved_to = cluster.relocate(moving);
    cluster.restart(moving);
    until("the other nodes know its new address", || address_of(&cluster, moving) == moved_to);
    cluster.await_caught_up(moving);
    // From now on the quorum depends on the moved node.
    let gone = cluster.follower_except(moving);
    cluster.terminate(gone);
    let before = items(&cluster.any().get("/api/executions/?status=succeeded&limit=1000")).len();
    until("tasks keep firing", || {
        items(&cluster.any().get("/api/executions/?status=succeeded&limit=1000")).len() > before + 1
    });
    cluster.terminate_all(Duration::from_secs(12));
    let places: Vec<(u64, String)> = (1..=3).map(|id| (id, cluster.relocate(id))).collect();
    (1..=3).for_each(|id| cluster.restart(id));
    cluster.await_ready();
    for (id, place) in places {
        until("every node is at its advertised address", || address_of(&cluster, id) == place);
    }
    await_count(&cluster.any(), &task, "succeeded", before + 3);
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn the_data_of_a_development_node_grow_into_a_cluster() {
    let mut development = Development::start();
    let task = development.api().create_id(&noop("kept", &manual()));
    let token = development.api().token.clone().expect("a token");
    development.node.terminate(Duration::from_secs(12));
    let place = development.scratch_dir();
    let mut text = "[cluster]\nname = \"dev\"\n[security]\njwt_key_file = \"data/jwt.key\"\n".to_owned();
    let mut addresses = Vec::new();
    for (id, data) in [(1, "data"), (2, "second")] {
        let [api, peer] = [free_port(), free_port()].map(|port| SocketAddr::from(([127, 0, 0, 1], port)));
        text += &format!("[[node]]\nid = {id}\napi = \"{api}\"\npeer = \"{peer}\"\ndata = \"{data}\"\n");
        addresses.push((api, peer.to_string()));
    }
    let file = place.join("cluster.toml");
    fs::write(&file, text).expect("written");
    let start = |id: &str, options: &[&str], api| {
        let file = file.display().to_string();
        let arguments = [&["server", "--config", &file, "--node", id], options].concat();
        Node::start(command(&arguments), api, &place.join(format!("server-{id}.log")))
    };
    let mut first = start("1", &[], addresses[0].0);
    first.await_ready();
    let second = start("2", &["--join"], addresses[1].0);
    let api = addresses[1].0.to_string();
    let peer = &addresses[1].1;
    run_cli(&first.api(&token), &["cluster", "add-node", "2", "--api", &api, "--peer", peer], None).expect(0);
    run_cli(&first.api(&token), &["cluster", "promote", "2"], None).expect(0);
    assert_eq!(second.api(&token).get(&format!("/api/scheduled-tasks/{task}"))["name"], "kept");
}

#[test]
fn without_tls_a_node_neither_calls_nor_listens_beyond_loopback() {
    let mut cluster = Cluster::start(1);
    let api = cluster.any();
    let (address, peer) = cluster.join(2);
    // It is not loopback, and would still lead to node 2.
    let wildcard = peer.replace("127.0.0.1", "0.0.0.0");
    let refused = run_cli(&api, &["cluster", "add-node", "2", "--api", &address, "--peer", &wildcard], None);
    assert!(refused.expect(1).err.contains("`insecure = true`"));

    let file = cluster.configuration().display().to_string();
    for arguments in [&["server", "--config", &file, "--node", "2"][..], &["config", "check", &file]] {
        let output =
            command(arguments).env("ESCAPEMENT__NODE__2__LISTEN_PEER", &wildcard).output().expect("started");
        assert_eq!(output.status.code(), Some(1));
        assert!(String::from_utf8_lossy(&output.stderr).contains("`insecure = true`"), "{output:?}");
    }
}

#[test]
fn a_node_is_added_under_a_context_that_lacks_the_leader() {
    let mut cluster = Cluster::start(2);
    let api = cluster.api(cluster.follower());
    let contexts = tempfile::NamedTempFile::new().expect("a file");
    let stored = json!({ "contexts": { "own": { "addresses": [api.address.to_string()] } } });
    fs::write(&contexts, stored.to_string()).expect("written");

    let (address, peer) = cluster.join(3);
    let mut add =
        command(&["--context", "own", "cluster", "add-node", "3", "--api", &address, "--peer", &peer]);
    add.args(["--token", api.token.as_deref().expect("a token")])
        .env("ESCAPEMENT_CLI_CONFIG", contexts.path());
    run_to_completion(add, None).expect(0);
}
