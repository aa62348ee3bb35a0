//! A pruned log still represents the full history, after any interruption and on nodes that start from it.

use std::collections::BTreeMap;
use std::io;

use bytes::Bytes;
use escapement_actors::local_replica::LocalReplica;
use escapement_base::codec::{Since, VERSION};
use escapement_base::identifier::TaskId;
use escapement_base::timestamp::Timestamp;
use escapement_domain::messages::command::Request;
use escapement_domain::monitoring::ledger::{Day, Reader, Verdict};
use escapement_domain::state::ClusterState;
use futures::future::BoxFuture;

use super::*;
use crate::ports::History;

const GLOBEX: TenantId = TenantId(2);

/// Some fires of two tenants; the last one is still open.
pub(super) fn fires(world: &mut World, count: u32) {
    for round in 0..count {
        world.fire(TenantId(1 + round % 2), u128::from(1 + 100 * (round % 2)), 3);
        if round + 1 < count {
            world.complete_all();
        }
    }
}

fn begun() -> World {
    let mut world = World::default();
    world.join(8);
    world.create("acme", 1, &world::definition());
    world.create("globex", 101, &world::definition());
    world
}

/// Returns a node that pruned the given tenants' old events midway, its files, and the disk operation count
/// before pruning.
fn pruned(tenants: &[TenantId]) -> (World, Arc<FakeStorage>, usize) {
    pruned_from(begun(), tenants, 64 * 1024)
}

fn pruned_from(mut world: World, tenants: &[TenantId], bytes_min: u64) -> (World, Arc<FakeStorage>, usize) {
    let storage = Arc::new(FakeStorage::default());
    let (world, steps) = local(async {
        let replica = Arc::new(LocalReplica::default());
        let projections =
            Projections::start(replica.clone(), storage.clone(), storage.files()).expect("empty");
        // A file is finished only between two writes.
        for _ in 0..12 {
            fires(&mut world, 100);
            world.complete_all();
            world.replayed_on(&replica, replica.applied());
            projections.synced(replica.applied()).await.expect("written");
        }
        let steps = storage.files().steps();
        let before: BTreeMap<_, _> = tenants.iter().map(|tenant| (*tenant, Timestamp(world.now))).collect();
        let hold = projections.log().hold();
        assert_eq!(
            projections.prune_events(before.clone()).await.expect("nothing happens"),
            PrunedEvents::default()
        );
        drop(hold);
        let gone = projections.prune_events(before).await.expect("pruned");
        assert!(gone.removed > bytes_min, "{gone:?}");
        let applied = replica.applied();
        fires(&mut world, 40);
        world.replayed_on(&replica, applied);
        projections.stop().await.expect("written");
        (world, steps)
    });
    (world, storage, steps)
}

/// Asserts that a log replays to the world's state and that its hash chains verify.
#[track_caller]
fn assert_leads_to(log: &EventLog, world: &World) {
    let replayed = replay(log, None).expect("intact");
    assert_eq!(replayed.state.state_hash(), world.replica.read(ClusterState::state_hash));
    for tenant in [TenantId::CLUSTER, ACME, GLOBEX] {
        let head = world.head(tenant);
        assert_eq!(log.verify(tenant, Some(head)), Ok(head));
    }
}

#[test]
fn a_pruned_log_replays_to_the_same_state() {
    let (world, storage, _) = pruned(&[ACME]);
    let log = EventLog::open(storage.files()).expect("opens");
    assert_leads_to(&log, &world);
    let begin = log.begin(ACME).sequence;
    assert!(begin > 100 && log.begin(GLOBEX).sequence == 0, "only one tenant's events were pruned");
    assert_eq!(log.record(ACME, begin), Ok(None));
    let page = log.after(ACME, 0, 3, None, None).expect("readable");
    assert_eq!(page.records[0].header.sequence, begin + 1);
    let compaction_snapshot = log.compaction_snapshot().expect("there is one");
    let until = Until::LogIndex(compaction_snapshot.header().log_index - 1);
    let message = replay(&log, Some(until)).expect_err("it is gone").to_string();
    assert!(message.contains("it was pruned"), "{message}");
    assert!(replay(&log, Some(Until::LogIndex(compaction_snapshot.header().log_index))).is_ok());
}

#[test]
fn read_models_are_rebuilt_from_a_pruned_log() {
    let (world, storage, _) = pruned(&[ACME, GLOBEX]);
    let rebuilt = Arc::new(FakeStorage::with(storage.files()));
    let rows = |storage: &Arc<FakeStorage>| {
        local(async {
            let replica = Arc::new(LocalReplica::default());
            let projections = Projections::start(replica, storage.clone(), storage.files()).expect("opens");
            projections.wait_complete().await.expect("folded");
            let open = world.open().first().cloned().expect("one is open");
            let row = projections.execution(open.tenant, open.id).expect("readable").expect("there");
            let head = world.stream(ACME, 1);
            let statistics = projections.statistics(ACME);
            let stream = projections.stream(ACME, TaskId(1), head, 0, 7).expect("threaded");
            projections.stop().await.expect("written");
            (row, statistics, stream.records)
        })
    };
    let before = rows(&storage);
    let after = rows(&rebuilt);
    assert_eq!(before, after);
    let first = after.2[0].header.stream.expect("threaded").position;
    assert!(first > 1, "a task's own events begin where the log does");
}

