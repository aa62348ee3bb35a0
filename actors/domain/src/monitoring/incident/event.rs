//! The requests and events of a notification's incidents and outboxes.

use std::sync::Arc;

use escapement_base::codec::Since;
use escapement_base::identifier::TaskId;
use escapement_base::timestamp::Timestamp;
use serde::{Deserialize, Serialize};

use super::{Detail, Incident, Phase, Policy, Signal, Subject};

/// A request that changes a notification's incidents or outboxes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum IncidentRequest {
    /// Sets the policy of the notification's current version.
    Configure(Policy),
    /// Processes the events of a log in a range.
    Observe {
        /// The version of the notification whose rule was applied.
        version: u32,
        /// The log.
        log: Log,
        /// The position before the range. The request is ignored unless the notification is still there.
        after: u64,
        /// The last event of the range.
        up_to: u64,
        /// What the events mean.
        signals: Vec<Signal>,
    },
    /// Acknowledges incidents, which stops their reminders and escalations.
    Acknowledge {
        /// The incidents.
        selection: Selection,
        /// When the acknowledgement expires; never if absent.
        until: Option<Timestamp>,
    },
    /// Reports the result of a delivery attempt.
    Report {
        /// The destination.
        destination: Arc<str>,
        /// The message; absent for a test message.
        message: Option<u64>,
        /// The result.
        outcome: MessageOutcome,
    },
    /// Queues undelivered messages again.
    Resend {
        /// One message; all if absent.
        message: Option<u64>,
    },
    /// Removes undelivered messages.
    Discard {
        /// One message; all if absent.
        message: Option<u64>,
        /// The format version.
        since: Since<18>,
    },
}

/// A range of events that a notification reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Log {
    /// New events of its tenant.
    Tenant,
    /// New events of the cluster.
    Cluster,
    /// Old events of its tenant, on request.
    Replay,
}

/// Selects open incidents.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Selection {
    /// The incident with this number.
    Number(u64),
    /// All incidents of a task.
    Task(TaskId),
}

/// The result of a delivery attempt.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MessageOutcome {
    /// The destination accepted the message.
    Accepted,
    /// Delivery keeps failing with this error, and is retried.
    Retrying(Arc<str>),
    /// Delivery failed with this error, and is not retried.
    Abandoned(Arc<str>),
}

