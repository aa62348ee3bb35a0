//! Generates random workflows that cover every kind of step, and the results that their steps return.

use std::collections::BTreeMap;

use escapement_domain::codec::Since;
use escapement_domain::deadline::Deadline;
use escapement_domain::identifier::{ExecutionId, TaskId};
use escapement_domain::task::action::{Action, Completion, HttpAction};
use escapement_domain::task::definition::{Definition, Delivery, Overlap};
use escapement_domain::task::parameters::Parameter;
use escapement_domain::task::trigger::Trigger;
use escapement_domain::timestamp::Span;
use escapement_domain::workflow::{Approval, Axis, Step, StepWork, When};

use crate::definitions::{BLOCKING_MS_MAX, Behaviour, POOL, maybe_add_upstream, overlap, retry};
use crate::rng::SimRng;

/// The pool that steps claim. Runs claim another, because a run that waited for its own share would never end.
pub(crate) const STEP_POOL: &str = "stage";
/// The maximum number of steps.
pub(crate) const STEPS_MAX: usize = 6;
/// The target of steps, which returns a result.
const URL: &str = "https://target.example/step";

/// The name of the step at a position.
pub(crate) fn step_name(position: usize) -> String {
    format!("s{position}")
}

/// The result of a successful attempt. It is derived from the execution, so that it does not shift the seeds.
pub(crate) fn result_of(action: &Action, execution: ExecutionId) -> Option<String> {
    let count = execution.0 % 4;
    let shards: Vec<u128> = (0..count).collect();
    matches!(action, Action::Http(call) if call.url == URL)
        .then(|| format!(r#"{{"odd":{},"shards":{shards:?}}}"#, count % 2))
}

fn work(takes_ms: u64, fails_per_mille: u64) -> StepWork {
    StepWork::Action(Action::Http(HttpAction {
        method: "POST".into(),
        url: URL.into(),
        headers: BTreeMap::new(),
        body: Behaviour { takes_ms, fails_per_mille }.text(),
        completion: Completion::Response,
    }))
}

/// A release: a build, a test matrix beside a slow check, an approval, a deployment that is always attempted, and
/// a clean-up. Short simulations rely on it for the cases that random workflows may miss.
pub(crate) fn release() -> Definition {
    let step = |position, work, needs: &[usize], when| Step {
        needs: needs.iter().copied().map(step_name).collect(),
        when,
        ..Step::new(step_name(position), work)
    };
    let matrix = BTreeMap::from([("case".into(), Axis::Values("[1,2,3]".into()))]);
    let approval = Approval { role: None, not_requester: true, expires: Some(Span::seconds(2)) };
    let steps = vec![
        step(0, work(100, 0), &[], When::Succeeded),
        Step { matrix, max_parallel: Some(2), ..step(1, work(150, 250), &[0], When::Succeeded) },
        step(2, work(900, 0), &[0], When::Succeeded),
        step(3, StepWork::Approval(approval), &[1, 2], When::Succeeded),
        step(4, work(100, 100), &[3], When::Always),
        step(5, work(100, 0), &[1, 2], When::Always),
    ];
    let action = Action::Workflow { steps, since: Since };
    Definition { overlap: Overlap::Allow, ..Definition::new("release", Trigger::Manual, action) }
}

/// Generates a workflow, which may run after some of these tasks.
pub(crate) fn draw(rng: &mut SimRng, tasks: &[TaskId]) -> Definition {
    let mut steps = Vec::new();
    for _ in 0..2 + rng.index(STEPS_MAX - 1) {
        steps.push(draw_step(rng, &steps));
    }
    let trigger = if rng.per_mille(300) {
        Trigger::Interval { every: Span(rng.between(8_000, 20_000)), anchor: None }
    } else {
        Trigger::Manual
    };
    let default = Some(rng.below(2).to_string());
    let mode = Parameter { schema: r#"{"type":"integer"}"#.into(), default, from: None };
    let mut definition = Definition {
        parameters: BTreeMap::from([("mode".into(), mode)]),
        overlap: overlap(rng),
        execution_timeout: rng.per_mille(300).then(|| Span(rng.between(300, 3_000))),
        delivery: if rng.per_mille(200) { Delivery::AtMostOnce } else { Delivery::AtLeastOnce },
        resources: rng.per_mille(300).then(|| (POOL.to_owned(), 1)).into_iter().collect(),
        max_concurrent: rng.per_mille(150).then_some(1),
        deadline: rng.per_mille(200).then(|| Deadline::After(Span(rng.between(500, 4_000)))),
        ..Definition::new("workflow", trigger, Action::Workflow { steps, since: Since })
    };
    maybe_add_upstream(&mut definition, rng, tasks);
    definition
}

fn draw_step(rng: &mut SimRng, earlier: &[Step]) -> Step {
    let needs: Vec<&Step> = earlier.iter().rev().filter(|_| rng.per_mille(600)).take(2).collect();
    let work = if rng.per_mille(180) {
        let expires = rng.per_mille(600).then(|| Span(rng.between(300, 3_000)));
        StepWork::Approval(Approval { role: None, not_requester: rng.per_mille(400), expires })
    } else {
        work(rng.between(5, BLOCKING_MS_MAX), rng.pick(&[0, 0, 100, 400]))
    };
    let mut step = Step::new(step_name(earlier.len()), work);
    step.needs = needs.iter().map(|need| need.name.clone()).collect();
    if !needs.is_empty() {
        step.when = rng.pick(&[When::Succeeded, When::Succeeded, When::Failed, When::Always]);
    }
    let source = needs.iter().find(|need| need.matrix.is_empty() && need.action().is_some());
    let source = source.map(|need| format!("/steps/{}/result", need.name));
    if rng.per_mille(200) {
        let pointer = source.as_ref().map_or("/parameters/mode".into(), |result| format!("{result}/odd"));
        step.condition.insert(pointer, "1".into());
    }
    if step.approval().is_some() {
        return step;
    }
    if rng.per_mille(400) {
        let values = Axis::Values(format!("{:?}", (0..rng.between(1, 4)).collect::<Vec<_>>()));
        step.matrix.insert("shard".into(), source.map_or(values, |result| Axis::From(result + "/shards")));
        step.max_parallel = rng.pick(&[None, Some(1), Some(2)]);
    }
    step.retry = rng.per_mille(200).then(|| retry(rng));
    step.timeout = rng.per_mille(80).then_some(Span(BLOCKING_MS_MAX / 2));
    step.resources.extend(rng.per_mille(200).then(|| (STEP_POOL.to_owned(), 1)));
    step
}
