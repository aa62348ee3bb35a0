//! Nothing runs before its scheduled time, within the declared clock skew. A report on a day that is not over
//! would be wrong.
//!
//! Nothing runs before its jitter has passed either. By the leader's own timestamp this holds to the
//! millisecond, including jitter if no clock jumps.

use escapement_base::identifier::TaskId;
use escapement_base::timestamp::Span;
use escapement_schedule::jitter_of;

use super::task_history::{Settlement, TaskHistories};
use crate::evidence::{ClientRequest, Evidence, OperationOutcome};

pub(super) fn check(evidence: &Evidence, histories: &TaskHistories) -> Vec<String> {
    let mut found = Vec::new();
    let skew = evidence.settings.skew_ms();
    for ((_, task), history) in histories {
        for settled in history.settled.iter().filter(|it| it.fate != Settlement::Returned) {
            let Some(segment) = history.segments.get(settled.segment) else { continue };
            // Moved, skipped and passed occurrences have no jitter.
            let waived = settled.fate != Settlement::Fired || is_waived(evidence, *task, settled.at);
            let bound = if waived { Span::ZERO } else { segment.definition.jitter };
            let due = settled.last.plus(jitter_of(*task, settled.last, bound));
            let early = evidence.world_time(due) - settled.at.cast_signed();
            if early > skew {
                found.push(format!("task {task}: {} was settled {early} ms early", settled.last));
            }
            // The log rejects an early fire whatever the clocks say. Only the leader enforces jitter.
            let due = if evidence.settings.clocks_jump() { settled.last } else { due };
            if settled.stamp < due {
                found.push(format!(
                    "task {task}: {due} was settled early, with the record timestamp {}",
                    settled.stamp
                ));
            }
        }
    }
    for attempt in &evidence.attempts {
        let early = evidence.world_time(attempt.scheduled_at) - attempt.started.cast_signed();
        if early > skew {
            found.push(format!("execution {} began {early} ms early", attempt.execution));
        }
    }
    found
}

/// Whether a change to the task may have been in progress. A change first settles due occurrences, without
/// their jitter.
fn is_waived(evidence: &Evidence, task: TaskId, at: u64) -> bool {
    let changes = |wish: &ClientRequest| match wish {
        ClientRequest::Update(changed, _)
        | ClientRequest::Pause(changed)
        | ClientRequest::Delete(changed) => *changed == task,
        _ => false,
    };
    // An operation without a response may be applied at any time.
    let over = |knowledge: &OperationOutcome| {
        !matches!(knowledge, OperationOutcome::Pending | OperationOutcome::Unknown)
    };
    let mut changing = evidence.operations.iter().filter(|operation| changes(&operation.wish));
    at >= evidence.quiesced
        || changing.any(|operation| {
            operation.issued <= at && (!over(&operation.knowledge) || at <= operation.answered)
        })
}
