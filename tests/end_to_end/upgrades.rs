//! Rolling upgrades: the cluster writes nothing that the older release cannot read until the last node is
//! upgraded.
//!
//! A node with a pinned storage format stands in for the previous release: it advertises the same format.

use std::collections::BTreeSet;
use std::process::Command;
use std::sync::{Arc, Mutex};

use escapement_base::codec::{LAST_RELEASED, VERSION};
use serde_json::{Value, json};

use crate::failover::assert_fires_every_second;
use crate::harness::api::{Api, items};
use crate::harness::cluster::{Cluster, Hosts, Settings};
use crate::harness::definitions::{await_count, every_second, noop, with};
use crate::harness::wait::until;

/// Nodes that are not upgraded yet.
#[derive(Debug)]
struct OldReleaseNodes(Mutex<BTreeSet<u64>>);

impl Hosts for OldReleaseNodes {
    fn wrap_command(&self, node: u64, mut command: Command) -> Command {
        if self.0.lock().expect("the lock is not poisoned").contains(&node) {
            command.env("ESCAPEMENT__STORAGE__FORMAT", LAST_RELEASED.to_string());
        }
        command
    }
}

/// The format versions that the cluster has adopted, in order.
#[track_caller]
fn adopted(api: &Api) -> Vec<Value> {
    let events = items(&api.get("/api/audit/events?tenant=%24cluster&limit=1000"));
    events
        .into_iter()
        .filter(|event| event["type"] == "FormatAdopted")
        .map(|mut event| event["data"]["version"].take())
        .collect()
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn a_rolling_upgrade_misses_no_occurrence_and_adopts_the_new_format_only_at_the_end() {
    let before = Arc::new(OldReleaseNodes(Mutex::new(BTreeSet::from([1, 2, 3]))));
    let hosts: Option<Arc<dyn Hosts>> = Some(before.clone());
    let mut cluster = Cluster::start_with(3, Settings { hosts, ..Settings::default() });
    let beat = with(noop("beat", &every_second()), json!({ "overlap": "allow" }));
    let task = cluster.any().create_id(&beat);
    await_count(&cluster.any(), &task, "succeeded", 2);
    for id in 1..=3 {
        assert_eq!(adopted(&cluster.any()), [json!(LAST_RELEASED)], "node {id} runs the previous release");
        assert_eq!(cluster.terminate(id), Some(0));
        before.0.lock().expect("the lock is not poisoned").remove(&id);
        cluster.restart(id);
        cluster.await_ready();
        cluster.await_caught_up(id);
        cluster.make_leader(id);
        cluster.any().create(&noop(&format!("made meanwhile {id}"), &every_second()));
    }
    until("every member reads the new format", || {
        adopted(&cluster.any()) == [json!(LAST_RELEASED), json!(VERSION)]
    });
    assert_fires_every_second(&cluster.any(), &task);
}
