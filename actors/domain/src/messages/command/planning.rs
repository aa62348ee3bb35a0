//! Recomputed next instants of tasks. The proposer computes them because they require time zone data.

use escapement_base::timestamp::Timestamp;
use serde::{Deserialize, Serialize};

/// The next instant of a task by newer zone data.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Replanned {
    /// The task's slot.
    pub slot: u32,
    /// The revision of the task under which it was computed.
    pub revision: u64,
    /// The instant that it replaces.
    pub before: Timestamp,
    /// The instant; `None` if none remains.
    pub next: Option<Timestamp>,
}

/// The next instant of a task that is rewound after a clock correction.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetBack {
    /// The task's slot.
    pub slot: u32,
    /// The revision of the task under which it was computed.
    pub revision: u64,
    /// The first future instant that has not run, if any.
    pub next: Option<Timestamp>,
}
