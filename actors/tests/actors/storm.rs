//! Leader changes, partitioned workers, lost responses and clock skew: in the end everything has run, and no
//! execution ran concurrently with itself.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use escapement_actors::ports::{AttemptEnd, AttemptFailure};
use escapement_base::identifier::{ExecutionId, NodeId, TaskId};
use escapement_base::timestamp::Span;
use escapement_domain::messages::command::Request;
use escapement_domain::tasks::definition::{Definition, Misfire, MisfirePolicy, Overlap, Retry};
use escapement_domain::tasks::state::Phase;
use parking_lot::Mutex;

use crate::cluster::{AttemptEvent, EndKind, TestCluster, every, noop, scripted};
use crate::stage::play;

const TASKS: u128 = 12;
const RUNS: u32 = 20;

/// A small generator, so that a seed reproduces a scenario.
struct SeededRng(u64);

impl SeededRng {
    fn below(&mut self, bound: u64) -> u64 {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) % bound
    }
}

/// Every attempt starts once, under a higher token than the one before it, after that one has ended.
fn assert_no_concurrent_attempts(seen: &[AttemptEvent]) {
    let mut running: BTreeMap<ExecutionId, u64> = BTreeMap::new();
    let mut last: BTreeMap<ExecutionId, u64> = BTreeMap::new();
    for event in seen {
        match event {
            AttemptEvent::Started { execution, token, .. } => {
                assert_eq!(
                    running.insert(*execution, *token),
                    None,
                    "{execution} ran concurrently with itself"
                );
                let before = last.insert(*execution, *token);
                assert!(
                    before.is_none_or(|before| before < *token),
                    "{execution} ran again under token {token}"
                );
            }
            AttemptEvent::Ended { execution, token, .. } => {
                assert_eq!(running.remove(execution), Some(*token))
            }
        }
    }
}

fn definition(id: u128) -> Definition {
    let misfire = Misfire { policy: MisfirePolicy::RunAll, grace: Span::minutes(1), window: Span::hours(1) };
    let retry = Retry { max_attempts: 5, initial_delay: Span(500), ..Retry::DEFAULT };
    let overlap = if id.is_multiple_of(3) { Overlap::QueueAll } else { Overlap::Allow };
    let trigger = every(1 + u64::try_from(id % 4).expect("small"));
    let based = if id % 4 == 1 { noop(trigger) } else { scripted(trigger) };
    Definition { misfire, retry, overlap, max_runs: Some(RUNS), ..based }
}

async fn inject_fault(cluster: &TestCluster, rng: &mut SeededRng, term: &mut u64) {
    match rng.below(8) {
        0 | 1 => {
            *term += 1;
            cluster.lead(1 + rng.below(3), *term);
        }
        2 => {
            cluster.directory.cut_off.lock().insert(NodeId(1 + rng.below(3)));
        }
        3 | 4 => cluster.directory.cut_off.lock().clear(),
        5 => {
            let lost_responses = rng.below(4);
            let lost_proposals = rng.below(4);
            let busy = rng.below(3);
            let delay = Duration::from_millis(rng.below(40));
            for node in cluster.nodes.values() {
                node.log.set_faults(|faults| {
                    faults.lost_responses = usize::try_from(lost_responses).expect("small");
                    faults.lost_proposals = usize::try_from(lost_proposals).expect("small");
                    faults.busy = usize::try_from(busy).expect("small");
                    faults.delay = delay;
                });
            }
        }
        6 => {
            let failed = AttemptEnd::Failed(AttemptFailure::new("no"));
            cluster.script.ends.lock().push(failed);
        }
        _ => *cluster.script.takes.lock() = Duration::from_millis(rng.below(5_000)),
    }
    tokio::time::sleep(Duration::from_millis(rng.below(900))).await;
}

fn heal(cluster: &TestCluster, term: &mut u64) {
    *term += 1;
    cluster.directory.cut_off.lock().clear();
    *cluster.script.takes.lock() = Duration::from_millis(100);
    for node in cluster.nodes.values() {
        node.log.set_faults(|faults| *faults = crate::stage::LogFaults::default());
    }
    cluster.lead(2, *term);
}

#[test]
fn under_faults_every_execution_runs_and_never_concurrently_with_itself() {
    let tally = Arc::new(Mutex::new([0; 4]));
    for seed in 1..=16 {
        let tally = tally.clone();
        play(async move {
            let mut rng = SeededRng(seed);
            let cluster = TestCluster::new(3, &[1, 2, 3]);
            for id in 1..=TASKS {
                cluster.create(id, definition(id)).await;
            }
            for node in cluster.nodes.values() {
                // Well within the tolerated clock skew.
                node.clock.set_wrong_by(i64::try_from(rng.below(400)).expect("small"));
            }
            let mut term = 1;
            for _ in 0..200 {
                inject_fault(&cluster, &mut rng, &mut term).await;
            }
            heal(&cluster, &mut term);
            let done = || {
                let finished =
                    |id| cluster.task(TaskId(id)).is_some_and(|task| task.phase() == Phase::Finished);
                cluster.open().is_empty() && (1..=TASKS).all(finished)
            };
            for _ in 0..200 {
                if done() {
                    break;
                }
                tokio::time::sleep(Duration::from_secs(1)).await;
            }
            let runs: Vec<_> = (1..=TASKS).map(|id| cluster.task(TaskId(id)).map(|task| task.runs)).collect();
            assert!(done(), "seed {seed}: {runs:?}, {} open", cluster.open().len());
            assert_eq!(runs, vec![Some(RUNS); runs.len()], "seed {seed}");
            assert_no_concurrent_attempts(&cluster.script.seen.lock());
            let killed = cluster.script.ends().iter().filter(|(_, how)| *how == EndKind::Killed).count();
            let requests = cluster.shared.requests();
            let lost =
                requests.iter().filter(|request| matches!(request, Request::LoseWorker { .. })).count();
            let unanswered: u64 = cluster.nodes.values().map(|node| node.wheel.counts().failed).sum();
            let seen =
                [cluster.script.starts().len(), killed, lost, usize::try_from(unanswered).expect("small")];
            tally.lock().iter_mut().zip(seen).for_each(|(sum, seen)| *sum += seen);
        });
    }
    let [starts, killed, lost, unanswered] = *tally.lock();
    let floors = starts > 2_000 && killed > 40 && lost > 5 && unanswered > 300;
    assert!(floors, "{starts} starts, {killed} killed, {lost} workers lost, {unanswered} fires unanswered");
}
