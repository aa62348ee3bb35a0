//! Generates random workflows that cover every kind of step, and the results that their steps return.

use std::collections::BTreeMap;

use escapement_base::codec::Since;
use escapement_base::identifier::{ExecutionId, TaskId};
use escapement_base::timestamp::{Span, Timestamp};
use escapement_domain::monitoring::deadline::Deadline;
use escapement_domain::tasks::action::{Action, Completion, HttpAction};
use escapement_domain::tasks::definition::{Definition, Delivery, Overlap};
use escapement_domain::tasks::parameters::Parameter;
use escapement_domain::tasks::sealed::Sealed;
use escapement_domain::tasks::trigger_options::TriggerOptions;
use escapement_domain::workflows::{Approval, Axis, Call, Step, StepWork, When};
use escapement_expression::Expression;
use escapement_schedule::trigger::Trigger;

use crate::definitions::{
    BLOCKING_MS_MAX, Behaviour, EVENT, FILTER_FIELD, POOL, maybe_add_upstream, overlap, retry,
};
use crate::rng::SimRng;

/// The pool that steps claim. Runs claim another, because a run that waited for its own share would never end.
pub(crate) const STEP_POOL: &str = "stage";
/// A pool with one share, which the pipeline and the procedure that it calls both claim.
pub(crate) const LOCK_POOL: &str = "lock";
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
    // Some runs of a load find nothing new, and some return more than a result can hold.
    let last = match count {
        0 => String::new(),
        3 => r#","last":{"$truncated":""}"#.to_owned(),
        _ => format!(r#","last":{{"n":{}}}"#, execution.0 % 1_000),
    };
    matches!(action, Action::Http(call) if call.url == URL)
        .then(|| format!(r#"{{"odd":{},"shards":{shards:?}{last}}}"#, count % 2))
}

fn action(takes_ms: u64, fails_per_mille: u64) -> Action {
    Action::Http(HttpAction {
        method: "POST".into(),
        url: URL.into(),
        headers: BTreeMap::new(),
        body: Behaviour { takes_ms, fails_per_mille }.text(),
        completion: Completion::Response,
        junit: false,
        secrets_in_artifacts: Vec::new(),
    })
}

fn work(takes_ms: u64, fails_per_mille: u64) -> StepWork {
    StepWork::Action(action(takes_ms, fails_per_mille))
}

fn call(task: TaskId) -> StepWork {
    StepWork::Call(Call::new(task, BTreeMap::new()), Since)
}

fn step(position: usize, work: StepWork, needs: &[usize], when: When) -> Step {
    Step {
        needs: needs.iter().copied().map(step_name).collect(),
        when,
        ..Step::new(step_name(position), work)
    }
}

/// The tasks that are never changed, in the order in which they are created.
#[derive(Clone, Copy)]
pub(crate) enum FixedTask {
    /// An ordinary task, which the procedure calls. It needs the pool that random runs hold while they wait for the
    /// procedure's, so calls can deadlock.
    Job,
    /// A workflow that the pipeline and random workflows call.
    Procedure,
    /// Calls the procedure while it holds the procedure's pool.
    Pipeline,
    Release,
    /// Has an allowed failure, shards, joins, and an approval that its expression can waive.
    Joins,
}

impl FixedTask {
    pub(crate) const ALL: [Self; 5] =
        [Self::Job, Self::Procedure, Self::Pipeline, Self::Release, Self::Joins];

    /// Its definition, given the ids of those before it.
    pub(crate) fn definition(self, earlier: &[TaskId]) -> Definition {
        let finally = |position, when| Step { is_finally: true, ..step(position, work(30, 0), &[], when) };
        let steps = match self {
            Self::Job => {
                let resources = BTreeMap::from([(POOL.to_owned(), 1)]);
                return Definition { resources, ..Definition::new("job", Trigger::Manual, action(200, 200)) };
            }
            Self::Procedure => vec![
                step(0, work(50, 100), &[], When::Succeeded),
                step(1, call(earlier[Self::Job as usize]), &[0], When::Succeeded),
                finally(2, When::Failed),
            ],
            Self::Pipeline => {
                let approval = Approval { expires: Some(Span(300)), ..Approval::default() };
                vec![
                    step(0, call(earlier[Self::Procedure as usize]), &[], When::Succeeded),
                    step(1, StepWork::Approval(approval), &[0], When::Succeeded),
                    finally(2, When::Always),
                ]
            }
            Self::Release => return release(),
            Self::Joins => return joins(),
        };
        let action = Action::Workflow { steps, since: Since };
        let resources = BTreeMap::from([(LOCK_POOL.to_owned(), 1)]);
        Definition { resources, ..Definition::new("locked", Trigger::Manual, action) }
    }
}

/// A release: a build, a test matrix beside a slow check, an approval, a deployment that is always attempted, and
/// a clean-up. Short simulations rely on it for the cases that random workflows may miss.
fn release() -> Definition {
    let matrix = BTreeMap::from([("case".into(), Axis::Values("[1,2,3]".into()))]);
    let approval = Approval { not_requester: true, expires: Some(Span::seconds(2)), ..Approval::default() };
    let steps = vec![
        step(0, work(100, 0), &[], When::Succeeded),
        Step { matrix, max_parallel: Some(2), ..step(1, work(150, 250), &[0], When::Succeeded) },
        Step {
            resources: [(LOCK_POOL.to_owned(), 1)].into(),
            ..step(2, work(900, 0), &[0], When::Succeeded)
        },
        step(3, StepWork::Approval(approval), &[1, 2], When::Succeeded),
        step(4, work(100, 100), &[3], When::Always),
        step(5, work(100, 0), &[1, 2], When::Always),
    ];
    let action = Action::Workflow { steps, since: Since };
    // The pipeline takes the two pools in the other order, so they can deadlock.
    let resources = BTreeMap::from([(POOL.to_owned(), 1)]);
    Definition { overlap: Overlap::Allow, resources, ..Definition::new("release", Trigger::Manual, action) }
}

/// Makes the approval of a [release](release) ask for a value, on which a further step depends.
pub(crate) fn ask_for_wave(release: &mut Definition) {
    let Action::Workflow { steps, .. } = &mut release.action else { return };
    let StepWork::Approval(approval) = &mut steps[3].work else { return };
    let wave = Parameter { schema: r#"{"type":"integer"}"#.into(), default: Some("0".into()), from: None };
    approval.parameters.insert("wave".into(), wave);

    let condition = [("/steps/s3/result/parameters/wave".into(), "1".into())].into();
    steps.push(Step { condition, ..step(6, work(10, 0), &[3], When::Succeeded) });
}

fn joins() -> Definition {
    let approval = Approval { expires: Some(Span(100)), ..Approval::default() };
    let mut steps = vec![
        step(0, work(10, 500), &[], When::Succeeded),
        step(1, work(10, 150), &[0], When::Succeeded),
        step(2, work(10, 0), &[1], When::Succeeded),
        step(3, work(10, 0), &[2], When::Succeeded),
        step(4, StepWork::Approval(approval), &[3], When::Succeeded),
        step(5, work(10, 0), &[4], When::Succeeded),
    ];
    steps[0].options.change(|options| options.allows_failure = true);
    steps[1].options.change(|options| options.split = Some(2));
    steps[4].options.change(|options| {
        options.expression = Expression::parse("steps.s3.result.odd == 1", &["steps"]).ok()
    });
    steps[3..].iter_mut().for_each(|step| step.options.change(|options| options.is_join = true));

    let action = Action::Workflow { steps, since: Since };
    Definition { overlap: Overlap::Allow, ..Definition::new("joins", Trigger::Manual, action) }
}

/// The steps of [`repairable`] that fail: one by chance, and one when that has been skipped, because it reads the result.
pub(crate) const FAILING_STEPS: [usize; 2] = [1, 4];

/// A workflow that often fails, and whose versions have the same steps, but may allow that.
pub(crate) fn repairable(allows_failure: bool, rng: &mut SimRng) -> Definition {
    let only_if =
        |pointer: &str, base: Step| Step { condition: [(pointer.into(), "1".into())].into(), ..base };
    let mut steps = vec![
        step(0, work(10, 0), &[], When::Succeeded),
        Step { retry: Some(retry(rng)), ..step(1, work(10, 850), &[0], When::Succeeded) },
        step(2, work(10, 200), &[1], When::Succeeded),
        only_if("/parameters/mode", step(3, work(10, 0), &[0], When::Succeeded)),
        only_if("/steps/s1/result/odd", step(4, work(10, 0), &[1], When::Succeeded)),
        Step { is_finally: true, ..step(5, work(10, 0), &[], When::Succeeded) },
    ];
    steps[1].options.change(|options| options.allows_failure = allows_failure);

    let mode = Parameter { schema: r#"{"type":"integer"}"#.into(), default: Some("0".into()), from: None };
    Definition {
        parameters: BTreeMap::from([("mode".into(), mode)]),
        overlap: Overlap::Allow,
        ..Definition::new("repairable", Trigger::Manual, Action::Workflow { steps, since: Since })
    }
}

/// The time between the instants of a [`load`], whose two schedules alternate.
pub(crate) const LOAD_PERIOD_MS: u32 = 3_000;

/// An incremental load with two schedules and two events. Each gives its position as `source`.
pub(crate) fn load(has_steps: bool) -> Definition {
    let every = Span(u64::from(2 * LOAD_PERIOD_MS));
    let schedules = vec![
        Trigger::Interval { every, anchor: Some(Timestamp(0)) },
        Trigger::Interval { every, anchor: Some(Timestamp(LOAD_PERIOD_MS.into())) },
        Trigger::Event { name: EVENT.into(), filter: [(format!("/{}", FILTER_FIELD.0), "0".into())].into() },
        Trigger::Event { name: EVENT.into(), filter: BTreeMap::new() },
    ];
    let steps =
        vec![step(0, work(100, 0), &[], When::Succeeded), step(1, work(100, 250), &[0], When::Succeeded)];
    let action = if has_steps { Action::Workflow { steps, since: Since } } else { action(300, 250) };
    let mut definition = Definition::new("load", Trigger::Schedules { schedules, since: Since }, action);
    definition.overlap = Overlap::QueueOne;

    let pointer = if has_steps { "/previous/result/s0/last/n" } else { "/previous/result/last/n" };
    for (name, from) in [("source", None), ("since", Some(pointer.into()))] {
        definition
            .parameters
            .insert(name.into(), Parameter { schema: "{}".into(), default: Some("-1".into()), from });
    }
    definition.reads_previous = true;
    for position in 0..4 {
        let parameters = Some(Sealed::in_clear(format!(r#"{{"source":{position}}}"#).into_bytes()));
        let trigger = TriggerOptions { parameters, ..TriggerOptions::default() };
        definition.trigger_options.push(trigger);
    }
    definition
}

/// Generates a workflow, which may run after some of `tasks` and call some of `callable`.
pub(crate) fn draw(rng: &mut SimRng, tasks: &[TaskId], callable: &[TaskId]) -> Definition {
    let mut steps = Vec::new();
    let count = 2 + rng.index(STEPS_MAX - 1);
    let first_finally = count - rng.pick(&[0, 0, 1, 2]).min(count - 1);
    for position in 0..count {
        steps.push(draw_step(rng, &steps, callable, position >= first_finally));
    }
    if rng.per_mille(350) {
        steps.iter_mut().for_each(|step| add_joins(step, rng));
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
    // As the compiler does, so that the steps of one run have different guarantees.
    if definition.delivery == Delivery::AtMostOnce
        && let Action::Workflow { steps, .. } = &mut definition.action
    {
        for step in steps.iter_mut().filter(|step| step.retry.is_some() && step.action().is_some()) {
            step.options.change(|options| options.delivery = Some(Delivery::AtLeastOnce));
        }
    }
    maybe_add_upstream(&mut definition, rng, tasks);
    definition
}

/// Gives a step some of `none_failed`, `allow_failure`, `exclude`, `split` and an expression.
fn add_joins(step: &mut Step, rng: &mut SimRng) {
    let is_approval = step.approval().is_some();
    let pointer = step.condition.pop_first().map(|(pointer, _)| pointer);
    let pointer = pointer.or_else(|| (is_approval && rng.per_mille(700)).then(|| "/parameters/mode".into()));
    let is_join = step.when == When::Succeeded && !step.is_finally && rng.per_mille(800);
    let excludes = !step.matrix.is_empty() && rng.per_mille(500);
    let is_split = step.max_parallel.is_some() && step.action().is_some();

    step.options.change(|options| {
        options.is_join = is_join;
        options.split = is_split.then_some(2);
        options.allows_failure = !is_approval && rng.per_mille(250);
        options.expression = pointer.and_then(|pointer| {
            Expression::parse(&format!("{} == 1", pointer[1..].replace('/', ".")), &["steps", "parameters"])
                .ok()
        });
        options.exclude.extend(excludes.then(|| [("part".into(), "1".into())].into()));
    });
}

fn draw_step(rng: &mut SimRng, earlier: &[Step], callable: &[TaskId], is_finally: bool) -> Step {
    let peers = earlier.iter().rev().filter(|step| step.is_finally == is_finally);
    let needs: Vec<&Step> = peers.filter(|_| rng.per_mille(600)).take(2).collect();
    let work = if rng.per_mille(150) {
        call(rng.pick(callable))
    } else if rng.per_mille(180) && !is_finally {
        let expires = rng.per_mille(600).then(|| Span(rng.between(300, 3_000)));
        StepWork::Approval(Approval { not_requester: rng.per_mille(400), expires, ..Approval::default() })
    } else {
        work(rng.between(5, BLOCKING_MS_MAX), rng.pick(&[0, 0, 100, 400]))
    };
    let mut step = Step { is_finally, ..Step::new(step_name(earlier.len()), work) };
    step.needs = needs.iter().map(|need| need.name.clone()).collect();
    if !needs.is_empty() || is_finally {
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
        step.matrix.insert("part".into(), source.map_or(values, |result| Axis::From(result + "/shards")));
        step.max_parallel = rng.pick(&[None, Some(1), Some(2)]);
    }
    if step.call().is_some() {
        return step;
    }
    step.retry = rng.per_mille(200).then(|| retry(rng));
    step.timeout = rng.per_mille(80).then_some(Span(BLOCKING_MS_MAX / 2));
    step.resources.extend(rng.per_mille(200).then(|| (STEP_POOL.to_owned(), 1)));
    step
}
