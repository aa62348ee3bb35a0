//! The reasons in the history of an execution, and their wording.

use std::borrow::Cow;

use escapement_base::codec::Since;
use escapement_domain::executions::state::CancelCause;
use escapement_domain::messages::event::{GiveUpCause, RequeueCause};
use serde::{Deserialize, Serialize};

/// Why an execution did not start immediately or did not complete.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Reason {
    /// It was skipped.
    Skipped(escapement_domain::messages::event::SkipReason),
    /// It was cancelled.
    Cancelled(CancelCause),
    /// Its attempt was lost, and it is at-most-once or has lost too many attempts.
    Lost(RequeueCause),
    /// It waited for earlier executions of its task.
    Held,
    /// It failed and is not retried.
    GivenUp(GiveUpCause),
    /// It was lent to a host and is lost. It has no attempt if its start is unknown.
    LostOnLoan(Since<20>),
}

impl Reason {
    /// Returns a human-readable explanation.
    #[must_use]
    pub fn explanation(&self) -> Cow<'static, str> {
        Cow::Borrowed(match self {
            Self::Skipped(reason) => return reason.explanation(),
            Self::Cancelled(CancelCause::Requested) => "it was cancelled on request",
            Self::Cancelled(CancelCause::Superseded) => {
                "a newer occurrence of the task replaced it (overlap: cancel_running)"
            }
            Self::Cancelled(CancelCause::TaskDeleted) => "its task was deleted",
            Self::Cancelled(CancelCause::MonitorReset { .. }) => {
                "its monitor was paused, removed, upgraded or restored from a backup"
            }
            Self::Cancelled(CancelCause::OwnerDisabled { .. }) => "its task's owner is disabled or revoked",
            Self::Cancelled(CancelCause::RunTimedOut { .. }) => "its run timed out (execution_timeout)",
            Self::Cancelled(CancelCause::CallerStopped { .. }) => "the step that called it was cancelled",
            Self::Cancelled(CancelCause::CalleeCancelled { .. }) => {
                "the execution that it called was cancelled"
            }
            Self::Cancelled(CancelCause::StepCancelled { .. }) => "one of its steps was cancelled",
            Self::Cancelled(CancelCause::HostUnavailable { .. }) => {
                "its host went offline or was drained before it started (if_offline: skip)"
            }
            Self::Cancelled(CancelCause::FailureLimit { .. }) => {
                "too many other hosts had failed (stop_after_failures)"
            }
            Self::Cancelled(CancelCause::OutOfTime) => GiveUpCause::ExecutionTimeout.explanation(),
            Self::Lost(RequeueCause::LeaseExpired { .. }) => {
                "its worker sent no heartbeat before the lease expired, and the task is delivered at most once; to repeat lost attempts, set `retry` or `delivery: at_least_once`"
            }
            Self::Lost(RequeueCause::HandedBack { .. }) => {
                "its worker stopped before finishing it, and the task is delivered at most once; to repeat lost attempts, set `retry` or `delivery: at_least_once`"
            }
            Self::Lost(RequeueCause::TooManyLosses { .. }) => {
                "too many attempts were lost (retry.max_losses)"
            }
            Self::Lost(RequeueCause::Stalled { .. }) => {
                "its host was silent for longer than lost_after, and the next run was waiting"
            }
            Self::Lost(_) => {
                "its worker was lost and the task is delivered at most once; to repeat lost attempts, set `retry` or `delivery: at_least_once`"
            }
            Self::LostOnLoan(_) => {
                "it was lent to its host (offline), which reported no result; it may have run, so it is not repeated"
            }
            Self::Held => "it waited for an earlier execution of the task to finish (overlap policy)",
            Self::GivenUp(cause) => cause.explanation(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lost_attempt_names_the_settings_that_would_repeat_it() {
        let explanation = Reason::Lost(RequeueCause::WorkerLost { token: 1 }).explanation();
        assert!(explanation.contains("`retry` or `delivery: at_least_once`"), "{explanation}");
    }
}
