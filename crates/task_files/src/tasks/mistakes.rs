//! Refuses definitions whose fields are each valid, but which cannot do what they say.
//!
//! Invariant: a check here is certain. Where the input can be meant, its error names the way to write that.

use escapement_base::identifier::TaskId;
use escapement_base::json::steps;
use escapement_domain::monitoring::deadline::Deadline;
use escapement_domain::monitoring::monitor;
use escapement_domain::tasks::action::Action;
use escapement_domain::tasks::definition::{Definition, Delivery};
use escapement_domain::tasks::scheduling_rules::{SchedulingRules, Timing};
use escapement_formats::json::{Field, ValidationError, ValidationErrors, escaped, shown};
use escapement_schedule::trigger::{Syntax, Trigger};
use escapement_schedule::{FindCalendar, looks_like_quartz};

use super::compiler::Unread;
use super::{
    conditions, expression, parameter_kinds, parameters, trigger_values, unreachable_steps, watermarks,
};

pub(super) fn check(
    definition: &Definition,
    task: &Field<'_>,
    unread: &Unread,
    errors: &mut ValidationErrors,
) {
    // Only a valid workflow has a plan.
    if errors.is_empty() {
        unreachable_steps::check(definition, task, errors);
    }
    if !unread.has(&["parameters"]) {
        conditions::check(definition, task, unread, errors);
    }
    if !unread.has(&["trigger"]) {
        check_cron_syntax(definition, task, errors);
        expression::check_patterns(definition, task, errors);
        check_inputs(definition, task, errors);
    }
    if !unread.has(&["trigger", "parameters"]) {
        parameters::check_times(definition, task, errors);
        watermarks::check_triggers(definition, task, errors);
    }
    check_retry(definition, task, errors);

    if matches!(definition.deadline, Some(Deadline::After(span)) if span <= definition.jitter) {
        errors.add(
            task.pointer_to("deadline"),
            "it can pass before the execution starts; make it longer than `jitter`",
        );
    }
}

/// The mistakes that only show among the calendars and the tasks that exist.
#[must_use]
pub fn errors_among_others(
    definition: &Definition,
    find_calendar: FindCalendar<'_>,
    find_task: &dyn Fn(TaskId) -> Option<Definition>,
) -> Vec<ValidationError> {
    let mut errors = parameter_kinds::artifact_errors(definition, find_task);
    errors.extend(super::joins::result_errors(definition, find_task));
    errors.extend(super::dropped_occurrences::errors(definition, find_calendar));
    for (position, name) in definition.calendars.iter().enumerate() {
        let is_plain = find_calendar(name).is_some_and(|calendar| !calendar.is_enforced());
        if is_plain && SchedulingRules::of(definition).timing == Timing::Unscheduled {
            errors.push(ValidationError {
                pointer: format!("/calendars/{position}"),
                detail: format!(
                    "`{name}` has no effect on a task without a schedule; give the calendar `enforce: true`, or remove it here"
                ),
            });
        }
    }
    errors.extend(super::call_values::call_errors(definition, find_task));
    errors.extend(super::fleet_calls::errors(definition, find_task));
    errors
}

fn check_cron_syntax(definition: &Definition, task: &Field<'_>, errors: &mut ValidationErrors) {
    for (position, part) in definition.trigger.parts().iter().enumerate() {
        if let Trigger::Cron { expression, syntax: Syntax::Crontab, .. } = part
            && let Some(detail) = looks_like_quartz(expression)
            && let Some(written) =
                trigger_values::written_parts(task, errors).unwrap_or_default().get(position)
        {
            errors.add(written.pointer_to("expression"), detail);
        }
    }
}

/// Refuses sources that no cause has.
fn check_inputs(definition: &Definition, task: &Field<'_>, errors: &mut ValidationErrors) {
    let (root, prefix, depth, fields) = match definition.trigger {
        Trigger::After { .. } => ("tasks", "/tasks/TASK", 2, ["execution_id", "status", "result"]),
        _ if definition.trigger.event().is_some() && definition.trigger.awaited().is_empty() => {
            ("event", "/event", 1, ["name", "payload", "at"])
        }
        _ => return,
    };
    for (target, source) in &definition.inputs {
        let path = steps(source).unwrap_or_default();
        let exists = path.first().is_none_or(|first| first == root)
            && path.get(depth).is_none_or(|field| fields.contains(&field.as_str()));
        if !exists {
            let detail = format!(
                "`{}` is always null; the cause has only these below {prefix}: {}",
                shown(source),
                fields.join(", ")
            );
            errors.add(format!("{}/inputs/{}", task.pointer, escaped(target)), detail);
        }
    }
}

fn check_retry(definition: &Definition, task: &Field<'_>, errors: &mut ValidationErrors) {
    let place = task.pointer_to("retry");
    let mut steps = definition.action.steps().iter();
    let is_never_repeated = definition.delivery == Delivery::AtMostOnce
        && steps.all(|step| step.options.delivery != Some(Delivery::AtLeastOnce));
    if definition.max_losses.is_some_and(|most| most > 1) && is_never_repeated {
        errors.add(
            format!("{place}/max_losses"),
            "an `at_most_once` execution ends with its first lost attempt; remove this, or set `delivery: at_least_once`",
        );
    }

    let is_monitor = definition.queue_timeout.is_some()
        && matches!(&definition.action, Action::Queue { queue, .. } if queue == monitor::QUEUE);
    if is_monitor && definition.retry.max_attempts > 1 {
        errors.add(place, "a monitor's job runs elsewhere, and is never retried; remove `retry`");
    }
}
