//! Monitors keep their invariants under faults, and the checker finds a planted bug for each invariant.

use escapement_base::planted::Bug;
use escapement_simulation::evidence::Violation;
use escapement_simulation::invariants::monitored;
use escapement_simulation::plants::Planted;
use escapement_simulation::profile::Profile;
use escapement_simulation::world::monitored_jobs;

/// It has three nodes, which cost half as much as five.
const FIRST_SEED: u64 = 2;

fn violations(seed: u64, profile: Profile, planted: Planted) -> Vec<Violation> {
    let (evidence, responses) = monitored_jobs::run(seed, profile, 60_000, planted).expect("a runtime");
    assert!(responses.acknowledged.len() >= 20, "{profile} {seed}: too few pings: {responses:?}");
    monitored::judge(&evidence, &responses)
}

#[track_caller]
fn check_passes(profile: Profile) {
    let seeds = std::env::var("MONITOR_SEEDS").map_or(1, |seeds| seeds.parse().expect("a number of seeds"));
    for seed in (FIRST_SEED..).take(seeds) {
        let found = violations(seed, profile, Planted::NOTHING);
        assert!(found.is_empty(), "{profile} {seed}: {}", found[0]);
    }
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn monitors_keep_their_invariants_under_faults() {
    check_passes(Profile::Storm);
}

#[test]
#[ignore = "long"]
fn monitors_keep_their_invariants_without_faults_and_under_partitions() {
    check_passes(Profile::Calm);
    check_passes(Profile::Partition);
}

#[test]
#[ignore = "long"]
fn each_invariant_of_monitors_finds_its_planted_bug() {
    for (bug, invariant) in [
        (Bug::PingCountsAhead, "ping-period"),
        (Bug::FixedPeriod, "false-alarm"),
        (Bug::EndlessRun, "outage-raised"),
        (Bug::RefusedPing, "ping-accepted"),
    ] {
        let planted = Planted::with(escapement_simulation::plants::Plant::Program(bug)).expect("the feature");
        let finds =
            |seed| violations(seed, Profile::Calm, planted).iter().any(|found| found.invariant == invariant);
        assert!((1..=20).any(finds), "{invariant} does not find {bug:?}");
    }
}
