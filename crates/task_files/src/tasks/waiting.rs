//! The fields `wait` and `poll` of a step: schema and validation.

use std::collections::BTreeMap;

use escapement_base::codec::Since;
use escapement_base::collecting::CollectTree as _;
use escapement_base::limits::{EVENT_NAME_BYTES_MAX, SPAN_MAX};
use escapement_base::timestamp::Span;
use escapement_domain::monitoring::deadline::Deadline;
use escapement_domain::tasks::action::Action;
use escapement_domain::tasks::definition::{Definition, Delivery};
use escapement_domain::workflows::{AwaitedEvent, Poll, Step, Wait};
use escapement_expression::Expression;
use escapement_formats::json::{Field, Fields, Shape, ValidationErrors, raw, read, shown};
use serde::Serialize;
use serde_json::value::RawValue;
use utoipa::ToSchema;

use super::steps::{canonical, placed_steps};
use super::{TaskNames, dates, inputs, predecessors};

/// A try has several records, so faster polling would flood the log.
const EVERY_MIN: Span = Span::seconds(1);
/// The only value of `date`.
const PREVIOUS: &str = "previous";
const KINDS: &str = "a wait has exactly one of `duration`, `until`, `event` and `task`";

/// What a step waits for: one of `duration`, `until`, `event` and `task`. A request may have only a duration or a time of day.
#[derive(Debug, Default, Serialize, ToSchema)]
pub(crate) struct StepWait {
    /// How long it waits.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(example = "10m")]
    duration: Option<String>,
    /// A local time. It waits until the first such time from the run's scheduled time on, and succeeds at once if that has passed.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(example = "06:00")]
    until: Option<String>,
    /// The name of an event. The first matching one since the run was created is the step's result.
    #[serde(skip_serializing_if = "Option::is_none")]
    event: Option<String>,
    /// JSON Pointers into the event's payload, with the values that they must equal. A request may have an expression here.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schema(value_type = BTreeMap<String, serde_json::Value>)]
    filter: BTreeMap<String, Option<Box<RawValue>>>,
    /// A CEL expression on `event`, `parameters` and `run.business_date` that must be true.
    #[serde(skip_serializing_if = "Option::is_none")]
    expression: Option<String>,
    /// The id or name of a task that must succeed for the run's business date. Its result is the step's. Responses contain the id.
    #[serde(skip_serializing_if = "Option::is_none")]
    task: Option<String>,
    /// With `previous`, it waits for the last earlier date on which `task` was due. Without `task`, that is the step's own task.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(example = "previous")]
    date: Option<String>,
    /// The step fails after this long. Required with `event` and `task`.
    #[serde(skip_serializing_if = "Option::is_none")]
    within: Option<String>,
}

/// How a step's action is repeated.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct StepPoll {
    /// The time between the end of a try and the next one, at least a second.
    #[schema(example = "1m")]
    every: String,
    /// The step fails after this long.
    #[schema(example = "6h")]
    within: String,
    /// A CEL expression on `result` and `parameters` that must be true after a try that has succeeded.
    #[serde(skip_serializing_if = "Option::is_none")]
    until: Option<String>,
    /// The step fails as soon as this expression is true. It can also read `failure.exit_code` and `failure.http_status`.
    #[serde(skip_serializing_if = "Option::is_none")]
    fail_if: Option<String>,
}

fn text_of(expression: Option<&Expression>) -> Option<String> {
    expression.map(|expression| expression.text().to_owned())
}

impl From<&Wait> for StepWait {
    fn from(wait: &Wait) -> Self {
        let base = Self { within: wait.within().map(|span| span.to_string()), ..Self::default() };
        match wait {
            Wait::Duration(span) => Self { duration: Some(span.to_string()), ..base },
            Wait::TimeOfDay(second) => Self { until: Some(Deadline::TimeOfDay(*second).to_string()), ..base },
            Wait::Task { task, .. } => Self { task: Some(task.to_string()), ..base },
            Wait::Previous { task, .. } => {
                Self { task: task.map(|task| task.to_string()), date: Some(PREVIOUS.into()), ..base }
            }
            Wait::Event { event, .. } => Self {
                event: Some(event.name.clone()),
                filter: event
                    .filter
                    .iter()
                    .map(|(pointer, value)| (pointer.clone(), raw(value)))
                    .collect_tree(),
                expression: text_of(event.expression.as_ref()),
                ..base
            },
        }
    }
}

