//! The `timeout` of a monitor, which limits its runs, and whose default is the grace period.
//!
//! A stored definition has [`Definition::TIMEOUT`] in place of that default. Documents show the value that it stands for.

use escapement_base::limits::TIMEOUT_MAX;
use escapement_base::timestamp::Span;
use escapement_domain::monitoring::monitor::QUEUE;
use escapement_domain::tasks::action::Action;
use escapement_domain::tasks::definition::Definition;
use serde_json::Value;

/// The default `timeout` of a monitor; `None` for another task.
fn default_timeout(definition: &Definition) -> Option<Span> {
    let is_pinged = matches!(&definition.action, Action::Queue { queue, .. } if queue == QUEUE);
    let grace = definition.queue_timeout?;
    is_pinged.then_some(grace.min(TIMEOUT_MAX))
}

/// Turns the `timeout` of a monitor's document into its stored form.
pub(super) fn store_timeout(definition: &mut Definition, is_written: bool) {
    let Some(default) = default_timeout(definition) else { return };
    if !is_written || definition.timeout == default {
        definition.timeout = Definition::TIMEOUT;
    } else if definition.timeout == Definition::TIMEOUT {
        definition.has_own_run_limit = true;
    }
}

/// The `timeout` in the document of any task.
pub(super) fn shown_timeout(definition: &Definition) -> Span {
    match default_timeout(definition) {
        Some(default) if definition.timeout == Definition::TIMEOUT && !definition.has_own_run_limit => {
            default
        }
        _ => definition.timeout,
    }
}

/// The grace period in a task's document, if the task is a monitor.
pub(super) fn grace_in(task: &Value) -> Option<&Value> {
    let grace = &task["queue_timeout"];
    (task["action"]["queue"] == QUEUE && !grace.is_null()).then_some(grace)
}
