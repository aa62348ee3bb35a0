//! A hash chain that was copied from another cluster is stored, fetched, repaired and pruned like any other.

use std::collections::BTreeMap;
use std::io;

use escapement_actors::local_replica::LocalReplica;
use escapement_base::codec::{self, Since};
use escapement_base::timestamp::Timestamp;
use escapement_domain::messages::command::Request;
use escapement_domain::messages::record::{ChainHead, Record};
use escapement_domain::state::ClusterState;
use escapement_domain::tenants::shard::{ShardRequest, ShardStep};
use futures::future::BoxFuture;

use super::pruning::{Peer, fires};
use super::*;
use crate::ports::{FileJob, Files};

/// The tenant's number on the target.
const ARRIVED: TenantId = TenantId(2);
/// Records that a source has pruned.
const PRUNED: usize = 40;

fn cluster_with(tenant: &str, task: u128) -> World {
    let mut world = World::default();
    world.scheduler(Request::AdoptFormat { version: codec::VERSION, since: Since }).expect("adopted");
    world.join(8);
    world.create(tenant, task, &world::definition());
    world
}

fn step(world: &mut World, step: ShardStep) {
    let request = ShardRequest { tenant: "acme".into(), epoch: 1, step };
    world.scheduler(Request::Shard(request.into(), Since)).expect("the next step");
}

/// A target that has taken over a tenant without its first `pruned` records, and the records that were copied.
fn arrived(rounds: u32, pruned: usize) -> (World, Vec<Record>) {
    let mut source = cluster_with("acme", 1);
    fires(&mut source, rounds);
    step(&mut source, ShardStep::Start("west".into()));
    step(&mut source, ShardStep::HandOver { copied: 0 });
    let history: Vec<Record> =
        source.records().into_iter().filter(|it| it.header.tenant == ACME).skip(pruned).collect();
    let mut target = cluster_with("globex", 101);
    target.now = source.now;
    let begin = ChainHead { sequence: pruned as u64, hash: history[0].previous_hash };
    step(&mut target, ShardStep::Prepare { from: Some("east".into()), begin, format: codec::VERSION });
    history.chunks(200).flat_map(ShardStep::copies).for_each(|copy| step(&mut target, copy));
    let head = source.head(ACME);
    let (manifest, parts) =
        source.replica.read(|state| state.frozen("acme").expect("handed over").to_parts(head));
    step(&mut target, ShardStep::Announce(manifest));
    (0..).zip(parts).for_each(|(index, part)| step(&mut target, ShardStep::Stage { index, part }));
    step(&mut target, ShardStep::TakeOver);
    assert_eq!(target.replica.read(|state| state.tenant_number("acme")), Some(ARRIVED));
    target.fire(ARRIVED, 1, 3);
    (target, history)
}

/// The files of a node that repairs damage.
pub(super) struct Repairable(pub(super) Arc<FakeFiles>);

impl Files for Repairable {
    fn list(&self, folder: &str) -> io::Result<Vec<(String, u64)>> {
        self.0.list(folder)
    }

    fn read(&self, file: &str, from: u64, max_bytes: usize) -> io::Result<Vec<u8>> {
        self.0.read(file, from, max_bytes)
    }

    fn append(&self, file: &str, at: u64, bytes: &[u8]) -> io::Result<()> {
        self.0.append(file, at, bytes)
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.0.rename(from, to)
    }

    fn remove(&self, file: &str) -> io::Result<()> {
        self.0.remove(file)
    }

    fn sync(&self) -> io::Result<()> {
        self.0.sync()
    }

    fn behind(&self, job: FileJob) -> BoxFuture<'static, io::Result<()>> {
        self.0.behind(job)
    }

    fn has_quarantine(&self) -> bool {
        true
    }
}

fn start(replica: &Arc<LocalReplica>, storage: &Arc<FakeStorage>) -> Projections {
    Projections::start(replica.clone(), storage.clone(), Arc::new(Repairable(storage.files())))
        .expect("opens")
}

/// Applies and writes a world's entries one by one, because a file is finished only between two writes.
async fn written(world: &World) -> (Projections, Arc<FakeStorage>) {
    let replica = Arc::new(LocalReplica::default());
    let storage = Arc::new(FakeStorage::default());
    let projections = start(&replica, &storage);
    for (index, commands) in &world.entries {
        replica.apply(*index, commands).expect("of this version");
        projections.synced(*index).await.expect("written");
    }
    (projections, storage)
}

fn peer(storage: &FakeStorage) -> Arc<Peer> {
    Arc::new(Peer(EventLog::open(storage.files()).expect("opens")))
}

