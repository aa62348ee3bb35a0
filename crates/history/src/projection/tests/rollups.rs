//! The rollups of quarter hours that still change.

use escapement_base::identifier::{Incarnation, NodeId};
use escapement_base::timestamp::{Span, Timestamp};
use escapement_domain::messages::command::{AttemptOutcome, Request};

use super::world::definition;
use super::*;

/// Asserts that the rollups match the executions, and returns the scans that reading them took.
async fn scans_of_rollups(world: &World, projections: &Projections, storage: &FakeStorage) -> usize {
    projections.synced(world.replica.applied()).await.expect("written");
    let rows = projections.executions(ACME, &ExecutionQuery::newest(10_000)).expect("memory").items;
    let mut counted = RollupCollector::by_task(None);
    rows.iter().for_each(|row| counted.add(row));

    let now = Timestamp(world.now);
    let before = storage.scans();
    let mut summed = RollupCollector::by_task(None);
    projections
        .collect(ACME, (now.floor(QUARTER_HOUR), now.plus(Span(1))), &mut summed)
        .await
        .expect("memory");
    assert_eq!((summed.total, summed.tasks), (counted.total, counted.tasks));
    storage.scans() - before
}

#[test]
fn reading_a_changing_quarter_costs_the_same_as_it_grows_and_after_a_restart() {
    local(async {
        let mut world = World::default();
        world.now = Timestamp(world.now).floor(QUARTER_HOUR).plus(QUARTER_HOUR).0;
        let storage = Arc::new(FakeStorage::default());
        let mut scans = Vec::new();
        for is_first in [true, false] {
            let projections =
                Projections::start(world.replica.clone(), storage.clone(), storage.files()).expect("opens");
            if is_first {
                world.join(3);
                (1..=4).for_each(|task| world.create("acme", task, &definition()));
            }
            for _ in 0..2 {
                for round in 0..70 {
                    world.complete_all();
                    (1..=4).for_each(|task| world.fire(ACME, task, round % 7));
                    if round % 10 == 0 { world.fail_all() } else { world.complete_all() }
                }
                scans.push(scans_of_rollups(&world, &projections, &storage).await);
            }
            projections.stop().await.expect("written");
        }
        assert_eq!(scans, [scans[0]; 4]);
    });
}

#[test]
fn an_attempt_that_did_not_start_leaves_no_maximum_behind() {
    local(async {
        let mut world = World::default();
        world.now = Timestamp(world.now).floor(QUARTER_HOUR).plus(QUARTER_HOUR).0;
        let storage = Arc::new(FakeStorage::default());
        let projections =
            Projections::start(world.replica.clone(), storage.clone(), storage.files()).expect("opens");
        world.join(1);
        world.create("acme", 1, &definition());
        // A smaller quarter hour has no rollup.
        for _ in 0..300 {
            world.fire(ACME, 1, 0);
            world.complete_all();
        }

        world.lose_worker();
        world.fire(ACME, 1, 0);
        world.now += 5_000;
        world.join(1);
        let open = world.open().pop().expect("granted after its wait");
        world
            .scheduler(Request::DrainWorker { node: NodeId(1), incarnation: Incarnation(2) })
            .expect("drained");
        world.report(&open, AttemptOutcome::NotStarted);

        scans_of_rollups(&world, &projections, &storage).await;
        projections.stop().await.expect("written");
    });
}
