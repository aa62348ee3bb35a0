//! The requests, events and rejections of workflows and parameters.

use std::sync::Arc;

use escapement_base::codec::Since;
use escapement_base::identifier::{ExecutionId, TaskId};
use serde::{Deserialize, Serialize};

use super::{Matrix, SkipCause, StepSkip};
use crate::executions::state::Status;
use crate::messages::command::Reopening;
use crate::messages::record::Hash;
use crate::tasks::sealed::Sealed;

/// A request that concerns a workflow or parameters.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum WorkflowRequest {
    /// Starts a task manually with values for its parameters. Omitted ones get their defaults.
    Run {
        /// The task.
        task: TaskId,
        /// The values as a JSON object. The proposer has validated them.
        parameters: Sealed,
    },
    /// Grants or rejects an approval. The proposer has checked the approver's role.
    Decide(ApprovalDecision),
    /// Starts jobs of a task: all or none.
    RunMany {
        /// The task.
        task: TaskId,
        /// The values of each job, as in [`WorkflowRequest::Run`].
        parameters: Vec<Option<Sealed>>,
        /// The format version that added this variant.
        since: Since<23>,
    },
}

/// A person's decision on an approval.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ApprovalDecision {
    /// The execution of the approval step.
    pub execution: ExecutionId,
    /// Whether it is granted.
    pub is_granted: bool,
    /// The approver's comment.
    pub comment: Option<Arc<str>>,
    /// A digest of the artifacts of the step's ancestors. The state does not hold them, so the proposer
    /// computes it from the read models.
    pub artifacts: Hash,
    /// Values for the approval's parameters, as a JSON object. The proposer has validated them.
    #[serde(with = "Since::<26>")]
    pub parameters: Option<Sealed>,
}

/// Digests of what a person approved or rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ApprovalSubject {
    /// The [digest](Sealed::digest) of the definition that the run uses.
    pub definition: Hash,
    /// SHA-256 of the run's parameters as JSON text, which is `{}` if it has none.
    pub parameters: Hash,
    /// See [`ApprovalDecision::artifacts`].
    pub artifacts: Hash,
}

impl ApprovalSubject {
    /// One digest of all three.
    #[must_use]
    pub fn digest(&self) -> Hash {
        Hash::of(&[self.definition.0, self.parameters.0, self.artifacts.0].concat())
    }
}

/// An ended run of a workflow that is retried, from the read models.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecalledWorkflow {
    /// The version of the definition with which it started.
    pub version: u32,
    /// The definition with which the run started, unless it is the task's current one.
    pub definition: Option<Sealed>,
    /// The run's steps that ended. A step that was skipped because the run was stopped counts as cancelled.
    pub steps: Vec<KeptStep>,
    /// Where it continues; at the steps that failed if `None`.
    pub from: Option<RetryFrom>,
    /// Who started it or retried it before.
    pub requesters: Vec<Arc<str>>,
    /// The failed step that an operator skips instead of repeating it.
    #[serde(with = "Since::<26>")]
    pub skip: Option<Box<StepSkip>>,
}

/// The step from which a run is repeated.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RetryFrom {
    /// The step's position in the workflow.
    pub step: u16,
    /// Whether it runs regardless of its `when` and `if`. An approval still has to be granted.
    pub is_forced: bool,
}

/// What a step had achieved before its run was retried.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeptStep {
    /// The step's position in the workflow.
    pub step: u16,
    /// How it ended. In an event, `None` means that its other items run again.
    pub status: Option<Status>,
    /// The number of items of its matrix.
    pub items: Option<u32>,
    /// The items of its matrix that succeeded. For a rollout, see [`KeptRollout`](super::KeptRollout).
    pub succeeded: Vec<u32>,
    /// The step's results by item, or at 0 without a matrix, if [a later step reads them](super::PlannedStep::is_read).
    /// The state of its shards is stored here too; see [`Self::with_split`].
    pub results: Vec<(u32, Sealed)>,
    /// The step's hosts by item, if it ran on each host. A retry keeps them.
    #[serde(with = "Since::<20>")]
    pub hosts: Vec<Arc<str>>,
    /// The executions that it called and that did not succeed, by item, or at 0 without a matrix. A retry continues them.
    #[serde(with = "Since::<23>")]
    pub calls: Vec<(u32, Reopening)>,
    /// The retry items with which its executions start again, by item, or at 0 without a matrix.
    #[serde(with = "Since::<23>")]
    pub retry_items: Vec<(u32, Sealed)>,
    /// With retry items: the digest of its matrix. If a repeated step changes that, all items run whole.
    #[serde(with = "Since::<23>")]
    pub matrix: Option<crate::messages::record::Hash>,
    /// Why it was skipped.
    #[serde(with = "Since::<26>")]
    pub skip_cause: Option<SkipCause>,
}

