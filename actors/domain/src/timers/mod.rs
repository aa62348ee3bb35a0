//! Timers: single future executions of one task, each under a key that a client chooses.
//!
//! A timer is identified by the sequence of the record that set it. Replacing it therefore makes a new timer.
//!
//! Invariants: a task has at most one pending timer for each key. Every timer ends in exactly one way: it fires, is
//! replaced, is cancelled, is dropped with its task, or is skipped by a restore.

mod messages;
mod pending;
pub(crate) mod rules;

pub use self::messages::{
    DueTime, NewTimer, TimerEvent, TimerId, TimerOrigin, TimerRejection, TimerRequest, TimerResponse,
};
pub use self::pending::{PendingTimers, Timer};

/// Bytes of a key.
pub const KEY_BYTES_MAX: usize = 255;
/// Timers that one command sets.
pub const SETS_PER_COMMAND_MAX: usize = 1_024;
/// Pending timers in a cluster.
pub(crate) const PENDING_MAX: usize = 50_000_000;
/// Open executions of one task's timers. Further due timers stay pending, where they take far less memory.
pub(crate) const OPEN_PER_TASK_MAX: usize = 10_000;
