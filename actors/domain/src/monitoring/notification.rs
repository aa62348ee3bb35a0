//! The requests and events of notifications.
//!
//! The core stores rules and channels but never interprets them. From format 17, a notification's state is its
//! [incidents](crate::monitoring::incident). `Begin`, `Settle`, `Delay` and `Escalate` belong to the batch delivery of
//! earlier formats, and have no effect once a notification has a policy.
//!
//! Does not contain: matching, message texts or delivery channels.

use std::sync::Arc;

use escapement_base::codec::Since;
use escapement_base::identifier::{TaskId, TenantId};
use escapement_base::timestamp::Timestamp;
use serde::{Deserialize, Serialize};

use crate::monitoring::incident::{IncidentEvent, IncidentRequest};
use crate::tasks::sealed::Sealed;

/// A request that changes a notification.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum NotificationRequest {
    /// Creates or replaces a notification.
    Put {
        /// The notification's name.
        name: Arc<str>,
        /// The event filter as JSON text.
        rule: Sealed,
        /// The channel as JSON text, encrypted if there is a master key.
        channel: Sealed,
        /// The format version that added this variant.
        since: Since<11>,
    },
    /// Deletes a notification.
    Delete {
        /// The notification's name.
        name: Arc<str>,
        /// The format version that added this variant.
        since: Since<11>,
    },
    /// Fixes the batch of events that is about to be delivered.
    Begin {
        /// The notification.
        name: Arc<str>,
        /// The notification's version.
        version: u32,
        /// The sequence of the last event in the batch.
        up_to: u64,
        /// The format version that added this variant.
        since: Since<11>,
    },
    /// Settles events that were delivered or needed no message.
    Settle {
        /// The notification.
        name: Arc<str>,
        /// The notification's version.
        version: u32,
        /// The result.
        settlement: Settlement,
        /// The format version that added this variant.
        since: Since<11>,
    },
    /// Records that delivery is failing and being retried.
    Delay {
        /// The notification.
        name: Arc<str>,
        /// The notification's version.
        version: u32,
        /// The delivery error.
        error: Arc<str>,
        /// The format version that added this variant.
        since: Since<11>,
    },
    /// Acknowledges an incident, which suppresses further messages about it.
    Acknowledge {
        /// The notification.
        name: Arc<str>,
        /// The failing task.
        task: TaskId,
        /// When the acknowledgement expires; when the task recovers if absent.
        until: Option<Timestamp>,
        /// The format version that added this variant.
        since: Since<11>,
    },
    /// Records that an unacknowledged incident was escalated.
    Escalate {
        /// The notification.
        name: Arc<str>,
        /// The notification's version.
        version: u32,
        /// The failing task.
        task: TaskId,
        /// The number of escalations so far.
        escalated: u8,
        /// The format version that added this variant.
        since: Since<11>,
    },
    /// Delivers events again.
    Replay {
        /// The notification.
        name: Arc<str>,
        /// The sequence after which delivery restarts.
        after: u64,
        /// The format version that added this variant.
        since: Since<11>,
    },
    /// Changes a notification's incidents or outboxes.
    Incident {
        /// The notification.
        name: Arc<str>,
        /// The request.
        request: IncidentRequest,
        /// The format version that added this variant.
        since: Since<17>,
    },
    /// Processes the deadlines of notifications that are not in quiet hours.
    Due {
        /// The notifications, with their tenants.
        notifications: Vec<(TenantId, Arc<str>)>,
        /// The format version that added this variant.
        since: Since<17>,
    },
}

/// A change to a notification.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum NotificationEvent {
    /// A notification was created or replaced.
    Put {
        /// The notification's name.
        name: Arc<str>,
        /// The notification's version now, from 1.
        version: u32,
        /// The event filter as JSON text.
        rule: Sealed,
        /// The channel as JSON text.
        channel: Sealed,
        /// The format version that added this variant.
        since: Since<11>,
    },
    /// A notification was deleted.
    Deleted {
        /// The notification's name.
        name: Arc<str>,
        /// The format version that added this variant.
        since: Since<11>,
    },
    /// Delivery of a batch of events began.
    Begun {
        /// The notification.
        name: Arc<str>,
        /// The sequence of the last event in the batch.
        up_to: u64,
        /// The format version that added this variant.
        since: Since<11>,
    },
    /// A batch of events was settled.
    Settled {
        /// The notification.
        name: Arc<str>,
        /// The result.
        settlement: Settlement,
        /// The format version that added this variant.
        since: Since<11>,
    },
    /// A notification's delivery is failing and being retried.
    Delayed {
        /// The notification.
        name: Arc<str>,
        /// The delivery error.
        error: Arc<str>,
        /// The format version that added this variant.
        since: Since<11>,
    },
    /// An incident was acknowledged.
    Acknowledged {
        /// The notification.
        name: Arc<str>,
        /// The failing task.
        task: TaskId,
        /// When the acknowledgement expires; when the task recovers if absent.
        until: Option<Timestamp>,
        /// The format version that added this variant.
        since: Since<11>,
    },
    /// An unacknowledged incident was escalated.
    Escalated {
        /// The notification.
        name: Arc<str>,
        /// The failing task.
        task: TaskId,
        /// The number of escalations so far.
        escalated: u8,
        /// The format version that added this variant.
        since: Since<11>,
    },
    /// Redelivery of earlier events was requested.
    Replayed {
        /// The notification.
        name: Arc<str>,
        /// The sequence after which delivery restarts.
        after: u64,
        /// The format version that added this variant.
        since: Since<11>,
    },
    /// A notification's incidents or outboxes changed.
    Incident {
        /// The notification.
        name: Arc<str>,
        /// The change.
        event: Box<IncidentEvent>,
        /// The format version that added this variant.
        since: Since<17>,
    },
}

/// The result of processing a batch of events.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Settlement {
    /// The sequence of the last event in the batch.
    pub up_to: u64,
    /// The incidents that the batch opened, updated or resolved, by task.
    pub problems: Vec<(TaskId, Option<FailureStreak>)>,
    /// The delivery outcome.
    pub delivery: Delivery,
}

/// A failing task, as tracked by one notification.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FailureStreak {
    /// Consecutive failures.
    pub failures: u32,
    /// When it took effect.
    pub since: Timestamp,
    /// When the last notified failure happened.
    pub told_at: Option<Timestamp>,
    /// The number of escalations since then.
    pub escalated: u8,
}

/// The delivery outcome of a batch.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Delivery {
    /// There was nothing to send.
    Nothing,
    /// Every message was accepted.
    Sent {
        /// How many.
        messages: u32,
    },
    /// Delivery of some messages was abandoned.
    GivenUp {
        /// How many.
        messages: u32,
        /// The error of the last one.
        error: Arc<str>,
    },
}

impl NotificationEvent {
    /// The name of the event.
    pub(crate) fn name(&self) -> &'static str {
        match self {
            Self::Put { .. } => "NotificationPut",
            Self::Deleted { .. } => "NotificationDeleted",
            Self::Begun { .. } => "NotificationBegun",
            Self::Settled { settlement, .. } => match settlement.delivery {
                Delivery::Nothing => "NotificationPassed",
                Delivery::Sent { .. } => "NotificationSent",
                Delivery::GivenUp { .. } => "NotificationGivenUp",
            },
            Self::Delayed { .. } => "NotificationDelayed",
            Self::Acknowledged { .. } => "ProblemAcknowledged",
            Self::Escalated { .. } => "ProblemEscalated",
            Self::Replayed { .. } => "NotificationReplayed",
            Self::Incident { event, .. } => event.name(),
        }
    }
}
