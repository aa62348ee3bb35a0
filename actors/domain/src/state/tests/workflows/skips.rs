//! Skips by an operator, and the rule that a run succeeds only with all of its steps.

use super::*;
use crate::workflows::{Call, Plan, SkipCause, SkipRefusal, StepEnd, StepSkip, Wait as StepWait};

fn skip_of(step: u16, name: &str) -> Box<StepSkip> {
    Box::new(StepSkip { step, name: name.into(), reason: "checked manually".into() })
}

fn refused(name: &str, refusal: SkipRefusal) -> Result<Accepted, Rejection> {
    Err(Rejection::Unskippable { step: name.into(), refusal, since: Since })
}

fn blocked(step: u16) -> KeptStep {
    KeptStep { skip_cause: Some(SkipCause::Outcome), ..kept(step, Status::Skipped) }
}

fn allowed(mut step: Step) -> Step {
    step.options.change(|options| options.allows_failure = true);
    step
}

fn pause() -> Step {
    let mut pause = Step::new("pause", StepWait::WORK);
    pause.options.change(|options| options.wait = Some(Box::new(StepWait::Duration(Span::hours(1)))));
    pause
}

impl World {
    fn skip_open_step(&mut self, run: ExecutionId, step: u16, name: &str) -> Result<Accepted, Rejection> {
        self.client(Request::SkipStep { run, skip: skip_of(step, name), since: Since })
    }

    fn skip_in_retry(
        &mut self,
        before: &Execution,
        steps: Vec<KeptStep>,
        skip: Box<StepSkip>,
    ) -> Result<Accepted, Rejection> {
        let mut reopening = self.reopening_of_workflow(before, steps, None);
        reopening.workflow.as_mut().expect("a workflow").skip = Some(skip);
        self.client(Request::RetryExecution(Box::new(reopening)))
    }
}

/// A run whose first step, `lint`, has failed.
fn after_failed_lint(later: Vec<Step>) -> (World, Arc<Execution>) {
    let (mut world, run) = World::started(&workflow([vec![step("lint", &[])], later].concat()));
    let before = world.replica.execution(run).expect("open").clone();
    world.end_step("lint", failed());
    (world, before)
}

#[test]
fn a_run_goes_on_past_a_skipped_wait() {
    let (mut world, run) = World::started(&workflow(vec![pause(), step("ship", &["pause"])]));
    assert_eq!(world.skip_open_step(run, 1, "ship"), refused("ship", SkipRefusal::NotWaiting));
    world.skip_open_step(run, 0, "pause").expect("skipped");

    assert_eq!(world.open_steps(), "ship");
    assert_eq!(world.skip_open_step(run, 1, "ship"), refused("ship", SkipRefusal::NotWaiting));
    world.succeed_steps(&["ship"]);
    assert_eq!(status_of_last(&world, TASK), Some(Status::Succeeded));
    assert_eq!(world.count(|event| event.name() == "StepSkipped"), 1);
}

#[test]
fn a_run_goes_on_past_a_skipped_failure_without_its_failure_handler() {
    let (mut world, before) =
        after_failed_lint(vec![step("ship", &["lint"]), when(When::Failed, "page", &["lint"])]);
    world.succeed_steps(&["page"]);
    let ended = vec![kept(0, Status::Failed), blocked(1), kept(2, Status::Succeeded)];

    let skipped = world.skip_in_retry(&before, ended.clone(), skip_of(1, "ship"));
    assert_eq!(skipped, refused("ship", SkipRefusal::NotFailed));
    world.skip_in_retry(&before, ended, skip_of(0, "lint")).expect("skipped");
    assert_eq!(world.open_steps(), "ship");
    world.succeed_steps(&["ship"]);
    assert_eq!(status_of_last(&world, TASK), Some(Status::Succeeded));
}

#[test]
fn a_step_that_reads_the_result_of_a_skipped_one_fails() {
    let condition = [("/steps/lint/result/ok".into(), "true".into())].into();
    for (ship, open) in [
        (reading("ship", &["lint"], "{{steps.lint.status}}"), "ship"),
        (allowed(reading("ship", &["lint"], "{{steps.lint.result}}")), ""),
        (Step { condition, ..step("ship", &["lint"]) }, ""),
        (over(Axis::From("/steps/lint/result".into()), step("ship", &["lint"])), ""),
    ] {
        let (mut world, before) = after_failed_lint(vec![ship]);
        world.skip_in_retry(&before, vec![kept(0, Status::Failed)], skip_of(0, "lint")).expect("skipped");

        assert_eq!(world.open_steps(), open);
        let is_explained = |event: &Event| {
            matches!(event, Event::TaskFailed { ended, .. }
                if event.is_of_step() && ended.error.as_ref().is_some_and(|it| it.contains("was skipped")))
        };
        assert_eq!(world.count(is_explained), usize::from(open.is_empty()));
        assert_eq!(status_of_last(&world, TASK), Some(Status::Failed));
    }
}

#[test]
fn no_skip_passes_an_approval() {
    let (mut world, run, _) = awaiting_approval();
    assert_eq!(world.skip_open_step(run, 2, "approve"), refused("approve", SkipRefusal::Approval));

    let mut world = World::with_worker(10);
    let called = workflow(vec![step("build", &[]), approval(&["build"])]);
    world.create(2, &Definition { name: "gate".into(), ..called }, None);
    let call = Step::new("call", StepWork::Call(Call::new(TaskId(2), BTreeMap::new()), Since));
    world.create(1, &workflow(vec![call, step("ship", &["call"])]), None);
    let run = world.start_run();
    let before = world.replica.execution(run).expect("open").clone();
    world.end_step("build", failed());

    let skipped = world.skip_in_retry(&before, vec![kept(0, Status::Failed)], skip_of(0, "call"));
    assert_eq!(skipped, refused("call", SkipRefusal::CalledApproval));
}

#[test]
fn a_skip_is_outdated_when_the_failure_before_it_is_allowed() {
    let ends = [
        StepEnd { status: Status::Failed, skip_cause: None },
        StepEnd { status: Status::Skipped, skip_cause: Some(SkipCause::Outcome) },
    ];
    for (steps, is_outdated) in [
        (vec![step("lint", &[]), step("ship", &["lint"])], false),
        (vec![allowed(step("lint", &[])), step("ship", &["lint"])], true),
        (vec![step("lint", &[]), step("ship", &[])], true),
        (vec![step("lint", &[]), when(When::Always, "ship", &["lint"])], true),
    ] {
        assert_eq!(Plan::of(&workflow(steps)).is_skip_outdated(1, &|step| Some(ends[step])), is_outdated);
    }
}

#[test]
#[cfg_attr(debug_assertions, should_panic(expected = "would succeed without step"))]
fn a_run_that_keeps_an_outdated_skip_does_not_succeed() {
    let (mut world, before) = after_failed_lint(vec![step("ship", &["lint"])]);
    let corrected = workflow(vec![allowed(step("lint", &[])), step("ship", &["lint"])]);
    let (rules, definition) = (Box::new(SchedulingRules::of(&corrected)), Sealed::definition(&corrected));
    let update = task_update(TASK, rules, definition, None);
    world.client(update).expect("changed");

    let mut reopening = world.reopening_of_workflow(&before, vec![kept(0, Status::Failed), blocked(1)], None);
    reopening.workflow.as_mut().expect("a workflow").version = 2;
    world.client(Request::RetryExecution(Box::new(reopening))).expect("retried");
    assert_eq!(status_of_last(&world, TASK), Some(Status::Failed));
}
