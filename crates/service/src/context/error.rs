//! Service errors. Each variant says what the caller should do.

use std::sync::Arc;

use escapement_actors::intent::SubmitError;
use escapement_base::codec::CodecError;
use escapement_base::identifier::{ExecutionId, NodeId, TaskId};
use escapement_domain::messages::event::SkipReason;
use escapement_domain::messages::response::Rejection;
use escapement_domain::tasks::plan::TimetableError;
use escapement_formats::json::{ValidationError, shown};
use escapement_security::Denied;
use serde::Deserialize;
use serde_json::value::RawValue;

use crate::context::cluster::ClusterError;
use crate::context::read_models::HistoryError;
use crate::context::rejection_wording::reworded;

/// The start of the text of [`ServiceError::StorageQuota`]. It is stored: the log keeps a refusal under its idempotency
/// key only as a text, from which a repeated request gets the error back.
const QUOTA_REACHED: &str = "the tenant's quota is reached: ";

/// Why a call failed.
#[derive(Debug, thiserror::Error)]
pub enum ServiceError {
    /// The caller lacks a role. Do not retry.
    #[error(transparent)]
    Denied(#[from] Denied),
    /// The caller may not do this to a part of what it concerns. Do not retry.
    #[error("{reason}")]
    Forbidden {
        /// The part, and the remedy.
        reason: String,
    },
    /// There is no such task for this tenant.
    #[error("there is no such task")]
    NoSuchTask,
    /// No task of this tenant has this name.
    #[error("there is no task named `{}`", shown(name))]
    NoTaskNamed {
        /// The name.
        name: Arc<str>,
    },
    /// Several tasks have this name. Refer to one by its id.
    #[error("several tasks are named `{}`: {}; refer to one by its id", shown(name), listed(tasks))]
    SeveralNamed {
        /// The name.
        name: Arc<str>,
        /// Some of them.
        tasks: Vec<TaskId>,
    },
    /// There is no such execution for this tenant.
    #[error("there is no such execution")]
    NoSuchExecution,
    /// There is no such run of a chain for this tenant.
    #[error("there is no such run: a run's id is that of the execution that started it")]
    NoSuchRun,
    /// An execution has no such artifact, or its content has expired.
    #[error("{reason}")]
    NoSuchArtifact {
        /// Which artifact, and why it is missing.
        reason: String,
    },
    /// The stored content of an artifact is damaged, or its disk or archive failed.
    #[error(
        "the artifact `{}` is damaged or missing on node {node}; run its step or task again",
        shown(path)
    )]
    DamagedArtifact {
        /// Its path.
        path: Arc<str>,
        /// The node that stored it.
        node: NodeId,
    },
    /// There is no such calendar for this tenant.
    #[error("there is no calendar `{name}`")]
    NoSuchCalendar {
        /// Its name.
        name: Arc<str>,
    },
    /// This node or its cluster lacks a prerequisite of the request. Do not retry until that has changed.
    #[error("{reason}")]
    Unprepared {
        /// What is missing, and what to do.
        reason: String,
    },
    /// A message could not be delivered. Check its destination.
    #[error("the message was not delivered: {reason}")]
    NotTaken {
        /// Why.
        reason: String,
        /// Whether the remedy is to change `email.server`.
        is_mail_server_setting: bool,
    },
    /// There is no such tenant.
    #[error("there is no such tenant")]
    NoSuchTenant,
    /// The request is invalid. Correct it.
    #[error("the request has {} validation {}", faults.len(), if faults.len() == 1 { "error" } else { "errors" })]
    Invalid {
        /// All validation errors, at least one.
        faults: Vec<ValidationError>,
    },
    /// The tenant's quota `stored_bytes` has no space for the request. Do not retry until that has changed.
    #[error("{QUOTA_REACHED}{usage}")]
    StorageQuota {
        /// What uses the space.
        usage: String,
    },
    /// The changes would drop timers or jobs, or one of their values. Wait for those, or force the changes.
    #[error("the changes would drop pending timers, unfinished jobs, or values that these have")]
    ForceRequired {
        /// What each change would drop, at the pointer of the change.
        losses: Vec<ValidationError>,
    },
    /// Revoking an API key would stop tasks. Transfer them first, or choose to stop them.
    #[error("the API key `{key}` owns {tasks}, which would stop")]
    KeyOwnsTasks {
        /// The key's name.
        key: Arc<str>,
        /// Their number, and some names that the caller may read.
        tasks: String,
    },
    /// The state machine rejected the request, and the rejection is committed. Do not retry unchanged.
    #[error(transparent)]
    Rejected(Rejection),
    /// A manual start was recorded as skipped. The same idempotency key gets this error again.
    #[error(
        "it will not run, because {}. Start it again later{}",
        reason.explanation(),
        if matches!(reason, SkipReason::Overlap | SkipReason::OverlapQueueFull) { ", or give the task `overlap: queue_all`" } else { "" }
    )]
    StartSkipped {
        /// The execution that records the skip.
        execution: ExecutionId,
        /// Why it was skipped.
        reason: SkipReason,
    },
    /// A decision on an approval was refused, and nothing was done.
    #[error(transparent)]
    Approval(#[from] ApprovalError),
    /// Not executed: no leader was found in time. Retry.
    #[error("there is no leader to handle the request")]
    NoLeader,
    /// Not executed: another shard is needed. Retry later.
    #[error(
        "shard `{shard}` {}",
        if *is_refused { "is not linked: `escapement tenant list` shows why" } else { "is not available" }
    )]
    ShardUnavailable {
        /// Its name.
        shard: Arc<str>,
        /// Whether the link to it is refused.
        is_refused: bool,
    },
    /// Not executed: too many requests are queued. Retry later.
    #[error("too many requests are waiting")]
    Busy,
    /// Not executed: the leader's disk is full. Retry once space is freed.
    #[error("the leader's disk is too full to accept new work")]
    NoRoom,
    /// Not executed: this node was removed from the cluster. Use a member.
    #[error(
        "this node was removed from the cluster: nothing was done; send the request to a member, and stop this node"
    )]
    NotMember,
    /// May still be executed. Retry with the same idempotency key.
    #[error("timed out waiting for the result; the request may still be executed")]
    Unknown,
    /// Executed, but this node has not applied it yet. Check again later, or use another node.
    #[error("the request was executed, but this node has not caught up with it")]
    Behind,
    /// The cluster did not make the change.
    #[error(transparent)]
    Cluster(#[from] ClusterError),
    /// This node cannot read history. Use another node.
    #[error(transparent)]
    History(#[from] HistoryError),
    /// This node can no longer serve requests. Use another node.
    #[error("this node stopped: {reason}")]
    Stopped {
        /// Why; not for clients.
        reason: Arc<str>,
    },
    /// An internal error. Report it.
    #[error("internal error: {detail}")]
    Broken {
        /// The details; not for clients.
        detail: String,
    },
}

fn listed(tasks: &[TaskId]) -> String {
    tasks.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
}

impl ServiceError {
    /// Creates an internal error.
    pub(crate) fn internal(detail: impl Into<String>) -> Self {
        Self::Broken { detail: detail.into() }
    }

    /// A request with one invalid field.
    pub(crate) fn invalid(pointer: &str, detail: String) -> Self {
        Self::Invalid { faults: vec![ValidationError { pointer: pointer.into(), detail }] }
    }

    /// The errors that a form or a response lists for this error, if it is a refusal of the request's content.
    ///
    /// # Errors
    /// Any other error, unchanged.
    pub fn into_faults(self) -> Result<Vec<ValidationError>, Self> {
        match self {
            Self::Invalid { faults } => Ok(faults),
            Self::StorageQuota { .. } => {
                Ok(vec![ValidationError { pointer: String::new(), detail: self.to_string() }])
            }
            other => Err(other),
        }
    }

    fn unschedulable(pointer: &str, detail: &str) -> Self {
        Self::Invalid {
            faults: vec![ValidationError { pointer: pointer.to_owned(), detail: detail.to_owned() }],
        }
    }
}

impl From<TimetableError> for ServiceError {
    fn from(error: TimetableError) -> Self {
        Self::internal(error.to_string())
    }
}

impl From<CodecError> for ServiceError {
    fn from(error: CodecError) -> Self {
        Self::internal(error.to_string())
    }
}

impl From<Rejection> for ServiceError {
    fn from(rejection: Rejection) -> Self {
        let rejection = reworded(rejection);
        match rejection {
            Rejection::NoSuchTask => Self::NoSuchTask,
            Rejection::NoSuchExecution => Self::NoSuchExecution,
            Rejection::NoSuchCalendar { name } => Self::NoSuchCalendar { name },
            Rejection::Overdue { .. } => Self::Busy,
            Rejection::Unschedulable { ref detail, .. }
                if let Some(usage) = detail.strip_prefix(QUOTA_REACHED) =>
            {
                Self::StorageQuota { usage: usage.to_owned() }
            }
            Rejection::Unschedulable { ref pointer, .. } => {
                Self::unschedulable(pointer, &rejection.to_string())
            }
            other => Self::Rejected(other),
        }
    }
}

impl From<SubmitError> for ServiceError {
    fn from(error: SubmitError) -> Self {
        match error {
            SubmitError::NotLeader { .. } => Self::NoLeader,
            SubmitError::Busy => Self::Busy,
            SubmitError::Unknown => Self::Unknown,
            SubmitError::Unschedulable { pointer, detail } => Self::unschedulable(&pointer, &detail),
            SubmitError::Stopped { reason } => Self::Stopped { reason },
            SubmitError::NoRoom => Self::NoRoom,
            SubmitError::NotMember { .. } => Self::NotMember,
        }
    }
}

/// Why the service refuses a decision.
#[derive(Clone, Debug, thiserror::Error)]
pub enum ApprovalError {
    /// The caller lacks the step's role.
    #[error("deciding this approval requires the role `{}`", shown(role))]
    RoleRequired {
        /// The role.
        role: String,
    },
    /// The caller reviewed something else.
    #[error(
        "this approval has another digest: its definition, parameters or artifacts differ; review it again"
    )]
    DigestMismatch,
    /// Somebody else has decided, or the caller has decided otherwise.
    #[error("this step was already {} by {} at {}", .0.decision, .0.approver, .0.decided_at)]
    Decided(Box<RecordedDecision>),
}

