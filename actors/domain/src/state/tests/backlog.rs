//! Jobs beyond a task's listed executions, bulk starts, and attempts that workers return.

use escapement_base::codec::Since;
use escapement_base::limits::OPEN_EXECUTIONS_PER_TASK_MAX;

use super::leases::{complete, lease, queued};
use super::*;
use crate::executions::state::Stage;
use crate::tasks::parameters::Parameter;
use crate::workflows::WorkflowRequest;

fn world_with(definition: &Definition, runs: usize) -> (World, TaskId) {
    let mut world = World::new();
    let task = world.create(1, definition, Some(2_000_000));
    for _ in 0..runs {
        world.client(Request::RunTask { task }).expect("run");
    }
    (world, task)
}

fn start_many(world: &mut World, task: TaskId, count: usize) -> Result<Accepted, Rejection> {
    let request = WorkflowRequest::RunMany { task, parameters: vec![None; count], since: Since };
    world.client(Request::Workflow(request, Since))
}

#[test]
fn no_job_is_skipped_and_all_are_leased_in_order() {
    let (mut world, task) = world_with(&queued(), OPEN_EXECUTIONS_PER_TASK_MAX + 1);
    start_many(&mut world, task, 1_000).expect("started");
    world.replica = restored(&world.replica);
    let scheduled = world.records.iter().filter(|record| record.event.name() == "TaskScheduled");
    let expected: Vec<_> = scheduled.filter_map(|record| record.event.execution()).collect();
    assert_eq!(expected.len(), 2_001);
    let leased = (0..21).flat_map(|_| lease(&mut world, "suites", "w", 100));
    assert_eq!(leased.map(|(id, _)| id).collect::<Vec<_>>(), expected);
}

#[test]
fn a_start_that_cannot_be_queued_is_rejected() {
    let serial = Definition { overlap: Overlap::QueueAll, ..queued() };
    let (mut world, task) = world_with(&serial, OPEN_EXECUTIONS_PER_TASK_MAX);
    assert!(matches!(world.client(Request::RunTask { task }), Err(Rejection::TooMany { .. })));
    assert!(matches!(start_many(&mut world, task, 2), Err(Rejection::TooMany { .. })));
    assert_eq!(world.open().len(), OPEN_EXECUTIONS_PER_TASK_MAX);
}

#[test]
fn the_backlog_of_a_deleted_task_never_starts() {
    let (mut world, task) = world_with(&queued(), 0);
    for _ in 0..3 {
        start_many(&mut world, task, 1_000).expect("started");
    }
    world.client(Request::DeleteTask { task, expected_version: None }).expect("deleted");
    assert_eq!(lease(&mut world, "suites", "w", 100), []);
    world.replica = restored(&world.replica);
    while world.replica.left_over() {
        world.scheduler(Request::Continue).expect("accepted");
    }
    assert!(world.open().is_empty());
}

#[test]
fn jobs_with_parameters_are_in_the_backlog_too() {
    let number = Parameter { schema: r#"{"type":"integer"}"#.into(), default: Some("1".into()), from: None };
    let (mut world, task) =
        world_with(&Definition { parameters: [("n".into(), number)].into(), ..queued() }, 0);
    start_many(&mut world, task, 1_000).expect("started");
    let listed = world.replica.task(world.tenant(), task).expect("exists").activity.open.len();
    assert_eq!((listed, world.open().len()), (OPEN_EXECUTIONS_PER_TASK_MAX / 2, 1_000));
}

#[test]
fn a_job_that_never_started_returns_after_a_delay_even_if_it_runs_at_most_once() {
    let (mut world, _) = world_with(&Definition { delivery: Delivery::AtMostOnce, ..queued() }, 1);
    let held = lease(&mut world, "suites", "w", 1)[0];
    complete(&mut world, held, AttemptOutcome::NotStarted).expect("accepted");
    let open = world.replica.execution(held.0).expect("open");
    assert_eq!((&open.stage, open.failures), (&Stage::Retrying { until: Timestamp(world.now + 1_000) }, 0));
}
