//! Clock jumps of an hour, forward and back, on the leader and on a follower.
//!
//! libfaketime moves the wall clock of one process and leaves its monotonic clock alone, as `settimeofday`
//! would.

use std::fs;
use std::path::PathBuf;
use std::process::Command;
use std::sync::Arc;

use serde_json::Value;
use tempfile::TempDir;

use crate::campaign::{Campaign, await_calls, skip};
use crate::harness::api::text;
use crate::harness::cluster::{Cluster, Hosts, Settings};
use crate::harness::definitions::{every_second, executions, noop};
use crate::harness::program::run_cli;
use crate::harness::runbook::follow_runbook;
use crate::harness::wait::{now_ms, until};

/// How long a clock is wrong, in ms: long enough for a leader to be replaced.
const WRONG_MS: i64 = 3_000;

/// Nodes whose clocks can be moved.
#[derive(Debug)]
pub(crate) struct Clocks {
    library: PathBuf,
    directory: TempDir,
}

impl Clocks {
    pub(crate) fn new() -> Result<Self, String> {
        let libraries = fs::read_dir("/usr/lib").into_iter().flatten().flatten();
        let library = libraries
            .map(|entry| entry.path().join("faketime/libfaketimeMT.so.1"))
            .find(|library| library.exists())
            .ok_or("libfaketime is not installed")?;
        let clocks = Self { library, directory: tempfile::tempdir().map_err(|error| error.to_string())? };
        (1..=3).for_each(|node| clocks.set(node, "+0"));
        Ok(clocks)
    }

    /// Sets a node's clock offset.
    pub(crate) fn set(&self, node: u64, offset: &str) {
        // Replace the file atomically, because the node reads it constantly.
        let next = self.directory.path().join("next");
        let offset_file = self.offset_file(node);
        fs::write(&next, format!("{offset}\n")).expect("written");
        fs::rename(next, offset_file).expect("renamed");
    }

    fn offset_file(&self, node: u64) -> PathBuf {
        self.directory.path().join(format!("clock-{node}"))
    }
}

impl Hosts for Clocks {
    fn wrap_command(&self, node: u64, mut command: Command) -> Command {
        command
            .env("LD_PRELOAD", &self.library)
            .env("FAKETIME_TIMESTAMP_FILE", self.offset_file(node))
            .env("FAKETIME_NO_CACHE", "1")
            .env("DONT_FAKE_MONOTONIC", "1");
        command
    }
}

#[test]
#[ignore = "long"]
fn clocks_jump_by_an_hour_forward_and_back() {
    const NAME: &str = "clocks that jump by an hour";
    let clocks = match Clocks::new() {
        Ok(clocks) => Arc::new(clocks),
        Err(reason) => return skip(NAME, &reason),
    };
    let settings = Settings { hosts: Some(clocks.clone()), ..Settings::default() };
    let mut campaign = Campaign::start(NAME, settings, 25);
    let mut deposed = 0;
    for (leads, offset) in [(true, "+1h"), (false, "-1h"), (true, "-1h"), (false, "+1h")] {
        let led_before = campaign.disturb(|cluster, target| {
            let id = if leads { cluster.leader() } else { cluster.follower() };
            clocks.set(id, offset);
            let back_at = now_ms() + WRONG_MS;
            until("the clock has been wrong long enough", || now_ms() >= back_at);
            await_calls(target, 1);
            let was_deposed = leads && cluster.leader() != id;
            clocks.set(id, "+0");
            cluster.await_ready();
            cluster.await_caught_up(id);
            was_deposed
        });
        deposed += usize::from(led_before);
    }
    eprintln!("leaders that stepped down for their clock: {deposed}");
    assert_eq!(deposed, 2, "a leader whose clock jumped steps down");
    campaign.finish();
}

/// Follows the runbook, with libfaketime in place of chrony.
#[test]
fn the_runbook_finds_and_fixes_a_wrong_clock() {
    let clocks = match Clocks::new() {
        Ok(clocks) => Arc::new(clocks),
        Err(reason) => return skip("the page on clocks", &reason),
    };
    let settings = Settings { hosts: Some(clocks.clone()), ..Settings::default() };
    let mut cluster = Cluster::start_with(3, settings);
    cluster.make_leader(1);
    clocks.set(1, "+1h");
    let set_right = format!("echo +0 > {} && echo 200 OK", clocks.offset_file(1).display());
    let words = [("chronyc makestep", &*set_right)];
    follow_runbook("operations/clock-wrong.md", "A clock is wrong", &mut cluster, &words);
}

