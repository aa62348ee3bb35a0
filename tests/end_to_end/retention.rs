//! Event retention: old events are archived, or pruned and replaced by a compaction snapshot.

use std::cell::Cell;
use std::fs;
use std::path::Path;

use serde_json::{Value, json};

use crate::encryption::PLANTED;
use crate::harness::api::{Api, items, text};
use crate::harness::cluster::{Cluster, Settings};
use crate::harness::definitions::{
    await_count, await_status, event_log, every_second, executions, manual, noop, replace, run, with,
};
use crate::harness::development::Development;
use crate::harness::program::{escapement, run_cli};
use crate::harness::wait::{eventually, until};

/// Event files of 512 KiB, which a [`LargeTask`] fills.
pub(crate) const SMALL_EVENT_FILES: (&str, &str) = ("ESCAPEMENT__STORAGE__EVENT_FILE_BYTES", "524288");
/// Settings that expire executions and events after one second.
pub(crate) const SHORT_RETENTION: [(&str, &str); 3] = [
    ("ESCAPEMENT__EXECUTION__KEEP_EXECUTIONS", "1s"),
    ("ESCAPEMENT__STORAGE__KEEP_EVENTS", "1s"),
    SMALL_EVENT_FILES,
];
/// The size of a large task's nearly incompressible payload.
const PAYLOAD_BYTES: usize = 25_000;
/// Enough changes of a large task to fill a small event file.
const CHANGES_PER_FILE: u32 = 26;
/// Enough of them to fill a block, with which the next file begins.
const CHANGES_PER_BLOCK: u32 = 4;

/// Nearly 200 kB of pseudo-random printable characters, different for each seed.
pub(crate) fn noise(seed: u32) -> String {
    noise_up_to(200_000, seed)
}

fn noise_up_to(bytes: usize, seed: u32) -> String {
    let mut state = u64::from(seed) + 1;
    let mut next = || {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        char::from(b'!' + u8::try_from((state >> 33) % 90).expect("a small number"))
    };
    (0..bytes).map(|_| next()).filter(|char| !matches!(char, '"' | '\\')).collect()
}

/// A task whose events fill segments.
pub(crate) struct LargeTask {
    id: String,
    changes: Cell<u32>,
}

impl LargeTask {
    pub(crate) fn create(api: &Api) -> Self {
        Self::create_on(std::slice::from_ref(api))
    }

    /// Finishes one small event file on each of these nodes, and begins the next: the newest one is never pruned.
    pub(crate) fn create_on(nodes: &[Api]) -> Self {
        let large = Self { id: nodes[0].create_id(&definition("")), changes: Cell::new(0) };
        for changes in [CHANGES_PER_FILE, CHANGES_PER_BLOCK] {
            (0..changes).for_each(|_| large.change(&nodes[0]));
            // A file ends only between two writes, and this request waits for one.
            for node in nodes {
                node.get("/api/audit/chains");
            }
        }
        large
    }

    pub(crate) fn change(&self, api: &Api) {
        self.changes.set(self.changes.get() + 1);
        replace(api, &self.id, &definition(&noise_up_to(PAYLOAD_BYTES, self.changes.get())));
    }
}

/// Writes events of the tenant `acme` until its first ones are pruned.
pub(crate) fn prune_events(api: &Api) {
    LargeTask::create(api);
    until("events are pruned", || {
        let chains = items(&api.get("/api/audit/chains"));
        chains.iter().any(|chain| chain["tenant"] == "acme" && chain["let_go_seq"].as_u64() > Some(0))
    });
}

fn definition(noise: &str) -> Value {
    let action = json!({ "type": "queue", "queue": "q", "payload": { "noise": noise } });
    with(noop("large", &manual()), json!({ "action": action, "description": PLANTED }))
}

/// The number of finished event segments in a data directory.
pub(crate) fn finished_segments(place: &Path) -> usize {
    let entries = fs::read_dir(place.join("events")).into_iter().flatten().flatten();
    entries.filter(|entry| entry.path().extension().is_some_and(|kind| kind == "events")).count()
}

