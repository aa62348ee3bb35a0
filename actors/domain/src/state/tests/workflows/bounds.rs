//! The limits on what one decision reads, which apply from their format on.

use escapement_base::json::Json;
use escapement_base::limits::{READ_RESULTS_BYTES_MAX, SCHEDULES_MAX, STEP_RESULTS_BYTES_MAX};
use escapement_expression::{EXPRESSION_PATHS_MAX, Expression};

use super::*;
use crate::encoding::capability::Capability;
use crate::tasks::action::ProcessAction;
use crate::tasks::trigger_options::TriggerOptions;
use crate::workflows::{Call, Workspace};

const PRODUCERS: usize = READ_RESULTS_BYTES_MAX / STEP_RESULTS_BYTES_MAX + 1;

/// The outcomes before the limits apply, and after.
fn in_both_formats<T>(run: impl Fn() -> T) -> [T; 2] {
    let since = Capability::BoundedDecisions.since();
    [since - 1, since].map(|format| in_format(format, &run))
}

fn text(bytes: usize) -> String {
    format!("\"{}\"", "a".repeat(bytes - 2))
}

/// Whether any of `count` values is empty.
fn any_empty(count: usize, path: impl Fn(usize) -> String) -> String {
    Vec::from_iter((0..count).map(|number| format!("{} == ''", path(number)))).join(" || ")
}

fn parsed(expression: &str) -> Option<Expression> {
    Some(Expression::parse(expression, &["steps", "parameters", "event"]).expect("valid"))
}

fn only_if(expression: &str, mut step: Step) -> Step {
    step.options.change(|options| options.expression = parsed(expression));
    step
}

fn settle(world: &mut World) {
    while world.replica.left_over() {
        world.scheduler(Request::Continue).expect("accepted");
    }
}

/// Runs steps that return the largest results, and then `last`.
fn after_large_results(last: Step, parameters: BTreeMap<String, Parameter>) -> World {
    let names = Vec::from_iter((0..PRODUCERS).map(|number| format!("p{number}")));
    let mut steps = Vec::from_iter(names.iter().map(|name| step(name, &[])));
    steps.push(Step { needs: names.clone(), ..last });
    let mut task = Definition { parameters, ..workflow(steps) };
    let reads_previous = !task.parameters.is_empty();
    task.reads_previous = reads_previous;

    let mut world = World::with_worker(8);
    let declared = [("a".into(), Parameter { schema: "{}".into(), default: None, from: None })].into();
    world.create(2, &Definition { parameters: declared, ..definition() }, None);
    world.create(1, &task, None);
    world.start_run();
    for name in &names {
        world.end_step(name, AttemptOutcome::Succeeded(Some(json(&text(STEP_RESULTS_BYTES_MAX)))));
    }
    settle(&mut world);
    world
}

/// The first error of a step, or else what is open or was skipped.
fn outcome_of(last: &Step) -> String {
    let world = after_large_results(last.clone(), BTreeMap::new());
    let error = world.records.iter().find_map(|record| match &record.event {
        Event::TaskFailed { ended, .. } => ended.error.as_deref().map(str::to_owned),
        _ => None,
    });
    error.unwrap_or_else(|| world.open_steps() + &world.skipped_steps())
}

#[test]
fn a_step_fails_if_its_condition_reads_too_much() {
    let many = any_empty(PRODUCERS, |number| format!("steps.p{number}.result"));
    let often = any_empty(EXPRESSION_PATHS_MAX, |_| "steps.p0.result".into());
    for (expression, limit) in [(many, "655360 bytes"), (often, "3145728 bytes")] {
        let [before, after] = in_both_formats(|| outcome_of(&only_if(&expression, step("last", &[]))));
        assert_eq!(before, "last:condition");
        assert!(after.contains(limit), "{after}");
    }
}

#[test]
fn the_status_of_a_step_does_not_count_as_its_result() {
    let statuses = any_empty(PRODUCERS, |number| format!("steps.p{number}.status"));
    let last = only_if(&format!("{statuses} || steps.p0.result != ''"), step("last", &[]));
    assert_eq!(outcome_of(&last), "last");

    let call = |field: &str| {
        let references =
            String::from_iter((0..PRODUCERS).map(|number| format!("{{{{steps.p{number}.{field}}}}}")));
        let call = Call::new(TaskId(2), [("a".into(), format!("\"{references}\""))].into());
        outcome_of(&Step::new("last", StepWork::Call(call, Since)))
    };
    assert_eq!(call("status"), "last");
    assert!(call("result").contains("655360 bytes"));
}

#[test]
fn a_set_up_runs_if_it_would_take_too_long_to_find_that_no_step_needs_it() {
    let first_step = |steps: usize| {
        let mut action = Action::Process(ProcessAction::new("/bin/true"));
        action.change_setup(|it| it.workspace = Some(Workspace { is_local: true, ..Workspace::default() }));
        let expression = any_empty(EXPRESSION_PATHS_MAX, |_| "parameters.large".into());
        let step =
            |number| only_if(&expression, Step::new(format!("s{number}"), StepWork::Action(action.clone())));
        let large = Parameter { schema: "{}".into(), default: Some(text(60_000)), from: None };
        let parameters = [("large".into(), large)].into();
        let (mut world, _) =
            World::started(&Definition { parameters, ..workflow((0..steps).map(step).collect()) });
        settle(&mut world);
        world.open_steps()
    };
    assert_eq!(in_both_formats(|| first_step(1)), ["", ""]);
    assert_eq!(in_both_formats(|| first_step(2)), ["", "workspace"]);
}

#[test]
fn watermarks_are_missing_if_their_results_are_too_long_to_read() {
    let parameter = |number| {
        let from = Some(format!("/previous/result/p{number}/cursor"));
        (format!("n{number}"), Parameter { schema: "{}".into(), default: Some("0".into()), from })
    };
    let values = in_both_formats(|| {
        let mut world = after_large_results(step("last", &[]), (0..PRODUCERS).map(parameter).collect());
        world.succeed_steps(&["last"]);
        let next = world.start_run();
        world.replica.execution(next).expect("open").parameters().expect("values").contains("n0")
    });
    assert_eq!(values, [true, false]);
}

#[test]
fn an_event_does_not_match_filters_that_compare_too_much_of_it() {
    let filter = parsed(&format!("!({})", any_empty(EXPRESSION_PATHS_MAX, |_| "event.payload".into())));
    let event = Trigger::Event { name: "push".into(), filter: BTreeMap::new() };
    let trigger = Trigger::Schedules { schedules: vec![event; SCHEDULES_MAX], since: Since };
    let mut listener = Definition { trigger, ..definition() };
    listener.trigger_options = vec![TriggerOptions { filter, ..TriggerOptions::default() }; SCHEDULES_MAX];

    let started = |bytes: usize| {
        let mut world = World::new();
        world.create(1, &listener, None);
        world
            .client(Request::PublishEvent { name: "push".into(), payload: json(&text(bytes)) })
            .expect("published");
        world.open().len()
    };
    assert_eq!(in_both_formats(|| started(4_000)), [1, 1]);
    assert_eq!(in_both_formats(|| started(16_000)), [1, 0]);

    let listening = SchedulingRules::of(&listener).listens.expect("a listener");
    let failed = listening.evaluate("push", &Json::parse(&text(16_000)).expect("JSON"), Timestamp(0));
    assert!(failed.expect_err("too much").message.contains("3145728 bytes"));
}
