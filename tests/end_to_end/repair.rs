//! Damaged event files, output, read models and keys: the node repairs them, waits for a peer, or refuses to
//! start and names the remedy.

use std::fs;
use std::path::{Path, PathBuf};

use serde_json::{Value, json};

use crate::harness::api::{Api, items, text};
use crate::harness::cluster::{Cluster, Settings};
use crate::harness::definitions::{await_status, manual, noop, run, script, with};
use crate::harness::metrics::await_metric;
use crate::harness::program::{escapement, run_cli};
use crate::harness::runbook::follow_runbook;
use crate::harness::wait::{eventually, until};
use crate::retention::{LargeTask, SHORT_RETENTION, SMALL_EVENT_FILES};
use crate::secrets::files_with;

const RUNBOOK: &str = "operations/damaged-data.md";
const EAGER_SCRUB: [(&str, &str); 2] = [
    ("ESCAPEMENT__STORAGE__SCRUB_INTERVAL", "1s"),
    ("ESCAPEMENT__STORAGE__SCRUB_BYTES_PER_SECOND", "1000000000"),
];
/// A snapshot is taken soon, and the entries before it are not applied again.
const EARLY_SNAPSHOT: &str = "snapshot_entries = 100\n";

/// Enough log entries for that snapshot.
const PAST_SNAPSHOT: usize = 110;
/// The fewest entries whose task descriptions fill a block.
const FEW_ENTRIES: usize = 23;

fn settings(raft: &str, variables: &[(&'static str, &'static str)]) -> Settings {
    let raft = Settings::slow_elections().raft + raft;
    Settings { raft, variables: variables.to_vec(), ..Settings::default() }
}

/// Gives acme a segment and a tail in this many log entries, and waits until every node has written them.
fn fill(cluster: &Cluster, entries: usize) {
    for number in 0..entries {
        let description = json!({ "description": format!("walrus {}", "x".repeat(90_000 / entries)) });
        cluster.any().create(&with(noop(&format!("task-{number}"), &manual()), description));
    }
    for id in cluster.running() {
        cluster.api(id).get("/api/audit/chains");
    }
}

/// The first file in a directory with this prefix and suffix.
#[track_caller]
fn file(directory: &Path, prefix: &str, suffix: &str) -> PathBuf {
    let mut names = names(directory);
    names.retain(|name| name.starts_with(prefix) && name.ends_with(suffix));
    directory.join(names.first().unwrap_or_else(|| panic!("no {prefix}*{suffix} in {}", directory.display())))
}

fn names(directory: &Path) -> Vec<String> {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    let mut names: Vec<String> =
        entries.map(|entry| entry.file_name().to_string_lossy().into_owned()).collect();
    names.sort();
    names
}

/// An event file of acme.
#[track_caller]
fn event_file(cluster: &Cluster, id: u64, suffix: &str) -> PathBuf {
    file(&cluster.data(id).join("events"), "0-1-", suffix)
}

fn name_of(path: &Path) -> String {
    path.file_name().expect("a name").to_string_lossy().into_owned()
}

#[derive(Clone, Copy, Debug)]
enum Harm {
    FlipHeader,
    FlipLastByte,
    Truncate,
    Delete,
}

impl Harm {
    /// Returns the damaged contents.
    fn apply(self, path: &Path) -> Option<Vec<u8>> {
        let mut bytes = fs::read(path).expect("readable");
        match self {
            Self::FlipHeader => bytes[27] ^= 1,
            Self::FlipLastByte => *bytes.last_mut().expect("not empty") ^= 1,
            Self::Truncate => bytes.truncate(bytes.len() / 2),
            Self::Delete => {
                fs::remove_file(path).expect("removed");
                return None;
            }
        }
        // Renamed into place, so that a running node never sees it empty.
        let new = path.with_extension("harmed");
        fs::write(&new, &bytes).and_then(|()| fs::rename(&new, path)).expect("written");
        Some(bytes)
    }
}

