//! A deleted tenant's data is erased despite interruptions, and its hash chain still verifies.

use escapement_actors::local_replica::LocalReplica;
use escapement_actors::ports::{OutputChunk, OutputStore as _, OutputStream};
use escapement_base::codec::{self, Since};
use escapement_base::identifier::{ExecutionId, TaskId};
use escapement_base::timestamp::Timestamp;
use escapement_domain::messages::command::Request;
use escapement_domain::state::Deletion;
use escapement_domain::tasks::definition::Definition;
use escapement_domain::tenants::deletion::TenantDeletion;

use super::pruning::{Peer, fires};
use super::*;
use crate::ports::Files;

const GLOBEX: TenantId = TenantId(2);
/// A marker planted in the tenant's data.
const PLANTED: &str = "hippopotamus";

/// Returns the files that contain the marker.
pub(super) fn files_with_marker(files: &FakeFiles) -> Vec<String> {
    let names = ["events", "output"].map(|folder| {
        let found = files.list(folder).expect("memory").into_iter();
        found.map(move |(name, _)| format!("{folder}/{name}"))
    });
    let has_marker = |name: &String| {
        let bytes = files.read(name, 0, usize::MAX).expect("memory");
        bytes.windows(PLANTED.len()).any(|some| some == PLANTED.as_bytes())
    };
    names.into_iter().flatten().filter(has_marker).collect()
}

fn write(projections: &Projections, tenant: TenantId, execution: ExecutionId, text: &str) {
    let sink = OutputCapture(projections.output().clone()).sink(tenant, execution, 1);
    sink.write(OutputChunk { at: Timestamp(5), stream: OutputStream::Stdout, text: text.into() });
}

fn texts(projections: &Projections, execution: ExecutionId) -> Vec<String> {
    let page = projections.output().read(execution, None, None, 9).expect("readable");
    page.lines.into_iter().map(|line| line.text).collect()
}

/// A tenant that fills files, and is deleted beside another one.
pub(super) async fn deleted(projections: &Projections, world: &mut World, files: &FakeFiles) -> Deletion {
    world.scheduler(Request::AdoptFormat { version: codec::VERSION, since: Since }).expect("adopted");
    world.join(8);
    let planted = Definition { name: PLANTED.into(), ..world::definition() };
    world.create("acme", 1, &planted);
    world.create("globex", 101, &world::definition());
    for round in 0..12 {
        fires(world, 100);
        for open in world.open() {
            write(projections, open.tenant, open.id, if open.tenant == ACME { PLANTED } else { "theirs" });
        }
        world.create("acme", 2 + round, &planted);
        projections.synced(world.replica.applied()).await.expect("written");
    }
    let deletion = TenantDeletion { tenant: "acme".into(), since: Since };
    world.client("operations", Request::DeleteTenant(deletion)).expect("deleted");
    projections.synced(world.replica.applied()).await.expect("written");
    let found = files_with_marker(files);
    let is_in = |kind: &str| found.iter().any(|name| name.ends_with(kind));
    assert!([".events", ".open", ".output"].into_iter().filter(|kind| is_in(kind)).count() > 1, "{found:?}");
    world.replica.read(|state| state.deletions()[&ACME])
}

#[track_caller]
fn assert_chains_verify(log: &EventLog, world: &World) {
    for tenant in [TenantId::CLUSTER, ACME, GLOBEX] {
        let head = world.head(tenant);
        assert_eq!(log.verify(tenant, Some(head)), Ok(head));
    }
}

