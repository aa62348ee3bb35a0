//! Manual actions on a run. Steps that follow from ended executions are recorded as events of those steps.

use std::sync::Arc;

use escapement_base::codec::Since;
use escapement_base::identifier::{CommandId, ExecutionId, TaskId};
use escapement_base::timestamp::Timestamp;
use serde::{Deserialize, Serialize};

use crate::executions::state::{Occurrence, Status};
use crate::starts::counting::RunRole;
use crate::tasks::sealed::Sealed;

/// A manual action on a run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RunEvent {
    /// The run was cancelled. No further step starts, and the following events cancel its open executions.
    RunCancelled {
        /// The task that started the run.
        task: TaskId,
        /// The run, identified by its first execution.
        run: ExecutionId,
    },
    /// The run was retried. The following events reopen the steps that did not succeed.
    RunTakenUp {
        /// The task that started the run.
        task: TaskId,
        /// The run, identified by its first execution.
        run: ExecutionId,
        /// How often it was retried, including this time.
        round: u32,
        /// The run's correlation ID.
        correlation_id: Arc<str>,
        /// How its steps ended, if the state no longer held them.
        recalled: Vec<EndedStep>,
        /// Steps that are decided again.
        dropped: Vec<TaskId>,
        /// The reopened steps and their executions.
        reopened: Vec<(TaskId, ExecutionId)>,
        /// How the run began, if that is known.
        #[serde(with = "Since::<19>")]
        origin: Option<Box<RunOrigin>>,
        /// The step that is reopened although its condition is not met.
        #[serde(with = "Since::<19>")]
        forced: Option<Box<ForcedStep>>,
        /// Who retries it, and who has asked for the steps that it recalls.
        #[serde(with = "Since::<26>")]
        requesters: Box<[Arc<str>]>,
    },
}

/// The occurrence that began a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RunOrigin {
    /// The occurrence of its first execution.
    pub occurrence: Occurrence,
    /// The scheduled time of that execution, which all steps share.
    pub scheduled_at: Timestamp,
    /// The role of that execution, which all steps share.
    #[serde(with = "Since::<26>")]
    pub role: RunRole,
}

impl RunOrigin {
    /// See [`RunRole::counts_for_date`].
    #[must_use]
    pub fn counts_for_date(&self) -> bool {
        self.role.counts_for_date(self.occurrence)
    }

    /// The backfill that the run belongs to, if any.
    #[must_use]
    pub fn backfill(&self) -> Option<CommandId> {
        match self.occurrence {
            Occurrence::Backfill { backfill, .. } => Some(backfill),
            _ => None,
        }
    }
}

/// A retry that overrides a step's condition.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ForcedStep {
    /// The step's execution.
    pub execution: ExecutionId,
    /// Who forced it.
    pub by: Arc<str>,
}

/// How a step of a run ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EndedStep {
    /// The step's task.
    pub task: TaskId,
    /// The step's execution, or the one that it would have been.
    pub execution: ExecutionId,
    /// How it ended.
    pub status: Status,
    /// The step's result as JSON text, if a later step may use it.
    pub result: Option<Sealed>,
}

impl RunEvent {
    /// The name of the event.
    pub(super) fn name(&self) -> &'static str {
        match self {
            Self::RunCancelled { .. } => "RunCancelled",
            Self::RunTakenUp { .. } => "RunTakenUp",
        }
    }

    /// The task that started the run.
    pub(super) fn task(&self) -> TaskId {
        match self {
            Self::RunCancelled { task, .. } | Self::RunTakenUp { task, .. } => *task,
        }
    }

    /// The execution that started the run.
    #[must_use]
    pub fn run(&self) -> ExecutionId {
        match self {
            Self::RunCancelled { run, .. } | Self::RunTakenUp { run, .. } => *run,
        }
    }
}
