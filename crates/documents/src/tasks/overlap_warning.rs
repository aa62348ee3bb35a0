//! Warns of an overlap policy that drops work which no later occurrence makes up for.

use escapement_domain::task::definition::{Definition, Overlap};
use escapement_domain::task::trigger::Trigger;

/// The warning for a task that events or other tasks start, and that skips overlapping starts.
pub(super) fn of_overlap(definition: &Definition) -> Option<String> {
    let dropped = match definition.trigger {
        Trigger::Event { .. } => "an event that arrives while this task runs is dropped",
        Trigger::After { .. } => "a start that is due while this task runs is dropped, which fails its run",
        _ => return None,
    };
    (definition.overlap == Overlap::Skip)
        .then(|| format!("/overlap: with `skip` (the default), {dropped}; use `queue_all` to keep it"))
}