#[test]
fn a_deleted_tenants_data_is_in_no_file_and_other_tenants_are_unchanged() {
    let storage = Arc::new(FakeStorage::default());
    let (world, deletion) = local(async {
        let mut world = World::default();
        let projections =
            Projections::start(world.replica.clone(), storage.clone(), storage.files()).expect("empty");
        let deletion = deleted(&projections, &mut world, &storage.files()).await;
        let theirs = world.open().first().expect("one is open").id;
        // The tenant is recreated before the node has erased the old data.
        world.create("acme", 1, &world::definition());
        world.client("acme", Request::RunTask { task: TaskId(1) }).expect("runs");
        let later = world.open().iter().find(|open| open.tenant == ACME).expect("it runs").id;
        write(&projections, ACME, later, "later");
        projections.synced(world.replica.applied()).await.expect("written");

        assert!(projections.erase(ACME, deletion).await.expect("erased"));
        assert_eq!(files_with_marker(&storage.files()), [""; 0]);
        assert!(!projections.erase(ACME, deletion).await.expect("nothing is left to do"));
        let rows = projections.executions(ACME, &ExecutionQuery::newest(9)).expect("readable").items;
        assert_eq!(rows.iter().map(|row| row.id).collect::<Vec<_>>(), [later]);
        assert_eq!(
            (texts(&projections, later), texts(&projections, theirs)),
            (vec!["later".into()], vec!["theirs".into()])
        );
        world.complete_all();
        projections.stop().await.expect("written");
        (world, deletion)
    });
    let log = EventLog::open(storage.files()).expect("opens");
    assert_chains_verify(&log, &world);
    for sequence in 1..=world.head(ACME).sequence {
        let record = log.record(ACME, sequence).expect("readable").expect("there");
        assert_eq!(record.is_erased(), sequence < deletion.sequence);
    }
    assert!(log.walk_from(GLOBEX, 1).all(|record| record.is_ok_and(|record| !record.is_erased())));
    let replayed = replay(&log, None).expect("intact");
    assert!(replayed.is_partial && replayed.state.tasks().len() == 2);

    // Rebuilt read models contain only the remaining data, as does a node that fetches it.
    let rebuilt = Arc::new(FakeStorage::with(storage.files()));
    local(async {
        let projections =
            Projections::start(Arc::default(), rebuilt.clone(), rebuilt.files()).expect("opens");
        projections.wait_complete().await.expect("folded");
        projections.stop().await.expect("written");
    });
    for tree in Tree::DERIVED {
        assert_eq!(
            dump(&*rebuilt, tree).expect("memory"),
            dump(&*storage, tree).expect("memory"),
            "{tree:?}"
        );
    }
    // A node that was offline still has the earlier data.
    [0, 300].into_iter().for_each(|seen| check_fetched(&world, &storage, deletion, seen));
}

/// Checks that a node that applied `seen` entries, and fetches the rest from a peer that erased the tenant,
/// ends up without the tenant's data too.
#[track_caller]
fn check_fetched(world: &World, storage: &FakeStorage, deletion: Deletion, seen: usize) {
    let other = Arc::new(FakeStorage::default());
    local(async {
        let replica = Arc::new(LocalReplica::default());
        let projections = Projections::start(replica.clone(), other.clone(), other.files()).expect("empty");
        for (index, commands) in world.entries.iter().take(seen) {
            replica.apply(*index, commands).expect("of this version");
        }
        projections.synced(replica.applied()).await.expect("written");
        assert_eq!(files_with_marker(&other.files()).is_empty(), seen == 0);
        let (index, state) = world.replica.freeze();
        let mut snapshot = Vec::new();
        state.write_to(&mut snapshot).expect("memory");
        replica.restore(index, &mut snapshot.as_slice()).expect("a snapshot");
        projections.fetch_from(Arc::new(Peer(EventLog::open(storage.files()).expect("opens"))));
        projections.wait_complete().await.expect("fetched");
        projections.erase(ACME, deletion).await.expect("erased");
        projections.stop().await.expect("written");
    });
    assert_eq!(files_with_marker(&other.files()), [""; 0]);
    assert_chains_verify(&EventLog::open(other.files()).expect("opens"), world);
}

#[test]
#[ignore = "long"]
fn an_interrupted_erasure_resumes_at_the_next_start() {
    let storage = Arc::new(FakeStorage::default());
    let (world, deletion, before) = local(async {
        let mut world = World::default();
        let projections =
            Projections::start(world.replica.clone(), storage.clone(), storage.files()).expect("empty");
        let deletion = deleted(&projections, &mut world, &storage.files()).await;
        let before = storage.files().steps();
        assert!(projections.erase(ACME, deletion).await.expect("erased"));
        projections.stop().await.expect("written");
        (world, deletion, before)
    });
    for cut in before..=storage.files().steps() {
        let crashed = Arc::new(FakeStorage::with(Arc::new(storage.files().crashed(cut, cut % 9))));
        assert_chains_verify(&EventLog::open(crashed.files()).expect("opens"), &world);
        local(async {
            let replica = Arc::new(LocalReplica::default());
            let projections =
                Projections::start(replica.clone(), crashed.clone(), crashed.files()).expect("opens");
            world.replayed_on(&replica, 0);
            projections.erase(ACME, deletion).await.expect("erased");
            projections.stop().await.expect("written");
        });
        assert_eq!(files_with_marker(&crashed.files()), [""; 0], "after {cut} steps");
        assert_chains_verify(&EventLog::open(crashed.files()).expect("opens"), &world);
    }
}
