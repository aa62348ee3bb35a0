//! Joins, waits and reruns by date keep their invariants under faults, and the checker finds a planted bug for each.

use escapement_base::planted::Bug;
use escapement_simulation::invariants::dated;
use escapement_simulation::plants::{Plant, Planted};
use escapement_simulation::profile::Profile;
use escapement_simulation::world::batches;

#[track_caller]
fn check_passes(profile: Profile, active_ms: u64) {
    for seed in crate::seeds("BATCH_SEEDS", 1) {
        let evidence = batches::run(seed, profile, active_ms, Planted::NOTHING).expect("a runtime");
        let (found, coverage) = dated::judge(&evidence);
        println!("{profile} {seed}: {coverage:?}");
        assert!(found.is_empty(), "{profile} {seed}: {}", found[0]);
        assert!(coverage.joins > 0 && coverage.waits > 0, "{profile} {seed}: too little happened");
    }
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn a_batch_keeps_its_invariants_in_a_short_run() {
    check_passes(Profile::Calm, 15_000);
}

#[test]
#[ignore = "long"]
fn a_batch_keeps_its_invariants_under_faults() {
    check_passes(Profile::Storm, 120_000);
}

#[test]
#[ignore = "long"]
fn each_invariant_of_a_batch_finds_its_planted_bug() {
    for (bug, invariant) in [
        (Bug::StaleOutcome, "same-date"),
        (Bug::UnfilteredWait, "same-date"),
        (Bug::OverlookedWait, "event-received"),
        (Bug::RepeatedDate, "date-once"),
        (Bug::UnorderedRerun, "rerun-order"),
    ] {
        let planted = Planted::with(Plant::Program(bug)).expect("the feature");
        let finds = |seed| {
            let evidence = batches::run(seed, Profile::Calm, 60_000, planted).expect("a runtime");
            dated::judge(&evidence).0.iter().any(|found| found.invariant == invariant)
        };
        assert!((2..=10).any(finds), "{invariant} does not find {bug:?}");
    }
}
