//! Retries of steps that were skipped.

use escapement_base::codec::Since;

use super::chain_backfills::pipeline;
use super::*;
use crate::messages::command::{RecalledRun, RecalledSkip, Reopening};
use crate::messages::event::{ForcedStep, RunEvent};

/// A run whose task 2 was skipped, with the reason that the read models give.
fn recalled(world: &World, run: ExecutionId, is_forced: bool) -> (RecalledRun, Reopening) {
    let (_, reason) = world.skipped(run).pop().expect("a skip");
    let mut recalled = world.recalled(run);
    recalled.steps[1].ended.skip = Some(RecalledSkip { reason, is_forced });
    let step = Reopening { run: Some(Box::new(recalled.clone())), ..recalled.steps[1].ended.clone() };
    (recalled, step)
}

fn forced(world: &World) -> Option<ForcedStep> {
    world.records.iter().find_map(|record| match &record.event {
        Event::Chain(RunEvent::RunTakenUp { forced, .. }) => forced.as_deref().cloned(),
        _ => None,
    })
}

#[test]
fn a_step_that_its_condition_skipped_runs_only_if_it_is_forced() {
    let mut world = pipeline(19, |step| step);
    let run = world.run(1);
    world.fail(run, 1);
    let plain = Request::RetryExecution(Box::new(recalled(&world, run, false).1));
    assert_eq!(world.client(plain), Err(Rejection::ConditionNotMet { since: Since }));
    world.is_over();
    world.client(Request::RetryExecution(Box::new(recalled(&world, run, true).1))).expect("forced");
    assert_eq!(forced(&world), Some(ForcedStep { execution: world.open_in(run, 2), by: "ann".into() }));
}

#[test]
fn retrying_a_run_decides_a_dropped_step_again_under_its_overlap_policy() {
    let mut world = pipeline(19, |step| step);
    let (first, second) = (world.run(1), world.run(1));
    world.succeed(first, 1);
    world.succeed(second, 1);
    let retry = |world: &mut World| {
        let request = Request::RetryRun(Box::new(recalled(world, second, false).0));
        world.client(request).expect("it goes on");
    };
    retry(&mut world);
    assert_eq!(world.names(), ["RunTakenUp", "TaskSkipped"], "the other run's step is still open");
    world.succeed(first, 2);
    retry(&mut world);
    world.succeed(second, 2);
    world.is_over();
    assert_eq!(forced(&world), None);
}
