//! Holds and calendars after an approval, and approvals that a retry asks for again.

use super::super::starts::{enforce, hold, plan_freeze};
use super::*;
use crate::starts::StartRequest;

fn gated() -> Definition {
    workflow(vec![
        approval(&[]),
        step("migrate", &["approve"]),
        step("deploy", &["migrate"]),
        Step { is_finally: true, ..when(When::Always, "unlock", &[]) },
    ])
}

fn approve(world: &mut World) {
    world.decide_as("bob", world.open_step("approve").id, true).expect("approved");
}

fn approved_in_a_freeze() -> (World, ExecutionId) {
    let mut world = World::with_worker(4);
    let mut definition = gated();
    enforce(&mut world, &mut definition);
    world.create(1, &definition, None);
    let run = world.start_run();
    plan_freeze(&mut world, false, i64::MAX);
    approve(&mut world);
    (world, run)
}

#[test]
fn approved_work_waits_for_the_end_of_a_freeze_and_then_runs_through_the_next() {
    assert_eq!(in_format(24, approved_in_a_freeze).0.open_steps(), "migrate");

    let (mut world, _) = approved_in_a_freeze();
    assert_eq!(world.open_steps(), "");
    world.replica = restored(&world.replica);
    plan_freeze(&mut world, true, i64::MAX);
    plan_freeze(&mut world, false, i64::MAX);
    world.succeed_steps(&["migrate"]);
    assert_eq!(world.open_steps(), "deploy");
}

#[test]
fn a_frozen_run_can_be_overridden_and_cleans_up_when_it_is_cancelled() {
    let (mut world, run) = approved_in_a_freeze();
    world
        .client(StartRequest::Override { execution: run, reason: "urgent".into() }.into())
        .expect("overridden");
    assert_eq!(world.open_steps(), "migrate");

    let (mut world, execution) = approved_in_a_freeze();
    world.client(Request::CancelExecution { execution }).expect("cancelled");
    assert_eq!(world.open_steps(), "unlock");
}

#[test]
fn a_hold_keeps_approved_work_but_not_what_follows_a_rejection() {
    for (is_granted, open) in [(true, ""), (false, "unlock")] {
        let (mut world, _) = World::started(&gated());
        hold(&mut world, TASK);
        world.decide_as("bob", world.open_step("approve").id, is_granted).expect("decided");
        assert_eq!(world.open_steps(), open);

        world.client(Request::ResumeTask { task: TASK }).expect("resumed");
        assert_eq!(world.open_steps(), if is_granted { "migrate" } else { "unlock" });
    }
}

#[test]
fn a_retry_that_asks_again_repeats_no_success_and_needs_the_new_approval() {
    for (is_granted, open) in [(true, "deploy"), (false, "unlock")] {
        let (mut world, run) = World::started(&gated());
        approve(&mut world);
        world.succeed_steps(&["migrate"]);
        let before = world.replica.execution(run).cloned().expect("open");
        world.end_step("deploy", failed());
        world.succeed_steps(&["unlock"]);

        let mut steps = vec![kept(0, Status::Succeeded), kept(1, Status::Succeeded), kept(2, Status::Failed)];
        steps[0].ask_again();
        world.retry_workflow(&before, steps, None);
        assert_eq!(world.open_steps(), "approve");
        world.decide_as("bob", world.open_step("approve").id, is_granted).expect("decided");
        assert_eq!(world.open_steps(), open);
    }
}
