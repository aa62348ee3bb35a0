//! Events that set the state back: after a clock ran ahead, or by a restore.

use std::sync::Arc;

use escapement_base::codec::Since;
use escapement_base::identifier::TaskId;
use escapement_base::timestamp::Timestamp;
use serde::{Deserialize, Serialize};

/// The subject of a correction.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CorrectionEvent {
    /// Logged time was set back after a clock ran ahead. This is the only case in which it goes backwards.
    Clock {
        /// The logged time before the correction.
        from: Timestamp,
        /// The corrected time.
        to: Timestamp,
        /// The format version that added this variant.
        since: Since<10>,
    },
    /// A task's schedule was rewound after a clock correction.
    Task {
        /// The task's slot.
        slot: u32,
        /// The task.
        task: TaskId,
        /// The first instant after the correction that has not run.
        next: Option<Timestamp>,
        /// The format version that added this variant.
        since: Since<10>,
    },
    /// The cluster was restored from a backup, or the tenant was imported. Later fencing tokens have an offset.
    Restored {
        /// The offset.
        token_offset: u64,
        /// Whether the output and artifacts of earlier attempts came along.
        has_files: bool,
        /// The format version that added this variant.
        since: Since<23>,
    },
    /// A cluster that has started does not know yet which tenants have moved to a shard, or has learned it.
    Shard {
        /// The shard that was checked.
        shard: Arc<str>,
        /// The result.
        check: ShardCheck,
        /// The format version that added this variant.
        since: Since<23>,
    },
}

/// The result of comparing a cluster that has started with another shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ShardCheck {
    /// The shard has responded.
    Confirmed,
    /// It has not, and the cluster runs its tenants anyway.
    Running,
    /// It has not, and the cluster runs nothing.
    Waiting,
}

impl CorrectionEvent {
    /// The time to which a task is rewound by an event at `at`. Its `next` instant may already be due.
    #[must_use]
    pub fn rewound_to(next: Option<Timestamp>, at: Timestamp) -> Timestamp {
        next.map_or(at, |next| at.min(Timestamp(next.0 - 1)))
    }

    /// The name of the event.
    pub(super) fn name(&self) -> &'static str {
        match self {
            Self::Clock { .. } => "ClockCorrected",
            Self::Task { .. } => "TaskSetBack",
            Self::Restored { .. } => "StateRestored",
            Self::Shard { check: ShardCheck::Confirmed, .. } => "ShardConfirmed",
            Self::Shard { .. } => "ShardUnconfirmed",
        }
    }

    /// The task that it is about.
    pub(super) fn task(&self) -> Option<TaskId> {
        match self {
            Self::Clock { .. } | Self::Restored { .. } | Self::Shard { .. } => None,
            Self::Task { task, .. } => Some(*task),
        }
    }
}
