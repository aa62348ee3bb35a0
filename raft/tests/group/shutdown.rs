//! Stopping a node.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use escapement_raft::{Address, DataDirectory, Group, Local, MemoryDisk, MemoryNetwork, Options};

use crate::cluster::{CLUSTER, eventually, options};
use crate::ledger::Ledger;
use crate::simulated::DropInbound;

#[tokio::test]
async fn a_leader_closes_its_storage_without_waiting_for_a_silent_peer() {
    let silent = Arc::new(DropInbound::default());
    let network = MemoryNetwork::with_faults(silent.clone());
    let options = Options { append_timeout: Duration::from_secs(600), ..options() };
    let address = |id: u64| Address { api: format!("api-{id}"), peer: format!("node-{id}") };

    let path = tempfile::tempdir().unwrap();
    let directory = DataDirectory::open(path.path(), CLUSTER, 1).unwrap();
    let member = address(1).with_disk(directory.local().disk);
    let transport = Arc::new(network.connect(directory.local(), "node-1"));
    let leader = Group::start(options.clone(), directory, Ledger::new(), transport).await.unwrap();
    leader.initialize([(1, member)].into()).await.unwrap();

    let local = Local { cluster: CLUSTER.to_owned(), node: 2, disk: 2 };
    let transport = Arc::new(network.connect(local, "node-2"));
    let ledger = Ledger::new();
    let _learner = Group::start(options, MemoryDisk::new(), ledger.clone(), transport).await.unwrap();
    leader.add_learner(2, address(2)).await.unwrap();
    leader.propose("received".into()).await.unwrap();
    eventually("the learner has caught up", || ledger.contains("received")).await;

    silent.0.store(2, Ordering::Relaxed);
    leader.propose("in flight".into()).await.unwrap();
    // The network reports a silent connection as broken after five seconds.
    tokio::time::timeout(Duration::from_secs(3), leader.shutdown()).await.expect("it does not wait");
    DataDirectory::open(path.path(), CLUSTER, 1).expect("the directory is no longer locked");
}
