//! Disks that fill up, fail or lose power: the node exits with an error, and every acknowledged write
//! survives.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::time::Duration;

use serde_json::{Value, json};

use crate::harness::agent::output_lines;
use crate::harness::api::{Api, items, text};
use crate::harness::cluster::Cluster;
use crate::harness::definitions::{
    await_status, every_second, execution, manual, noop, repeatable_script, run, script, unique, with,
};
use crate::harness::development::Development;
use crate::harness::disk::{Disk, Mode};
use crate::harness::program::{escapement, run_cli};
use crate::harness::wait::{WAIT_TIMEOUT, now_ms, until, within};

/// The file size limit. It is below the size of a file of the Raft log, which therefore soon reaches it.
const FILE_BYTES: u64 = 3 << 20;

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn a_node_whose_disk_is_full_stops_and_forgets_nothing_that_it_acknowledged() {
    let mut development = Development::start();
    let api = development.api();
    assert_eq!(development.node.terminate(Duration::from_secs(10)), Some(0));
    development.restart_with_file_size_limit(FILE_BYTES);
    let large = json!({ "description": "x".repeat(4_000) });
    let mut acknowledged = BTreeSet::new();
    let deadline = now_ms() + 60_000;
    let mut refused = 0;
    for round in 0.. {
        assert!(now_ms() < deadline, "the disk is never full: {} tasks", acknowledged.len());
        let tasks: Vec<Value> =
            (0..100).map(|n| with(noop(&format!("r{round}-{n}"), &manual()), large.clone())).collect();
        let body = json!(tasks).to_string();
        match api.try_send("POST", "/api/scheduled-tasks/bulk?atomic=true", &[], Some(&body)) {
            Ok(reply) if reply.status == 200 => {
                acknowledged.extend(items(&reply.json()).iter().map(find_id));
            }
            Ok(reply) => {
                assert!(reply.status >= 500, "{reply:?}");
                refused += 1;
            }
            Err(_) => break,
        }
        if refused > 20 {
            break;
        }
    }
    assert!(acknowledged.len() > 100, "some were acknowledged before");
    // The node has exited, or at least is not ready.
    let alive = api.anonymous().try_send("GET", "/readyz", &[], None).is_ok_and(|reply| reply.status == 200);
    assert!(!alive, "{}", development.node.printed());
    let printed = development.node.printed().to_lowercase();
    assert!(
        printed.contains("too large") || printed.contains("storage") || printed.contains("disk"),
        "{printed}"
    );
    development.node.kill();
    development.restart();
    assert_all_present(&api, &acknowledged);
}

/// Asserts that every acknowledged task exists.
#[track_caller]
fn assert_all_present(api: &Api, acknowledged: &BTreeSet<String>) {
    let mut found = BTreeSet::new();
    let mut cursor = String::new();
    loop {
        let page = api.get(&format!("/api/scheduled-tasks/?limit=200{cursor}"));
        found.extend(items(&page).iter().map(|task| text(task, "id")));
        let Some(next) = page["next_cursor"].as_str() else { break };
        cursor = format!("&cursor={next}");
    }
    let lost: Vec<&String> = acknowledged.difference(&found).collect();
    assert!(lost.is_empty(), "{} of {} are lost: {lost:?}", lost.len(), acknowledged.len());
}

#[test]
fn a_node_low_on_disk_space_warns_and_rejects_new_tasks_until_space_is_freed() {
    let mut development = Development::start();
    let api = development.api();
    let id = api.create_id(&noop("early", &every_second()));
    assert_eq!(development.node.terminate(Duration::from_secs(10)), Some(0));
    // No disk has this much free space.
    let reserve = (1_u64 << 50).to_string();
    development.restart_as(|mut command| {
        command.env("ESCAPEMENT__STORAGE__RESERVE_BYTES", reserve);
        command
    });
    let late = noop("late", &manual());
    let refused = api.post("/api/scheduled-tasks/", &late).expect(507);
    assert_eq!(refused["code"], "no_room");
    let status = api.get("/api/cluster/status");
    let warnings = status["warnings"].to_string();
    assert!(warnings.contains("the disk of node 1 is full"), "{warnings}");
    let disk = &status["nodes"][0]["disk"];
    assert!(disk["free"].as_u64() > Some(0) && disk["raft_log"].as_u64() > Some(0), "{disk}");
    let metrics = api.send("GET", "/metrics", &[], None).body;
    assert!(metrics.contains("escapement_disk_used_bytes{kind=\"read_models\"}"), "{metrics}");
    api.send("POST", &format!("/api/scheduled-tasks/{id}/pause"), &[], None).expect(200);

    assert_eq!(development.node.terminate(Duration::from_secs(10)), Some(0));
    development.restart();
    api.create_id(&late);
}

