//! Limits on the memory that tenants hold in the replicated state.
//!
//! Usage is an estimate that every replica computes alike. The limits derive from the memory that the nodes have recorded in
//! the log, unless an operator has set them.

use std::fmt;

use escapement_base::identifier::NodeId;
use serde::{Deserialize, Serialize};

/// What an operator has chosen.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemorySettings {
    /// Whether new work is refused at a limit. Otherwise the cluster only warns.
    pub is_enforced: bool,
    /// The limit of all tenants together, in place of the derived one.
    pub cluster_bytes: Option<u64>,
    /// The limit of each tenant, in place of the derived one.
    pub tenant_bytes: Option<u64>,
}

impl MemorySettings {
    /// Creates settings. An absent limit is derived.
    #[must_use]
    pub fn new(is_enforced: bool, cluster_bytes: Option<u64>, tenant_bytes: Option<u64>) -> Self {
        Self { is_enforced, cluster_bytes, tenant_bytes }
    }
}

/// The limits in effect. Each is `None` while it is neither set nor derivable.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemoryLimits {
    /// The limit of all tenants together.
    pub cluster_bytes: Option<u64>,
    /// The limit of each tenant.
    pub tenant_bytes: Option<u64>,
}

/// The bytes that one tenant holds, or all together.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MemoryUsage {
    /// Tasks, including those of unfinished bulks, and settings, agents, monitors and incidents.
    pub tasks: u64,
    /// Open executions, with their values, their queues and their limits.
    pub executions: u64,
    /// Pending timers.
    pub timers: u64,
    /// Open runs with their matrices and results, backfills, published events and bulk operations.
    pub runs: u64,
    /// Responses that are remembered for repeated requests.
    pub requests: u64,
}

impl MemoryUsage {
    /// The sum.
    #[must_use]
    pub fn total(&self) -> u64 {
        self.tasks + self.executions + self.timers + self.runs + self.requests
    }

    /// Each kind by its name in the API.
    #[must_use]
    pub fn by_kind(&self) -> [(&'static str, u64); 5] {
        let Self { tasks, executions, timers, runs, requests } = *self;
        [
            ("tasks", tasks),
            ("executions", executions),
            ("timers", timers),
            ("runs", runs),
            ("requests", requests),
        ]
    }
}

/// An account that is near its limit, or beyond it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemoryPressure {
    /// Whether it is the sum of all tenants.
    pub is_cluster: bool,
    /// The memory that is used.
    pub used_bytes: u64,
    /// The memory limit.
    pub limit_bytes: u64,
}

impl fmt::Display for MemoryPressure {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let holder = if self.is_cluster { "all tenants together hold" } else { "the tenant holds" };
        write!(formatter, "{holder} {} of {}", in_mebibytes(self.used_bytes), in_mebibytes(self.limit_bytes))
    }
}

/// A size such as `1.5 MiB`.
#[must_use]
pub fn in_mebibytes(bytes: u64) -> String {
    let tenths = bytes.saturating_mul(10) >> 20;
    format!("{}.{} MiB", tenths / 10, tenths % 10)
}

/// A request about memory limits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MemoryRequest {
    /// Replaces the settings.
    Configure(MemorySettings),
    /// Records the bytes of a node's memory, or that it is no member.
    Report {
        /// The node.
        node: NodeId,
        /// The size of its memory, or `None` if it is no member.
        bytes: Option<u64>,
    },
    /// Records which accounts have become high, and which no longer are.
    Review,
}

/// An event about memory limits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MemoryEvent {
    /// The memory limits were set, or derived again because a node's memory changed.
    LimitsSet {
        /// The settings now.
        settings: MemorySettings,
        /// The limits now.
        limits: MemoryLimits,
        /// The node whose memory changed, with its bytes unless it was removed.
        node: Option<(NodeId, Option<u64>)>,
    },
    /// The tenant, or all tenants together, reached 80 % of the memory limit.
    High(MemoryPressure),
    /// Memory use fell below 70 % of the limits.
    Recovered,
}

impl MemoryEvent {
    /// The name of the event in the log, streams and notifications.
    #[must_use]
    pub fn name(&self) -> &'static str {
        match self {
            Self::LimitsSet { .. } => "MemoryLimitsSet",
            Self::High(_) => "MemoryHigh",
            Self::Recovered => "MemoryRecovered",
        }
    }
}