fn repairs(api: &Api) -> Vec<Value> {
    let reply = api.try_send("GET", "/api/audit/events?tenant=%24cluster&limit=1000", &[], None);
    let events = reply.into_iter().filter(|reply| reply.status == 200).flat_map(|reply| items(&reply.json()));
    events.filter(|event| event["type"] == "DataRepaired").map(|event| event["data"].clone()).collect()
}

/// Waits until the audit log has `count` repairs, and returns the last one.
#[track_caller]
fn await_repair(api: &Api, count: usize) -> Value {
    let mut found =
        eventually("the repair is in the audit log", || Some(repairs(api)).filter(|all| all.len() >= count));
    assert_eq!(found.len(), count, "{found:?}");
    found.pop().expect("a repair")
}

#[track_caller]
fn check_quarantined(data: &Path, contents: Option<Vec<u8>>) {
    let Some(contents) = contents else { return };
    let directory = data.join("quarantine");
    let is_kept = |name: &String| fs::read(directory.join(name)).is_ok_and(|kept| kept == contents);
    assert!(names(&directory).iter().any(is_kept), "{:?}", names(&directory));
}

#[track_caller]
fn await_warning(api: &Api, words: &[&str]) {
    until(&format!("the status says {words:?}"), || {
        let warnings = api.get("/api/cluster/status?consistency=local")["warnings"].to_string();
        words.iter().all(|word| warnings.contains(word))
    });
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn damage_found_at_the_start_is_repaired_from_peers() {
    let mut cluster = Cluster::start_with(3, settings(EARLY_SNAPSHOT, &[]));
    cluster.make_leader(1);
    fill(&cluster, PAST_SNAPSHOT);
    let cases = [
        (".tail", Harm::FlipLastByte),
        (".tail", Harm::Delete),
        (".open", Harm::FlipHeader),
        (".open", Harm::Truncate),
        (".open", Harm::Delete),
    ];
    for (count, (suffix, harm)) in (1..).zip(cases) {
        assert_eq!(cluster.terminate(3), Some(0));
        let path = event_file(&cluster, 3, suffix);
        let damaged = harm.apply(&path);
        cluster.restart(3);
        let repair = await_repair(&cluster.api(1), count);
        assert_eq!((&repair["node"], &repair["kind"]), (&json!(3), &json!("event_log")));
        assert_eq!(text(&repair, "file"), format!("events/{}", name_of(&path)), "{harm:?}");
        check_quarantined(&cluster.data(3), damaged);
        run_cli(&cluster.api(3), &["audit", "verify"], None).expect(0);
    }
    assert_eq!(cluster.terminate(3), Some(0));
    escapement(&["audit", "verify", "--data", &cluster.data(3).display().to_string()]).expect(0);
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn the_scrub_finds_damage_and_the_node_repairs_it_without_a_restart() {
    let cluster = Cluster::start_with(3, Settings { no_master_key: true, ..settings("", &EAGER_SCRUB) });
    fill(&cluster, FEW_ENTRIES);
    let cases = [(".open", Harm::FlipHeader), (".open", Harm::Delete), (".tail", Harm::Truncate)];
    for (count, (suffix, harm)) in (1..).zip(cases) {
        let damaged = harm.apply(&event_file(&cluster, 2, suffix));
        await_repair(&cluster.api(1), count);
        check_quarantined(&cluster.data(2), damaged);
        run_cli(&cluster.api(2), &["audit", "verify"], None).expect(0);
    }
    // A write reaches the deleted file before any read does.
    Harm::Delete.apply(&event_file(&cluster, 2, ".tail"));
    cluster.api(2).create(&noop("later", &manual()));
    await_repair(&cluster.api(1), 4);
    run_cli(&cluster.api(2), &["audit", "verify"], None).expect(0);
    let metrics = cluster.api(2).send("GET", "/metrics", &[], None).body;
    for zero in ["escapement_scrub_bytes_total 0", "escapement_scrub_completed_timestamp_seconds 0"] {
        assert!(!metrics.lines().any(|line| line == zero), "{zero}");
    }
    assert_eq!(cluster.node(2).printed().matches("Node 2 (cluster").count(), 1, "it was not restarted");

    assert!(!files_with(&cluster.data(2).join("quarantine"), "walrus").is_empty());
    let operator = cluster.api(1).with_token(&cluster.mint("root", "ops", &["admin", "cluster-admin"]));
    run_cli(&operator, &["tenant", "delete", "acme", "--yes"], None).expect(0);
    until("the quarantine is erased too", || names(&cluster.data(2).join("quarantine")).is_empty());
}

#[test]
#[ignore = "long"]
fn a_node_names_the_peer_that_it_needs_and_recovers_when_that_returns() {
    let mut cluster = Cluster::start_with(3, settings("", &[SMALL_EVENT_FILES]));
    cluster.make_leader(1);
    LargeTask::create_on(&[1, 2, 3].map(|id| cluster.api(id)));
    assert_eq!(cluster.terminate(3), Some(0));
    assert_eq!(cluster.terminate(2), Some(0));
    // The two nodes that will run lose the same events, in different ways.
    let path = event_file(&cluster, 1, ".events");
    let damaged = Harm::Truncate.apply(&path);
    Harm::Delete.apply(&event_file(&cluster, 2, ".events"));
    fs::remove_dir_all(cluster.data(2).join("store")).expect("removed");
    cluster.restart(2);
    cluster.leader();

    let api = cluster.api(1);
    let name = name_of(&path);
    let refused = run_cli(&api, &["audit", "verify"], None).expect(1);
    assert!(refused.err.contains(&name), "{}", refused.err);
    let backup = cluster.scratch_dir().join("backup").display().to_string();
    let refused = run_cli(&api, &["backup", "create", &backup], None).expect(1);
    assert!(refused.err.contains(&name), "{}", refused.err);
    await_warning(
        &api,
        &[&format!("node 1: events/{name}"), "node 2: events/", "from node 3, which does not respond"],
    );
    await_metric(&api, "escapement_damaged_files{kind=\"event_log\"} 1");
    assert!(cluster.node(2).printed().contains("from node 3, which does not respond"));
    follow_runbook(RUNBOOK, "Stored data are damaged", &mut cluster, &[]);

    follow_runbook(RUNBOOK, "Start the peer that has an intact copy", &mut cluster, &[]);
    await_repair(&api, 2);
    await_metric(&api, "escapement_damaged_files{kind=\"event_log\"} 0");
    check_quarantined(&cluster.data(1), damaged);
    cluster.await_ready();
    run_cli(&cluster.api(2), &["audit", "verify"], None).expect(0);
    run_cli(&api, &["backup", "create", &backup], None).expect(0);
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn a_damaged_or_deleted_compaction_snapshot_is_fetched_again() {
    let mut cluster = Cluster::start_with(3, settings("", &SHORT_RETENTION));
    cluster.make_leader(1);
    LargeTask::create_on(&[1, 2, 3].map(|id| cluster.api(id)));
    until("every node has pruned events", || {
        (1..=3).all(|id| names(&cluster.data(id).join("events")).iter().any(|name| name.ends_with(".base")))
    });
    for harm in [Harm::FlipLastByte, Harm::Delete] {
        let before = repairs(&cluster.api(1)).len();
        assert_eq!(cluster.terminate(3), Some(0));
        let damaged = harm.apply(&file(&cluster.data(3).join("events"), "0-", ".base"));
        cluster.restart(3);
        until("the repair is recorded", || repairs(&cluster.api(1)).len() > before);
        check_quarantined(&cluster.data(3), damaged);
        until("its events lead to its state", || {
            run_cli(&cluster.api(3), &["audit", "replay"], None).code == 0
        });
    }
}

#[test]
fn a_single_node_restores_events_from_its_raft_log_and_keys_from_their_copy() {
    let mut cluster = Cluster::start(1);
    fill(&cluster, FEW_ENTRIES);
    for (count, suffix) in (1..).zip([".open", ".tail"]) {
        assert_eq!(cluster.terminate(1), Some(0));
        let damaged = Harm::FlipHeader.apply(&event_file(&cluster, 1, suffix));
        cluster.restart(1);
        cluster.await_ready();
        await_repair(&cluster.any(), count);
        check_quarantined(&cluster.data(1), damaged);
        run_cli(&cluster.any(), &["audit", "verify"], None).expect(0);
    }
    for (count, harm) in (3..).zip([Harm::Truncate, Harm::Delete]) {
        assert_eq!(cluster.terminate(1), Some(0));
        harm.apply(&cluster.data(1).join("data.key"));
        cluster.restart(1);
        cluster.await_ready();
        assert_eq!(await_repair(&cluster.any(), count)["file"], "data.key");
    }
    assert_eq!(cluster.terminate(1), Some(0));
    for name in ["data.key", "data.key.copy"] {
        Harm::Delete.apply(&cluster.data(1).join(name));
    }
    check_refused(&mut cluster, "data.key");
}

#[track_caller]
fn check_refused(cluster: &mut Cluster, name: &str) {
    let before = cluster.node(1).printed().len();
    cluster.restart(1);
    assert_eq!(cluster.await_exit(1), Some(1));
    let printed = cluster.node(1).printed().split_off(before);
    let words = printed.split_whitespace().collect::<Vec<_>>().join(" ");
    assert!(words.contains(name) && words.contains("restore a backup"), "{printed}");
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn a_single_node_refuses_what_it_cannot_rebuild_and_starts_when_the_file_is_put_back() {
    let mut cluster = Cluster::start_with(1, settings(EARLY_SNAPSHOT, &[SMALL_EVENT_FILES]));
    LargeTask::create(&cluster.any());
    fill(&cluster, PAST_SNAPSHOT);
    for (suffix, harm) in
        [(".open", Harm::FlipHeader), (".events", Harm::FlipLastByte), (".events", Harm::Delete)]
    {
        assert_eq!(cluster.terminate(1), Some(0));
        let path = event_file(&cluster, 1, suffix);
        let intact = fs::read(&path).expect("readable");
        harm.apply(&path);
        check_refused(&mut cluster, &name_of(&path));
        check_refused(&mut cluster, &name_of(&path));
        fs::write(&path, intact).expect("written");
        cluster.restart(1);
        cluster.await_ready();
        run_cli(&cluster.any(), &["audit", "verify"], None).expect(0);
    }
    assert_eq!(cluster.terminate(1), Some(0));
    Harm::FlipLastByte.apply(&event_file(&cluster, 1, ".events"));
    let text = fs::read_to_string(cluster.configuration()).expect("readable");
    let allowed = text.replace("[storage]\n", "[storage]\nallow_damaged_events = true\n");
    fs::write(cluster.configuration(), allowed).expect("written");
    cluster.restart(1);
    cluster.await_ready();
    await_warning(&cluster.any(), &[".events is damaged", "no peer"]);
    cluster.any().create(&noop("later", &manual()));
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn damaged_output_is_reported_as_lost_and_the_rest_is_kept() {
    let mut cluster = Cluster::start_with(1, settings("", &EAGER_SCRUB));
    let api = cluster.any();
    let echo = |word: &str| {
        let id = run(&api, &api.create_id(&script(word, &manual(), &format!("echo {word}"))));
        await_status(&api, &id, "succeeded");
        api.get("/api/audit/chains");
        id
    };
    let logs = |id: &str| -> String {
        let lines = items(&api.get(&format!("/api/executions/{id}/logs")));
        lines.iter().map(|line| text(line, "text")).collect()
    };
    let first = echo("first");
    let second = echo("second");
    let path = file(&cluster.data(1).join("output"), "", ".open");
    let damaged = Harm::FlipHeader.apply(&path);
    assert!(logs(&first).contains("output was lost"), "{}", logs(&first));
    assert_eq!(await_repair(&api, 1)["kind"], "output");
    check_quarantined(&cluster.data(1), damaged);
    assert!(run_cli(&api, &["execution", "logs", &first], None).expect(0).out.contains("output was lost"));
    assert!(logs(&second).contains("second") && logs(&echo("third")).contains("third"));

    assert_eq!(cluster.terminate(1), Some(0));
    Harm::Delete.apply(&path);
    cluster.restart(1);
    cluster.await_ready();
    assert!(logs(&second).contains("output was lost"), "{}", logs(&second));
    assert_eq!(await_repair(&api, 2)["reason"], "it was deleted");
}
