//! Steps share their run's scheduled time, and a backfill counts whole runs.

use escapement_schedule::trigger::AfterCondition::AllSucceeded;

use super::chains::{after, manual};
use super::*;
use crate::messages::event::SkipReason;
use crate::monitoring::deadline::Deadline;

const LOAD: TaskId = TaskId(2);

/// Task 1, and `load` after it.
pub(super) fn pipeline(format: u8, load: impl FnOnce(Definition) -> Definition) -> World {
    let mut world = in_format(format, || World::with_worker(16));
    world.create(1, &manual(), None);
    world.create(2, &load(Definition { overlap: Overlap::Skip, ..after(&[1], AllSucceeded) }), None);
    world
}

fn backfill(world: &mut World, concurrency: u32) -> CommandId {
    let instants = (1..=5).map(|day| Timestamp(day * 1_000)).collect();
    match world.client(Request::Backfill { task: TaskId(1), instants, concurrency }) {
        Ok(Accepted::Backfill { backfill, .. }) => backfill,
        other => panic!("a backfill starts: {other:?}"),
    }
}

fn running(world: &World, task: TaskId) -> Vec<Arc<Execution>> {
    world.open().into_iter().filter(|open| open.task == task && open.grant().is_some()).collect()
}

/// Completes everything, with `load` as the slower task. Returns the scheduled times of its executions.
fn drain(world: &mut World) -> Vec<i64> {
    let mut loaded = Vec::new();
    while let Some(next) = [running(world, TaskId(1)), running(world, LOAD)].concat().first() {
        assert!(running(world, LOAD).len() <= 1, "`load` does not overlap");
        loaded.extend((next.task == LOAD).then_some(next.scheduled_at.0));
        world.report(next.id, AttemptOutcome::Succeeded(None)).expect("accepted");
        world.replica = restored(&world.replica);
    }
    world.is_over();
    loaded.sort_unstable();
    loaded
}

#[test]
fn every_step_of_a_backfill_runs_with_its_own_date() {
    for overlap in [Overlap::Skip, Overlap::QueueOne, Overlap::CancelRunning] {
        for concurrency in [1, 3] {
            let mut world = pipeline(19, |load| Definition { overlap, ..load });
            backfill(&mut world, concurrency);
            assert_eq!(drain(&mut world), [1_000, 2_000, 3_000, 4_000, 5_000], "{overlap:?} {concurrency}");
            assert_eq!(world.names(), ["TaskCompleted", "BackfillEnded"], "it ends with its last step");
        }
    }
}

#[test]
fn before_format_19_steps_of_a_backfill_are_skipped_and_get_the_current_time() {
    let mut world = pipeline(18, |load| load);
    backfill(&mut world, 1);
    assert_eq!(drain(&mut world), [world.now]);
}

#[test]
fn a_backfill_starts_the_next_run_when_the_steps_have_ended() {
    let mut world = pipeline(19, |load| load);
    let id = backfill(&mut world, 1);
    let run = world.only_open().id;
    world.succeed(run, 1);
    assert_eq!((world.only_open().task, world.replica.open_runs_of(id)), (LOAD, 1));
    world.fail(run, 2);
    assert_eq!(world.only_open().scheduled_at, Timestamp(2_000));
}

#[test]
fn a_regular_run_waits_for_a_step_of_a_backfill() {
    let mut world = pipeline(19, |load| load);
    backfill(&mut world, 1);
    world.succeed(world.only_open().id, 1);
    let regular = world.run(1);
    world.succeed(regular, 1);
    let scheduled_at = world.now;
    let next = world.run(1);
    world.succeed(next, 1);
    assert_eq!(world.skipped(next), [(2, SkipReason::Overlap)], "its policy applies among regular runs");
    assert_eq!(drain(&mut world), [1_000, 2_000, 3_000, 4_000, 5_000, scheduled_at]);
}

#[test]
fn a_manual_start_waits_for_a_step_of_a_backfill() {
    for overlap in [Overlap::Skip, Overlap::CancelRunning] {
        let mut world = pipeline(26, |load| Definition { overlap, ..load });
        backfill(&mut world, 1);
        world.succeed(world.only_open().id, 1);
        world.client(Request::RunTask { task: LOAD }).expect("started");
        assert_eq!(running(&world, LOAD)[0].cancelling, None);
        assert_eq!(drain(&mut world), [1_000, 2_000, 3_000, 4_000, 5_000, world.now]);
    }
}

#[test]
fn a_step_that_replaces_a_regular_one_lets_the_backfill_go_on() {
    let retry = Retry { max_attempts: 2, initial_delay: Span::minutes(1), ..Retry::NONE };
    let mut world = pipeline(19, |load| Definition { overlap: Overlap::CancelRunning, retry, ..load });
    let first = world.run(1);
    world.succeed(first, 1);
    world.fail(first, 2);
    backfill(&mut world, 1);
    world.succeed(running(&world, TaskId(1))[0].id, 1);
    let second = world.run(1);
    world.succeed(second, 1);
    assert_eq!(drain(&mut world), [1_000, 2_000, 3_000, 4_000, 5_000, world.now]);
}

#[test]
fn cancelling_a_backfill_cancels_its_steps() {
    let mut world = pipeline(19, |load| load);
    let backfill = backfill(&mut world, 2);
    for first in world.open() {
        world.succeed(first.id, 1);
    }
    world.client(Request::CancelBackfill { task: TaskId(1), backfill }).expect("it runs");
    for step in running(&world, LOAD) {
        assert!(step.cancelling.is_some());
        world.report(step.id, AttemptOutcome::Cancelled).expect("accepted");
    }
    world.is_over();
}

#[test]
fn a_retried_run_keeps_its_scheduled_time() {
    let mut world = pipeline(19, |load| load);
    world.create(3, &after(&[2], AllSucceeded), None);
    let run = world.run(1);
    let scheduled_at = Timestamp(world.now);
    world.now += 5_000;
    world.succeed(run, 1);
    world.fail(run, 2);
    world.is_over();
    world.retry_run(run).expect("it goes on");
    world.succeed(run, 2);
    assert_eq!((world.only_open().task, world.only_open().scheduled_at), (TaskId(3), scheduled_at));
}

#[test]
fn a_step_has_its_whole_deadline_and_none_in_a_backfill() {
    let deadline = Some(Deadline::After(Span(500)));
    let mut world = pipeline(19, |load| Definition { deadline, ..load });
    backfill(&mut world, 1);
    world.succeed(world.only_open().id, 1);
    assert_eq!(world.replica.deadlines().next(), None);
    let run = world.run(1);
    world.now += 5_000;
    world.succeed(run, 1);
    assert_eq!(world.replica.deadlines().next(), Some(Timestamp(world.now + 500)));
}
