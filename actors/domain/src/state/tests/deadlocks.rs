//! Runs that wait for each other through pools, limits and calls.

use escapement_base::codec::Since;

use super::*;
use crate::hosts::AgentRequest;
use crate::hosts::instance::InstanceRequest;
use crate::messages::event::GiveUpCause;
use crate::placement::ConcurrencyLimit;
use crate::workflows::{Axis, Call, Step, StepWork};

type Shares<'a> = &'a [(&'a str, u32)];

fn shares(shares: Shares) -> std::collections::BTreeMap<String, u32> {
    shares.iter().map(|(pool, share)| ((*pool).into(), *share)).collect()
}

fn job(needs: Shares) -> Definition {
    Definition { resources: shares(needs), ..definition() }
}

fn work(needs: Shares) -> Step {
    Step { resources: shares(needs), ..Step::new("second", StepWork::Action(definition().action)) }
}

fn call(task: u128) -> Step {
    Step::new("second", StepWork::Call(Call::new(TaskId(task), [].into()), Since))
}

/// A workflow whose first step needs nothing, so that all runs hold their pools before any of them waits.
fn holding(held: Shares, second: Step) -> Definition {
    let steps =
        vec![Step { name: "first".into(), ..work(&[]) }, Step { needs: vec!["first".into()], ..second }];
    Definition { action: Action::Workflow { steps, since: Since }, ..job(held) }
}

/// Starts some of the tasks, which are numbered from 1, and runs them to their end. Returns the errors of deadlocks.
fn deadlocks(pools: Shares, tasks: &[Definition], started: &[u128]) -> Vec<String> {
    deadlocks_until_end(world_with(pools, tasks, started))
}

fn world_with(pools: Shares, tasks: &[Definition], started: &[u128]) -> World {
    let mut world = World::with_worker(100);
    for (pool, capacity) in pools {
        let gate = ConcurrencyLimit::Pool((*pool).into());
        world.client(Request::PutGate { gate, capacity: *capacity }).expect("put");
    }
    tasks.iter().zip(1..).for_each(|(task, id)| _ = world.create(id, task, None));
    started.iter().for_each(|id| _ = world.client(Request::RunTask { task: TaskId(*id) }).expect("runs"));
    world
}

fn deadlocks_until_end(mut world: World) -> Vec<String> {
    while !world.open().is_empty() {
        world.replica = restored(&world.replica);
        let stalled = Vec::from_iter(world.replica.stalled_runs(Timestamp(world.now)));
        let running =
            world.open().into_iter().filter(|open| open.grant().is_some()).min_by_key(|open| open.turn);
        if !stalled.is_empty() {
            let request = AgentRequest::Instance(InstanceRequest::EndStalls(stalled), Since);
            let before = world.records.len();
            world.scheduler(Request::Agent(request, Since)).expect("accepted");
            assert!(world.records.len() > before);
        } else {
            let running = running.expect("an undetected deadlock");
            world.report(running.id, AttemptOutcome::Succeeded(None)).expect("accepted");
        }
    }
    let errors = world.records.iter().filter_map(|record| match &record.event {
        Event::TaskFailed { cause: GiveUpCause::Deadlock { .. }, ended, .. } => ended.error.as_deref(),
        _ => None,
    });
    errors
        .map(|error| error.split(',').next().unwrap_or_default().replace("deadlock: it waited for ", ""))
        .collect()
}

#[test]
fn the_latest_of_the_steps_that_wait_for_each_other_fails_with_all_its_items() {
    let pools = [("a", 1), ("b", 1)];
    let items = Step { matrix: [("n".into(), Axis::Values("[1,2]".into()))].into(), ..work(&[("a", 1)]) };
    let tasks = [holding(&[("a", 1)], work(&[("b", 1)])), holding(&[("b", 1)], items)];
    assert_eq!(deadlocks(&pools, &tasks, &[1, 2]), ["the pool `a`", "the pool `a`"]);
    assert_eq!(deadlocks(&pools, &tasks, &[1, 1]), [""; 0]);
}

#[test]
fn a_cycle_through_the_step_of_a_called_workflow_is_broken() {
    let tasks = [
        holding(&[], work(&[("b", 1)])),
        holding(&[("a", 1)], call(1)),
        job(&[("a", 1)]),
        holding(&[("b", 1)], call(3)),
    ];
    assert_eq!(deadlocks(&[("a", 1), ("b", 1)], &tasks, &[2, 4]), ["the pool `b`"]);
}

#[test]
fn a_cycle_through_max_concurrent_is_broken() {
    let single = Definition { max_concurrent: Some(1), ..holding(&[], work(&[("a", 1)])) };
    let tasks = [single, holding(&[("a", 1)], call(1))];
    assert_eq!(deadlocks(&[("a", 1)], &tasks, &[1, 2]), ["other runs of its task"]);
    assert_eq!(deadlocks(&[("a", 2)], &tasks, &[1, 2]), [""; 0]);
}

#[test]
fn a_cycle_through_the_overlap_of_a_called_task_is_broken() {
    let single = Definition { overlap: Overlap::QueueOne, ..holding(&[], work(&[("b", 1)])) };
    let tasks = [single, holding(&[("a", 1)], call(1)), holding(&[("b", 1)], work(&[("a", 1)]))];
    assert_eq!(deadlocks(&[("a", 1), ("b", 1)], &tasks, &[1, 3, 2]), ["other runs of its task"]);
}

#[test]
fn a_call_overtakes_an_execution_that_its_caller_blocks_through_a_reservation() {
    let single = Definition { overlap: Overlap::QueueAll, ..job(&[("a", 1)]) };
    let tasks = [single, holding(&[("a", 1)], call(1)), job(&[("a", 2)])];
    assert_eq!(deadlocks(&[("a", 2)], &tasks, &[2, 3, 1]), [""; 0]);
}

#[test]
fn a_call_behind_a_running_call_overtakes_a_retry_that_its_caller_blocks() {
    let single = Definition { overlap: Overlap::QueueAll, ..job(&[("a", 1)]) };
    let calls = Step { matrix: [("n".into(), Axis::Values("[1,2]".into()))].into(), ..call(1) };
    let tasks = [single, holding(&[("a", 1)], calls)];

    for (format, failed_calls) in [(24, 1), (25, 0)] {
        let mut world = in_format(format, || world_with(&[("a", 1)], &tasks, &[2, 1]));
        let find = |world: &World, is_wanted: fn(&Execution) -> bool| {
            world.open().into_iter().find(|open| is_wanted(open)).expect("an open execution")
        };
        let blocked = find(&world, |open| open.task == TaskId(1));
        world.client(Request::CancelExecution { execution: blocked.id }).expect("cancelled");
        let first_step = find(&world, |open| open.id.is_step());
        world.report(first_step.id, AttemptOutcome::Succeeded(None)).expect("accepted");

        world.client(Request::RetryExecution(super::starts::reopening(&blocked))).expect("reopened");
        assert_eq!(deadlocks_until_end(world).len(), failed_calls, "format {format}");
    }
}

#[test]
fn an_execution_that_waits_for_a_run_does_not_reserve_the_pool_of_its_step() {
    let tasks = [holding(&[("a", 1)], work(&[("b", 1)])), job(&[("a", 1), ("b", 1)])];
    assert_eq!(deadlocks(&[("a", 1), ("b", 1)], &tasks, &[1, 2]), [""; 0]);
}

#[test]
fn a_call_fails_if_the_rest_of_its_pool_is_reserved_for_an_execution_that_waits_for_its_caller() {
    let tasks = [job(&[("a", 2)]), holding(&[("a", 1)], call(1)), job(&[("a", 2)])];
    assert_eq!(deadlocks(&[("a", 2)], &tasks, &[2, 3]), ["the pool `a`"]);
    assert_eq!(deadlocks(&[("a", 2)], &tasks, &[2]), [""; 0]);
}
