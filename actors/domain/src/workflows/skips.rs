//! Skipped steps: an operator's skip, and the rule that says whether any other skip still stands.
//!
//! Invariant: a run succeeds only if each step succeeded, may fail, or was skipped by its own condition or by an operator.

use std::sync::Arc;

use escapement_base::planted::Bug;
use serde::{Deserialize, Serialize};

use super::{Plan, PlannedStep, When};
use crate::executions::state::Status;
use crate::messages::event::SkipReason;

/// Why a step was skipped, unless its own `if` or `if_offline` did that.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SkipCause {
    /// The outcomes of earlier steps did not meet its `when`.
    Outcome,
    /// An approval before it was not granted.
    Approval,
    /// An operator let the run go on without it. Later steps treat it as a success that has no result.
    Operator,
}

impl SkipCause {
    /// The cause of a skip with this reason.
    #[must_use]
    pub fn of(reason: &SkipReason) -> Option<Self> {
        match reason {
            SkipReason::NeedUnsuccessful { .. } | SkipReason::NoneFailed | SkipReason::RunOutcome { .. } => {
                Some(Self::Outcome)
            }
            SkipReason::NotApproved { .. } => Some(Self::Approval),
            _ => None,
        }
    }
}

/// How a step has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StepEnd {
    /// The step's status.
    pub status: Status,
    /// Why it was skipped.
    pub skip_cause: Option<SkipCause>,
}

/// An operator's decision that a run goes on without a step.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StepSkip {
    /// The step's position in the workflow.
    pub step: u16,
    /// The step's name.
    pub name: Arc<str>,
    /// The operator's reason.
    pub reason: Arc<str>,
}

/// Why an operator cannot skip a step.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum SkipRefusal {
    /// It is an approval.
    #[error("it is an approval, which only an approver can pass")]
    Approval,
    /// It calls a task that may have an approval.
    #[error("it calls a task that may have an approval; retry the run")]
    CalledApproval,
    /// It prepares the workspace.
    #[error("it prepares the workspace, which the other steps need; retry the run")]
    SetUp,
    /// It stands for the action of a task without steps.
    #[error("it is all the work of its task; close the occurrence with `escapement resolve`")]
    WholeTask,
    /// Each host of a rollout goes through it.
    #[error("each host of a rollout goes through it; add `allow_failure`, and retry with `--latest`")]
    Rollout,
    /// The step's run is open, and it is not waiting.
    #[error(
        "while a run is open, only a step without items that waits, polls or retries can be skipped; skip a failed \
         step when the run has ended"
    )]
    NotWaiting,
    /// The step's run has ended, and it is not a cause of that.
    #[error("it has not failed its run, or it follows a step that runs again")]
    NotFailed,
}

impl PlannedStep {
    /// Why no operator can skip it, whatever its state is.
    #[must_use]
    pub(crate) fn skip_refusal(&self) -> Option<SkipRefusal> {
        if self.step.approval().is_some() {
            Some(SkipRefusal::Approval)
        } else if self.is_set_up() {
            Some(SkipRefusal::SetUp)
        } else if self.step.options.is_whole_task {
            Some(SkipRefusal::WholeTask)
        } else {
            self.is_by_host().then_some(SkipRefusal::Rollout)
        }
    }
}

impl Plan {
    /// Whether earlier steps have caused a step's skip, and would no longer do so. A correction can have that effect,
    /// for example if it adds `allow_failure`. It is false until all of the step's ancestors have ended.
    #[must_use]
    pub fn is_skip_outdated(&self, step: usize, end_of: &dyn Fn(usize) -> Option<StepEnd>) -> bool {
        let planned = &self.steps[step];
        let Some(cause) = end_of(step).and_then(|end| end.skip_cause) else { return false };
        if planned.ancestors.iter().any(|it| end_of(*it).is_none()) || Bug::UnfinishedSuccess.is_planted() {
            return false;
        }

        match cause {
            SkipCause::Outcome => self.meets_when(planned, end_of),
            SkipCause::Approval => planned.ancestors.iter().all(|it| {
                self.steps[*it].step.approval().is_none()
                    || end_of(*it).is_some_and(|end| end.status == Status::Succeeded)
            }),
            SkipCause::Operator => planned.skip_refusal().is_some(),
        }
    }

    fn meets_when(&self, planned: &PlannedStep, end_of: &dyn Fn(usize) -> Option<StepEnd>) -> bool {
        let has_failed = |step: &usize| end_of(*step).is_some_and(|end| end.status.is_failure());
        let has_passed = |step: &usize| {
            end_of(*step).is_some_and(|end| {
                end.status == Status::Succeeded || end.skip_cause == Some(SkipCause::Operator)
            }) || has_failed(step) && self.steps[*step].step.options.allows_failure
        };
        let is_harmless =
            |step: &usize| has_passed(step) || end_of(*step).is_some_and(|end| end.status == Status::Skipped);
        let is_run_successful =
            || planned.needs.iter().filter(|it| !self.steps[**it].step.is_finally).all(is_harmless);

        let step = &planned.step;
        match step.when {
            When::Always => true,
            When::Succeeded if step.is_finally => is_run_successful(),
            When::Failed if step.is_finally => !is_run_successful(),
            When::Succeeded if step.options.is_join => planned.ancestors.iter().all(is_harmless),
            When::Succeeded => planned.needs.iter().all(has_passed),
            When::Failed => planned.needs.iter().any(has_failed),
        }
    }
}
