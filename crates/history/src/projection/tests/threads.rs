//! The handover between the pipeline, the ledger's follower and readers, on real threads. The simulator has only one.

use std::io;
use std::ops::Range;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::thread;
use std::time::Duration;

use escapement_actors::local_replica::LocalReplica;
use escapement_actors::pool::Pool;
use escapement_base::codec::{Since, VERSION};
use escapement_base::identifier::TaskId;
use escapement_base::timestamp::Timestamp;
use escapement_domain::messages::command::Request;
use escapement_domain::messages::record::Hash;
use escapement_domain::monitoring::ledger::{Day, Ledger, NoRows, Reader, TaskDays, Verdict};
use futures::executor::block_on;
use tokio::task::LocalSet;

use super::world::ReadFault;
use super::*;
use crate::projection::executions::Flush;
use crate::projection::ledger_follower::LAG_MAX;
use crate::projection::ledgers::Ledgers;

const TASKS: u8 = 6;
const FIRES: u64 = 500;
const READERS: usize = 3;
/// How often a condition is polled before the test fails. The pauses add up to a minute.
const POLLS_MAX: usize = 60_000;

/// The occurrences of each task.
type Verdicts = Vec<Option<TaskDays>>;

fn verdicts_of(reader: Reader<'_>, tasks: u128) -> Verdicts {
    (1..=tasks).map(|task| reader.recorded(TaskId(task), Day(19_670)..=Day(19_680))).collect()
}

fn count_done(verdicts: &Verdicts) -> u64 {
    verdicts.iter().flatten().map(|days| days.totals().of(Verdict::Done)).sum()
}

#[track_caller]
fn eventually<T>(what: &str, mut found: impl FnMut() -> Option<T>) -> T {
    for _ in 0..POLLS_MAX {
        if let Some(found) = found() {
            return found;
        }
        thread::sleep(Duration::from_millis(1));
    }
    panic!("timed out until {what}");
}

/// A log, and what a plain fold on one thread makes of it.
struct Script {
    world: World,
    tasks: u128,
    ledger: Ledger,
    /// The number of occurrences that are done after each entry.
    done: Vec<u64>,
}

impl Script {
    /// Tasks that fire, succeed and fail in an order that the seed determines.
    fn seeded(seed: u64) -> Self {
        let mut script =
            Self { world: World::default(), tasks: 0, ledger: Ledger::default(), done: Vec::new() };
        script.world.scheduler(Request::AdoptFormat { version: VERSION, since: Since }).expect("adopted");
        script.world.join(8);
        for _ in 0..TASKS {
            script.add_task();
        }

        for round in 0..FIRES {
            let random = Hash::of(&(seed * FIRES + round).to_be_bytes()).0;
            script.world.fire(ACME, u128::from(1 + random[0] % TASKS), 3);
            match random[1] % 16 {
                0 => script.world.fail_all(),
                1..8 => script.world.complete_all(),
                _ => {}
            }
        }
        script.fold();
        assert!(count_done(&script.verdicts()) > FIRES / 2);
        script
    }

    fn add_task(&mut self) {
        self.tasks += 1;
        self.world.create("acme", self.tasks, &world::definition());
    }

    /// Folds the entries that were added since the last call.
    fn fold(&mut self) {
        let mut records = self.world.records().into_iter().filter(|it| it.header.tenant == ACME).peekable();
        for position in self.done.len()..self.entries() {
            let index = self.index(position);
            while let Some(record) = records.next_if(|record| record.header.log_index <= index) {
                self.ledger.fold(&record, &NoRows);
            }
            self.done.push(count_done(&self.verdicts()));
        }
    }

    fn verdicts(&self) -> Verdicts {
        verdicts_of(self.ledger.reader(&NoRows, Timestamp::MIN), self.tasks)
    }

    fn entries(&self) -> usize {
        self.world.entries.len()
    }

    fn index(&self, position: usize) -> u64 {
        self.world.entries[position].0
    }
}