/// A decision, as the result of the approval's execution has it.
#[derive(Clone, Debug, Deserialize)]
pub struct RecordedDecision {
    /// `approved` or `rejected`.
    pub decision: String,
    /// Who decided.
    pub approver: String,
    /// When.
    pub decided_at: String,
    /// The approver's comment.
    pub comment: Option<String>,
    /// The digest of what was decided on.
    pub digest: String,
    /// The position of the decision's record in the tenant's hash chain.
    pub audit_seq: u64,
    /// The values of the approval's parameters, if it has any and was granted.
    pub parameters: Option<Box<RawValue>>,
    /// Whether an earlier request has recorded it.
    #[serde(skip)]
    pub is_repeated: bool,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stored_refusal_by_the_storage_quota_gets_its_type_back() {
        let stored = "the tenant's quota is reached: its events use 2 of 1 bytes (stored_bytes)";
        let error =
            ServiceError::from(Rejection::Unschedulable { pointer: "".into(), detail: stored.into() });
        assert!(matches!(error, ServiceError::StorageQuota { .. }), "{error:?}");
        assert_eq!(error.to_string(), stored);
    }

    #[test]
    fn validation_errors_are_counted_in_singular_and_plural() {
        let message = |count: usize| {
            let error = |_| ValidationError { pointer: "/name".into(), detail: "name is required".into() };
            ServiceError::Invalid { faults: (0..count).map(error).collect() }.to_string()
        };
        assert_eq!(message(1), "the request has 1 validation error");
        assert_eq!(message(2), "the request has 2 validation errors");
    }
}