#[test]
fn a_node_with_clock_skew_is_reported_and_does_not_lead_while_another_can() {
    let clocks = match Clocks::new() {
        Ok(clocks) => Arc::new(clocks),
        Err(reason) => return skip("a clock that is off", &reason),
    };
    let settings = Settings { hosts: Some(clocks.clone()), ..Settings::default() };
    let cluster = Cluster::start_with(3, settings);
    let off = cluster.follower();
    clocks.set(off, "+3s");
    let place = usize::try_from(off - 1).expect("a small number");
    let api = cluster.any();
    let words = format!("the clock of node {off} is 3");
    until("its clock is shown as off", || {
        let status = api.get("/api/cluster/status");
        let offset = status["nodes"][place]["clock_offset_ms"].as_i64();
        offset.is_some_and(|offset| (2_500..3_500).contains(&offset))
            && status["warnings"].to_string().contains(&words)
    });
    assert!(run_cli(&api, &["cluster", "status"], None).expect(0).out.contains(&words));
    let beat = api.create_id(&noop("beat", &every_second()));
    let fires = || executions(&api, &beat).len();
    // After a leadership transfer it leads briefly or not at all, and the leader keeps firing.
    drop(run_cli(&api, &["cluster", "transfer-leadership", &off.to_string()], None));
    let before = fires();
    until("another node leads and fires", || cluster.leader() != off && fires() >= before + 3);
    assert_ne!(cluster.leader(), off);
    clocks.set(off, "+0");
    let warnings = || api.get("/api/cluster/status")["warnings"].to_string();
    until("the clock warning is cleared", || !warnings().contains("clock"));
    cluster.make_leader(off);
    let before = fires();
    until("it fires", || fires() >= before + 2);
    let mut instants: Vec<String> =
        executions(&api, &beat).iter().map(|one| one["scheduled_at"].to_string()).collect();
    instants.sort_unstable();
    assert!(instants.windows(2).all(|pair| pair[0] != pair[1]), "nothing fires twice: {instants:?}");
}

#[test]
fn fires_record_that_the_leaders_clock_is_ahead_by_less_than_a_second() {
    let clocks = match Clocks::new() {
        Ok(clocks) => Arc::new(clocks),
        Err(reason) => return skip("a clock that is a little ahead", &reason),
    };
    let settings = Settings { hosts: Some(clocks.clone()), ..Settings::default() };
    let cluster = Cluster::start_with(3, settings);
    let leader = cluster.leader();
    let api = cluster.any();
    let beat = api.create_id(&noop("beat", &every_second()));
    until("it fires on time", || executions(&api, &beat).iter().any(|one| one["clock_ahead_ms"].is_null()));
    clocks.set(leader, "+0.7");
    let early =
        |one: &Value| one["clock_ahead_ms"].as_i64().is_some_and(|ahead| (500..=750).contains(&ahead));
    let early_execution = || executions(&api, &beat).into_iter().find(early);
    until("a fire is marked as early", || early_execution().is_some());
    let early_execution = early_execution().expect("the execution was just found");
    let id = text(&early_execution, "id");
    let at = text(&early_execution, "scheduled_at");
    let explanation = api.get(&format!("/api/scheduled-tasks/{beat}/explain?at={at}"));
    let words = "early by most nodes' clocks";
    assert!(text(&explanation["instant"], "explanation").contains(words), "{explanation}");
    let shown = run_cli(&api, &["execution", "show", &id], None).expect(0).out;
    assert!(shown.contains("ms ahead of most nodes' clocks"), "{shown}");
    assert_eq!(cluster.leader(), leader, "an offset below a second does not make the leader step down");
    clocks.set(leader, "+0");
    let in_time = || executions(&api, &beat).first().is_some_and(|last| last["clock_ahead_ms"].is_null());
    until("its fires are on time again", in_time);
}