/// Corrupts the start of sled's page table, so that the database no longer opens.
fn corrupt_page_table(store: &Path) {
    let entries = fs::read_dir(store).expect("a directory").map(|entry| entry.expect("an entry"));
    let tables = entries.filter(|entry| entry.file_name().to_string_lossy().starts_with("snap."));
    let corrupted = tables.map(|table| {
        let file = File::options().write(true).open(table.path()).expect("the file exists");
        file.write_all_at(&[0x5a; 16], 0).expect("written");
    });
    assert!(corrupted.count() > 0, "a storage that was opened twice has one");
}

/// Inserts a row with a bad checksum among the executions. The database still opens.
fn corrupt_rows(store: &Path) {
    let database = sled::Config::new().path(store).segment_size(256 << 10).open().expect("it opens");
    let rows = database.open_tree("executions").expect("the tree opens");
    rows.insert([0, 0, 0, 0, 0, 0, 0, 1, 0xff], b"\x01not what was written").expect("written");
    database.flush().expect("flushed");
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn damaged_read_models_are_quarantined_and_rebuilt_automatically() {
    let mut development = Development::start();
    let api = development.api();
    let id = api.create_id(&with(noop("early", &manual()), json!({ "overlap": "allow" })));
    let mut execution_ids: Vec<String> = (0..50).map(|_| run(&api, &id)).collect();
    execution_ids.sort();
    until("all have ended", || api.get("/api/executions/status")["counts"]["succeeded"] == 50);
    let store = development.data().join("store");
    let stop = |development: &mut Development| {
        assert_eq!(development.node.terminate(Duration::from_secs(10)), Some(0));
    };
    for (round, corrupt) in [(1, corrupt_page_table as fn(&Path)), (2, corrupt_rows)] {
        stop(&mut development);
        development.restart();
        stop(&mut development);
        corrupt(&store);
        if round == 2 {
            // The store was just quarantined, and a second quarantine so soon would need an operator.
            fs::remove_dir_all(development.data().join("quarantine/store.1")).expect("removed");
        }
        development.restart();
        until("all data is restored", || {
            let Ok(reply) = api.try_send("GET", "/api/executions/?limit=100", &[], None) else {
                return false;
            };
            let mut found: Vec<String> = if reply.status == 200 {
                items(&reply.json()).iter().map(|one| text(one, "id")).collect()
            } else {
                vec![]
            };
            found.sort();
            found == execution_ids
        });
        let printed = development.node.printed();
        assert_eq!(printed.matches("the read models are damaged").count(), round, "{printed}");
        assert!(development.data().join("quarantine/store.1/db").exists());
    }
    // The node restored the original umask before it restarted itself.
    let shell = run(&api, &api.create_id(&script("mask", &manual(), "umask")));
    await_status(&api, &shell, "succeeded");
    let lines = items(&api.get(&format!("/api/executions/{shell}/logs")));
    assert!(!lines.iter().any(|line| line["text"] == "0077"), "{lines:?}");
}

/// Creates a task, and records it if it is acknowledged. Returns whether there was any response.
fn create(api: &Api, name: &str, acknowledged: &mut BTreeSet<String>) -> bool {
    let task = noop(&unique(name), &manual()).to_string();
    let Ok(reply) = api.try_send("POST", "/api/scheduled-tasks/", &[], Some(&task)) else { return false };
    match reply.status {
        201 => drop(acknowledged.insert(text(&reply.json(), "id"))),
        status => assert!(status >= 500, "{reply:?}"),
    }
    true
}

/// Makes syncs fail under one of a node's directories. Asserts that the node exits with `words` after one
/// failed sync, and has lost no acknowledged write.
#[track_caller]
fn check_failed_sync(directory: &str, message: &str) -> BTreeSet<String> {
    let mut development = Development::start();
    let api = development.api();
    assert_eq!(development.node.terminate(Duration::from_secs(10)), Some(0));
    let disk = Disk::new(&development.data().join(directory), Mode::SyncsFail);
    development.restart_on(&disk);
    let mut acknowledged = BTreeSet::new();
    let mut after = BTreeSet::new();
    (0..20).for_each(|n| assert!(create(&api, &format!("before-{n}"), &mut acknowledged)));
    disk.fail();
    // Of the requests sent before the node exits, only the acknowledged ones must survive.
    for n in 0.. {
        if !create(&api, &format!("after-{n}"), &mut after) {
            break;
        }
    }
    assert_eq!(development.node.await_exit(Duration::from_secs(10)), Some(1));
    assert!(development.node.printed().contains(message), "{message}: {}", development.node.printed());
    // sled may sync again when it is closed. Our syncer's own test checks that it tries only once.
    let tries = disk.failures();
    assert!(tries == 1 || (directory == "store" && tries > 1), "a failed sync is not tried again: {tries}");
    development.restart();
    acknowledged.extend(after.iter().cloned());
    assert_all_present(&api, &acknowledged);
    after
}

#[test]
fn a_failed_sync_of_the_log_ends_the_node_and_nothing_is_acknowledged_on_it() {
    let after = check_failed_sync("raft-log", "log storage failed: a sync failed");
    assert!(after.is_empty(), "{} were acknowledged without a sync", after.len());
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn a_failed_sync_of_the_read_models_ends_the_node() {
    check_failed_sync("store", "the storage of the read models failed");
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn a_failed_sync_of_the_event_log_ends_the_node() {
    check_failed_sync("events", "cannot access a file of the event log or of captured output: sync failed");
}

/// At shutdown the node hands back its running attempts, which can no longer be written.
#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn a_node_that_stops_does_not_wait_for_a_disk_that_failed_meanwhile() {
    let mut development = Development::start();
    assert_eq!(development.node.terminate(Duration::from_secs(10)), Some(0));
    let disk = Disk::new(&development.data().join("raft-log"), Mode::SyncsFail);
    development.restart_on(&disk);
    let api = development.api();
    let id = run(&api, &api.create_id(&repeatable_script("long", &manual(), "sleep 300")));
    await_status(&api, &id, "running");
    disk.fail();
    let code = development.node.terminate(Duration::from_secs(10));
    assert!(code.is_some(), "{}", development.node.printed());
    development.restart();
    until("interrupted attempts are retried", || execution(&api, &id)["attempt"] == 2);
}

/// Three nodes, whose leader has its Raft log on a fault-injecting disk.
fn cluster_with_leader_on_faulty_disk(mode: Mode) -> (Cluster, u64, Disk) {
    let mut cluster = Cluster::start(3);
    let victim = cluster.leader();
    assert_eq!(cluster.terminate(victim), Some(0));
    let disk = Disk::new(&cluster.data(victim).join("raft-log"), mode);
    cluster.restart_on(victim, &disk);
    cluster.await_ready();
    cluster.await_caught_up(victim);
    let lead = ["cluster", "transfer-leadership", &victim.to_string()];
    run_cli(&cluster.api(victim), &lead, None).expect(0);
    (cluster, victim, disk)
}

/// The other nodes have every write that the leader acknowledged, and continue.
#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn a_leader_whose_log_cannot_be_synced_is_replaced_and_nothing_is_lost() {
    let (mut cluster, victim, disk) = cluster_with_leader_on_faulty_disk(Mode::SyncsFail);
    let api = cluster.api(victim);
    let mut acknowledged = BTreeSet::new();
    (0..20).for_each(|n| assert!(create(&api, &format!("before-{n}"), &mut acknowledged)));
    disk.fail();
    // A write that a majority of other nodes synced may still be acknowledged.
    (0..).take_while(|n| create(&api, &format!("meanwhile-{n}"), &mut acknowledged)).for_each(drop);
    assert_eq!(cluster.await_exit(victim), Some(1));
    assert_eq!(disk.failures(), 1, "a failed sync is not tried again");
    let other = cluster.any();
    within(WAIT_TIMEOUT, "the other nodes keep working", || {
        let before = acknowledged.len();
        create(&other, "after", &mut acknowledged);
        (acknowledged.len() > before).then_some(())
    });
    assert_all_present(&other, &acknowledged);
    cluster.restart(victim);
    cluster.await_ready();
    assert_all_present(&cluster.api(victim), &acknowledged);
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn a_leader_whose_disk_hangs_hands_over() {
    let (cluster, victim, disk) = cluster_with_leader_on_faulty_disk(Mode::SyncsHang);
    let others: Vec<u64> = (1..=3).filter(|node| *node != victim).collect();
    let api = cluster.api(others[0]);
    let mut acknowledged = BTreeSet::new();
    assert!(create(&api, "before", &mut acknowledged));
    disk.fail();
    within(WAIT_TIMEOUT, "the other nodes keep working", || {
        create(&api, "meanwhile", &mut acknowledged).then_some(())
    });
    disk.repair();
    cluster.await_caught_up(victim);
    assert_all_present(&cluster.api(victim), &acknowledged);
}

/// Cuts the power repeatedly while clients write. The event log must verify at the end.
#[track_caller]
fn check_power_cuts(mode: Mode) {
    let mut development = Development::start();
    let api = development.api();
    let tick = with(noop("tick", &every_second()), json!({ "overlap": "allow" }));
    let mut acknowledged = BTreeSet::from([api.create_id(&tick)]);
    let mut undone = 0;
    for round in 0..5 {
        assert_eq!(development.node.terminate(Duration::from_secs(10)), Some(0));
        // Alternate between all data and only the read models, which would otherwise rarely be caught between
        // a write and its sync.
        let under = if round % 2 == 0 { development.data() } else { development.data().join("store") };
        let disk = Disk::new(&under, mode);
        development.restart_on(&disk);
        // The read models sync about once a second: some rounds end before that and some after.
        let until = now_ms() + 400 * (round + 1);
        let clients: Vec<_> = (0..4)
            .map(|client| {
                let api = api.clone();
                std::thread::spawn(move || {
                    let mut acknowledged = BTreeSet::new();
                    let more = |n: &u64| create(&api, &format!("r{round}-{client}-{n}"), &mut acknowledged);
                    (0..).take_while(more).for_each(drop);
                    acknowledged
                })
            })
            .collect();
        within(WAIT_TIMEOUT, "the round has lasted long enough", || (now_ms() > until).then_some(()));
        disk.fail();
        clients.into_iter().for_each(|client| acknowledged.extend(client.join().expect("it ended")));
        development.node.await_killed(Duration::from_secs(10));
        undone += disk.failures();
        development.restart();
        assert_all_present(&api, &acknowledged);
    }
    assert!(undone > 0, "no write was ever lost");
    assert_eq!(development.node.terminate(Duration::from_secs(10)), Some(0));
    let data = development.data().display().to_string();
    escapement(&["audit", "verify", "--data", &data]).expect(0);
    escapement(&["audit", "replay", "--data", &data]).expect(0);
}

#[test]
#[ignore = "long"]
fn acknowledged_writes_survive_power_cuts() {
    check_power_cuts(Mode::PowerCut);
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn acknowledged_writes_survive_power_cuts_with_torn_writes() {
    check_power_cuts(Mode::TornPowerCut);
}

/// The task id in an item of a bulk response, in either of its shapes.
fn find_id(item: &Value) -> String {
    let id = ["/id", "/task/id"].iter().find_map(|pointer| item.pointer(pointer)?.as_str());
    id.unwrap_or_else(|| panic!("an identifier in {item}")).to_owned()
}

#[test]
fn a_node_that_is_killed_just_after_a_success_has_all_of_its_output() {
    let mut cluster = Cluster::start(1);
    let api = cluster.any();
    let task = api.create_id(&script("talk", &manual(), "echo first; echo last"));
    let ended = api.post(&format!("/api/scheduled-tasks/{task}/run?wait=30s"), &json!({})).json();
    cluster.kill(1);
    assert_eq!(ended["status"], "succeeded");

    cluster.restart(1);
    cluster.await_ready();
    let api = cluster.any();
    until("all output is there", || {
        output_lines(&api, &text(&ended, "id")).is_some_and(|it| it == ["first", "last"])
    });
}
