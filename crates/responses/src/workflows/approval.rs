//! Response types for approvals.

use std::collections::BTreeMap;

use escapement_base::identifier::ExecutionId;
use escapement_domain::tasks::parameter_kinds::concealed;
use escapement_service::context::error::RecordedDecision;
use escapement_service::runs::workflows::approvals::{ApprovalReview, ReviewedArtifact};
use escapement_task_files::tasks::written_parameters;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use utoipa::ToSchema;

use crate::holds::TaskHold;

/// A step of a workflow that waits for a person, and what a decision on it covers.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct Approval {
    /// The step's execution.
    #[schema(format = "uuid")]
    pub id: String,
    /// Its run.
    #[schema(format = "uuid")]
    pub run_id: String,
    /// The run's number among the runs of its task.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub run_number: Option<u64>,
    /// The run's title, if its task has `title`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub title: Option<String>,
    /// The workflow's task.
    #[schema(format = "uuid")]
    pub task_id: String,
    /// The task's name in the definition that the run uses.
    pub task_name: String,
    /// The version of that definition.
    pub task_version: u32,
    /// The step's name.
    pub step: String,
    /// The step's description, if it has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub description: Option<String>,
    /// The steps that run only if it is granted.
    pub later_steps: Vec<String>,
    /// The role that the approver needs; null if anyone who may operate the task decides.
    #[schema(required = true)]
    pub role: Option<String>,
    /// Whether the requesters may not approve.
    pub not_requester: bool,
    /// Who started or retried the run.
    pub requesters: Vec<String>,
    /// When it began to wait.
    pub requested_at: String,
    /// When it times out; null if it waits indefinitely.
    #[schema(required = true)]
    pub expires_at: Option<String>,
    /// The run's parameters.
    #[schema(value_type = BTreeMap<String, serde_json::Value>)]
    pub parameters: Box<RawValue>,
    /// The approval's own parameters, each as its JSON Schema. A grant gives their values in `parameters`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schema(value_type = BTreeMap<String, Object>)]
    pub asks_for: BTreeMap<String, Box<RawValue>>,
    /// The artifacts of the steps before it and of their calls, ordered by step, item and path. Those of called tasks that
    /// you may not read are left out, but the digest covers them.
    pub artifacts: Vec<ApprovalArtifact>,
    /// One digest of the definition, the parameters and the artifacts. Send it with the decision.
    pub digest: String,
    /// The digests that `digest` is computed from.
    pub digests: ApprovalDigests,
    /// Present if the run would wait for it after the approval. Lists omit it.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = TaskHold)]
    pub hold: Option<TaskHold>,
}

/// A file that an approval covers.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct ApprovalArtifact {
    /// The step that kept it, as `CALL/STEP` or `CALL/ITEM/STEP` in a called workflow.
    pub step: String,
    /// The index of the item in that step's matrix, from 0; null without a matrix.
    #[schema(required = true)]
    pub item: Option<u32>,
    /// Its path.
    pub path: String,
    /// The SHA-256 digest of its content.
    pub sha256: String,
    /// The execution from which it can be downloaded.
    #[schema(format = "uuid")]
    pub execution_id: String,
}

/// SHA-256 digests of the parts of an approval.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct ApprovalDigests {
    /// Of the definition as it is stored.
    pub definition: String,
    /// Of the parameters.
    pub parameters: String,
    /// Of the list of artifacts.
    pub artifacts: String,
}

/// A recorded decision on an approval.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct ApprovalDecision {
    /// The step's execution, whose `result` has the other fields.
    #[schema(format = "uuid")]
    pub execution_id: String,
    /// `approved` or `rejected`.
    pub decision: String,
    /// Who decided.
    pub approver: String,
    /// When the decision was recorded.
    pub decided_at: String,
    /// The approver's comment.
    #[schema(required = true)]
    pub comment: Option<String>,
    /// The digest of what was decided on.
    pub digest: String,
    /// The `seq` of the decision's event, for `escapement audit prove`.
    pub audit_seq: u64,
    /// The values of the approval's parameters, with their defaults, if it has any and was granted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<BTreeMap<String, serde_json::Value>>)]
    pub parameters: Option<Box<RawValue>>,
    /// Present if the run would wait for it after the approval. Lists omit it.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = TaskHold)]
    pub hold: Option<TaskHold>,
}

impl From<ApprovalReview> for Approval {
    fn from(ApprovalReview { approval, run_number, artifacts, subject }: ApprovalReview) -> Self {
        Self {
            id: approval.id.to_string(),
            run_id: approval.run.to_string(),
            run_number,
            title: approval.title.as_deref().map(str::to_owned),
            task_id: approval.task.to_string(),
            task_version: approval.task_version,
            step: approval.step.to_string(),
            later_steps: approval.later_steps().map(str::to_owned).collect(),
            not_requester: approval.rules.not_requester,
            requesters: approval.requesters.iter().map(ToString::to_string).collect(),
            requested_at: approval.requested_at.to_string(),
            expires_at: approval.expires_at.map(|at| at.to_string()),
            task_name: approval.task_name,
            description: Some(approval.description).filter(|text| !text.is_empty()),
            asks_for: written_parameters(&approval.rules.parameters),
            role: approval.rules.role,
            parameters: RawValue::from_string(concealed(&approval.parameters).into_owned())
                .unwrap_or_default(),
            artifacts: artifacts.into_iter().map(ApprovalArtifact::from).collect(),
            digest: subject.digest().to_string(),
            digests: ApprovalDigests {
                definition: subject.definition.to_string(),
                parameters: subject.parameters.to_string(),
                artifacts: subject.artifacts.to_string(),
            },
            hold: None,
        }
    }
}

impl From<ReviewedArtifact> for ApprovalArtifact {
    fn from(ReviewedArtifact { covered, execution }: ReviewedArtifact) -> Self {
        Self {
            step: covered.step.to_string(),
            item: covered.item,
            path: covered.path.to_string(),
            sha256: covered.sha256.to_string(),
            execution_id: execution.to_string(),
        }
    }
}

impl ApprovalDecision {
    /// The decision on an execution.
    pub fn of(execution: ExecutionId, recorded: RecordedDecision) -> Self {
        let RecordedDecision {
            decision, approver, decided_at, comment, digest, audit_seq, parameters, ..
        } = recorded;
        Self {
            execution_id: execution.to_string(),
            decision,
            approver,
            decided_at,
            comment,
            digest,
            audit_seq,
            parameters,
            hold: None,
        }
    }
}
