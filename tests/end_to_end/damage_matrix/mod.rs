//! A seeded damage matrix on real processes: file kind × damage × cluster shape.
//!
//! [`Outcome`] lists the allowed outcomes. CI runs a sample. `DAMAGE_MATRIX=all` runs every case, and any
//! other value runs the cases whose name contains it. `DAMAGE_SEED` selects other bytes and another sample.
//! `--nocapture` prints the outcomes.

mod fixture;
mod harm;
mod picker;

use std::panic::{AssertUnwindSafe, catch_unwind};

use self::fixture::{Fixture, Shape};
use self::harm::{Harm, Kind, inflict};
use self::picker::Picker;
use crate::harness::wait::{eventually, until};

/// Regression cases for lost acknowledged writes. They are always in the sample.
const REGRESSIONS: [(Kind, Harm); 3] =
    [(Kind::RaftLog, Harm::Length), (Kind::RaftLog, Harm::Truncation), (Kind::Directory, Harm::OlderCopy)];
/// How many other cases the sample has for each shape.
const SAMPLED: usize = 3;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Outcome {
    /// The node has every acknowledged write.
    Recovered,
    /// The node named the peer that it needed, did not vote meanwhile, and recovered when that peer returned.
    WaitedThenRecovered,
    /// The node refused to start, and named the remedy.
    Refused,
}

fn cases(shape: Shape, seed: u64) -> Vec<(Kind, Harm)> {
    let mut all: Vec<_> = Kind::ALL.into_iter().flat_map(|kind| Harm::ALL.map(|harm| (kind, harm))).collect();
    // A single node cannot detect a complete older copy of itself.
    let applies = |(kind, harm): &(Kind, Harm)| {
        *kind != Kind::Directory || (*harm == Harm::OlderCopy && shape != Shape::OneNode)
    };
    all.retain(applies);
    if let Ok(wanted) = std::env::var("DAMAGE_MATRIX") {
        all.retain(|case| wanted == "all" || format!("{case:?}").contains(&wanted));
        return all;
    }
    all.retain(|case| !case.0.needs_long_history() && !REGRESSIONS.contains(case));
    let mut picker = Picker::new(seed + shape as u64);
    let sampled = (0..SAMPLED).map(|_| all.swap_remove(picker.index(all.len())));
    REGRESSIONS.into_iter().filter(applies).chain(sampled).collect()
}

fn run_matrix(shape: Shape) {
    let seed = std::env::var("DAMAGE_SEED").map_or(1, |seed| seed.parse().expect("DAMAGE_SEED is a number"));
    let (long, short): (Vec<_>, Vec<_>) =
        cases(shape, seed).into_iter().partition(|case| case.0.needs_long_history());
    let mut failed = Vec::new();
    for (cases, with_long_history) in
        [(short, false), (long, true)].into_iter().filter(|(cases, _)| !cases.is_empty())
    {
        let mut fixture = Fixture::build(shape, with_long_history);
        for (kind, harm) in cases {
            fixture.reset();
            let mut picker = Picker::new(seed << 16 | (kind as u64) << 8 | harm as u64);
            let data = fixture.cluster.data(fixture.victim);
            let older = fixture.older();
            let Some(what) = inflict(kind, harm, &data, &older, &mut picker) else { continue };
            let start = fixture.cluster.node(fixture.victim).printed().len();
            let outcome = catch_unwind(AssertUnwindSafe(|| judge(&mut fixture, shape, kind, start))).ok();
            println!("matrix: {shape:?} {kind:?} {harm:?} -> {outcome:?} ({what})");
            if outcome.is_none() {
                println!("{}", &fixture.cluster.node(fixture.victim).printed()[start..]);
                failed.push((kind, harm));
            }
        }
    }
    assert!(failed.is_empty(), "{shape:?} with DAMAGE_SEED={seed}: {failed:?}");
}

/// Starts the damaged cluster and checks the outcome. The victim's log output for this case begins at
/// `start`.
fn judge(fixture: &mut Fixture, shape: Shape, kind: Kind, start: usize) -> Outcome {
    let victim = fixture.victim;
    let absent = (shape == Shape::OneDown).then_some(1);
    for id in fixture.nodes.clone().into_iter().filter(|id| Some(*id) != absent) {
        fixture.cluster.restart(id);
    }
    let outcome = eventually("the victim is ready, waits or refuses", || observe(fixture, absent, start));
    if let Some(absent) = absent {
        fixture.cluster.restart(absent);
    }
    fixture.cluster.await_ready();
    for id in fixture.cluster.running() {
        fixture.check_nothing_is_lost(id);
    }
    if outcome != Outcome::Refused {
        // An older copy of the directory has no trace of the output that was written since.
        if kind != Kind::Directory {
            fixture.check_output();
        }
        until("no warning about damage is left", || !warnings(fixture).contains("waiting for"));
    }
    let ended: Vec<u64> =
        fixture.nodes.clone().into_iter().filter(|id| fixture.cluster.has_exited(*id)).collect();
    assert_eq!(ended, if outcome == Outcome::Refused { vec![victim] } else { Vec::new() });
    outcome
}

fn observe(fixture: &mut Fixture, absent: Option<u64>, start: usize) -> Option<Outcome> {
    let victim = fixture.victim;
    if fixture.cluster.has_exited(victim) {
        let printed = fixture.cluster.node(victim).printed().split_off(start);
        assert!(printed.contains("docs/operations/damaged-data.md"), "it names no remedy: {printed}");
        return Some(Outcome::Refused);
    }
    let warnings = warnings(fixture);
    if let Some(absent) = absent.filter(|_| warnings.contains("waiting for")) {
        let is_named = |words: &str| warnings.contains(&format!("{words} node {absent}"));
        let does_not_vote = is_named("it is waiting for") && !warnings.contains(" and node ");
        if does_not_vote {
            assert!(warnings.contains("does not vote"), "{warnings}");
            assert_eq!(
                fixture.cluster.leader_seen_by(3),
                None,
                "a leader was elected with the victim's vote"
            );
        }
        return (does_not_vote || is_named("copy from")).then_some(Outcome::WaitedThenRecovered);
    }
    let readiness = fixture.cluster.api(victim).try_send("GET", "/readyz", &[], None).ok()?;
    (readiness.status == 200).then_some(Outcome::Recovered)
}

fn warnings(fixture: &Fixture) -> String {
    let path = "/api/cluster/status?consistency=local";
    let reply = fixture.cluster.api(fixture.victim).try_send("GET", path, &[], None).ok();
    reply
        .filter(|reply| reply.status == 200)
        .map_or_else(String::new, |reply| reply.json()["warnings"].to_string())
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn a_single_node_recovers_or_names_the_remedy() {
    run_matrix(Shape::OneNode);
}

#[test]
#[ignore = "long"]
fn one_of_three_nodes_recovers_or_names_the_remedy() {
    run_matrix(Shape::ThreeNodes);
}

#[test]
#[ignore = "long"]
fn a_damaged_node_and_a_stale_one_lose_nothing_while_the_third_is_down() {
    run_matrix(Shape::OneDown);
}