impl From<&Poll> for StepPoll {
    fn from(poll: &Poll) -> Self {
        Self {
            every: poll.every.to_string(),
            within: poll.within.to_string(),
            until: text_of(poll.until.as_ref()),
            fail_if: text_of(poll.fail_if.as_ref()),
        }
    }
}

fn span(field: &Field<'_>, errors: &mut ValidationErrors) -> Option<Span> {
    field.span(Span(1)..=SPAN_MAX, errors)
}

fn expression(field: &Field<'_>, roots: &[&str], errors: &mut ValidationErrors) -> Option<Expression> {
    let parsed = Expression::parse(&field.string(errors)?, roots);
    let expression = parsed.map_err(|error| errors.add(&field.pointer, error.to_string())).ok()?;
    for path in expression.paths() {
        let known = match Vec::from_iter(path.iter().map(String::as_str))[..] {
            ["event", "name" | "at"] | ["event", "payload", ..] | ["run", "business_date"] => continue,
            ["failure", "exit_code" | "http_status"] | ["parameters", _, ..] | ["result", ..] => continue,
            ["event", ..] => "`event.name`, `event.at` or `event.payload.…`",
            ["run", ..] => "`run.business_date`",
            ["failure", ..] => "`failure.exit_code` or `failure.http_status`",
            _ => "`parameters.NAME`",
        };
        errors.add(&field.pointer, format!("`{}` has no value; expected {known}", shown(&path.join("."))));
    }
    Some(expression)
}

/// Reads the `wait` of a step, whose other fields are `step`.
pub(super) fn read_wait(
    field: &Field<'_>,
    step: &mut Fields<'_>,
    own_name: Option<&str>,
    names: &TaskNames,
    errors: &mut ValidationErrors,
) -> Option<Box<Wait>> {
    for other in ["script", "action", "approval", "call"].into_iter().filter_map(|name| step.take(name)) {
        errors.add(&other.pointer, "a step with `wait` does nothing else; put this into the next step");
    }
    if field.node.shape() != Shape::Object {
        let wait = match field.node.string().is_some_and(|text| text.contains(':')) {
            true => Wait::TimeOfDay(dates::time_of_day(field, errors)?),
            false => Wait::Duration(span(field, errors)?),
        };
        return Some(Box::new(wait));
    }

    let mut fields = field.object(errors)?;
    let kinds = ["duration", "until", "event", "task"].map(|name| fields.take(name));
    let within = |fields: &mut Fields<'_>, errors: &mut ValidationErrors| {
        fields.read_required(
            "within",
            Some("the time after which the step fails, such as `4h`"),
            errors,
            span,
        )
    };
    let resolve = |task: &Field<'_>, errors: &mut ValidationErrors| {
        let found = predecessors::resolve(&task.string(errors)?, names);
        found.map_err(|detail| errors.add(&task.pointer, detail)).ok()
    };
    let wait = match kinds {
        [None, None, None, task] if fields.has("date") => {
            let date = fields.take("date").and_then(|date| date.choice(&[(PREVIOUS, ())], errors));
            // Its own task is stored without an id, which a new task does not have yet.
            let other = task.filter(|task| own_name.is_none() || task.node.string().as_deref() != own_name);
            let found = other.map_or(Some(None), |task| resolve(&task, errors).map(Some));
            let within = within(&mut fields, errors);
            date.and(found).zip(within).map(|(task, within)| Wait::Previous { task, within, since: Since })
        }
        [Some(duration), None, None, None] => span(&duration, errors).map(Wait::Duration),
        [None, Some(until), None, None] => dates::time_of_day(&until, errors).map(Wait::TimeOfDay),
        [None, None, Some(name), None] => {
            let event = read_event(&name, &mut fields, errors);
            event.zip(within(&mut fields, errors)).map(|(event, within)| Wait::Event { event, within })
        }
        [None, None, None, Some(task)] => {
            let found = resolve(&task, errors);
            found.zip(within(&mut fields, errors)).map(|(task, within)| Wait::Task { task, within })
        }
        _ => {
            errors.add(&field.pointer, KINDS);
            return None;
        }
    };
    fields.finish("this kind of wait", errors);
    wait.map(Box::new)
}