impl KeptStep {
    /// Makes a retry ask for this approval again, and keep the steps after it that have succeeded.
    pub fn ask_again(&mut self) {
        self.status = Some(Status::Queued);
        self.skip_cause = None;
        self.results.clear();
    }

    pub(crate) fn is_asked_again(&self) -> bool {
        self.status == Some(Status::Queued)
    }
}

/// A fact about a run of a workflow. Its steps have the events of ordinary executions.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum WorkflowEvent {
    /// A step's matrix was determined, and its items may start.
    MatrixExpanded {
        /// The task.
        task: TaskId,
        /// The run.
        run: ExecutionId,
        /// The step's position in the workflow.
        step: u16,
        /// The step's name.
        name: Arc<str>,
        /// The items.
        matrix: Arc<Matrix>,
    },
    /// A step waits for a person.
    ApprovalRequested {
        /// The task.
        task: TaskId,
        /// The run.
        run: ExecutionId,
        /// The step's execution.
        execution: ExecutionId,
        /// The step's name.
        name: Arc<str>,
    },
    /// The record's actor granted or rejected an approval. The next event ends the step.
    ApprovalDecided {
        /// The task.
        task: TaskId,
        /// The run.
        run: ExecutionId,
        /// The step's execution.
        execution: ExecutionId,
        /// The step's name.
        name: Arc<str>,
        /// Whether it was granted.
        is_granted: bool,
        /// The approver's comment.
        comment: Option<Arc<str>>,
        /// What was decided on.
        subject: Box<ApprovalSubject>,
        /// The values of the approval's parameters, with their defaults, if it has any and was granted.
        #[serde(with = "Since::<26>")]
        parameters: Option<Sealed>,
    },
    /// The record's actor retried a run. The next event reopens its execution.
    WorkflowResumed {
        /// The task.
        task: TaskId,
        /// The run.
        run: ExecutionId,
        /// The version of the definition with which it started.
        version: u32,
        /// The definition with which the run started.
        #[serde(serialize_with = "Sealed::serialize_definition")]
        definition: Sealed,
        /// The steps and items that do not run again.
        kept: Vec<KeptStep>,
        /// The step from which it is repeated, if one was chosen.
        from: Option<RetryFrom>,
        /// Who started it or retried it, including this time.
        requesters: Vec<Arc<str>>,
    },
}

impl WorkflowEvent {
    /// The name of the event in the log, streams and notifications.
    #[must_use]
    pub fn name(&self) -> &'static str {
        match self {
            Self::MatrixExpanded { .. } => "MatrixExpanded",
            Self::ApprovalRequested { .. } => "ApprovalRequested",
            Self::ApprovalDecided { is_granted: true, .. } => "ApprovalGranted",
            Self::ApprovalDecided { .. } => "ApprovalRejected",
            Self::WorkflowResumed { .. } => "WorkflowResumed",
        }
    }

    /// The workflow's task.
    #[must_use]
    pub fn task(&self) -> TaskId {
        match self {
            Self::MatrixExpanded { task, .. }
            | Self::ApprovalRequested { task, .. }
            | Self::ApprovalDecided { task, .. }
            | Self::WorkflowResumed { task, .. } => *task,
        }
    }

    /// The execution of the approval, or else that of the run.
    #[must_use]
    pub fn execution(&self) -> ExecutionId {
        match self {
            Self::ApprovalRequested { execution, .. } | Self::ApprovalDecided { execution, .. } => *execution,
            Self::MatrixExpanded { run, .. } | Self::WorkflowResumed { run, .. } => *run,
        }
    }
}

/// Why a request on a workflow is rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum WorkflowRejection {
    /// The execution is not an open approval.
    #[error("the execution is not waiting for an approval")]
    NoApproval,
    /// The approver is a requester of the run.
    #[error(
        "a user who requested the run may not approve this step (not_requester); an API key counts as the people who have created or rotated it"
    )]
    OwnRequest,
    /// A step cannot be reopened on its own.
    #[error("a step of a workflow is retried with its run")]
    StepRetry,
    /// The workflow has no step at this position.
    #[error("the workflow has no such step")]
    NoSuchStep,
    /// A called execution cannot be reopened on its own.
    #[error("a step called this execution: retry the run {0}, which continues it")]
    CalledRetry(ExecutionId, Since<23>),
    /// A task would call itself.
    #[error("the calls form a cycle: the called task {0} calls this task, directly or through others")]
    CallCycle(TaskId, Since<23>),
    /// Calls would be nested too deeply.
    #[error("with the called task {0}, more than {max} calls would be nested", max = escapement_base::limits::CALL_DEPTH_MAX)]
    CallDepth(TaskId, Since<23>),
}