#[test]
fn archived_events_are_read_like_the_rest() {
    let mut development = Development::start();
    assert!(development.node.terminate(std::time::Duration::from_secs(10)).is_some());
    let archive = development.scratch_dir().join("archive");
    fs::create_dir(&archive).expect("created");
    development.restart_as(|mut command| {
        command.envs(SHORT_RETENTION).env("ESCAPEMENT__STORAGE__ARCHIVE", &archive);
        command
    });
    let api = development.api();
    LargeTask::create(&api);
    let archive = archive.join("node-1");
    until("old events are archived", || finished_segments(&archive) > 0);
    assert_eq!(event_log(&api)[0]["seq"], 1);
    run_cli(&api, &["audit", "verify"], None).expect(0);
    run_cli(&api, &["audit", "replay"], None).expect(0);
    development.node.kill();
    let data = development.data().display().to_string();
    let archive = archive.display().to_string();
    escapement(&["audit", "verify", "--data", &data, "--archive", &archive]).expect(0);
    let refused = escapement(&["audit", "verify", "--data", &data]).expect(1);
    assert!(refused.err.contains("it is missing"), "{}", refused.err);
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn a_cluster_with_pruned_events_still_serves_and_adds_nodes() {
    let settings = Settings { variables: SHORT_RETENTION.to_vec(), ..Settings::slow_elections() };
    let mut cluster = Cluster::start_with(3, settings);
    let api = cluster.any();
    let beat = api.create_id(&noop("beat", &every_second()));
    await_count(&api, &beat, "succeeded", 1);
    let large = LargeTask::create_on(&[1, 2, 3].map(|id| cluster.api(id)));
    let pruned_through = |api: &Api| -> Value {
        let chains = items(&api.get("/api/audit/chains"));
        chains.into_iter().find(|chain| chain["tenant"] == "acme").expect("there")["let_go_seq"].clone()
    };
    for id in 1..=3 {
        until(&format!("node {id} lets go"), || pruned_through(&cluster.api(id)).as_u64() > Some(20));
    }
    let first = event_log(&api)[0]["seq"].as_u64();
    assert!(first > Some(20), "{first:?}");
    let verified = run_cli(&api, &["--output", "json", "audit", "verify"], None).expect(0).json();
    assert!(verified["tenants"][1]["let_go"].as_u64() > Some(20), "{verified}");
    run_cli(&api, &["audit", "replay"], None).expect(0);
    let gone = run_cli(&api, &["audit", "replay", "--until", "3", "--tenant", "acme"], None).expect(1);
    assert!(gone.err.contains("pruned"), "{}", gone.err);
    // A task's own event stream starts where the log now starts.
    let events = items(&api.get(&format!("/api/scheduled-tasks/{}/events", large.id)));
    assert!(
        !events.is_empty() && events.iter().all(|event| event["type"] != "TaskCreated"),
        "{}",
        events.len()
    );
    api.get(&format!("/api/scheduled-tasks/{beat}/explain"));

    // A new node starts from the same point as the others, and is promoted once it has caught up.
    let (address, peer) = cluster.join(4);
    run_cli(&cluster.any(), &["cluster", "add-node", "4", "--api", &address, "--peer", &peer], None)
        .expect(0);
    until("node 4 gets a vote", || run_cli(&cluster.api(1), &["cluster", "promote", "4"], None).code == 0);
    run_cli(&cluster.api(4), &["audit", "verify"], None).expect(0);

    let file = cluster.scratch_dir().join("one.backup").display().to_string();
    run_cli(&cluster.api(4), &["backup", "create", &file], None).expect(0);
    let restored = cluster.scratch_dir().join("restored").display().to_string();
    let key = cluster.scratch_dir().join("master.key").display().to_string();
    escapement(&["backup", "verify", &file, "--master-key-file", &key]).expect(0);
    escapement(&["backup", "restore", &file, "--data", &restored, "--master-key-file", &key]).expect(0);
    escapement(&["audit", "verify", "--data", &restored]).expect(0);

    // The remaining data is enough to start without the read models.
    cluster.kill(2);
    fs::remove_dir_all(cluster.data(2).join("store")).expect("removed");
    cluster.restart(2);
    cluster.await_ready();
    let api = cluster.api(2);
    let known = eventually("it serves history", || {
        let found = executions(&api, &beat);
        found.first().map(|newest| text(newest, "id"))
    });
    until("the task keeps firing", || {
        executions(&api, &beat).first().is_some_and(|newest| newest["id"] != known)
    });
    run_cli(&api, &["audit", "verify"], None).expect(0);
}

#[test]
fn a_legal_hold_prevents_pruning() {
    let development = Development::start_as(|mut command| {
        command.env("ESCAPEMENT__EXECUTION__KEEP_EXECUTIONS", "1s");
        command
    });
    let api = development.api();
    let [held, other] = ["held", "other"].map(|name| api.create_id(&noop(name, &manual())));
    run_cli(&api, &["legal-hold", "place", "case-17", "--task", "held", "--reason", "case 17"], None)
        .expect(0);
    assert!(run_cli(&api, &["legal-hold", "list"], None).expect(0).out.contains("task held"));
    await_status(&api, &run(&api, &held), "succeeded");
    // This execution may be pruned before a poll sees its end.
    run(&api, &other);
    until("the history of the other task is pruned", || executions(&api, &other).is_empty());
    assert_eq!(executions(&api, &held).len(), 1);
    run_cli(&api, &["legal-hold", "release", "case-17"], None).expect(0);
    until("released events are pruned too", || executions(&api, &held).is_empty());
}

/// Exceeds the smallest size limit under a legal hold, with event files of the default size, and then releases the hold.
fn exceed_the_size_limit(archive: Option<&Path>) -> Development {
    let development = Development::start_as(|mut command| {
        command.env("ESCAPEMENT__EXECUTION__KEEP_HISTORY_BYTES", (16 << 20).to_string());
        command.envs(archive.map(|archive| ("ESCAPEMENT__STORAGE__ARCHIVE", archive)));
        command
    });
    let api = development.api();
    run_cli(&api, &["legal-hold", "place", "case-17", "--reason", "case 17"], None).expect(0);
    let task = api.create_id(&with(noop("job", &manual()), json!({ "keep_executions": "1h" })));
    await_status(&api, &run(&api, &task), "succeeded");
    let large = api.create_id(&definition(""));
    (0..100).for_each(|seed| replace(&api, &large, &definition(&noise(seed))));
    let newest = run(&api, &task);
    await_status(&api, &newest, "succeeded");
    until("the hold is reported", || development.node.printed().contains("under a legal hold"));
    assert_eq!(executions(&api, &task).len(), 2);

    run_cli(&api, &["legal-hold", "release", "case-17"], None).expect(0);
    until("the oldest execution is pruned", || executions(&api, &task).len() == 1);
    assert_eq!(executions(&api, &task)[0]["id"], newest);
    run_cli(&api, &["audit", "verify"], None).expect(0);
    development
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn a_size_limit_prunes_the_oldest_history_that_is_not_held() {
    let development = exceed_the_size_limit(None);
    assert!(development.api().get("/api/audit/events?limit=1")["items"][0]["seq"].as_u64() > Some(1));
}

#[test]
#[ignore = "long"]
fn a_size_limit_moves_events_to_the_archive() {
    let archive = tempfile::tempdir().expect("a directory");
    let development = exceed_the_size_limit(Some(archive.path()));
    assert!(finished_segments(&archive.path().join("node-1")) > 0);
    assert_eq!(development.api().get("/api/audit/events?limit=1")["items"][0]["seq"], 1);
}
