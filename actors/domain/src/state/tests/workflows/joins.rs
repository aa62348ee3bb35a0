//! Joins, allowed failures, expressions and excluded combinations.

use escapement_base::json::Json;
use escapement_expression::Expression;

use super::*;
use crate::workflows::Matrix;

fn join(mut step: Step) -> Step {
    step.options.change(|options| options.is_join = true);
    step
}

fn tolerated(mut step: Step) -> Step {
    step.options.change(|options| options.allows_failure = true);
    step
}

fn only_if(text: &str, mut step: Step) -> Step {
    step.options
        .change(|options| options.expression = Some(Expression::parse(text, &["steps"]).expect("valid")));
    step
}

fn fail(world: &mut World, name: &str) {
    world.end_step(name, AttemptOutcome::Failed(crate::executions::failure::Failure::new("no")));
}

fn fallback() -> Definition {
    workflow(vec![
        tolerated(step("download", &[])),
        when(When::Failed, "mirror", &["download"]),
        join(step("convert", &["download", "mirror"])),
        step("insert", &["convert"]),
    ])
}

#[test]
fn a_join_follows_either_branch_and_a_retry_keeps_an_allowed_failure() {
    let (mut world, _) = World::started(&fallback());
    world.succeed_steps(&["download", "convert", "insert"]);
    assert_eq!(
        (&*world.skipped_steps(), status_of_last(&world, TASK)),
        ("mirror:condition", Some(Status::Succeeded))
    );

    let (mut world, run) = World::started(&fallback());
    let before = world.replica.execution(run).expect("open").clone();
    fail(&mut world, "download");
    world.succeed_steps(&["mirror", "convert"]);
    fail(&mut world, "insert");
    let statuses = [Status::Failed, Status::Succeeded, Status::Succeeded, Status::Failed];
    world.retry_workflow(
        &before,
        (0..).zip(statuses).map(|(step, status)| kept(step, status)).collect(),
        None,
    );
    assert_eq!(world.open_steps(), "insert");
    world.succeed_steps(&["insert"]);
    assert_eq!(status_of_last(&world, TASK), Some(Status::Succeeded));
}

#[test]
fn allow_failure_covers_neither_a_missing_value_nor_a_rejection_in_a_call() {
    let mistyped = tolerated(only_if("steps.plan.result.changes > 0", step("apply", &["plan"])));
    let (mut world, _) = World::started(&workflow(vec![step("plan", &[]), mistyped]));
    world.succeed_steps(&["plan"]);
    assert_eq!(status_of_last(&world, TASK), Some(Status::Failed));

    for is_granted in [false, true] {
        let mut world = World::with_worker(8);
        world.create(2, &workflow(vec![approval(&[]), step("check", &["approve"])]), None);
        let call = StepWork::Call(crate::workflows::Call::new(TaskId(2), [].into()), Since);
        world.create(1, &workflow(vec![tolerated(Step::new("gate", call)), step("deploy", &["gate"])]), None);
        world.start_run();

        world.decide_as("bob", world.open_step("approve").id, is_granted).expect("decided");
        if is_granted {
            fail(&mut world, "check");
        }
        assert_eq!(world.open_steps(), if is_granted { "deploy" } else { "" });
    }
}

#[test]
fn a_join_sees_a_failure_behind_a_skip() {
    let (mut world, _) =
        World::started(&workflow(vec![step("a", &[]), step("b", &["a"]), join(step("c", &["b"]))]));
    fail(&mut world, "a");
    assert_eq!(
        (&*world.skipped_steps(), status_of_last(&world, TASK)),
        ("b:condition c:condition", Some(Status::Failed))
    );
}

#[test]
fn only_a_join_passes_an_approval_and_only_if_its_expression_is_false() {
    let after_plan = |approval: Step| {
        let steps = vec![
            step("plan", &[]),
            approval,
            step("strict", &["approve"]),
            join(step("deploy", &["approve"])),
            step("verify", &["deploy"]),
        ];
        let (mut world, _) = World::started(&workflow(steps));
        world.succeed_steps(&["plan"]);
        world
    };

    let mut world = after_plan(only_if("steps.plan.result > 7", approval(&["plan"])));
    world.succeed_steps(&["deploy", "verify"]);
    assert_eq!(world.skipped_steps(), "approve:condition strict:not_approved");

    let mut world = after_plan(only_if("steps.plan.result == 7", approval(&["plan"])));
    world.decide_as("bob", world.open_step("approve").id, false).expect("rejected");
    assert_eq!((&*world.open_steps(), status_of_last(&world, TASK)), ("", Some(Status::Failed)));

    for mistake in ["steps.plan.result == '7'", "steps.plan.result.changes > 0"] {
        let world = after_plan(only_if(mistake, approval(&["plan"])));
        assert_eq!(
            (&*world.open_steps(), status_of_last(&world, TASK)),
            ("", Some(Status::Failed)),
            "{mistake}"
        );
    }

    let condition = [("/steps/plan/result".into(), "8".into())].into();
    let world = after_plan(Step { condition, ..approval(&["plan"]) });
    assert!(world.skipped_steps().contains("deploy:not_approved"));
}

#[test]
fn a_matrix_has_each_combination_that_is_not_excluded_once() {
    let axes =
        [("a".into(), Axis::Values("[1,2,3]".into())), ("b".into(), Axis::Values(r#"["x","y"]"#.into()))]
            .into();
    let exclusions = [
        [("a".into(), "1.0".into())].into(),
        [("a".into(), "3".into()), ("b".into(), "\"x\"".into())].into(),
    ];
    let matrix = Matrix::of(&axes, &Json::null()).expect("valid").without(&exclusions);

    let items: Vec<String> =
        (0..matrix.items()).map(|item| crate::workflows::item_label(&matrix.item(item))).collect();
    assert_eq!(items, ["a=2 b=x", "a=2 b=y", "a=3 b=y"]);
}

#[test]
fn every_step_after_a_conditional_approval_checks_all_parameters() {
    let steps = vec![
        step("plan", &[]),
        only_if("steps.plan.result > 7", approval(&["plan"])),
        join(step("deploy", &["approve"])),
        when(When::Always, "announce", &["deploy"]),
        when(When::Always, "clean-up", &["plan"]),
    ];
    let target = Parameter { schema: "{}".into(), default: None, from: None };
    let plan = crate::workflows::Plan::of(&Definition {
        parameters: [("target".into(), target)].into(),
        ..workflow(steps)
    });
    assert_eq!([3, 4].map(|step| plan.steps[step].unchecked_parameters.len()), [0, 1]);
}
