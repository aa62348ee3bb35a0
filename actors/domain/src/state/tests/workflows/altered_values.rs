//! Decisions that read a value that was masked or cut.

use escapement_base::json::Json;
use escapement_expression::Expression;

use super::*;
use crate::encoding::capability::Capability;
use crate::workflows::{Call, Poll};

const RESULT: &str = r#"{"status":200,"body":{"$truncated":"[1,"},"urls":[{"$masked":"u:***@db"}]}"#;

/// Runs `first`, which returns the result, and then `last`. Returns the first error, if a step has failed.
fn error_of(first: Step, last: Step) -> Option<String> {
    let mut world = World::with_worker(8);
    let declared = [("a".into(), Parameter { schema: "{}".into(), default: None, from: None })].into();
    world.create(2, &Definition { parameters: declared, ..definition() }, None);
    world.create(1, &workflow(vec![first, Step { needs: vec!["first".into()], ..last }]), None);
    world.start_run();
    world.end_step("first", AttemptOutcome::Succeeded(Some(json(RESULT))));

    world.records.iter().find_map(|record| match &record.event {
        Event::TaskFailed { ended, .. } => ended.error.as_deref().map(str::to_owned),
        _ => None,
    })
}

fn only_if(expression: &str) -> Step {
    let mut last = step("last", &[]);
    last.options.change(|it| it.expression = Some(Expression::parse(expression, &["steps"]).expect("valid")));
    last
}

#[test]
fn a_step_whose_decision_reads_an_altered_value_fails_and_names_it() {
    let call = Call::new(TaskId(2), [("a".into(), r#""{{steps.first.result.urls.0}}""#.into())].into());
    let condition = [("/steps/first/result/body/rows".into(), "1".into())].into();
    for (last, expected) in [
        (only_if("has(steps.first.result.body.rows)"), "steps.first.result.body.rows: it was cut"),
        (Step { condition, ..step("last", &[]) }, "`/steps/first/result/body/rows`: it was cut"),
        (over(Axis::From("/steps/first/result/urls".into()), step("last", &[])), "urls`: a secret"),
        (Step::new("last", StepWork::Call(call, Since)), "`steps.first.result.urls.0`: a secret"),
    ] {
        let run = || error_of(step("first", &[]), last.clone());
        assert_eq!(in_format(Capability::AlteredValues.since() - 1, run), None, "{expected}");
        let error = run().expect(expected);
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn a_condition_may_read_the_rest_of_the_result() {
    for expression in [
        "steps.first.result.status == 200 || steps.first.result.body == 'x'",
        "has(steps.first.result.body)",
        "steps.first.result.body['$truncated'].startsWith('[')",
    ] {
        assert_eq!(error_of(step("first", &[]), only_if(expression)), None, "{expression}");
    }
}

#[test]
fn a_poll_does_not_wait_for_a_value_that_was_cut() {
    let until = Expression::parse("result.body.state == 'done'", &["result"]).ok();
    let poll = Poll { every: Span::seconds(1), within: Span::minutes(1), until, fail_if: None };
    let mut first = step("first", &[]);
    first.options.change(|it| it.poll = Some(poll.into()));

    let error = error_of(first, step("last", &[])).expect("an error");
    assert!(error.starts_with("poll: cannot read result.body.state"), "{error}");
}

#[test]
fn a_parameter_from_a_cut_value_does_not_get_its_default() {
    let from = Some("/event/payload/body/rows".into());
    let rows = Parameter { schema: "{}".into(), default: Some("0".into()), from };
    let trigger = Trigger::Event { name: "fetched".into(), filter: BTreeMap::new() };
    let mut world = World::new();
    world.create(
        1,
        &Definition { trigger, parameters: [("rows".into(), rows)].into(), ..definition() },
        None,
    );
    world.client(Request::PublishEvent { name: "fetched".into(), payload: json(RESULT) }).expect("published");

    let values = world.only_open().parameters().and_then(Json::parse);
    assert_eq!(values, Json::parse(r#"{"rows":{"$truncated":null}}"#));
}
