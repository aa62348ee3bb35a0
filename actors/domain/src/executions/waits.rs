//! Timers of an open execution. Each is an entry on the leader's timing wheel and becomes a command when it
//! expires.

use escapement_base::timestamp::Timestamp;
use serde::{Deserialize, Serialize};

use super::state::{Execution, Stage};

/// A timer of an execution. It is unique over the execution's lifetime, so an expired timer cannot be
/// confused with the next one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Wait {
    /// The retry delay after this many attempts, or the delay of a job.
    Retry {
        /// Attempts so far.
        attempts: u32,
    },
    /// The queue timeout after this many attempts.
    Queue {
        /// Attempts so far.
        attempts: u32,
    },
    /// The execution timeout.
    Whole,
}

impl Execution {
    /// Lets its timeouts count from the end of a wait that was intended.
    pub(crate) fn restart_timeouts(&mut self, at: Timestamp) {
        self.queued_at = at;
        self.fired_at = at;
    }

    /// The execution's pending timers and their deadlines.
    pub fn waits(&self) -> impl Iterator<Item = (Timestamp, Wait)> {
        let attempts = self.attempts;
        let (retry, queued) = match self.stage {
            Stage::Retrying { until } => (Some(until), self.options().is_returned),
            Stage::Held if let Some(delay) = self.options().delay => {
                (Some(self.queued_at.plus(delay)), false)
            }
            // It waits for an earlier execution, not for its host.
            Stage::Held if self.host().is_some() => (None, false),
            Stage::Held | Stage::Queued => (None, true),
            Stage::Running(_) | Stage::RunningSteps { .. } => (None, false),
        };
        let queue = self.rules.queue_timeout.filter(|_| queued).map(|most| self.queued_at.plus(most));
        // Do not cancel an execution twice.
        let whole = self.rules.execution_timeout.filter(|_| self.cancelling.is_none() && !self.is_delayed());
        let whole = whole.map(|most| self.fired_at.plus(most));
        [
            retry.map(|until| (until, Wait::Retry { attempts })),
            queue.map(|until| (until, Wait::Queue { attempts })),
            whole.map(|until| (until, Wait::Whole)),
        ]
        .into_iter()
        .flatten()
    }
}
