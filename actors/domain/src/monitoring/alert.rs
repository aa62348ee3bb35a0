//! Alert rules on a tenant's metrics, and the alerts that are currently raised.
//!
//! The core stores rules but never interprets them: the leader evaluates them against the metrics and
//! proposes to raise or resolve alerts.
//!
//! Invariant: an alert stays raised until it is resolved, so it is notified once even if the leader changes.
//! Since format 17, replacing or deleting a rule resolves its alerts, so each `Raised` has its `Settled`.
//!
//! Does not contain: metrics, thresholds or recipients.

use std::sync::Arc;

use escapement_base::codec::Since;
use escapement_base::identifier::{ExecutionId, TaskId};
use serde::{Deserialize, Serialize};

/// A request that changes alert rules or alerts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AlertRequest {
    /// Creates or replaces a rule.
    Put {
        /// The rule's name.
        name: Arc<str>,
        /// The rule as JSON text.
        rule: Arc<str>,
        /// The format version that added this variant.
        since: Since<13>,
    },
    /// Deletes a rule.
    Delete {
        /// The rule's name.
        name: Arc<str>,
        /// The format version that added this variant.
        since: Since<13>,
    },
    /// Raises an alert: the rule is violated.
    Raise {
        /// The rule.
        name: Arc<str>,
        /// The rule version that was evaluated.
        version: u32,
        /// The violation.
        finding: AlertFinding,
        /// The format version that added this variant.
        since: Since<13>,
    },
    /// Resolves an alert: the rule is no longer violated.
    Settle {
        /// The rule.
        name: Arc<str>,
        /// The rule version that was evaluated.
        version: u32,
        /// The execution that it was about, if it was about one.
        execution: Option<ExecutionId>,
        /// The format version that added this variant.
        since: Since<13>,
        /// Describes the value now. Without it, the event repeats the reason for which it was raised.
        #[serde(with = "Since::<17>")]
        reason: Option<Arc<str>>,
    },
}

/// A violation of an alert rule.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AlertFinding {
    /// The execution that it is about, with its task; none if it is about many.
    pub about: Option<(TaskId, ExecutionId)>,
    /// A human-readable message.
    pub reason: Arc<str>,
}

/// A change to alert rules or alerts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AlertEvent {
    /// An alert rule was created or replaced.
    Put {
        /// The rule's name.
        name: Arc<str>,
        /// The rule's version now, from 1.
        version: u32,
        /// The rule as JSON text.
        rule: Arc<str>,
        /// The format version that added this variant.
        since: Since<13>,
    },
    /// An alert rule was deleted.
    Deleted {
        /// The rule's name.
        name: Arc<str>,
        /// The format version that added this variant.
        since: Since<13>,
    },
    /// An alert was raised.
    Raised {
        /// The rule.
        name: Arc<str>,
        /// The violation.
        finding: AlertFinding,
        /// The format version that added this variant.
        since: Since<13>,
    },
    /// An alert was resolved.
    Settled {
        /// The rule.
        name: Arc<str>,
        /// The subject of the violation that ended, with the last value or the cause of the end.
        finding: AlertFinding,
        /// The format version that added this variant.
        since: Since<13>,
    },
}

impl AlertEvent {
    /// The name of the event.
    pub(crate) fn name(&self) -> &'static str {
        match self {
            Self::Put { .. } => "AlertPut",
            Self::Deleted { .. } => "AlertDeleted",
            Self::Raised { .. } => "AlertRaised",
            Self::Settled { .. } => "AlertSettled",
        }
    }
}