/// Starts a node from the world's state, and checks its log and its files. Returns the arrived tenant's statistics.
async fn assert_starts(world: &World, storage: &Arc<FakeStorage>, peer: Option<Arc<Peer>>) -> Statistics {
    let replica = Arc::new(LocalReplica::default());
    let projections = start(&replica, storage);
    assert!(projections.open_damage().is_empty(), "{:?}", projections.open_damage());
    replica.replace(world.replica.applied(), world.replica.read(ClusterState::clone));
    match peer {
        Some(peer) => projections.fetch_from(peer),
        None => assert!(projections.missing_ends().await.expect("running").is_empty()),
    }
    projections.wait_folded(replica.applied()).await.expect("complete");
    let head = world.head(ARRIVED);
    assert_eq!(projections.verify(ARRIVED, Some(head)), Ok(head));
    projections.stop().await.expect("written");
    let replayed = replay(&EventLog::open(storage.files()).expect("opens"), None).expect("intact");
    assert_eq!(replayed.state.state_hash(), world.replica.read(ClusterState::state_hash));
    projections.statistics(ARRIVED)
}

#[test]
fn copied_records_survive_a_restart_a_rebuild_and_a_fetch() {
    // The short history is only a tail; the long ones have packed blocks.
    for (rounds, pruned) in [(60, PRUNED), (600, PRUNED), (600, 0)] {
        local(async {
            let (target, history) = arrived(rounds, pruned);
            let (projections, storage) = written(&target).await;
            projections.stop().await.expect("written");
            let statistics = projections.statistics(ARRIVED);
            let copied_fires = history.iter().filter(|record| record.event.name() == "TaskScheduled").count();
            assert_eq!(statistics.fires(), copied_fires as u64 + 1);
            let log = EventLog::open(storage.files()).expect("opens");
            let stored = log.walk_from(ARRIVED, 1).take(history.len()).map(|record| record.expect("intact"));
            assert!(stored.map(|record| Record { header: record.header.original(), ..record }).eq(history));
            let rebuilt = Arc::new(FakeStorage::with(storage.files()));
            assert_eq!(assert_starts(&target, &storage, None).await, statistics);
            assert_eq!(assert_starts(&target, &rebuilt, None).await, statistics);
            assert_eq!(assert_starts(&target, &Arc::default(), Some(peer(&storage))).await, statistics);
        });
    }
}

#[test]
fn the_lost_first_file_of_an_arrival_is_reported_and_repaired() {
    local(async {
        let (target, _) = arrived(1_600, PRUNED);
        let (projections, storage) = written(&target).await;
        projections.stop().await.expect("written");
        let intact = peer(&storage.copy());
        let first = projections.log().extents(ARRIVED).remove(0);
        storage.files().remove(&first.file).expect("memory");
        let projections = start(&target.replica, &storage);
        assert!(projections.open_damage().iter().any(|(part, _)| *part == first.part()));
        for (part, _) in projections.open_damage() {
            projections.repair(part, Some(&*intact)).await.expect("the peer has it");
        }
        projections.stop().await.expect("written");
        assert_starts(&target, &storage, None).await;
    });
}

#[test]
fn a_log_with_an_arrival_is_pruned() {
    let mut only_prepared = cluster_with("globex", 1);
    let begin = ChainHead { sequence: 7, ..only_prepared.head(TenantId(1)) };
    step(&mut only_prepared, ShardStep::Prepare { from: None, begin, format: codec::VERSION });
    fires(&mut only_prepared, 1_600);
    let (mut moved, _) = arrived(1_600, PRUNED);
    step(&mut moved, ShardStep::Finish);
    for world in [moved, only_prepared] {
        local(async {
            let (projections, storage) = written(&world).await;
            let before = BTreeMap::from([TenantId(1), ARRIVED].map(|tenant| (tenant, Timestamp(world.now))));
            assert!(projections.prune_events(before).await.expect("pruned").removed > 0);
            projections.stop().await.expect("written");
            let statistics = projections.statistics(ARRIVED);
            assert_eq!(assert_starts(&world, &storage, None).await, statistics);
            assert_eq!(assert_starts(&world, &Arc::default(), Some(peer(&storage))).await, statistics);
        });
    }
}

#[test]
fn a_tenant_keeps_its_statistics_after_its_handover() {
    local(async {
        let mut source = cluster_with("acme", 1);
        fires(&mut source, 4);
        step(&mut source, ShardStep::Start("west".into()));
        step(&mut source, ShardStep::HandOver { copied: 0 });
        let (projections, _) = written(&source).await;
        assert_eq!(projections.statistics(ACME).fires(), 2);
    });
}
