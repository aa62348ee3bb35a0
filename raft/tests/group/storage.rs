//! Snapshots and purging, on real directories.

use std::path::PathBuf;

use escapement_raft::Options;

use crate::cluster::{Cluster, eventually, options};

fn small() -> Options {
    Options { snapshot_entries: 50, log_entries_kept: 10, log_file_bytes: 16 * 1_024, ..options() }
}

fn snapshots(path: PathBuf) -> Vec<PathBuf> {
    let mut found: Vec<PathBuf> =
        std::fs::read_dir(path.join("snapshots")).unwrap().map(|entry| entry.unwrap().path()).collect();
    found.sort();
    found
}

/// The entries that a late follower needs were purged, so it gets a snapshot and the later entries.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_far_behind_gets_a_snapshot() {
    let mut cluster = Cluster::form(3, small()).await;
    cluster.propose("first").await;
    let leader = cluster.leader().await.id;
    let late = cluster.nodes.keys().copied().find(|id| *id != leader).unwrap();
    cluster.stop(late).await;
    // A command larger than a chunk's remainder, so that the snapshot takes several.
    for i in 0..200 {
        cluster.propose(&format!("{i}-{}", "x".repeat(20_000))).await;
    }
    cluster.leader().await.group.trigger_snapshot().await.unwrap();
    let group = &cluster.leader().await.group;
    eventually("the log is purged", || group.status().purged.is_some_and(|purged| purged > 50)).await;
    let node = cluster.restart(late).await;
    eventually("the late node holds everything", || node.ledger.len() == 201).await;
    assert!(node.ledger.restored() >= 1);
    cluster.propose("last").await;
    cluster.agree(202).await;
    cluster.stop_all().await;
}

/// Snapshots are taken by themselves, two are kept, and a restart begins at the newest.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restart_begins_at_the_newest_snapshot() {
    let mut cluster = Cluster::form(1, small()).await;
    for i in 0..300 {
        cluster.propose(&i.to_string()).await;
    }
    let group = cluster.nodes[&1].group.clone();
    eventually("a snapshot by itself", || group.status().snapshot.is_some_and(|index| index > 100)).await;
    eventually("the log is purged", || group.status().purged.is_some_and(|purged| purged > 50)).await;
    // While the newest is written there are three.
    eventually("two are kept", || snapshots(cluster.path(1)).len() == 2).await;
    drop(group);
    cluster.stop(1).await;
    let node = cluster.restart(1).await;
    assert_eq!(node.ledger.restored(), 1);
    eventually("everything is there", || node.ledger.len() == 300).await;
    assert!(node.ledger.entries() < 250);
    cluster.stop_all().await;
}

/// No entry is purged before the data derived from it is on disk.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_snapshot_waits_until_derived_data_is_synced() {
    let cluster = Cluster::form(1, small()).await;
    let node = &cluster.nodes[&1];
    node.ledger.hold_sync(10);
    for i in 0..200 {
        cluster.propose(&i.to_string()).await;
    }
    assert_eq!(node.group.status().snapshot, None);
    assert_eq!(node.group.status().purged, None);
    node.ledger.hold_sync(u64::MAX);
    node.group.trigger_snapshot().await.unwrap();
    eventually("the log is purged", || node.group.status().purged.is_some_and(|purged| purged > 50)).await;
    cluster.stop_all().await;
}

/// With a state of 400 KB, a snapshot waits for more than 150 small entries, also after a restart.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_amortized_snapshot_waits_until_the_log_has_grown_by_half_its_size() {
    let mut cluster = Cluster::form(1, Options { snapshot_amortized: true, ..small() }).await;
    for i in 0..4 {
        cluster.propose(&i.to_string().repeat(100_000)).await;
    }
    let first = cluster.nodes[&1].group.trigger_snapshot().await.unwrap();
    for round in 0..2 {
        for i in 0..60 {
            cluster.propose(&format!("{round}-{i}")).await;
        }
        // The absence of a snapshot shows only after a probe.
        tokio::time::sleep(small().probe * 2).await;
        assert_eq!(cluster.nodes[&1].group.status().snapshot, Some(first));
        cluster.stop(1).await;
        cluster.restart(1).await;
    }
    for i in 0..80 {
        cluster.propose(&i.to_string()).await;
    }
    let group = &cluster.nodes[&1].group;
    eventually("the log is purged", || group.status().purged > Some(first + 150)).await;
    cluster.stop_all().await;
}
