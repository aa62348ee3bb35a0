//! Time zone data updates: tasks are replanned through the Raft log, and nodes with different data still
//! agree.

use std::process::Command;
use std::sync::Arc;

use serde_json::{Value, json};

use crate::harness::api::{Api, items};
use crate::harness::cluster::{Cluster, Hosts, Settings};
use crate::harness::definitions::{await_count, every_second, noop, unique, with};
use crate::harness::development::Development;
use crate::harness::program::{escapement, run_cli};
use crate::harness::wait::until;
use crate::harness::zone_data::{NEWER_VERSION, NewerZoneData};

/// When 02:30 on 29 March 2037 fires in Berlin. That time is in a DST gap in the bundled data, but exists in
/// the newer data.
const BY_PROGRAM: &str = "2037-03-29T01:00:00.000Z";
const BY_NEWER: &str = "2037-03-29T01:30:00.000Z";

/// Creates a task in this time zone that is first due in that night.
#[track_caller]
fn nightly(api: &Api, timezone: &str) -> String {
    let trigger = json!({ "type": "cron", "expression": "30 2 * * *", "timezone": timezone });
    api.create_id(&with(noop(&unique("nightly"), &trigger), json!({ "start_at": "2037-03-28T12:00:00Z" })))
}

#[track_caller]
fn next_fire(api: &Api, task: &str) -> String {
    let read = api.get(&format!("/api/scheduled-tasks/{task}"));
    read["next_fire_at"].as_str().expect("an instant").to_owned()
}

/// A task's `TaskReplanned` events.
#[track_caller]
fn replanned(api: &Api, task: &str) -> Vec<Value> {
    let events = items(&api.get(&format!("/api/scheduled-tasks/{task}/events")));
    events.into_iter().filter(|event| event["type"] == "TaskReplanned").collect()
}

#[test]
fn newer_zone_data_replans_every_affected_task_through_the_log() {
    let newer = NewerZoneData::make();
    let mut development = Development::start();
    let api = development.api();
    assert_ne!(api.get("/api/cluster/status")["zone_data"], NEWER_VERSION);
    let [affected, unaffected] = ["Europe/Berlin", "UTC"].map(|timezone| nightly(&api, timezone));
    assert_eq!(next_fire(&api, &affected), BY_PROGRAM);
    development.node.kill();
    development.restart_as(|command| newer.configure(command));
    let api = development.api();
    until("it is replanned", || next_fire(&api, &affected) == BY_NEWER);
    let events = replanned(&api, &affected);
    assert_eq!((events.len(), &events[0]["data"]["next_fire_at"]), (1, &json!(BY_NEWER)), "{events:?}");
    assert!(replanned(&api, &unaffected).is_empty(), "its zone did not change");
    until("the newer data is adopted", || {
        let is_adoption =
            |it: &Value| it["type"] == "ZoneDataAdopted" && it["data"]["version"] == NEWER_VERSION;
        api.all("/api/audit/events?tenant=$cluster&limit=1000").iter().any(is_adoption)
    });
    // Back on the older zone data, the plan from the newer data is kept.
    development.node.kill();
    development.restart();
    let api = development.api();
    let beat = api.create_id(&noop("beat", &every_second()));
    await_count(&api, &beat, "succeeded", 1);
    assert_eq!(next_fire(&api, &affected), BY_NEWER);
    // A task planned with the older data in the meantime is replanned later.
    let meanwhile = nightly(&api, "Europe/Berlin");
    assert_eq!(next_fire(&api, &meanwhile), BY_PROGRAM);
    development.node.kill();
    development.restart_as(|command| newer.configure(command));
    let api = development.api();
    until("it is replanned", || next_fire(&api, &meanwhile) == BY_NEWER);
    assert_eq!(replanned(&api, &affected).len(), 1, "nothing of it changed");
}

/// The third node of three has newer zone data.
#[derive(Debug)]
struct ThirdIsNewer(NewerZoneData);

impl Hosts for ThirdIsNewer {
    fn wrap_command(&self, node: u64, command: Command) -> Command {
        if node == 3 { self.0.configure(command) } else { command }
    }
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn a_cluster_whose_nodes_differ_in_zone_data_warns_and_agrees() {
    let hosts: Option<Arc<dyn Hosts>> = Some(Arc::new(ThirdIsNewer(NewerZoneData::make())));
    let cluster = Cluster::start_with(3, Settings { hosts, ..Settings::default() });
    let api = cluster.any();
    let status = api.get("/api/cluster/status");
    assert_eq!(status["nodes"][2]["zone_data"], NEWER_VERSION, "{status}");
    assert_ne!(status["nodes"][0]["zone_data"], NEWER_VERSION, "{status}");
    let sources = [0, 2].map(|node| status["nodes"][node]["zone_data_source"].as_str().expect("a source"));
    assert!(sources[0] != sources[1] && sources[1].starts_with('/'), "{status}");
    let warnings = status["warnings"].to_string();
    assert!(warnings.contains("zone data") && warnings.contains(NEWER_VERSION), "{status}");
    let shown = run_cli(&api, &["cluster", "status"], None).expect(0).out;
    assert!(shown.contains("zone data") && shown.contains(NEWER_VERSION), "{shown}");
    for (leader, expected) in [(1, BY_PROGRAM), (3, BY_NEWER)] {
        cluster.make_leader(leader);
        let task = nightly(&api, "Europe/Berlin");
        for id in 1..=3 {
            until("every node has the leader's plan", || next_fire(&cluster.api(id), &task) == expected);
        }
    }
}

/// Two zones whose rules changed permanently after the time zone crate was released.
#[test]
fn the_bundled_zone_data_includes_recent_changes() {
    for (zone, first) in
        [("America/Vancouver", "2026-12-18T16:00:00.000Z"), ("Africa/Casablanca", "2026-12-18T09:00:00.000Z")]
    {
        let arguments = ["schedule", "preview", "--cron", "0 9 * * *", "--timezone", zone];
        let preview = [&arguments[..], &["--from", "2026-12-18T00:00:00Z", "--output", "json"]].concat();
        let shown: Value = serde_json::from_str(&escapement(&preview).expect(0).out).expect("JSON");
        assert_eq!(shown["fires"][0], first, "{zone}: {shown}");
    }
}