/// Projections on their own threads, which end when this is dropped.
struct Node {
    projections: Projections,
    _threads: LocalSet,
}

impl Node {
    fn start(replica: Arc<LocalReplica>, storage: &Arc<FakeStorage>) -> Self {
        let runtime = tokio::runtime::Builder::new_current_thread().build().expect("a runtime");
        let threads = LocalSet::new();
        let start = async { Projections::start_on(Pool::Threads, replica, storage.clone(), storage.files()) };
        Self { projections: threads.block_on(&runtime, start).expect("opens"), _threads: threads }
    }

    fn replica(&self) -> &Arc<LocalReplica> {
        &self.projections.core().replica
    }

    fn apply(&self, script: &Script, positions: Range<usize>) {
        for (index, commands) in &script.world.entries[positions] {
            self.replica().apply(*index, commands).expect("of this version");
        }
    }

    fn await_folded(&self) {
        block_on(self.projections.wait_folded(self.replica().applied())).expect("folded");
    }

    #[track_caller]
    fn assert_ledger_equals(&self, script: &Script) {
        self.await_folded();
        let verdicts = eventually("the ledger has caught up", || read(&self.projections, script.tasks));
        assert_eq!(verdicts, script.verdicts());
    }
}

/// Returns `None` while the ledger is catching up.
fn read(projections: &Projections, tasks: u128) -> Option<Verdicts> {
    let mut found = None;
    let mut read = |reader: Reader<'_>| found = Some(verdicts_of(reader, tasks));
    projections.read_ledger(ACME, Timestamp::MIN, &mut read).expect("readable");
    found
}

/// Starts a node that applies its whole log again, as after a crash.
#[track_caller]
fn assert_recovers(storage: FakeStorage, script: &Script) {
    let node = Node::start(Arc::default(), &Arc::new(storage));
    node.apply(script, 0..script.entries());
    node.assert_ledger_equals(script);
}

#[test]
fn a_reader_sees_every_verdict_that_was_folded_and_never_an_older_ledger() {
    let script = Script::seeded(1);
    let node = Node::start(Arc::default(), &Arc::default());
    let projections = &node.projections;
    let steps: Vec<(u64, u64)> =
        (0..script.entries()).map(|at| (script.index(at), script.done[at])).collect();

    thread::scope(|scope| {
        for first in 0..READERS {
            let steps = steps.iter().skip(first).step_by(READERS);
            scope.spawn(move || {
                let mut before = 0;
                for (index, done) in steps {
                    block_on(projections.wait_folded(*index)).expect("folded");
                    let seen = count_done(&read(projections, TASKS.into()).expect("it has no gap"));
                    assert!(seen >= *done, "{seen} of {done} at entry {index}");
                    assert!(seen >= before, "{seen} after {before}");
                    before = seen;
                }
            });
        }

        // The readers would otherwise fall behind, and only see a ledger that is complete.
        for position in 0..script.entries() {
            node.apply(&script, position..position + 1);
            if position.is_multiple_of(8) {
                node.await_folded();
            }
        }
    });
    node.assert_ledger_equals(&script);
}

#[test]
fn a_blocked_ledger_stops_the_other_models_only_at_the_bound_of_its_lag() {
    let script = Script::seeded(2);
    let node = Node::start(Arc::default(), &Arc::default());
    let projections = &node.projections;
    block_on(projections.wait_complete()).expect("started");
    let blocked = projections.core().ledgers.read();

    // The world's own replica cannot tell an entry's weight afterwards.
    let ahead = LocalReplica::default();
    let mut weights = Vec::new();
    for (index, commands) in &script.world.entries {
        ahead.apply(*index, commands).expect("of this version");
        weights.push(usize::try_from(ahead.weight()).expect("small"));
    }
    let fitting = weights.partition_point(|weight| *weight <= LAG_MAX);

    node.apply(&script, 0..fitting);
    block_on(projections.synced(script.index(fitting - 1))).expect("written");
    assert_eq!(projections.ledger_lag(), weights[fitting - 1]);

    // The pipeline queues an entry before it checks the bound.
    node.apply(&script, fitting..script.entries());
    let lag =
        eventually("the bound is reached", || Some(projections.ledger_lag()).filter(|lag| *lag > LAG_MAX));
    assert_eq!(lag, weights[fitting]);
    assert_eq!(projections.folded(), script.index(fitting - 1));

    drop(blocked);
    node.await_folded();
    assert!(projections.ledger_lag() <= LAG_MAX);
    node.assert_ledger_equals(&script);
}