/// A change to a notification's incidents or outboxes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(remote = "Self")]
pub enum IncidentEvent {
    /// The policy changed.
    Configured {
        /// The new policy.
        policy: Policy,
        /// The position in the cluster's log, if the policy reads it.
        cluster_position: Option<u64>,
    },
    /// A failure streak that was stored before format 17 became an incident.
    Adopted {
        /// What it is about.
        subject: Subject,
        /// The incident's state.
        incident: Box<Incident>,
    },
    /// The events of a log were processed.
    Observed {
        /// The log.
        log: Log,
        /// The last event.
        up_to: u64,
    },
    /// A problem occurred, which opens an incident or adds to the open one.
    Occurred {
        /// What it is about.
        subject: Subject,
        /// The incident's number.
        number: u64,
        /// How often it has occurred now.
        count: u32,
        /// The event.
        detail: Detail,
        /// How it is reported, if at all.
        message: Option<Phase>,
    },
    /// A reminder was due, or an acknowledgement expired.
    Reminded {
        /// The incident's subject.
        subject: Subject,
    },
    /// An unacknowledged incident reached an escalation step.
    Escalated {
        /// The incident's subject.
        subject: Subject,
        /// The step, from 1.
        step: u8,
    },
    /// An incident was acknowledged.
    Acknowledged {
        /// The incident's subject.
        subject: Subject,
        /// When the acknowledgement expires; never if absent.
        until: Option<Timestamp>,
    },
    /// An incident ended.
    Resolved {
        /// The incident's subject.
        subject: Subject,
        /// The event that ended it.
        detail: Detail,
        /// Whether destinations other than pagers receive it.
        announce: bool,
    },
    /// An event without an incident was queued.
    Noticed {
        /// The event.
        detail: Detail,
        /// The number of events that it stands for.
        count: u64,
        /// Whether pagers receive it.
        pages: bool,
    },
    /// Queued changes were fixed as one message. The sequence of this event is the message's number.
    Dispatched {
        /// The destination.
        destination: Arc<str>,
        /// The changes.
        changes: Vec<u64>,
    },
    /// A destination accepted its next message.
    Delivered {
        /// The destination.
        destination: Arc<str>,
        /// The message.
        message: u64,
    },
    /// A destination's next message became undelivered.
    Abandoned {
        /// The destination.
        destination: Arc<str>,
        /// The message.
        message: u64,
        /// The last error.
        error: Arc<str>,
    },
    /// A destination began to fail, or fails with another error.
    Failing {
        /// The destination.
        destination: Arc<str>,
        /// The error.
        error: Arc<str>,
    },
    /// A failing destination works again, or was removed.
    Recovered {
        /// The destination.
        destination: Arc<str>,
        /// Whether it was removed.
        is_removed: bool,
    },
    /// Undelivered messages were queued again.
    Resent {
        /// The destination.
        destination: Arc<str>,
        /// The messages.
        messages: Vec<u64>,
    },
    /// Undelivered messages that a destination needs to reach the current state were queued again.
    CaughtUp {
        /// The destination.
        destination: Arc<str>,
        /// The messages.
        messages: Vec<u64>,
        /// The format version.
        since: Since<18>,
    },
    /// Undelivered messages were removed.
    Discarded {
        /// The destination.
        destination: Arc<str>,
        /// The messages.
        messages: Vec<u64>,
        /// The format version.
        since: Since<18>,
    },
    /// A failure has a cause that its incident has not had.
    CauseSeen {
        /// The incident's subject.
        subject: Subject,
        /// The failure.
        detail: Detail,
        /// Whether the notification reports such failures.
        announce: bool,
        /// The format version that added this variant.
        since: Since<24>,
    },
    /// The new causes of an incident were queued as one change.
    CausesReported(Subject, Since<24>),
    /// A job succeeded after a reported failure of its task.
    SuccessSeen {
        /// The incident's subject.
        subject: Subject,
        /// The success.
        detail: Detail,
        /// Whether the notification reports recoveries.
        announce: bool,
        /// The format version that added this variant.
        since: Since<24>,
    },
}

impl IncidentEvent {
    /// The name of the event.
    pub(crate) fn name(&self) -> &'static str {
        match self {
            Self::Configured { .. } => "NotificationConfigured",
            Self::Adopted { .. } => "IncidentAdopted",
            Self::Observed { .. } => "NotificationPassed",
            Self::Occurred { count: 1, .. } => "IncidentOpened",
            Self::Occurred { .. } => "IncidentRepeated",
            Self::Reminded { .. } => "IncidentReminded",
            Self::Escalated { .. } => "ProblemEscalated",
            Self::Acknowledged { .. } => "ProblemAcknowledged",
            Self::Resolved { .. } => "IncidentResolved",
            Self::Noticed { .. } => "NotificationQueued",
            Self::Dispatched { .. } => "NotificationBegun",
            Self::Delivered { .. } => "NotificationSent",
            Self::Abandoned { .. } => "NotificationGivenUp",
            Self::Failing { .. } => "DestinationFailing",
            Self::Recovered { .. } => "DestinationRecovered",
            Self::Resent { .. } | Self::CaughtUp { .. } => "NotificationResent",
            Self::Discarded { .. } => "NotificationDiscarded",
            Self::CauseSeen { .. } => "IncidentCauseSeen",
            Self::CausesReported(..) => "IncidentCausesReported",
            Self::SuccessSeen { .. } => "IncidentSuccessSeen",
        }
    }
}
