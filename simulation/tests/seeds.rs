//! Without a planted bug every seed passes, and a seed gives the same run in every process.
//!
//! The runs are short, because an unoptimised build is slow. The simulator binary does the long ones.

use std::process::Command;

use escapement_simulation::plants::Planted;
use escapement_simulation::profile::Profile;
use escapement_simulation::run::{RunOptions, run};

#[track_caller]
fn check_passes(profile: Profile) {
    let planted = Planted::NOTHING;
    let order = RunOptions { seed: 1, profile, active_ms: Some(30_000), planted, spoken: false };
    let verdict = run(order).expect("a runtime");
    assert!(verdict.violations.is_empty(), "{profile}: {}", verdict.violations[0]);
    assert!(verdict.settled > 5, "{profile} fired something");
}

#[test]
#[ignore = "long"]
fn calm_seeds_pass() {
    check_passes(Profile::Calm);
}

#[test]
#[ignore = "long"]
fn storm_seeds_pass() {
    check_passes(Profile::Storm);
}

#[test]
#[ignore = "long"]
fn disk_seeds_pass() {
    check_passes(Profile::Disk);
}

#[test]
#[ignore = "long"]
fn clock_seeds_pass() {
    check_passes(Profile::Clock);
}

#[test]
#[ignore = "long"]
fn membership_seeds_pass() {
    check_passes(Profile::Membership);
}

#[test]
#[ignore = "long"]
fn herd_seeds_pass() {
    check_passes(Profile::Herd);
}

#[test]
#[ignore = "long"]
fn partition_seeds_pass() {
    check_passes(Profile::Partition);
}

#[test]
#[ignore = "long"]
fn damage_seeds_pass() {
    check_passes(Profile::Damage);
}

#[test]
fn workflow_seeds_pass() {
    check_passes(Profile::Workflows);
}

#[test]
fn agent_seeds_pass() {
    check_passes(Profile::Agents);
}

#[test]
fn offline_seeds_pass() {
    check_passes(Profile::Offline);
}

#[test]
fn timer_seeds_pass() {
    check_passes(Profile::Timers);
}

/// A full run, so that it must also meet the coverage minimums.
#[test]
#[ignore = "long"]
fn notification_seeds_pass_and_cover_every_case() {
    let profile = Profile::Notifications;
    let order = RunOptions { seed: 1, profile, active_ms: None, planted: Planted::NOTHING, spoken: false };
    let verdict = run(order).expect("a runtime");
    assert!(verdict.violations.is_empty(), "{}", verdict.violations[0]);
    assert!(verdict.shortfalls.is_empty(), "{:?}", verdict.shortfalls);
}

/// No node can detect an offset that all clocks share.
#[test]
#[ignore = "long"]
fn seeds_whose_clocks_all_run_ahead_for_a_while_pass() {
    check_passes(Profile::Ahead);
}

/// The full trace that a process prints for a seed, with every message and record.
fn trace_of(seed: &str) -> Vec<u8> {
    let output = Command::new(env!("CARGO_BIN_EXE_escapement-simulation"))
        .args(["--seeds", seed, "--profile", "storm", "--active", "20", "--trace"])
        .output()
        .expect("the simulator runs");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stdout));
    output.stdout
}

#[test]
#[allow(clippy::disallowed_methods, reason = "the threads only wait for processes")]
fn a_seed_is_the_same_run_byte_for_byte_in_two_processes() {
    let runs = ["7", "7", "8"].map(|seed| std::thread::spawn(move || trace_of(seed)));
    let [first, second, other] = runs.map(|run| run.join().expect("the run passes"));
    assert!(first == second, "two processes differ");
    assert!(first != other, "two seeds are two runs");
    assert!(first.len() > 100_000, "the trace is complete");
}
