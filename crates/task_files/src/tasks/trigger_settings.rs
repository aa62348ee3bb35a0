//! Rejects the settings that a task's trigger would ignore.

use escapement_base::timestamp::Span;
use escapement_domain::tasks::definition::{Definition, Misfire, Overlap};
use escapement_domain::tasks::scheduling_rules::{SchedulingRules, Timing};
use escapement_formats::json::{Field, ValidationErrors};
use escapement_schedule::trigger::Trigger;

pub(super) fn check(definition: &Definition, task: &Field<'_>, errors: &mut ValidationErrors) {
    if definition.delete_after.is_some()
        && !matches!(SchedulingRules::of(definition).timing, Timing::Once { .. })
    {
        errors.add(task.pointer_to("delete_after"), "`delete_after` requires a trigger of type `once`");
    }
    if !matches!(definition.trigger, Trigger::Timer { .. }) {
        return;
    }
    let exact = "every timer fires at its time, or as soon as possible afterwards";
    for (name, is_set, reason) in [
        ("jitter", definition.jitter != Span::ZERO, exact),
        ("start_at", definition.start_at.is_some(), exact),
        ("end_at", definition.end_at.is_some(), exact),
        ("max_runs", definition.max_runs.is_some(), exact),
        ("misfire", definition.misfire != Misfire::default(), exact),
        ("deadline", definition.deadline.is_some(), "use `execution_timeout`"),
        (
            "overlap",
            !matches!(definition.overlap, Overlap::Skip | Overlap::QueueAll | Overlap::Allow),
            "use `max_concurrent` or `per_key`",
        ),
    ] {
        if is_set {
            errors.add(task.pointer_to(name), format!("`{name}` does not apply to timers: {reason}"));
        }
    }
}
