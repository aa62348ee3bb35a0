//! A sample of every kind of trigger and step, for the hidden tasks of the world. A new kind does not compile until it has one.

use escapement_domain::tasks::action::Action;
use escapement_domain::tasks::definition::Definition;
use escapement_domain::workflows::{Poll, StepWork, Wait};
use escapement_schedule::trigger::Trigger;

use super::super::*;

type StepKind<'a> = (Option<&'a Wait>, Option<&'a Poll>, &'a StepWork);

/// One kind, as it is written and as it is recognized.
pub(super) struct Kind {
    pub(super) sample: Value,
    is_in: fn(&Definition) -> bool,
}

/// Lists the kinds among the parts of a definition. The patterns must be exhaustive.
macro_rules! kinds {
    ($parts:ident { $($pattern:pat => $sample:expr,)* } $(but not $impossible:pat)?) => {{
        let _is_exhaustive = |definition: &Definition| match $parts(definition)[0] {
            $($pattern => {})*
            $($impossible => {})?
        };
        vec![$(Kind {
            sample: $sample,
            is_in: |definition| $parts(definition).into_iter().any(|part| matches!(part, $pattern)),
        }),*]
    }};
}

fn trigger_of(definition: &Definition) -> [&Trigger; 1] {
    [&definition.trigger]
}

fn steps_of(definition: &Definition) -> Vec<StepKind<'_>> {
    definition.action.steps().iter().map(|step| (step.wait(), step.poll(), &step.work)).collect()
}

/// The triggers. None is due while the test runs. `other` is a task to follow.
pub(super) fn triggers(other: &str) -> Vec<Kind> {
    let cron = |hour: u8| json!({ "type": "cron", "expression": format!("0 {hour} * * *") });
    kinds!(trigger_of {
        Trigger::Cron { .. } => cron(23),
        Trigger::Interval { .. } => json!({ "type": "interval", "every": "24h" }),
        Trigger::Once { .. } => json!({ "type": "once", "at": instant(86_400_000) }),
        Trigger::Event { .. } => json!({ "type": "event", "name": "never" }),
        Trigger::After { .. } => json!({ "type": "after", "tasks": [other] }),
        Trigger::Manual => manual(),
        Trigger::Rrule { .. } => json!({ "type": "rrule", "rule": "FREQ=DAILY", "start": "2026-03-02" }),
        Trigger::Timer { .. } => json!({ "type": "timer" }),
        Trigger::Schedules { .. } => json!([cron(22), cron(23)]),
    })
}

/// The steps. `other` is a daily task to call and to wait for.
pub(super) fn steps(other: &str) -> Vec<Kind> {
    let job = json!({ "type": "queue", "queue": "idle" });
    let wait = |wait: Value| json!({ "wait": wait });
    let action = |action: Value| json!({ "action": action });
    kinds!(steps_of {
        (Some(Wait::Duration(_)), ..) => wait(json!({ "duration": "12h" })),
        (Some(Wait::TimeOfDay(_)), ..) => wait(json!({ "until": "23:00" })),
        (Some(Wait::Event { .. }), ..) => wait(json!({ "event": "never", "within": "12h" })),
        (Some(Wait::Task { .. }), ..) => wait(json!({ "task": other, "within": "12h" })),
        (Some(Wait::Previous { .. }), ..) => wait(json!({ "task": other, "date": "previous", "within": "12h" })),
        (None, Some(_), _) => json!({ "action": job, "poll": { "every": "1h", "within": "12h" } }),
        (None, None, StepWork::Approval(_)) => json!({ "approval": {} }),
        (None, None, StepWork::Call(..)) => json!({ "call": { "task": other } }),
        (None, None, StepWork::Action(Action::Http(_))) => action(json!({ "type": "http", "url": "https://shop.example" })),
        (None, None, StepWork::Action(Action::Process(_))) => json!({ "script": "true" }),
        (None, None, StepWork::Action(Action::Queue { .. })) => action(job.clone()),
        (None, None, StepWork::Action(Action::Builtin { .. })) => action(json!({ "type": "builtin", "operation": "noop" })),
        (None, None, StepWork::Action(Action::Container(..))) => action(json!({ "type": "container", "image": "alpine:3" })),
    } but not (None, None, StepWork::Action(Action::Workflow { .. })))
}

/// The samples of the kinds that none of these definitions has.
pub(super) fn missing_from(definitions: &[Definition]) -> Vec<Value> {
    let kinds = triggers("").into_iter().chain(steps(""));
    kinds.filter(|kind| !definitions.iter().any(kind.is_in)).map(|kind| kind.sample).collect()
}