fn read_event(
    name: &Field<'_>,
    fields: &mut Fields<'_>,
    errors: &mut ValidationErrors,
) -> Option<AwaitedEvent> {
    let name = read::line(EVENT_NAME_BYTES_MAX)(name, errors);
    let (text, pointers): (Vec<_>, Vec<_>) =
        fields.take("filter").into_iter().partition(|it| it.node.shape() == Shape::Text);
    let texts = Vec::from_iter(text.into_iter().chain(fields.take("expression")));
    if let [_, second] = &texts[..] {
        errors.add(&second.pointer, "this wait also has an expression in `filter`; join the two with `&&`");
    }

    let filter = pointers.first().and_then(|field| inputs::filter(field, errors)).unwrap_or_default();
    let filter = filter.into_iter().map(|(pointer, value)| (pointer, canonical(value))).collect_tree();
    let expression = texts.first().and_then(|text| expression(text, &["event", "parameters", "run"], errors));
    Some(AwaitedEvent { name: name?, filter, expression })
}

pub(super) fn read_poll(field: &Field<'_>, errors: &mut ValidationErrors) -> Option<Box<Poll>> {
    let mut fields = field.object(errors)?;
    let every = fields.read_required(
        "every",
        Some("a duration such as `1m`"),
        errors,
        read::span(EVERY_MIN..=SPAN_MAX),
    );
    let within = fields.read_required("within", Some("a duration such as `6h`"), errors, span);
    let until = fields.take("until").and_then(|it| expression(&it, &["result", "parameters"], errors));
    let fail_if =
        fields.take("fail_if").and_then(|it| expression(&it, &["result", "parameters", "failure"], errors));
    fields.finish("a poll", errors);

    if let Some((every, within)) = every.zip(within)
        && every >= within
    {
        errors.add(
            field.pointer_to("every"),
            format!("must be shorter than `within`, {within}, or there is no second try"),
        );
    }
    // With placeholders for invalid durations, the expressions are still checked.
    Some(Box::new(Poll {
        every: every.unwrap_or(EVERY_MIN),
        within: within.unwrap_or(SPAN_MAX),
        until,
        fail_if,
    }))
}

/// Refuses the fields of a step that do not go with its `wait` or its `poll`.
pub(super) fn check_step(step: &Step, field: &Field<'_>, errors: &mut ValidationErrors) {
    let of_wait = [
        ("matrix", !step.matrix.is_empty(), "leave it out"),
        ("timeout", step.timeout.is_some(), "use `wait.within`"),
        ("retry", step.retry.is_some(), "leave it out"),
        ("poll", field.has("poll"), "leave it out"),
        ("hosts", step.hosts.is_some(), "leave it out"),
        ("split", step.options.split.is_some(), "leave it out"),
        ("resources", !step.resources.is_empty(), "put them on the workflow to hold them while it waits"),
    ];
    if field.has("wait") {
        for (name, _, advice) in of_wait.into_iter().filter(|(_, is_set, _)| *is_set) {
            errors.add(field.pointer_to(name), format!("a wait cannot have `{name}`; {advice}"));
        }
        return;
    }

    let conflict = match step.action() {
        _ if !field.has("poll") => return,
        None => "`poll` repeats a script or an action, and not an approval or a call",
        Some(_) if step.retry.is_some() => "`poll` repeats the step itself, so the step cannot have `retry`",
        Some(_) if step.options.split.is_some() => "the shards of `split` cannot be polled",
        Some(action) if action.setup().reboots => "a step that reboots its host is never repeated",
        Some(action) if copies_unfinished_files(action) => {
            "`copy` would take a file whose upload has only begun; give it `stable_for`, such as `1m`, or `0s` if files appear complete"
        }
        Some(_) => return,
    };
    errors.add(field.pointer_to("poll"), conflict);
}

fn copies_unfinished_files(action: &Action) -> bool {
    action.setup().uses.as_deref() == Some("copy")
        && action.env().and_then(|env| env.get("INPUT_STABLE_FOR")).is_some_and(String::is_empty)
}

/// Checks waits and polls against the rest of their task.
pub(super) fn check(definition: &Definition, task: &Field<'_>, errors: &mut ValidationErrors) {
    if definition.action.steps().iter().all(|step| step.wait().is_none() && step.poll().is_none()) {
        return;
    }
    for (place, step) in placed_steps(task, definition.action.steps()) {
        // `check_step` refuses a poll without an action.
        if step.poll().is_some()
            && step.action().is_some()
            && step.options.delivery.unwrap_or(definition.delivery) == Delivery::AtMostOnce
        {
            errors.add(
                format!("{place}/poll"),
                "`poll` repeats its action, which `delivery: at_most_once` forbids; give this step `delivery: at_least_once`",
            );
        }
        if step.wait().is_some() && definition.is_rollout() {
            let detail =
                "each host goes through the steps of a rollout by itself; `call` a task that has the wait";
            errors.add(format!("{place}/wait"), detail);
        }
    }
}
