//! Bulk operations.

use escapement_base::identifier::{CommandId, ExecutionId};
use escapement_base::timestamp::Timestamp;

use super::starts::reopening;
use super::{World, definition, restored};
use crate::executions::bulk_operation::{
    BulkAction, BulkOperation, BulkRequest, BulkStep, ENDED_MAX, RUNNING_MAX,
};
use crate::executions::filter::ExecutionFilter;
use crate::executions::state::Status;
use crate::messages::command::Request;
use crate::messages::response::{Accepted, Rejection};

fn start(world: &mut World, id: u128, action: BulkAction, status: Status) -> Result<Accepted, Rejection> {
    let filter = ExecutionFilter { statuses: vec![status], ..ExecutionFilter::default() };
    let operation = BulkOperation::new(CommandId(id), action, filter, Timestamp(0));
    world.client(BulkRequest::Start(Box::new(operation)).into())
}

fn first_batch(step: BulkStep) -> Request {
    BulkRequest::Advance { id: CommandId(1), cursor: None, steps: vec![step], next: Some(ExecutionId(1)) }
        .into()
}

fn world_with_running_job() -> World {
    let mut world = World::with_worker(1);
    let task = world.create(1, &definition(), None);
    world.client(Request::RunTask { task }).expect("started");
    world
}

#[test]
fn a_repeated_batch_does_not_retry_a_job_that_has_ended_again() {
    let mut world = World::new();
    let task = world.create(1, &definition(), None);
    world.client(Request::RunTask { task }).expect("started");
    let job = world.only_open();
    let batch = first_batch(BulkStep::Retry(reopening(&job)));
    start(&mut world, 1, BulkAction::Retry, Status::Failed).expect("accepted");

    for expected in [Ok(Accepted::Done), Err(Rejection::Outdated)] {
        world.client(Request::CancelExecution { execution: job.id }).expect("it is open");
        world.replica = restored(&world.replica);
        assert_eq!(world.client(batch.clone()), expected);
    }

    assert!(world.open().is_empty());
    assert_eq!(world.replica.extract(world.tenant()).bulk_operations()[0].1.done, 1);
    world.replica.forget_tenant(world.tenant());
    assert!(world.replica.bulk_operations().is_empty());
}

#[test]
fn cancelling_queued_jobs_spares_one_that_has_started_since_its_selection() {
    let mut world = world_with_running_job();
    start(&mut world, 1, BulkAction::Cancel, Status::Queued).expect("accepted");
    world.client(first_batch(BulkStep::Cancel(world.only_open().id))).expect("applied");
    assert_eq!(world.only_open().cancelling, None);
}

#[test]
fn a_restore_stops_operations_unless_it_catches_up() {
    let mut world = world_with_running_job();
    start(&mut world, 1, BulkAction::Cancel, Status::Queued).expect("accepted");
    for (skip_catch_up, state) in [(false, "running"), (true, "stopped")] {
        world.replica.revoke_open_work(100, world.replica.logged().into(), skip_catch_up);
        assert_eq!(world.replica.bulk_operations()[0].1.state(), state);
    }
    assert_eq!(world.client(first_batch(BulkStep::Cancel(ExecutionId(2)))), Err(Rejection::Outdated));
}

#[test]
fn the_state_keeps_a_bounded_number_of_operations() {
    let mut world = World::new();
    for id in 0..100 {
        let is_accepted = start(&mut world, id, BulkAction::Retry, Status::Failed).is_ok();
        assert_eq!(is_accepted, id < 50 + RUNNING_MAX as u128);
        if id < 50 {
            world
                .client(BulkRequest::Stop { id: CommandId(id), reason: "a mistake".into() }.into())
                .expect("stopped");
        }
    }
    assert_eq!(world.replica.bulk_operations().len(), ENDED_MAX + RUNNING_MAX);
    assert_eq!(world.replica.bulk_operations()[0].1.id, CommandId(50 - ENDED_MAX as u128));
}
