//! One node is killed two hundred times while clients write. Every acknowledged write survives, and every
//! hash chain verifies.
//!
//! Some tasks also fire every second, so that kills hit fires and reports too. The checker verifies
//! everything at the end.

use std::time::{Duration, Instant};

use escapement_simulation::rng::SimRng;

use crate::campaign::{await_drained, pause};
use crate::evidence::Case;
use crate::harness::api::Api;
use crate::harness::cluster::{Cluster, Settings};
use crate::harness::definitions::{manual, noop};
use crate::harness::program::escapement;
use crate::harness::target::Target;
use crate::harness::wait::{now_ms, until};
use crate::load::Load;

const ROUNDS: usize = 200;
/// Entries between snapshots. Small, so that kills also hit snapshots and each restart has little to replay.
const SNAPSHOT_ENTRIES: usize = 100;
/// Acknowledged writes per round before the node may be killed.
const ACKNOWLEDGED: usize = 3;
/// The pause of a client between two writes.
const PAUSE: Duration = Duration::from_millis(5);
/// Tasks that fire every second.
const RECURRING_TASKS: usize = 2;
/// Maximum random delay before the kill, in ms.
const KILL_DELAY_MAX_MS: u64 = 60;

#[test]
#[ignore = "long"]
fn a_node_killed_200_times_while_clients_write_forgets_nothing() {
    let epoch = now_ms() - 60_000;
    let began = Instant::now();
    let raft = format!("snapshot_entries = {SNAPSHOT_ENTRIES}\n");
    let mut cluster = Cluster::start_with(1, Settings { raft, ..Settings::default() });
    let target = Target::start();
    let mut load = Load::new(vec![cluster.api(1)], epoch);
    let mut rng = SimRng::new(epoch.unsigned_abs());
    let beats = load.create_recurring(&target, RECURRING_TASKS);
    load.start_writing(PAUSE, |number| noop(&format!("written-{number}"), &manual()));
    load.start_editors(&target);
    let mut checked = 0;
    for _ in 0..ROUNDS {
        load.set_writers_paused(false);
        let goal = load.acknowledged() + ACKNOWLEDGED;
        until("some are acknowledged", || load.acknowledged() >= goal);
        let dies_at = Instant::now() + Duration::from_millis(rng.below(KILL_DELAY_MAX_MS));
        while Instant::now() < dies_at {
            std::hint::spin_loop();
        }
        cluster.kill(1);
        // Writes during the checks would make every later round slower, and more so on a busy machine.
        load.set_writers_paused(true);
        let data = cluster.data(1).display().to_string();
        escapement(&["audit", "verify", "--data", &data]).expect(0);
        cluster.restart(1);
        cluster.await_ready();
        checked = assert_acknowledged_tasks_exist(&cluster.api(1), &load, checked);
    }
    let operations = load.stop();
    let api = cluster.api(1);
    assert_acknowledged_tasks_exist(&api, &load, 0);
    let quiesced = now_ms() - 1;
    pause(&api, &beats);
    await_drained(&api);
    let drained = now_ms();
    assert_eq!(cluster.terminate(1), Some(0));
    let verdict = Case {
        epoch,
        quiesced,
        drained,
        data: vec![cluster.data(1)],
        operations,
        calls: target.calls(),
        disturbances: vec![(epoch, quiesced)],
        without_quorum: vec![(epoch, quiesced)],
        frozen: Vec::new(),
    }
    .judge();
    verdict.report("kill -9 while writing, 200 rounds", began, ROUNDS);
}

/// Asserts that every task acknowledged since index `from` exists. Returns the index for the next check.
#[track_caller]
fn assert_acknowledged_tasks_exist(api: &Api, load: &Load, from: usize) -> usize {
    let acknowledged = load.acknowledged_tasks();
    for task in &acknowledged[from..] {
        api.get(&format!("/api/scheduled-tasks/{task}"));
    }
    acknowledged.len()
}
