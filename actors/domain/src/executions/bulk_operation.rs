//! Bulk operations: retrying or cancelling every execution that matches a filter.
//!
//! The state holds a filter and a cursor, never the executions. The leader finds them in its read models, and proposes
//! them in batches. Retries go by ascending id, so that an older job does not overwrite the work of a newer one.
//! Cancellations go by descending id, so that none releases a job that is about to be cancelled.
//!
//! Invariant: a batch takes effect in the command that moves the cursor past it, so an operation acts on an execution at
//! most once, even if several leaders propose the same batch.
//!
//! Does not contain: matching and permissions, which are in the service.

use std::fmt;
use std::mem::discriminant;
use std::sync::Arc;

use escapement_base::codec::Since;
use escapement_base::identifier::{CommandId, ExecutionId};
use escapement_base::timestamp::Timestamp;
use serde::{Deserialize, Serialize};

use crate::executions::filter::ExecutionFilter;
use crate::executions::state::Status;
use crate::messages::command::{Reopening, Request};
use crate::messages::event::Event;
use crate::messages::response::Rejection;

/// Executions in one batch.
pub const BATCH_MAX: usize = 256;
/// Running operations of one tenant.
pub(crate) const RUNNING_MAX: usize = 16;
/// Ended operations of one tenant that the state keeps.
pub(crate) const ENDED_MAX: usize = 32;

/// What an operation does to each execution.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum BulkAction {
    /// Gives it another attempt.
    Retry,
    /// Cancels it.
    Cancel,
}

impl BulkAction {
    /// The action's name in the API.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Retry => "retry",
            Self::Cancel => "cancel",
        }
    }

    /// The statuses to which it applies.
    #[must_use]
    pub fn statuses(self) -> [Status; 3] {
        match self {
            Self::Retry => Status::FAILURES,
            Self::Cancel => [Status::Queued, Status::Running, Status::Retrying],
        }
    }
}

/// An operation and its progress.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BulkOperation {
    /// The operation's id.
    pub id: CommandId,
    /// What it does.
    pub action: BulkAction,
    /// The operation's executions.
    pub filter: ExecutionFilter,
    /// The logged time of its count. Executions that fail or open later are not part of it.
    pub counted_at: Timestamp,
    /// The number of executions that were counted.
    pub total: u64,
    /// The names of its requester's roles.
    pub roles: Vec<String>,
    /// The groups through which its requester has grants.
    pub groups: Vec<String>,
    /// The id of its requester's API key.
    pub api_key: Option<u64>,
    /// The operation's requester.
    pub requested_by: Arc<str>,
    /// The correlation ID of its request and its batches.
    pub correlation_id: Arc<str>,
    /// When it was accepted.
    pub started_at: Timestamp,
    /// Only executions beyond this id remain. `None` before the first batch.
    pub cursor: Option<ExecutionId>,
    /// The sequence of its latest [`BulkEvent::Advanced`] that names executions.
    pub last_batch: Option<u64>,
    /// Executions that it has retried or cancelled.
    pub done: u64,
    /// Executions that were refused, by the kind of reason.
    pub reasons: Vec<RefusalGroup>,
    /// How it ended.
    pub end: Option<BulkEnd>,
    /// What its retries change, as the JSON object of their request.
    #[serde(with = "Since::<25>")]
    pub correction: Option<crate::tasks::sealed::Sealed>,
}

impl BulkOperation {
    /// An operation to [start](BulkRequest::Start), which sets its requester and its start time.
    #[must_use]
    pub fn new(
        id: CommandId,
        action: BulkAction,
        mut filter: ExecutionFilter,
        counted_at: Timestamp,
    ) -> Self {
        if filter.statuses.is_empty() {
            filter.statuses = action.statuses().to_vec();
        }
        Self {
            id,
            action,
            filter,
            counted_at,
            total: 0,
            roles: Vec::new(),
            groups: Vec::new(),
            api_key: None,
            requested_by: Arc::default(),
            correlation_id: Arc::default(),
            started_at: counted_at,
            cursor: None,
            last_batch: None,
            done: 0,
            reasons: Vec::new(),
            end: None,
            correction: None,
        }
    }

    /// `running`, `completed` or `stopped`.
    #[must_use]
    pub fn state(&self) -> &'static str {
        match &self.end {
            None => "running",
            Some(BulkEnd { stop_reason: None, .. }) => "completed",
            Some(_) => "stopped",
        }
    }

    /// The number of refused executions.
    #[must_use]
    pub fn refused(&self) -> u64 {
        self.reasons.iter().map(|group| group.count).sum()
    }

    /// Counted executions that it has not reached, or that no longer matched when it did.
    #[must_use]
    pub fn left(&self) -> u64 {
        self.total.saturating_sub(self.done + self.refused())
    }
}

