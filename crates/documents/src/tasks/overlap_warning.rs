//! Warns of an overlap policy that drops work which no later occurrence makes up for.

use escapement_domain::task::definition::{Definition, Overlap};
use escapement_domain::task::trigger::Trigger;

/// The warning for a step of a chain with `overlap: skip`.
pub const SKIPPED_STEP_WARNING: &str = "/overlap: with `skip` (the default), a start that is due while this task \
    runs is dropped, which fails its run; use `queue_all` to keep it";
const SKIPPED_EVENT_WARNING: &str = "/overlap: with `skip` (the default), an event that arrives while this task \
    runs is dropped; use `queue_all` to keep it";

/// The warning for a task that events or other tasks start, and that skips overlapping starts.
pub(super) fn of_overlap(definition: &Definition) -> Option<String> {
    match (definition.trigger.event().unwrap_or(&definition.trigger), definition.overlap) {
        (Trigger::Event { .. }, Overlap::Skip) => Some(SKIPPED_EVENT_WARNING.into()),
        (Trigger::After { .. }, Overlap::Skip) => Some(SKIPPED_STEP_WARNING.into()),
        _ => None,
    }
}
