//! Evaluates a step's condition on the outcomes of the steps that it waits for.

use escapement_schedule::trigger::AfterCondition;

use crate::executions::state::Status;

/// Why a condition cannot be met.
pub(crate) enum Unmet<Step> {
    /// This step had to succeed, and ended with this status.
    Unsuccessful {
        /// The step.
        step: Step,
        /// The status with which it ended.
        status: Status,
    },
    /// A step had to fail, and none did.
    NoneFailed,
}

/// The decision for a step: `None` if undecided, `Some(None)` if it starts, `Some(Some(why))` if it is skipped.
#[expect(clippy::option_option, reason = "whether it is decided, and why it is skipped")]
pub(crate) fn verdict<Step>(
    condition: AfterCondition,
    mut ends: impl Iterator<Item = (Step, Option<Status>)> + Clone,
) -> Option<Option<Unmet<Step>>> {
    let all_ended = ends.clone().all(|(_, status)| status.is_some());
    match condition {
        AfterCondition::AllSucceeded => {
            let other = ends.find_map(|(step, status)| {
                status
                    .filter(|status| *status != Status::Succeeded)
                    .map(|status| Unmet::Unsuccessful { step, status })
            });
            (other.is_some() || all_ended).then_some(other)
        }
        AfterCondition::AllDone => all_ended.then_some(None),
        AfterCondition::AnyFailed if ends.any(|(_, status)| status.is_some_and(Status::is_failure)) => {
            Some(None)
        }
        AfterCondition::AnyFailed => all_ended.then_some(Some(Unmet::NoneFailed)),
    }
}