#[test]
fn a_crash_during_pruning_leaves_a_complete_log() {
    let (world, storage, before) = pruned(&[ACME, GLOBEX]);
    let files = storage.files();
    let mut begun = 0;
    for cut in before..=files.steps() {
        let log = EventLog::open(Arc::new(files.crashed(cut, cut % 9)))
            .expect("a torn write was never acknowledged");
        for tenant in [TenantId::CLUSTER, ACME, GLOBEX] {
            let head = log.head(tenant);
            assert_eq!(log.verify(tenant, None), Ok(head), "after {cut} steps");
        }
        begun += u32::from(log.compaction_snapshot().is_some());
        let replayed = replay(&log, None).expect("intact");
        assert!(replayed.log_index > 0 && replayed.state.tasks().len() == 2);
    }
    assert!(begun > 0);
    assert_leads_to(&EventLog::open(files).expect("opens"), &world);
}

/// A peer with a pruned log.
pub(super) struct Peer(pub(super) EventLog);

impl History for Peer {
    fn fetch(&self, tenant: TenantId, after: u64) -> BoxFuture<'static, io::Result<Vec<Bytes>>> {
        Box::pin(std::future::ready(Ok(self.0.blocks_after(tenant, after, 100_000).expect("intact"))))
    }

    fn fetch_snapshot(&self, piece: u64) -> BoxFuture<'static, io::Result<Option<Bytes>>> {
        let piece = self.0.compaction_snapshot().expect("there is one").piece(piece);
        Box::pin(std::future::ready(piece.map(|piece| piece.map(Bytes::from))))
    }
}

/// An empty or far-behind node starts from its peer's compaction snapshot.
#[test]
fn a_node_that_lacks_pruned_events_starts_from_its_peers_snapshot() {
    let (world, full, _) = pruned(&[ACME, GLOBEX]);
    for seen in [0, 60] {
        let storage = Arc::new(FakeStorage::default());
        local(async {
            let replica = Arc::new(LocalReplica::default());
            let projections =
                Projections::start(replica.clone(), storage.clone(), storage.files()).expect("empty");
            for (index, commands) in world.entries.iter().take(seen) {
                replica.apply(*index, commands).expect("of this version");
            }
            projections.synced(replica.applied()).await.expect("written");
            let mut snapshot = Vec::new();
            let (index, frozen) = world.replica.freeze();
            frozen.write_to(&mut snapshot).expect("memory");
            replica.restore(index, &mut snapshot.as_slice()).expect("a snapshot");
            projections.fetch_from(Arc::new(Peer(EventLog::open(full.files()).expect("opens"))));
            projections.wait_complete().await.expect("fetched");
            projections.wait_folded(replica.applied()).await.expect("folded");
            let open = world.open().first().cloned().expect("one is open");
            assert!(projections.execution(open.tenant, open.id).expect("readable").is_some());
            projections.stop().await.expect("written");
        });
        let log = EventLog::open(storage.files()).expect("opens");
        assert_leads_to(&log, &world);
        let whole = EventLog::open(full.files()).expect("opens");
        assert_eq!(log.begin(ACME), whole.begin(ACME));
    }
}

#[test]
fn verdicts_outlive_their_events_and_are_rebuilt_from_the_compaction_snapshot() {
    let mut world = begun();
    world.scheduler(Request::AdoptFormat { version: VERSION, since: Since }).expect("adopted");
    // This format compresses the events.
    let (_, storage, _) = pruned_from(world, &[ACME, GLOBEX], 32 * 1024);
    let ledger = |storage: &Arc<FakeStorage>| {
        local(async {
            let projections =
                Projections::start(Arc::default(), storage.clone(), storage.files()).expect("opens");
            projections.wait_complete().await.expect("folded");
            let mut found = None;
            let mut read = |reader: Reader<'_>| found = reader.recorded(TaskId(1), Day(19_000)..=Day(20_000));
            assert!(projections.read_ledger(ACME, Timestamp::MIN, &mut read).expect("readable"));
            projections.stop().await.expect("written");
            found.expect("it was due")
        })
    };
    let live = ledger(&storage);
    assert!(live.totals().of(Verdict::Done) > 100, "{live:?}");
    assert_eq!(ledger(&Arc::new(FakeStorage::with(storage.files()))), live, "rebuilt");

    // An earlier release keeps all other read models.
    storage.tamper(Tree::Summaries, |rows| rows.retain(|key, _| !key.starts_with(b"ledger")));
    assert_eq!(ledger(&storage), live, "upgraded");

    local(async {
        let projections =
            Projections::start(Arc::default(), storage.clone(), storage.files()).expect("opens");
        projections.wait_complete().await.expect("folded");
        let first = live.counted.keys().next().expect("it fires every second").start();
        assert_eq!(projections.prune_verdicts(first).expect("readable"), 0);
        assert!(projections.prune_verdicts(Day(20_000).start()).expect("readable") > 0);
        projections.stop().await.expect("written");
    });
    assert_eq!(ledger(&storage).totals().due(), 0, "expired");
}
