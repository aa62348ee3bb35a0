//! Ended executions and runs to reopen, loaded from the read models because the state no longer holds them.

use std::sync::Arc;

use escapement_base::codec::Since;
use escapement_base::identifier::{ExecutionId, TaskId};
use escapement_base::timestamp::Timestamp;
use serde::{Deserialize, Serialize};

use crate::executions::inputs::ExecutionInputs;
use crate::executions::state::{Occurrence, Status};
use crate::messages::event::SkipReason;
use crate::tasks::sealed::Sealed;
use crate::workflows::RecalledWorkflow;

/// An ended execution that gets another attempt.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reopening {
    /// The execution.
    pub execution: ExecutionId,
    /// The execution's task.
    pub task: TaskId,
    /// The occurrence that triggered it.
    pub occurrence: Occurrence,
    /// The execution's scheduled time.
    pub scheduled_at: Timestamp,
    /// How it ended.
    pub status: Status,
    /// The number of earlier attempts.
    pub attempts: u32,
    /// The items that failed last, for its next attempt.
    pub retry_items: Option<Sealed>,
    /// The execution's cause document as JSON text, if any.
    pub cause: Option<Sealed>,
    /// The log index up to which the read models were read.
    pub as_of: u64,
    /// The ended run that resumes with it, if it belongs to one.
    pub run: Option<Box<RecalledRun>>,
    /// The execution's parameters.
    #[serde(with = "Since::<19>")]
    pub binding: Option<Arc<ExecutionInputs>>,
    /// What its steps had achieved, if it ran as a workflow.
    #[serde(with = "Since::<19>")]
    pub workflow: Option<Box<RecalledWorkflow>>,
    /// Why it was skipped, if it is a skipped step of a chain.
    #[serde(with = "Since::<19>")]
    pub skip: Option<RecalledSkip>,
}

/// The skip of a step of a chain.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecalledSkip {
    /// The skip's reason.
    pub reason: SkipReason,
    /// Whether the step is to run even if its condition is not met.
    pub is_forced: bool,
}

/// A run of a chain that ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecalledRun {
    /// The run, identified by its first execution.
    pub run: ExecutionId,
    /// The task that started the run.
    pub task: TaskId,
    /// How often it has been retried.
    pub round: u32,
    /// Whether it was cancelled as a whole.
    pub cancelled: bool,
    /// The run's correlation ID.
    pub correlation_id: Arc<str>,
    /// The last execution of each of its tasks.
    pub steps: Vec<RecalledStep>,
    /// The log index up to which the read models were read.
    pub as_of: u64,
}

/// One step of a run that ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecalledStep {
    /// The step's execution.
    pub ended: Reopening,
    /// The step's result as JSON text, if a later step may use it.
    pub result: Option<Sealed>,
}

/// The executions bound to a client's idempotency key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExecutionSelection {
    /// The executions.
    pub executions: Vec<ExecutionId>,
    /// The cursor from which the client continues.
    pub next: Option<ExecutionId>,
}
