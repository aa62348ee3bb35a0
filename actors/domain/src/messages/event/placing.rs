//! Events of pools, limits, queues, breakers and drained nodes.

use std::sync::Arc;

use escapement_base::codec::Since;
use escapement_base::identifier::{ExecutionId, Incarnation, NodeId};
use escapement_base::rate::Rate;
use escapement_base::timestamp::{Span, Timestamp};
use serde::{Deserialize, Serialize};

use crate::messages::command::WorkerCapabilities;
use crate::placement::ConcurrencyLimit;
use crate::placement::configuration::SettingChange;
use crate::tenants::quota::Quota;

/// A change to an input of placement.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PlacementEvent {
    /// A pool or limit was created, or its capacity or rate changed.
    GatePut {
        /// The pool or limit.
        gate: ConcurrencyLimit,
        /// The limit's version now, from 1.
        version: u32,
        /// The capacity.
        capacity: u32,
        /// The rate of a limit.
        #[serde(with = "Since::<21>")]
        rate: Option<Rate>,
    },
    /// A pool or limit was deleted.
    GateDeleted {
        /// The pool or limit.
        gate: ConcurrencyLimit,
    },
    /// A queue was paused.
    QueuePaused {
        /// The queue.
        queue: Arc<str>,
    },
    /// A queue was resumed.
    QueueResumed {
        /// The queue.
        queue: Arc<str>,
    },
    /// A target's circuit breaker opened.
    BreakerOpened {
        /// The target.
        target: Arc<str>,
        /// The number of consecutive failed attempts.
        failures: u32,
        /// The execution of the last failed attempt; `None` if the breaker was opened manually.
        execution: Option<ExecutionId>,
        /// When a probe attempt is allowed; `None` if the breaker was opened manually.
        until: Option<Timestamp>,
    },
    /// A breaker became half-open: one probe attempt at a time is allowed.
    BreakerHalfOpened {
        /// The target.
        target: Arc<str>,
    },
    /// A breaker closed.
    BreakerClosed {
        /// The target.
        target: Arc<str>,
        /// The execution of the probe attempt; `None` if the breaker was closed manually.
        execution: Option<ExecutionId>,
    },
    /// A node was drained, across all of its incarnations.
    NodeDrained {
        /// The node.
        node: NodeId,
    },
    /// A node accepts work again.
    NodeUndrained {
        /// The node.
        node: NodeId,
    },
    /// A queue is no longer unattended, or an external worker polled a queue whose executions are blocked by
    /// concurrency limits. While workers poll, those executions keep their turn for the limits.
    QueueAttended {
        /// The queue.
        queue: Arc<str>,
        /// When the turn expires unless a worker polls again; the time of the event if no turn is kept.
        until: Timestamp,
    },
    /// Work has waited in a queue with no external worker. In the log of an old release, it can stand for
    /// `QueueAttendanceExpired`.
    QueueUnattended {
        /// The queue.
        queue: Arc<str>,
    },
    /// A node's configuration changed.
    NodeConfigured {
        /// The node.
        node: NodeId,
        /// The changed settings.
        changes: Vec<SettingChange>,
        /// The format version that added this variant.
        since: Since<12>,
    },
    /// The tenant's quota was set.
    QuotaPut {
        /// The quota; the default is unlimited.
        quota: Quota,
        /// The format version that added this variant.
        since: Since<13>,
    },
    /// A new minute began for a tenant that had used up its per-minute quota.
    QuotaRenewed {
        /// The format version that added this variant.
        since: Since<13>,
    },
    /// A worker's slots or capabilities changed. It keeps its attempts, even if they exceed the new slots.
    WorkerReconfigured {
        /// The worker's node.
        node: NodeId,
        /// The worker's incarnation.
        incarnation: Incarnation,
        /// Maximum concurrent attempts.
        slots: u32,
        /// The worker's capabilities.
        offers: WorkerCapabilities,
        /// The format version that added this variant.
        since: Since<16>,
    },
    /// The longest lease that a leader may grant to a node has changed.
    NodeLeaseChanged {
        /// The new length.
        lease: Span,
        /// The format version that added this variant.
        since: Since<16>,
    },
    /// No worker renewed a `QueueAttended`, so the queue's executions give up their turn for limits.
    QueueAttendanceExpired {
        /// The queue.
        queue: Arc<str>,
        /// The format version that added this variant.
        since: Since<17>,
    },
    /// Attempts that started more than a period ago stopped counting towards the rates of limits and keys.
    RatesRenewed {
        /// The format version that added this variant.
        since: Since<21>,
    },
}

impl PlacementEvent {
    /// The name of the event in the log, streams and notifications.
    #[must_use]
    pub fn name(&self) -> &'static str {
        match self {
            Self::GatePut { gate: ConcurrencyLimit::Pool(_), .. } => "PoolPut",
            Self::GatePut { .. } => "LimitPut",
            Self::GateDeleted { gate: ConcurrencyLimit::Pool(_) } => "PoolDeleted",
            Self::GateDeleted { .. } => "LimitDeleted",
            Self::QueuePaused { .. } => "QueuePaused",
            Self::QueueResumed { .. } => "QueueResumed",
            Self::BreakerOpened { .. } => "BreakerOpened",
            Self::BreakerHalfOpened { .. } => "BreakerHalfOpened",
            Self::BreakerClosed { .. } => "BreakerClosed",
            Self::NodeDrained { .. } => "NodeDrained",
            Self::NodeUndrained { .. } => "NodeUndrained",
            Self::QueueAttended { .. } => "QueueAttended",
            Self::QueueUnattended { .. } => "QueueUnattended",
            Self::NodeConfigured { .. } => "NodeConfigured",
            Self::QuotaPut { quota, .. } if *quota == Quota::default() => "QuotaDeleted",
            Self::QuotaPut { .. } => "QuotaPut",
            Self::QuotaRenewed { .. } => "QuotaRenewed",
            Self::RatesRenewed { .. } => "RatesRenewed",
            Self::WorkerReconfigured { .. } => "WorkerReconfigured",
            Self::NodeLeaseChanged { .. } => "NodeLeaseChanged",
            Self::QueueAttendanceExpired { .. } => "QueueAttendanceExpired",
        }
    }

    /// The execution that led to it.
    #[must_use]
    pub fn execution(&self) -> Option<ExecutionId> {
        match self {
            Self::BreakerOpened { execution, .. } | Self::BreakerClosed { execution, .. } => *execution,
            _ => None,
        }
    }
}
