//! The requests, events and responses of timers.

use std::sync::Arc;

use escapement_base::codec::Since;
use escapement_base::identifier::{ExecutionId, TaskId};
use escapement_base::timestamp::{Span, Timestamp};
use serde::{Deserialize, Serialize};

use crate::executions::state::Occurrence;
use crate::tasks::sealed::Sealed;

/// Identifies a timer within its tenant.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TimerId {
    /// The sequence of the record that set it.
    pub sequence: u64,
    /// When it is due.
    pub at: Timestamp,
}

impl TimerId {
    /// The occurrence of its fire.
    #[must_use]
    pub fn occurrence(self) -> Occurrence {
        Occurrence::Timer { sequence: self.sequence, since: Since }
    }

    /// The execution that it becomes if it fires.
    #[must_use]
    pub fn execution(self, task: TaskId) -> ExecutionId {
        self.occurrence().execution_id(task, self.at)
    }
}

/// The timer that started an execution.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TimerOrigin {
    /// The timer's key.
    pub key: Arc<str>,
    /// Who set it.
    pub set_by: Arc<str>,
}

/// When a client wants a timer to fire.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum DueTime {
    /// At this time, or at once if it has passed.
    At(Timestamp),
    /// This long after the command, by the leader's clock.
    In(Span),
}

/// A timer to set.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewTimer {
    /// The timer's key.
    pub key: Arc<str>,
    /// When it fires.
    pub due: DueTime,
    /// It fires at most this long after the first of the timers that replaced each other was set.
    pub max_delay: Option<Span>,
    /// The values of its parameters as a JSON object.
    pub parameters: Option<Sealed>,
}

/// A request about timers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TimerRequest {
    /// Sets timers, replacing the pending ones with the same keys.
    Set {
        /// The task of the timers.
        task: TaskId,
        /// The timers.
        timers: Vec<NewTimer>,
    },
    /// Cancels a pending timer.
    Cancel {
        /// The timer's task.
        task: TaskId,
        /// The timer's key.
        key: Arc<str>,
    },
    /// Fires a bounded number of due timers. The state chooses them, so the request cannot be stale.
    Fire {
        /// The leader's clock, which may be behind logged time.
        until: Timestamp,
    },
    /// Replaces one particular timer. It is rejected if that timer has ended, so that its work is not done twice.
    Change {
        /// The timer's task.
        task: TaskId,
        /// The [sequence](TimerId::sequence) of the pending timer.
        replaces: u64,
        /// The new timer, which has the same key.
        timer: NewTimer,
        /// The format that introduced it.
        since: Since<26>,
    },
}

/// A change of a timer. Its fire is a `TaskScheduled` with [`Occurrence::Timer`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TimerEvent {
    /// The record's actor set a timer, or replaced a pending one.
    Set {
        /// The timer's task.
        task: TaskId,
        /// The timer's key.
        key: Arc<str>,
        /// When it is due. This is in the past only if `max_delay` has already expired.
        at: Timestamp,
        /// The values of its parameters as a JSON object.
        parameters: Option<Sealed>,
        /// The pending timer that it replaces.
        replaces: Option<TimerId>,
    },
    /// A pending timer was cancelled.
    Cancelled {
        /// The timer's task.
        task: TaskId,
        /// The timer's key.
        key: Arc<str>,
        /// The timer.
        timer: TimerId,
    },
}

impl TimerEvent {
    /// The name of the event in the log, streams and notifications.
    #[must_use]
    pub fn name(&self) -> &'static str {
        match self {
            Self::Set { .. } => "TimerSet",
            Self::Cancelled { .. } => "TimerCancelled",
        }
    }

    /// The timer's task.
    #[must_use]
    pub fn task(&self) -> TaskId {
        let (Self::Set { task, .. } | Self::Cancelled { task, .. }) = self;
        *task
    }
}

/// The response to [`TimerRequest::Set`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TimerResponse {
    /// How many timers replaced a pending one.
    pub replaced: u32,
    /// The last timer, and when the first of those that it replaced was set.
    pub last: Option<(TimerId, Timestamp)>,
}

/// Why a request about timers was rejected.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum TimerRejection {
    /// The task has another trigger.
    #[error("the task's trigger is not of type `timer`")]
    WrongTrigger,
    /// No timer with the key is pending, or not the one that a change names.
    #[error("the task has no pending timer with this key")]
    NotPending {
        /// The tenant's last record at that moment. Every timer that was set up to it under the key has ended.
        as_of: u64,
    },
    /// The service found that the key's timer has fired. The state no longer knows that.
    #[error("the timer has already fired, as execution {execution}")]
    Fired {
        /// The timer's execution.
        execution: ExecutionId,
    },
    /// An update would leave timers without their trigger.
    #[error("the trigger cannot change while timers are pending ({count}): cancel them, or delete the task")]
    Pending {
        /// The number of pending timers.
        count: u64,
    },
}
