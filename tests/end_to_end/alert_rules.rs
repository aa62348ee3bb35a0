//! Every shipped Prometheus rule fires on metrics scraped from real nodes in its failure, and none fires on a
//! healthy cluster.
//!
//! To cover a new rule, write a function that causes the failure and ends with `assert_firing`, and list it
//! in `scenarios!`.

use std::collections::BTreeSet;
use std::fs;
use std::process::Command;
use std::sync::Arc;
use std::thread::sleep;
use std::time::Duration;

use serde_json::{Value, json};

use crate::harness::cluster::{Cluster, Hosts, Settings};
use crate::harness::definitions::{await_status, call, due_in, manual, noop, run, with};
use crate::harness::disk::{Disk, Mode};
use crate::harness::metrics::{await_metric, metric};
use crate::harness::notice::skip;
use crate::harness::ports::free_port;
use crate::harness::program::prefixed;
use crate::harness::prometheus::{RULES, Recording, has_promtool};
use crate::harness::target::Target;
use crate::harness::wait::until;

/// Generates a test for each scenario, and the list of covered alerts.
macro_rules! scenarios {
    ($($alert:literal: $scenario:ident,)*) => {
        const COVERED: &[&str] = &[$($alert),*];

        mod fires_when {
            $(#[test]
            #[cfg_attr(not(feature = "slow"), ignore = "slow")]
            fn $scenario() {
                if super::has_promtool() {
                    super::$scenario($alert, super::Recording::default());
                }
            })*
        }
    };
}

scenarios! {
    "EscapementNoLeader": the_leader_loses_its_followers,
    "EscapementNoLeader": every_node_is_down,
    "EscapementNodeDown": a_follower_is_down,
    "EscapementFiresLate": the_leader_keeps_stalling,
    "EscapementQueueWaits": all_slots_are_busy,
    "EscapementExecutionsFail": half_of_all_executions_fail,
    "EscapementBreakersOpen": a_target_keeps_failing,
    "EscapementNotificationsFail": a_webhook_is_gone,
    "EscapementDiskFills": little_disk_space_is_left,
    "EscapementDiskFills": the_disk_fills_quickly,
    "EscapementCommitsSlow": syncs_are_slow,
    "EscapementNodeBehind": the_disk_of_a_follower_hangs,
    "EscapementNodeBehind": the_leader_cannot_reach_a_follower,
    "EscapementLeaderChanges": the_leader_keeps_changing,
    "EscapementDataDamaged": a_node_waits_for_a_peer_to_recover_from,
}

