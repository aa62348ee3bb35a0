//! No occurrence is settled late without a fault, or much later while a majority is available. A scheduler
//! that is late for no reason is unpredictable.

use escapement_schedule::jitter_of;

use super::task_history::{Settlement, TaskHistories};
use crate::evidence::Evidence;
use crate::profile::{LATENESS_MS, LATENESS_WITH_QUORUM_MS};

pub(super) fn check(evidence: &Evidence, histories: &TaskHistories) -> Vec<String> {
    let mut found = Vec::new();
    for ((_, task), history) in histories {
        for settled in history.settled.iter().filter(|it| it.fate != Settlement::Returned) {
            let Some(segment) = history.segments.get(settled.segment) else { continue };
            let due = settled.first.plus(jitter_of(*task, settled.first, segment.definition.jitter));
            // Occurrences during a pause are settled when the pause ends or the definition changes.
            if history.paused_at(settled.at.saturating_sub(1)) {
                continue;
            }
            let due = evidence.world_time(due).max(settled.changed.cast_signed());
            let late = settled.at.cast_signed() - due;
            let at = settled.at.cast_signed();
            let when = if late > LATENESS_MS && !evidence.disturbed(due, at) {
                "with no fault active"
            } else if late > LATENESS_WITH_QUORUM_MS && evidence.had_quorum(due, at) {
                "while a majority was healthy and connected"
            } else {
                continue;
            };
            found.push(format!("task {task}: {} was settled {late} ms late {when}", settled.first));
        }
    }
    found
}