#[test]
fn a_ledger_without_its_rows_catches_up_under_load() {
    let script = Script::seeded(3);
    let half = script.entries() / 2;
    for is_left_to_follower in [false, true] {
        let storage = Arc::new(FakeStorage::default());
        let remove_rows =
            || storage.tamper(Tree::Summaries, |rows| rows.retain(|key, _| !key.starts_with(b"ledger")));
        let first = Node::start(Arc::default(), &storage);
        first.apply(&script, 0..half);
        block_on(first.projections.stop()).expect("written");

        if !is_left_to_follower {
            remove_rows();
        }
        let node = Node::start(first.replica().clone(), &storage);
        if is_left_to_follower {
            // The pipeline reads a history of this size itself while it starts.
            node.await_folded();
            let mut ledgers = node.projections.core().ledgers.write();
            remove_rows();
            *ledgers = Ledgers::default();
        }

        node.apply(&script, half..script.entries());
        node.assert_ledger_equals(&script);
        block_on(node.projections.stop()).expect("written");
        Node::start(node.replica().clone(), &storage).assert_ledger_equals(&script);
    }
}

#[test]
fn a_crash_at_any_moment_leads_to_the_same_ledger() {
    const CRASHES: usize = 6;
    let script = Script::seeded(4);
    let storage = Arc::new(FakeStorage::default());
    let node = Node::start(Arc::default(), &storage);
    let step = script.entries() / CRASHES;

    let mut crashed = Vec::new();
    for crash in 0..CRASHES {
        let middle = crash * step + step / 2;
        node.apply(&script, crash * step..middle);
        // A removal makes the next write include the ledgers, wherever their follower is by then.
        node.projections.core().ledgers.write().forget(TenantId(9), &*storage).expect("memory");
        let synced = node.projections.synced(node.replica().applied());
        node.apply(&script, middle..(crash + 1) * step);

        crashed.push(storage.crashed(crash % 2));
        block_on(synced).expect("written");
    }
    crashed.push(storage.crashed(usize::MAX));

    for storage in crashed {
        assert_recovers(storage, &script);
    }
}

#[test]
fn a_read_that_fails_or_panics_in_the_fold_of_a_reader_stops_the_projections_and_stores_nothing() {
    let faults: [ReadFault; 2] = [|| io::Error::other("bad sector"), || panic!("a bug in the fold")];
    for fault in faults {
        let mut script = Script::seeded(5);
        let storage = Arc::new(FakeStorage::default());
        let node = Node::start(Arc::default(), &storage);
        node.apply(&script, 0..script.entries());
        node.assert_ledger_equals(&script);

        // The rows of a new task are looked up in the storage. The follower may get there first.
        storage.fail_reads_here(fault);
        eventually("this thread folds a record", || {
            let applied = script.entries();
            script.add_task();
            script.world.fire(ACME, script.tasks, 3);
            node.apply(&script, applied..script.entries());
            node.await_folded();

            let read = || node.projections.read_ledger(ACME, Timestamp::MIN, &mut |_| {});
            (!matches!(catch_unwind(AssertUnwindSafe(read)), Ok(Ok(_)))).then_some(())
        });

        let mut batch = Vec::new();
        node.projections.core().flush_ledgers(Flush::Everything, true, &mut batch);
        assert!(batch.is_empty());
        eventually("the projections have stopped", || node.projections.failure());

        drop(node);
        script.fold();
        assert_recovers(storage.crashed(usize::MAX), &script);
    }
}
