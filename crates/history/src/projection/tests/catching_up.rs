//! Records skipped by a snapshot are fetched from a peer, verified, and folded as if they had been applied.

use std::io;

use bytes::Bytes;
use escapement_actors::local_replica::LocalReplica;
use escapement_base::identifier::TaskId;
use futures::future::BoxFuture;

use super::*;
use crate::ports::History;

/// Corrupts a peer's response.
type Corruption = fn(Vec<Bytes>) -> io::Result<Vec<Bytes>>;

/// A peer that serves its own storage. Its first responses pass through the queued corruptions.
struct Peer {
    log: EventLog,
    corrupt: parking_lot::Mutex<Vec<Corruption>>,
}

impl Peer {
    fn of(storage: &Arc<FakeStorage>, corrupt: Vec<Corruption>) -> Arc<Self> {
        Arc::new(Self {
            log: EventLog::open(storage.files()).expect("opens"),
            corrupt: parking_lot::Mutex::new(corrupt),
        })
    }
}

impl History for Peer {
    fn fetch(&self, tenant: TenantId, after: u64) -> BoxFuture<'static, io::Result<Vec<Bytes>>> {
        let blocks = self.log.compact_blocks_after(tenant, after, 100_000).expect("intact");
        let response = match self.corrupt.lock().pop() {
            Some(corrupt) => corrupt(blocks),
            None => Ok(blocks),
        };
        Box::pin(std::future::ready(response))
    }

    fn fetch_snapshot(&self, piece: u64) -> BoxFuture<'static, io::Result<Option<Bytes>>> {
        let piece = self
            .log
            .compaction_snapshot()
            .map_or(Ok(None), |compaction_snapshot| compaction_snapshot.piece(piece));
        Box::pin(std::future::ready(piece.map(|piece| piece.map(Bytes::from))))
    }
}

fn busy(world: &mut World) {
    world.join(8);
    world.create("acme", 1, &world::definition());
    world.create("globex", 101, &world::definition());
    more(world);
}

fn more(world: &mut World) {
    for round in 0..300 {
        world.fire(TenantId(1 + round % 2), u128::from(1 + 100 * (round % 2)), 3);
        world.complete_all();
    }
}

/// A node that saw the first entries, then a snapshot, then the rest.
async fn behind(world: &World, storage: &Arc<FakeStorage>, seen: usize) -> (Arc<LocalReplica>, Projections) {
    let replica = Arc::new(LocalReplica::default());
    let projections = Projections::start(replica.clone(), storage.clone(), storage.files()).expect("empty");
    for (index, commands) in world.entries.iter().take(seen) {
        replica.apply(*index, commands).expect("of this version");
    }
    projections.wait_folded(replica.applied()).await.expect("folded");
    let mut snapshot = Vec::new();
    let (index, frozen) = world.replica.freeze();
    frozen.write_to(&mut snapshot).expect("memory");
    replica.restore(index, &mut snapshot.as_slice()).expect("a snapshot");
    (replica, projections)
}

#[test]
fn a_gap_is_fetched_and_the_models_are_as_if_there_had_been_none() {
    let (world, full) = folded(busy);
    let storage = Arc::new(FakeStorage::default());
    local(async {
        let (replica, projections) = behind(&world, &storage, 40).await;
        tokio::time::sleep(std::time::Duration::from_millis(120)).await;
        assert!(!projections.complete(), "history reads go elsewhere");
        assert!(projections.folded() < replica.applied());
        let heads = replica.read(|replica| {
            (0..).map(TenantId).zip(replica.tenants().iter().map(|t| t.head)).collect::<Vec<_>>()
        });
        let missing = projections.log().missing(heads);
        assert!(missing.iter().any(|missing| missing.tenant == ACME && missing.replica == world.head(ACME)));
        projections.fetch_from(Peer::of(&full, Vec::new()));
        projections.wait_complete().await.expect("fetched");
        projections.wait_folded(replica.applied()).await.expect("folded");
        projections.stop().await.expect("written");
    });
    assert_same(&full, &storage);
}

