//! A backfill runs each of its instants once, in order, and in turn with its task unless it has a higher concurrency.

use super::*;
use crate::executions::state::Occurrence;

fn backfill(world: &mut World, task: TaskId, many: i64, concurrency: u32) -> Result<Accepted, Rejection> {
    let instants = (1..=many).map(|nth| Timestamp(nth * 1_000)).collect();
    world.client(Request::Backfill { task, instants, concurrency })
}

fn scheduled(world: &World) -> Vec<i64> {
    let at = |record: &Record| match &record.event {
        Event::TaskScheduled { occurrence: Occurrence::Backfill { instant, .. }, .. } => Some(instant.0),
        _ => None,
    };
    world.records.iter().filter_map(at).collect()
}

#[test]
fn the_end_of_one_execution_begins_the_next() {
    let mut world = World::with_worker(8);
    let task = world.create(1, &definition(), None);
    assert!(matches!(backfill(&mut world, task, 5, 2), Ok(Accepted::Backfill { total: 5, .. })));
    for done in 2..=5 {
        assert_eq!(scheduled(&world), (1..=done).map(|nth| nth * 1_000).collect::<Vec<_>>());
        let first = world.open().into_iter().min_by_key(|open| open.scheduled_at).expect("one is open");
        world.report(first.id, AttemptOutcome::Succeeded(None)).expect("accepted");
    }
    let last = world.only_open();
    world.report(last.id, failed()).expect("accepted");
    assert_eq!(world.names(), ["TaskFailed", "BackfillEnded"]);
    assert_eq!(world.replica.backfills_of(task).count(), 0);
}

#[test]
fn every_execution_of_a_backfill_has_its_correlation_id() {
    let mut world = World::with_worker(8);
    let task = world.create(1, &definition(), None);
    backfill(&mut world, task, 2, 1).expect("begins");
    let first = world.only_open();
    world.report(first.id, AttemptOutcome::Succeeded(None)).expect("accepted");
    assert_eq!(&*world.only_open().correlation_id, "request");
}

/// The scheduled times of the executions that run.
fn running(world: &World) -> Vec<i64> {
    let running = world.open().into_iter().filter(|open| open.grant().is_some());
    let mut times = Vec::from_iter(running.map(|open| open.scheduled_at.0));
    times.sort_unstable();
    times
}

/// Completes the executions, which must run one at a time and in this order.
fn finish_in_order(world: &mut World, expected: &[i64]) {
    for at in expected {
        world.replica = restored(&world.replica);
        assert_eq!(running(world), [*at]);
        let open = world.open().into_iter().find(|open| open.grant().is_some()).expect("one runs");
        assert_eq!(open.cancelling, None);
        world.report(open.id, AttemptOutcome::Succeeded(None)).expect("accepted");
    }
    assert!(world.open().is_empty());
}

#[test]
fn a_backfill_and_the_schedule_take_turns_and_neither_loses_a_run() {
    for overlap in [Overlap::Skip, Overlap::QueueOne, Overlap::QueueAll, Overlap::CancelRunning] {
        let mut world = World::with_worker(8);
        let task = world.create(1, &Definition { overlap, ..definition() }, Some(1_000_100));
        backfill(&mut world, task, 3, 1).expect("begins");
        world.now = 1_000_100;
        world.fire(task, 1_000_100, Some(1_000_200));
        finish_in_order(&mut world, &[1_000, 1_000_100, 2_000, 3_000]);

        world.now = 1_000_200;
        world.fire(task, 1_000_200, Some(1_000_300));
        backfill(&mut world, task, 2, 1).expect("begins");
        finish_in_order(&mut world, &[1_000_200, 1_000, 2_000]);
    }
}

#[test]
fn a_backfill_overlaps_if_the_task_or_its_concurrency_says_so_and_in_format_25() {
    for (format, overlap, concurrency) in
        [(26, Overlap::Allow, 1), (26, Overlap::Skip, 2), (25, Overlap::Skip, 1)]
    {
        let mut world = in_format(format, || World::with_worker(8));
        let task = world.create(1, &Definition { overlap, ..definition() }, Some(1_000_100));
        backfill(&mut world, task, 1, concurrency).expect("begins");
        world.now = 1_000_100;
        world.fire(task, 1_000_100, Some(1_000_200));
        assert_eq!(running(&world), [1_000, 1_000_100], "{format} {overlap:?}");
    }
}

