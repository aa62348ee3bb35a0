//! Parameters are stored once, and an execution has them for as long as it is listed.

use escapement_base::codec::{Since, VERSION};
use escapement_base::identifier::{ExecutionId, TaskId};
use escapement_base::timestamp::{Span, Timestamp};
use escapement_domain::messages::command::Request;
use escapement_domain::messages::record::Hash;
use escapement_domain::messages::response::Accepted;
use escapement_domain::tasks::definition::Definition;
use escapement_domain::tasks::parameters::Parameter;
use escapement_domain::tasks::sealed::Sealed;
use escapement_domain::workflows::WorkflowRequest;

use super::*;
use crate::persistence::damage::DamagedPart;

const ORDINARY: u128 = 1;
const KEPT_LONGER: u128 = 2;

type Job = (ExecutionId, Sealed);

fn start_job(world: &mut World, task: u128) -> Job {
    world.now += 1;
    let text: String = (0..50).map(|n| Hash::of(&(world.now * 50 + n).to_be_bytes()).to_string()).collect();
    let parameters = Sealed::in_clear(format!(r#"{{"text":"{text}"}}"#).into_bytes());
    let request = WorkflowRequest::Run { task: TaskId(task), parameters: parameters.clone() };
    match world.client("acme", Request::Workflow(request, Since)) {
        Ok(Accepted::Execution { execution, .. }) => (execution, parameters),
        other => panic!("{other:?}"),
    }
}

#[track_caller]
fn assert_readable(projections: &Projections, jobs: &[Job]) {
    let listed = projections.executions(ACME, &ExecutionQuery::newest(1_000)).expect("readable").items;
    for (id, parameters) in jobs {
        let row = projections.execution(ACME, *id).expect("readable").expect("kept");
        assert_eq!(row.binding.as_ref().and_then(|it| it.parameters.as_ref()), Some(parameters));
        assert!(listed.contains(&row));
    }
}

#[test]
fn parameters_are_stored_once_and_outlive_their_events_with_their_execution() {
    local(async {
        let storage = Arc::new(FakeStorage::default());
        let mut world = World::default();
        let open = |world: &World| {
            Projections::start(world.replica.clone(), storage.clone(), storage.files()).expect("opens")
        };
        let projections = open(&world);
        world.scheduler(Request::AdoptFormat { version: VERSION, since: Since }).expect("supported");
        world.join(100);
        for (task, keep_executions) in [(ORDINARY, None), (KEPT_LONGER, Some(Span::seconds(86_400)))] {
            let text = Parameter { schema: r#"{"type":"string"}"#.into(), default: None, from: None };
            let parameters = [("text".into(), text)].into();
            let name = format!("task-{task}").into();
            world.create(
                "acme",
                task,
                &Definition { name, parameters, keep_executions, ..world::definition() },
            );
        }

        // Each round fills a file. The jobs of the last ones stay open.
        let expiring = start_job(&mut world, ORDINARY);
        let mut kept = Vec::new();
        for task in [KEPT_LONGER, KEPT_LONGER, ORDINARY, ORDINARY, ORDINARY] {
            kept.extend((0..40).map(|_| start_job(&mut world, task)));
            if task == KEPT_LONGER {
                world.complete_all();
            }
            projections.synced(world.replica.applied()).await.expect("written");
        }
        projections.stop().await.expect("written");
        let rows = dump(&*storage, Tree::Executions).expect("memory");
        assert!(rows.len() > kept.len() && rows.iter().all(|(_, row)| row.len() < 300));

        let projections = open(&world);
        projections.wait_complete().await.expect("folded");
        assert_readable(&projections, &kept);
        assert_readable(&projections, std::slice::from_ref(&expiring));

        storage.files().set_free_bytes(100_000);
        let refused = projections.prune_events([(ACME, Timestamp(world.now + 1))].into()).await;
        assert_eq!(refused.expect_err("it cannot fit").to_io().kind(), std::io::ErrorKind::StorageFull);
        assert!(!projections.core().models.read().executions.has_unwritten_copies());
        assert_eq!(dump(&*storage, Tree::Executions).expect("memory"), rows);
        assert_eq!(projections.warnings().len(), 1);

        storage.files().set_free_bytes(5_000_000);
        projections.prune_events([(ACME, Timestamp(world.now + 1))].into()).await.expect("pruned");
        assert!(projections.warnings().is_empty());
        let snapshot = projections.log().compaction_snapshot().expect("a compaction snapshot");
        let open_then = crate::projection::compaction::open_executions(&snapshot).expect("readable");
        assert!(snapshot.bytes() < (open_then.len() * expiring.1.size() * 3 / 2) as u64, "it has them once");
        for row in open_then {
            assert!(kept.contains(&(
                row.id,
                row.binding.as_ref().and_then(|it| it.parameters.clone()).expect("some")
            )));
        }
        let first_open = projections.execution(ACME, kept[80].0).expect("readable").expect("kept");
        let first_record = projections.events(ACME, 0, 1, None, None).expect("readable").records.remove(0);
        assert!(first_record.header.log_index > first_open.log_index, "pruning went on for several rounds");
        assert_eq!(projections.execution(ACME, expiring.0).expect("readable"), None);

        world.complete_all();
        projections.stop().await.expect("written");
        assert_readable(&open(&world), &kept);
    });
}

#[test]
fn a_repair_from_a_peer_that_has_pruned_further_keeps_the_executions() {
    check_repair(false);
}

#[test]
fn executions_stay_without_their_parameters_if_no_copy_is_left() {
    check_repair(true);
}

fn check_repair(is_first_file_lost: bool) {
    local(async {
        let [storage, peers] = [(); 2].map(|()| Arc::new(FakeStorage::default()));
        let mut world = World::default();
        let open = |world: &World, storage: &Arc<FakeStorage>| {
            Projections::start(world.replica.clone(), storage.clone(), storage.files()).expect("opens")
        };
        let projections = open(&world, &storage);
        let peer = open(&world, &peers);
        world.scheduler(Request::AdoptFormat { version: VERSION, since: Since }).expect("supported");
        world.join(100);
        let text = Parameter { schema: "{}".into(), default: None, from: None };
        let parameters = [("text".into(), text)].into();
        world.create("acme", ORDINARY, &Definition { parameters, ..world::definition() });

        let mut jobs = Vec::new();
        for round in 0..4 {
            jobs.extend((0..40).map(|_| start_job(&mut world, ORDINARY)));
            if round == 0 {
                world.complete_all();
            }
            for node in [&projections, &peer] {
                node.synced(world.replica.applied()).await.expect("written");
            }
        }
        peer.prune_events([(ACME, Timestamp(world.now + 1))].into()).await.expect("pruned");
        projections.stop().await.expect("written");
        let projections = open(&world, &storage);
        projections.wait_complete().await.expect("folded");
        let mut lost = 0;
        if is_first_file_lost {
            let first = projections.log().extents(ACME).remove(0);
            crate::ports::Files::remove(&*storage.files(), &first.file).expect("removed");
            // The file ends with a block, not with a round. Only the jobs of the first round have finished.
            let records = world.records().into_iter().filter(|it| it.header.tenant == ACME);
            let in_file = records.take_while(|it| it.header.sequence <= first.last);
            lost = in_file.filter(|it| it.event.name() == "TaskScheduled").count().clamp(1, 40);
        }

        let history = super::pruning::Peer(crate::event_log::EventLog::open(peers.files()).expect("opens"));
        projections.repair(DamagedPart::CompactionSnapshot, Some(&history)).await.expect("repaired");
        assert!(projections.log().begin(ACME).sequence > 0);
        projections.stop().await.expect("written");

        let projections = open(&world, &storage);
        let (lost, whole) = jobs.split_at(lost);
        assert_readable(&projections, whole);
        for (id, _) in lost {
            assert!(projections.execution(ACME, *id).expect("readable").expect("kept").lacks_parameters());
        }
    });
}