/// The end of an operation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BulkEnd {
    /// When it ended.
    pub at: Timestamp,
    /// Why it was stopped, unless it has completed.
    pub stop_reason: Option<Arc<str>>,
}

/// Why an execution was not retried or cancelled.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Refusal {
    /// A request for it alone would have been rejected like this.
    Rejected(Rejection),
    /// The requester lacks the right.
    Forbidden(Arc<str>),
    /// The leader could not prepare its retry.
    Unprepared(Arc<str>),
}

impl Refusal {
    /// Ignores the names and ids in both, which bounds the number of groups.
    pub(crate) fn is_like(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Rejected(own), Self::Rejected(other)) => discriminant(own) == discriminant(other),
            _ => discriminant(self) == discriminant(other),
        }
    }
}

impl fmt::Display for Refusal {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Rejected(rejection) => rejection.fmt(formatter),
            Self::Forbidden(reason) | Self::Unprepared(reason) => formatter.write_str(reason),
        }
    }
}

/// The refusals of one kind.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RefusalGroup {
    /// The first of them.
    pub refusal: Refusal,
    /// One of the refused executions.
    pub example: ExecutionId,
    /// The number of refused executions.
    pub count: u64,
}

/// What a batch does with one execution.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum BulkStep {
    /// Retries it.
    Retry(Box<Reopening>),
    /// Cancels it, if it still has one of the filter's statuses.
    Cancel(ExecutionId),
    /// Records a refusal.
    Refuse {
        /// The execution.
        execution: ExecutionId,
        /// Why it was refused.
        refusal: Refusal,
    },
}

/// A request about an operation of the client's tenant.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum BulkRequest {
    /// Starts it.
    Start(Box<BulkOperation>),
    /// Applies a batch.
    Advance {
        /// The operation.
        id: CommandId,
        /// The cursor from which the batch was selected. It is rejected if that has moved.
        cursor: Option<ExecutionId>,
        /// The batch's executions.
        steps: Vec<BulkStep>,
        /// The cursor after it; `None` completes the operation.
        next: Option<ExecutionId>,
    },
    /// Stops it for this reason, unless it has ended.
    Stop {
        /// The bulk operation.
        id: CommandId,
        /// Why it is stopped.
        reason: Arc<str>,
    },
}

impl From<BulkRequest> for Request {
    fn from(request: BulkRequest) -> Self {
        Self::Bulk(Box::new(request), Since)
    }
}

impl BulkRequest {
    /// Whether it leads to new attempts.
    #[must_use]
    pub fn adds_work(&self) -> bool {
        match self {
            Self::Start(operation) => operation.action == BulkAction::Retry,
            Self::Advance { steps, .. } => steps.iter().any(|step| matches!(step, BulkStep::Retry(_))),
            Self::Stop { .. } => false,
        }
    }
}

/// What a batch has done.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BatchOutcome {
    /// The executions that it retried or cancelled.
    pub done: Vec<ExecutionId>,
    /// The executions that were refused.
    pub refused: Vec<(ExecutionId, Refusal)>,
    /// The operation's [`last_batch`](BulkOperation::last_batch) before it, so that all are found without a search.
    pub previous: Option<u64>,
}

/// A change of an operation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum BulkEvent {
    /// A bulk retry or cancellation started.
    Started(Box<BulkOperation>),
    /// A bulk operation applied a batch, and moved its cursor.
    Advanced {
        /// The bulk operation.
        id: CommandId,
        /// The outcome of the batch.
        outcome: BatchOutcome,
        /// The new cursor.
        cursor: Option<ExecutionId>,
    },
    /// A bulk operation completed, or was stopped for a recorded reason.
    Ended {
        /// The bulk operation.
        id: CommandId,
        /// Why it was stopped, or `None` if it completed.
        reason: Option<Arc<str>>,
    },
}

impl BulkEvent {
    pub(crate) fn name(&self) -> &'static str {
        match self {
            Self::Started(_) => "BulkOperationStarted",
            Self::Advanced { .. } => "BulkOperationAdvanced",
            Self::Ended { .. } => "BulkOperationEnded",
        }
    }

    /// The change that an event is, if it is one.
    #[must_use]
    pub fn of(event: &Event) -> Option<&Self> {
        match event {
            Event::Bulk(event, _) => Some(event),
            _ => None,
        }
    }
}
