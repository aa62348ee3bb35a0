//! The commands and events of monitors.

use std::sync::Arc;

use escapement_base::codec::Since;
use escapement_base::enum_names;
use escapement_base::identifier::{TaskId, TenantId};
use escapement_base::timestamp::Timestamp;
use serde::{Deserialize, Serialize};

use super::state::{Expectation, MonitorRun, MonitorSettings, MonitorState};
use crate::executions::failure::Failure;
use crate::executions::state::Occurrence;
use crate::tasks::sealed::Sealed;

/// The SHA-256 digest of the secret part of a ping URL.
pub type KeyDigest = [u8; 32];

/// One report of a job.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ping {
    /// The reported outcome.
    pub outcome: PingOutcome,
    /// The job's own identifier of the run, which pairs a start with its end.
    pub run_id: Option<u128>,
}

/// The content of a ping. Bodies are JSON strings.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PingOutcome {
    /// The job has started.
    Started(Option<Sealed>),
    /// The job succeeded.
    Succeeded(Option<Sealed>),
    /// The job failed.
    Failed(Failure),
    /// The job sent a message, which changes no deadline.
    Logged(Option<Sealed>),
}

impl PingOutcome {
    /// The kind of the ping.
    #[must_use]
    pub fn kind(&self) -> PingKind {
        match self {
            Self::Started(_) => PingKind::Start,
            Self::Succeeded(_) => PingKind::Success,
            Self::Failed(_) => PingKind::Fail,
            Self::Logged(_) => PingKind::Log,
        }
    }
}

/// The kind of a ping.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PingKind {
    /// The job has started.
    Start,
    /// The job succeeded.
    Success,
    /// The job failed.
    Fail,
    /// The job sent a message.
    Log,
}

enum_names!(PingKind { "start" => Start, "success" => Success, "fail" => Fail, "log" => Log });

/// A monitor with an expired deadline.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MonitorTimer {
    /// The monitor's tenant.
    pub tenant: TenantId,
    /// The monitor's task.
    pub task: TaskId,
    /// The expected time and its replacement, if a calendar forbids it. The proposer computes this, because it
    /// requires time zone data.
    pub postponed: Option<(Timestamp, Timestamp)>,
}

/// A command on monitors.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MonitorRequest {
    /// A job reports.
    Ping {
        /// The monitor's task.
        task: TaskId,
        /// The report.
        ping: Ping,
        /// The format version that added this variant.
        since: Since<17>,
    },
    /// Deadlines have expired.
    Expire {
        /// The monitors.
        timers: Vec<MonitorTimer>,
        /// The format version that added this variant.
        since: Since<17>,
    },
    /// Stores the digests of ping keys. A newer generation revokes all earlier keys.
    IssueKeys {
        /// The task; `None` for the tenant's ping key.
        task: Option<TaskId>,
        /// How often the keys were rotated.
        generation: u32,
        /// The digests.
        digests: Vec<KeyDigest>,
        /// The format version that added this variant.
        since: Since<17>,
    },
}

/// A change of a monitor.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MonitorEvent {
    /// A task became a monitor, or its monitor's settings changed.
    Configured {
        /// The task.
        task: TaskId,
        /// The settings.
        settings: MonitorSettings,
        /// Runs that had started before the task became a monitor.
        runs: Vec<MonitorRun>,
        /// The format version that added this variant.
        since: Since<17>,
    },
    /// A task was changed and is no longer a monitor.
    Removed {
        /// The task.
        task: TaskId,
        /// The format version that added this variant.
        since: Since<17>,
    },
    /// A scheduled time of a monitor's task has come. It creates no execution.
    Due {
        /// The task's slot.
        slot: u32,
        /// The task.
        task: TaskId,
        /// The occurrence.
        occurrence: Occurrence,
        /// The occurrence's scheduled time.
        scheduled_at: Timestamp,
        /// The next occurrence.
        next: Option<Timestamp>,
        /// The format version that added this variant.
        since: Since<17>,
    },
    /// A monitor received a ping.
    Pinged {
        /// The task.
        task: TaskId,
        /// The kind of the ping.
        kind: PingKind,
        /// The job's own identifier of the run.
        run_id: Option<u128>,
        /// The run that the ping started.
        started: Option<MonitorRun>,
        /// Whether the ping ended a run that an earlier ping started.
        ends_run: bool,
        /// The body as a JSON string, unless it is stored as the result of an execution.
        message: Option<Sealed>,
        /// The format version that added this variant.
        since: Since<17>,
    },
    /// The time at which a monitor expects a ping changed or has passed.
    Expecting {
        /// The task.
        task: TaskId,
        /// The expected ping, if any.
        expectation: Option<Expectation>,
        /// The format version that added this variant.
        since: Since<17>,
    },
    /// A monitor became new, up, late, down or paused.
    StateChanged {
        /// The task.
        task: TaskId,
        /// The previous state.
        from: MonitorState,
        /// The new state.
        to: MonitorState,
        /// The format version that added this variant.
        since: Since<17>,
    },
    /// A task's ping URL or the tenant's ping key was issued or rotated.
    KeysIssued {
        /// The task; `None` for the tenant's ping key.
        task: Option<TaskId>,
        /// How often the keys were rotated.
        generation: u32,
        /// The digests of the new keys.
        digests: Arc<[KeyDigest]>,
        /// The format version that added this variant.
        since: Since<17>,
    },
}

impl MonitorEvent {
    /// The name of the event in the log.
    #[must_use]
    pub fn name(&self) -> &'static str {
        match self {
            Self::Configured { .. } => "MonitorConfigured",
            Self::Removed { .. } => "MonitorRemoved",
            Self::Due { .. } => "MonitorDue",
            Self::Pinged { .. } => "MonitorPinged",
            Self::Expecting { .. } => "MonitorExpecting",
            Self::StateChanged { .. } => "MonitorStateChanged",
            Self::KeysIssued { .. } => "PingKeysIssued",
        }
    }

    /// The task whose stream the event belongs to.
    #[must_use]
    pub fn task(&self) -> Option<TaskId> {
        match self {
            Self::Configured { task, .. }
            | Self::Removed { task, .. }
            | Self::Due { task, .. }
            | Self::Pinged { task, .. }
            | Self::Expecting { task, .. }
            | Self::StateChanged { task, .. } => Some(*task),
            Self::KeysIssued { task, .. } => *task,
        }
    }
}