#[test]
fn every_rule_has_a_scenario() {
    let rules: Value = serde_saphyr::from_str(&fs::read_to_string(RULES).expect("readable")).expect("YAML");
    let groups = rules["groups"].as_array().expect("groups").iter();
    let rules = groups.flat_map(|group| group["rules"].as_array().expect("rules"));
    let alerts: BTreeSet<&str> = rules.filter_map(|rule| rule["alert"].as_str()).collect();
    assert_eq!(alerts, COVERED.iter().copied().collect::<BTreeSet<_>>());
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn no_rule_fires_on_a_healthy_cluster() {
    let Some(cluster) = has_promtool().then(|| on_private_disks(3, 64 << 30)).flatten() else { return };
    let api = cluster.any();
    let target = Target::start();
    let mut recording = Recording::default();
    api.create(&noop("scheduled", &json!({ "type": "interval", "every": "1s" })));
    let good = api.create_id(&noop("good", &manual()));
    let bad = api.create_id(&failing(&target));
    until("a task has fired", || metric(&cluster.api(cluster.leader()), "escapement_fires_total") > 0);
    // Longer than the longest `for:`, with an occasional failure and one planned change of leader.
    for minute in 1..=45 {
        if minute == 20 {
            cluster.make_leader(cluster.follower());
        }
        let (task, status) = if minute % 10 == 0 { (&bad, "failed") } else { (&good, "succeeded") };
        let execution = run(&api, task);
        for id in cluster.running() {
            await_status(&cluster.api(id), &execution, status);
        }
        recording.scrape(&cluster, 1);
    }
    recording.assert_silent();
}

fn the_leader_loses_its_followers(alert: &str, mut recording: Recording) {
    let mut cluster = Cluster::start(3);
    let leader = cluster.leader();
    recording.scrape(&cluster, 2);
    (1..=3).filter(|id| *id != leader).for_each(|id| cluster.kill(id));
    await_metric(&cluster.api(leader), "escapement_raft_is_leader 0");
    recording.scrape(&cluster, 2);
    recording.assert_firing(alert, &[]);
}

fn every_node_is_down(alert: &str, mut recording: Recording) {
    let mut cluster = Cluster::start(1);
    recording.scrape(&cluster, 2);
    cluster.kill(1);
    recording.scrape(&cluster, 2);
    recording.assert_firing(alert, &[]);
}

fn a_node_waits_for_a_peer_to_recover_from(alert: &str, mut recording: Recording) {
    let mut cluster = Cluster::start(3);
    recording.scrape(&cluster, 2);
    assert_eq!([2, 3].map(|id| cluster.terminate(id)), [Some(0); 2]);
    fs::remove_dir_all(cluster.data(2).join("raft-log")).expect("removed");
    cluster.restart(2);
    until("node 2 serves", || cluster.api(2).try_send("GET", "/healthz", &[], None).is_ok());
    await_metric(&cluster.api(2), "escapement_damaged_files{kind=\"raft_log\"} 1");
    recording.scrape(&cluster, 7);
    recording.assert_firing(alert, &[2]);
}

fn a_follower_is_down(alert: &str, mut recording: Recording) {
    let mut cluster = Cluster::start(3);
    let follower = cluster.follower();
    recording.scrape(&cluster, 2);
    cluster.kill(follower);
    recording.scrape(&cluster, 2);
    recording.assert_firing(alert, &[follower]);
}

fn the_leader_keeps_stalling(alert: &str, mut recording: Recording) {
    let cluster = Cluster::start(1);
    let api = cluster.any();
    recording.scrape(&cluster, 2);
    for stall in 0..2 {
        let fired = metric(&api, "escapement_fires_total");
        api.create(&noop(&format!("late {stall}"), &json!({ "type": "interval", "every": "1s" })));
        cluster.node(1).freeze();
        sleep(Duration::from_secs(6));
        cluster.node(1).thaw();
        until("overdue tasks have fired", || metric(&api, "escapement_fires_total") > fired + 3);
        recording.scrape(&cluster, 3);
    }
    recording.assert_firing(alert, &[]);
}

fn all_slots_are_busy(alert: &str, mut recording: Recording) {
    let cluster = Cluster::start_with(1, Settings { slots: Some(1), ..Settings::default() });
    let api = cluster.any();
    let target = Target::start();
    let trigger = due_in(1_000);
    let tasks: Vec<Value> =
        (0..110).map(|number| call(&format!("held {number}"), &trigger, &target.url("/held/0"))).collect();
    api.post("/api/scheduled-tasks/bulk", &tasks.into());
    await_metric(&api, "escapement_queue_depth 109");
    recording.scrape(&cluster, 16);
    recording.assert_firing(alert, &[]);
}

fn half_of_all_executions_fail(alert: &str, mut recording: Recording) {
    let cluster = Cluster::start(1);
    let target = Target::start();
    let api = cluster.any();
    let good = api.create_id(&noop("good", &manual()));
    let bad = api.create_id(&failing(&target));
    recording.scrape(&cluster, 1);
    for _ in 0..4 {
        await_status(&api, &run(&api, &good), "succeeded");
        await_status(&api, &run(&api, &bad), "failed");
        recording.scrape(&cluster, 9);
    }
    recording.assert_firing(alert, &[]);
}

fn a_target_keeps_failing(alert: &str, mut recording: Recording) {
    let cluster = Cluster::start(1);
    let target = Target::start();
    let api = cluster.any();
    let breaker = json!({ "circuit_breaker": { "failure_threshold": 1, "open_for": "1h" } });
    await_status(&api, &run(&api, &api.create_id(&with(failing(&target), breaker))), "failed");
    await_metric(&api, "escapement_breakers{state=\"open\"} 1");
    recording.scrape(&cluster, 16);
    recording.assert_firing(alert, &[]);
}

fn a_webhook_is_gone(alert: &str, mut recording: Recording) {
    let cluster = Cluster::start(1);
    let target = Target::start();
    let api = cluster.any();
    crate::destinations::fail_to_deliver(&api, &target);
    await_metric(&api, "escapement_notification_failing_destinations 1");
    recording.scrape(&cluster, 11);
    recording.assert_firing(alert, &[]);
}

fn little_disk_space_is_left(alert: &str, mut recording: Recording) {
    let Some(cluster) = on_private_disks(1, 900_000_000) else { return };
    recording.scrape(&cluster, 11);
    recording.assert_firing(alert, &[1]);
}

fn the_disk_fills_quickly(alert: &str, mut recording: Recording) {
    const BALLAST_BYTES: u64 = 64 << 20;
    let Some(cluster) = on_private_disks(1, 1_200_000_000) else { return };
    let free = || metric(&cluster.any(), "escapement_disk_free_bytes");
    let before = free();
    recording.scrape(&cluster, 5);
    let root = format!("/proc/{}/root", cluster.node(1).pid().as_raw_nonzero());
    let ballast = vec![1; usize::try_from(BALLAST_BYTES).expect("a small number")];
    fs::write(format!("{root}{}/ballast", cluster.data(1).display()), ballast).expect("written");
    until("the node has measured its disk", || free() < before - BALLAST_BYTES / 2);
    recording.scrape(&cluster, 11);
    assert!(free() > 1_000_000_000, "only the forecast can raise the alert");
    recording.assert_firing(alert, &[1]);
}

fn syncs_are_slow(alert: &str, mut recording: Recording) {
    let mut cluster = Cluster::start(1);
    let disk = restart_on_hanging_disk(&mut cluster, 1);
    let api = cluster.any();
    recording.scrape(&cluster, 1);
    for number in 0..4 {
        disk.fail();
        std::thread::scope(|scope| {
            scope.spawn(|| api.create(&noop(&format!("slow {number}"), &manual())));
            sleep(Duration::from_millis(900));
            disk.repair();
        });
        recording.scrape(&cluster, 3);
    }
    recording.assert_firing(alert, &[]);
}

fn the_disk_of_a_follower_hangs(alert: &str, mut recording: Recording) {
    let mut cluster = Cluster::start(3);
    let follower = cluster.follower();
    let disk = restart_on_hanging_disk(&mut cluster, follower);
    cluster.make_leader(if follower == 1 { 2 } else { 1 });
    recording.scrape(&cluster, 1);
    disk.fail();
    cluster.api(cluster.leader()).create(&noop("unsynced", &manual()));
    sleep(Duration::from_secs(3));
    recording.scrape(&cluster, 6);
    recording.assert_firing(alert, &[follower]);
}

fn the_leader_cannot_reach_a_follower(alert: &str, mut recording: Recording) {
    let mut cluster = Cluster::start(3);
    let follower = cluster.follower();
    let healthy = [cluster.leader(), cluster.follower_except(follower)].map(|id| cluster.api(id));
    cluster.terminate(follower);
    // The follower listens on a different port than its peers expect.
    let peer = format!("peer = \"{}\"\n", cluster.peer(follower));
    let hidden = format!("{peer}listen_peer = \"127.0.0.1:{}\"\n", free_port());
    let configuration = fs::read_to_string(cluster.configuration()).expect("readable");
    fs::write(cluster.configuration(), configuration.replace(&peer, &hidden)).expect("written");
    cluster.restart(follower);
    until("the follower responds", || cluster.api(follower).try_send("GET", "/healthz", &[], None).is_ok());
    let task = healthy[0].create_id(&noop("missed", &manual()));
    for _ in 0..9 {
        healthy[1].get(&format!("/api/scheduled-tasks/{task}"));
        recording.scrape(&cluster, 1);
    }
    recording.assert_firing(alert, &[follower]);
}

fn the_leader_keeps_changing(alert: &str, mut recording: Recording) {
    let cluster = Cluster::start(3);
    for _ in 0..7 {
        recording.scrape(&cluster, 1);
        cluster.make_leader(cluster.follower());
    }
    recording.scrape(&cluster, 1);
    recording.assert_firing(alert, &[]);
}

fn failing(target: &Target) -> Value {
    call("bad", &manual(), &target.url("/status/503"))
}

/// Restarts a node on a disk whose syncs of the Raft log hang while it is set to fail.
fn restart_on_hanging_disk(cluster: &mut Cluster, id: u64) -> Disk {
    let disk = Disk::new(&cluster.data(id).join("raft-log"), Mode::SyncsHang);
    cluster.terminate(id);
    cluster.restart_on(id, &disk);
    cluster.await_ready();
    disk
}

/// Starts nodes that each have a tmpfs of this size, so that free space does not depend on other activity on
/// the machine.
fn on_private_disks(nodes: u64, bytes: u64) -> Option<Cluster> {
    let disks = PrivateDisks { bytes };
    let scratch = tempfile::tempdir().expect("a temporary directory");
    let tried = disks.mounting(scratch.path(), &Command::new("true")).output();
    if !tried.is_ok_and(|output| output.status.success()) {
        skip("this machine does not allow mounting a tmpfs in a user namespace");
        return None;
    }
    // A busy machine must not cause elections.
    let raft = "election = [\"1s\", \"2s\"]\n".into();
    Some(Cluster::start_with(nodes, Settings { raft, hosts: Some(Arc::new(disks)), ..Settings::default() }))
}

#[derive(Debug)]
struct PrivateDisks {
    bytes: u64,
}

impl PrivateDisks {
    fn mounting(&self, directory: &std::path::Path, command: &Command) -> Command {
        let script =
            format!("mkdir -p \"$0\" && mount -t tmpfs -o size={} data \"$0\" && exec \"$@\"", self.bytes);
        let directory = directory.display().to_string();
        prefixed(&["unshare", "--map-root-user", "--mount", "sh", "-c", &script, &directory], command)
    }
}

impl Hosts for PrivateDisks {
    fn wrap_command(&self, node: u64, command: Command) -> Command {
        let configuration =
            command.get_args().skip_while(|argument| *argument != "--config").nth(1).expect("a file");
        self.mounting(&std::path::Path::new(configuration).with_file_name(format!("data-{node}")), &command)
    }
}