#[test]
fn records_applied_during_a_gap_are_stored_eventually() {
    let mut world = World::default();
    let storage = Arc::new(FakeStorage::default());
    let peer_storage = Arc::new(FakeStorage::default());
    local(async {
        let peer = Projections::start(world.replica.clone(), peer_storage.clone(), peer_storage.files())
            .expect("empty");
        busy(&mut world);
        let (replica, projections) = behind(&world, &storage, 40).await;
        let from = world.replica.applied();
        more(&mut world);
        peer.stop().await.expect("written");
        world.replayed_on(&replica, from);
        projections.fetch_from(Peer::of(&peer_storage, Vec::new()));
        projections.wait_folded(replica.applied()).await.expect("fetched and folded");
        projections.stop().await.expect("written");
    });
    assert_same(&peer_storage, &storage);
}

#[test]
fn an_invalid_response_is_rejected_and_the_fetch_is_retried() {
    let (world, full) = folded(busy);
    let storage = Arc::new(FakeStorage::default());
    let corrupt: Vec<Corruption> = vec![
        |_| Err(io::Error::other("connection reset")),
        |_| Ok(Vec::new()),
        |_| Ok(vec![Bytes::from_static(b"nonsense")]),
        |blocks| Ok(blocks.into_iter().skip(1).collect()),
        |blocks| {
            let mut bytes = blocks[0].to_vec();
            let middle = bytes.len() / 2;
            bytes[middle] ^= 1;
            Ok(vec![bytes.into()])
        },
    ];
    local(async {
        let (replica, projections) = behind(&world, &storage, 40).await;
        projections.fetch_from(Peer::of(&full, corrupt));
        projections.wait_folded(replica.applied()).await.expect("fetched in the end");
        projections.stop().await.expect("written");
    });
    assert_same(&full, &storage);
}

#[test]
fn another_clusters_history_stops_the_node_where_the_gap_ends() {
    let (world, _) = folded(busy);
    let (_, strangers) = folded(|world| {
        world.now += 1;
        busy(world);
        more(world);
    });
    let storage = Arc::new(FakeStorage::default());
    local(async {
        let (_, projections) = behind(&world, &storage, 0).await;
        projections.fetch_from(Peer::of(&strangers, Vec::new()));
        let failure = projections.failed().await;
        assert!(matches!(&*failure, Failure::Diverged { .. }), "{failure}");
    });
}

#[test]
fn nothing_counts_as_synced_while_records_are_missing() {
    let (world, full) = folded(busy);
    let storage = Arc::new(FakeStorage::default());
    local(async {
        let (replica, projections) = behind(&world, &storage, 40).await;
        let mut synced = projections.synced(replica.applied());
        let early = tokio::time::timeout(std::time::Duration::from_millis(150), &mut synced).await;
        assert!(early.is_err(), "the log must not be purged past the missing records");
        projections.fetch_from(Peer::of(&full, Vec::new()));
        synced.await.expect("synced in the end");
        let log = EventLog::open(storage.crashed(0).files()).expect("opens");
        assert_eq!(log.head(ACME), world.head(ACME));
    });
}

#[test]
fn a_restart_from_an_own_snapshot_is_no_gap() {
    let (world, storage) = folded(busy);
    local(async {
        let replica = Arc::new(LocalReplica::default());
        let projections =
            Projections::start(replica.clone(), storage.clone(), storage.files()).expect("opens");
        let mut snapshot = Vec::new();
        let (index, frozen) = world.replica.freeze();
        frozen.write_to(&mut snapshot).expect("memory");
        replica.restore(index, &mut snapshot.as_slice()).expect("a snapshot");
        projections.wait_folded(index).await.expect("nothing is missing");
        assert!(projections.complete());
        let head = replica.read(|state| state.task(ACME, TaskId(1)).expect("there").stream);
        assert_eq!(projections.stream(ACME, TaskId(1), head, 0, 5).expect("threaded").records.len(), 5);
    });
}