#[test]
fn the_retry_of_a_backfill_takes_turns_whatever_its_concurrency_was() {
    for concurrency in [1, 2] {
        let mut world = World::with_worker(8);
        let task = world.create(1, &Definition { overlap: Overlap::Skip, ..definition() }, Some(1_000_100));
        backfill(&mut world, task, 1, concurrency).expect("begins");
        let first = world.only_open();
        world.report(first.id, failed()).expect("accepted");
        world.now = 1_000_100;
        world.fire(task, 1_000_100, Some(1_000_200));

        world.client(Request::RetryExecution(super::starts::reopening(&first))).expect("retried");
        finish_in_order(&mut world, &[1_000_100, 1_000]);
    }
}

#[test]
fn a_cancelled_backfill_leaves_the_rest_out() {
    let mut world = World::new();
    let task = world.create(1, &definition(), None);
    let Ok(Accepted::Backfill { backfill: id, .. }) = backfill(&mut world, task, 9, 2) else {
        panic!("it begins");
    };
    world.client(Request::CancelBackfill { task, backfill: id }).expect("it runs");
    assert_eq!(world.names(), ["BackfillEnded", "TaskCancelled", "TaskCancelled"]);
    assert!(world.open().is_empty());
    let again = world.client(Request::CancelBackfill { task, backfill: id });
    assert_eq!(again, Err(Rejection::NoSuchBackfill));
}

#[test]
fn deleting_a_task_removes_its_backfills() {
    let mut world = World::new();
    let task = world.create(1, &definition(), None);
    backfill(&mut world, task, 9, 2).expect("begins");
    world.client(Request::DeleteTask { task, expected_version: None }).expect("nothing is due");
    assert!(world.open().is_empty());
    assert_eq!(world.replica.backfills_of(task).count(), 0);
}

#[test]
fn a_lost_worker_does_not_block_a_backfill() {
    let mut world = World::with_worker(8);
    let once = Definition { delivery: Delivery::AtMostOnce, ..definition() };
    let task = world.create(1, &once, None);
    backfill(&mut world, task, 2, 1).expect("begins");
    world.scheduler(Request::LoseWorker { node: WORKER.0, incarnation: WORKER.1 }).expect("known");
    assert_eq!(world.names(), ["WorkerLost", "TaskLost", "TaskScheduled"]);
}

#[test]
fn oversized_unordered_or_future_backfills_are_rejected() {
    let mut world = World::new();
    let task = world.create(1, &definition(), None);
    let refused = |request, world: &mut World| world.client(request).expect_err("refused");
    let instants = vec![Timestamp(2_000), Timestamp(1_000)];
    refused(Request::Backfill { task, instants, concurrency: 1 }, &mut world);
    let instants = vec![Timestamp(world.now + 1)];
    refused(Request::Backfill { task, instants, concurrency: 1 }, &mut world);
    let instants = vec![Timestamp(1_000)];
    let many = refused(Request::Backfill { task, instants, concurrency: 101 }, &mut world);
    assert!(matches!(many, Rejection::TooMany { limit: 100, .. }));
    for _ in 0..10 {
        backfill(&mut world, task, 1, 1).expect("begins");
    }
    assert!(matches!(backfill(&mut world, task, 1, 1), Err(Rejection::TooMany { limit: 10, .. })));
}

#[test]
fn a_backfill_continues_from_a_snapshot() {
    let mut world = World::with_worker(8);
    let task = world.create(1, &definition(), None);
    backfill(&mut world, task, 3, 1).expect("begins");
    let mut bytes = Vec::new();
    world.replica.freeze().write_to(&mut bytes).expect("memory");
    world.replica = ClusterState::restore(&mut bytes.as_slice()).expect("readable");
    let first = world.only_open();
    world.report(first.id, AttemptOutcome::Succeeded(None)).expect("accepted");
    assert_eq!(scheduled(&world), [1_000, 2_000]);
}
