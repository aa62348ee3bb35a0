//! Causes: how attempts ended, why occurrences were skipped, and why executions were requeued.

use std::borrow::Cow;
use std::sync::Arc;

use escapement_base::codec::Since;
use escapement_base::identifier::{CommandId, ExecutionId, TaskId};
use escapement_base::timestamp::Timestamp;
use serde::{Deserialize, Serialize};

use crate::executions::artifact::Artifact;
use crate::executions::error_line::LineDigest;
use crate::executions::failure::FailureClass;
use crate::executions::state::Status;
use crate::executions::usage::Usage;
use crate::tasks::sealed::Sealed;

/// How an attempt ended, as reported by its worker.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AttemptEnded {
    /// The attempt's fencing token.
    pub token: u64,
    /// When it began.
    pub started_at: Timestamp,
    /// When it ended.
    pub finished_at: Timestamp,
    /// The failure class, if it failed.
    pub failure: Option<FailureClass>,
    /// The error message.
    pub error: Option<Arc<str>>,
    /// JSON text of a list: the items that failed.
    pub failed_items: Option<Sealed>,
    /// The attempt's resource usage, if the worker measured it.
    pub usage: Option<Usage>,
    /// The files that it kept.
    #[serde(with = "Since::<19>")]
    pub artifacts: Vec<Artifact>,
    /// The last line that its failed program wrote to standard error. For a run, that of the step that failed first.
    #[serde(with = "Since::<26>")]
    pub error_line: Option<LineDigest>,
}

/// Why an occurrence was not run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(remote = "Self")]
pub enum SkipReason {
    /// An earlier execution of the task is open.
    Overlap,
    /// An earlier execution is open and another one waits already.
    OverlapQueueFull,
    /// The task has reached its limit of open executions.
    TooManyOpen,
    /// A calendar of the task forbids it.
    Forbidden {
        /// The calendar.
        calendar: Arc<str>,
    },
    /// It was skipped manually.
    ByHand,
    /// It could not be fired in time, and the misfire policy does not run it.
    Missed,
    /// The occurrence's task is paused.
    Paused,
    /// The occurrence's task has reached `max_runs`.
    Exhausted,
    /// It requires a dependency to succeed, and that dependency did not.
    Unsuccessful {
        /// The dependency.
        task: TaskId,
        /// How it ended.
        status: Status,
    },
    /// It requires a dependency to fail, and none did.
    NoneFailed,
    /// The task's owner is disabled, or was an API key that is revoked.
    OwnerDisabled {
        /// The format version that added this variant.
        since: Since<13>,
    },
    /// The occurrence's tenant has reached its quota of open executions.
    QuotaReached {
        /// The format version that added this variant.
        since: Since<13>,
    },
    /// It is a step of a workflow that requires another to succeed, and that one did not.
    NeedUnsuccessful {
        /// The other step.
        step: Arc<str>,
        /// How it ended.
        status: Status,
        /// The format version that added this variant.
        since: Since<19>,
    },
    /// It is a step of a workflow whose `if` does not hold.
    ValuesDiffer {
        /// The format version that added this variant.
        since: Since<19>,
    },
    /// It follows an approval that was not granted.
    NotApproved {
        /// The approval's step.
        step: Arc<str>,
        /// The format version that added this variant.
        since: Since<19>,
    },
    /// It is a step of a workflow whose run was cancelled or timed out.
    RunStopped {
        /// The format version that added this variant.
        since: Since<19>,
    },
    /// The occurrence's host is offline, drained or unknown, and it does not wait.
    HostUnavailable {
        /// The format version that added this variant.
        since: Since<20>,
    },
    /// Too many other hosts of its run have failed.
    FailureLimit {
        /// The format version that added this variant.
        since: Since<20>,
    },
    /// It is a `finally` step for the other outcome of its run.
    RunOutcome {
        /// Whether the other steps have succeeded.
        has_succeeded: bool,
        /// The format version that added this variant.
        since: Since<23>,
    },
    /// The occurrence's tenant, or the cluster, has reached its memory limit.
    MemoryFull(Since<24>),
    /// It is a step whose expression is false, with the values that decided that.
    ExpressionFalse(Arc<str>, Since<24>),
    /// It is a step of a run whose workspace could not be prepared.
    NoWorkspace(Since<24>),
    /// It is a step of a chain, and its occurrence is resolved, done or under way.
    Closed(Since<26>),
}

impl SkipReason {
    /// Whether a step was skipped because its condition was not met.
    #[must_use]
    pub fn is_condition(&self) -> bool {
        matches!(
            self,
            Self::Unsuccessful { .. }
                | Self::NoneFailed
                | Self::NeedUnsuccessful { .. }
                | Self::ValuesDiffer { .. }
                | Self::RunOutcome { .. }
                | Self::ExpressionFalse(..)
        )
    }

    /// Whether work was dropped: it should have run, and nobody had turned it off.
    #[must_use]
    pub fn drops_work(&self) -> bool {
        matches!(
            self,
            Self::Overlap
                | Self::OverlapQueueFull
                | Self::TooManyOpen
                | Self::OwnerDisabled { .. }
                | Self::QuotaReached { .. }
                | Self::MemoryFull(_)
        )
    }

    /// The name that the API uses.
    #[must_use]
    pub fn name(&self) -> &'static str {
        match self {
            Self::Overlap => "overlap",
            Self::OverlapQueueFull => "overlap_queue_full",
            Self::TooManyOpen => "too_many_open",
            Self::Forbidden { .. } => "calendar",
            Self::ByHand | Self::Closed(_) => "by_hand",
            Self::Missed => "missed",
            Self::Paused => "paused",
            Self::Exhausted => "max_runs",
            Self::Unsuccessful { .. }
            | Self::NoneFailed
            | Self::NeedUnsuccessful { .. }
            | Self::ValuesDiffer { .. }
            | Self::ExpressionFalse(..)
            | Self::RunOutcome { .. } => "condition",
            Self::NotApproved { .. } => "not_approved",
            Self::RunStopped { .. } | Self::NoWorkspace(_) => "run_stopped",
            Self::HostUnavailable { .. } => "host_unavailable",
            Self::FailureLimit { .. } => "failure_limit",
            Self::OwnerDisabled { .. } => "owner_disabled",
            Self::QuotaReached { .. } | Self::MemoryFull(_) => "quota_reached",
        }
    }

    /// A human-readable message.
    #[must_use]
    pub fn explanation(&self) -> Cow<'static, str> {
        Cow::Borrowed(match self {
            Self::Forbidden { calendar } => {
                return format!("the calendar `{calendar}` does not allow it").into();
            }
            Self::Unsuccessful { task, status } => {
                return format!("its condition cannot be met: {task} ended as {}", status.name()).into();
            }
            Self::NeedUnsuccessful { step, status, .. } => {
                return format!("its condition cannot be met: `{step}` ended as {}", status.name()).into();
            }
            Self::NotApproved { step, .. } => return format!("the approval `{step}` was not granted").into(),
            Self::ExpressionFalse(values, _) => {
                return format!("its condition is false: {values}").into();
            }
            Self::ValuesDiffer { .. } => "its condition is not met: a value differs (if)",
            Self::RunOutcome { has_succeeded: true, .. } => "the run has succeeded (when: failed)",
            Self::RunOutcome { .. } => "the run has not succeeded (when: succeeded)",
            Self::NoWorkspace(_) => "the workspace could not be prepared",
            Self::RunStopped { .. } => "its run was cancelled or timed out",
            Self::HostUnavailable { .. } => "its host was offline, drained or unknown (if_offline: skip)",
            Self::FailureLimit { .. } => "too many other hosts had failed (stop_after_failures)",
            Self::NoneFailed => "its condition cannot be met: none of its dependencies failed",
            Self::Paused => "the task was paused",
            Self::OwnerDisabled { .. } => "the task's owner was a disabled user or a revoked API key",
            Self::QuotaReached { .. } => {
                "the tenant had reached its quota of open executions (quota: open_executions), or the limit on their parameter values"
            }
            Self::MemoryFull(_) => "the tenant or the cluster had reached its memory limit",
            Self::Exhausted => "the task had reached its maximum number of runs (max_runs)",
            Self::ByHand => "it was skipped manually",
            Self::Closed(_) => "its occurrence was resolved, or another run had the work",
            Self::Missed => "it could not be started on time (misfire policy)",
            Self::Overlap => "an earlier execution of the task had not ended (overlap: skip)",
            Self::OverlapQueueFull => {
                "an earlier execution had not ended and another was already queued (overlap: queue_one)"
            }
            Self::TooManyOpen => "the task had reached its limit of open executions",
        })
    }
}

/// Why a failed execution is not tried again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum GiveUpCause {
    /// The maximum number of attempts has failed.
    AttemptsUsedUp,
    /// The execution's definition does not retry failures of this class.
    NotRetried,
    /// The execution timeout expired.
    ExecutionTimeout,
    /// The queue timeout expired.
    QueueTimeout,
    /// Delivery is at most once, and the outcome of the last attempt is unknown.
    OutcomeUnknown,
    /// A monitored job sent no ping in time.
    NoPing {
        /// The format version that added this variant.
        since: Since<17>,
    },
    /// A step of its workflow failed.
    StepFailed {
        /// The format version that added this variant.
        since: Since<19>,
    },
    /// It is an approval, and a person rejected it.
    Rejected {
        /// The format version that added this variant.
        since: Since<19>,
    },
    /// It is an approval, and nobody decided in time.
    ApprovalExpired {
        /// The format version that added this variant.
        since: Since<19>,
    },
    /// No host was available, and it does not wait.
    HostUnavailable {
        /// The format version that added this variant.
        since: Since<20>,
    },
    /// No host took it in time.
    HostWait {
        /// The format version that added this variant.
        since: Since<20>,
    },
    /// It is a step, and the execution that it called has failed.
    CalleeFailed {
        /// The format version that added this variant.
        since: Since<23>,
    },
    /// It is a step or a call, and waited for something that could only become free after its own run.
    Deadlock {
        /// The format version that added this variant.
        since: Since<23>,
    },
    /// The task's filter could not be evaluated for the event, so the execution had no attempt.
    FilterFailed {
        /// The format version that added this variant.
        since: Since<26>,
    },
}

impl GiveUpCause {
    /// The name that the API uses.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::AttemptsUsedUp => "attempts_used_up",
            Self::NotRetried => "not_retried",
            Self::ExecutionTimeout => "execution_timeout",
            // A monitor's grace period is its task's `queue_timeout`, and clients compare this code.
            Self::QueueTimeout | Self::NoPing { .. } => "queue_timeout",
            Self::OutcomeUnknown => "outcome_unknown",
            Self::StepFailed { .. } => "step_failed",
            Self::CalleeFailed { .. } => "call_failed",
            Self::Deadlock { .. } => "deadlock",
            Self::FilterFailed { .. } => "filter_failed",
            Self::HostUnavailable { .. } => "host_unavailable",
            Self::HostWait { .. } => "host_wait",
            Self::Rejected { .. } => "rejected",
            Self::ApprovalExpired { .. } => "approval_expired",
        }
    }

    /// The message for an execution that timed out without an error.
    #[must_use]
    pub fn timeout_explanation(self) -> &'static str {
        match self {
            // These say only why no retry followed.
            Self::AttemptsUsedUp | Self::NotRetried => "the last attempt timed out (timeout)",
            Self::OutcomeUnknown => {
                "the attempt timed out with an unknown outcome: its host did not report, or it may run at most once (delivery: at_most_once)"
            }
            _ => self.explanation(),
        }
    }

    /// A human-readable message.
    #[must_use]
    pub fn explanation(self) -> &'static str {
        match self {
            Self::AttemptsUsedUp => "the maximum number of attempts failed (retry.max_attempts)",
            Self::NotRetried => "the task does not retry failures of this class (retry.retry_on)",
            Self::ExecutionTimeout => "it did not finish within its time limit (execution_timeout)",
            Self::QueueTimeout => "no worker picked it up in time (queue_timeout)",
            Self::CalleeFailed { .. } => "the called task failed",
            Self::Deadlock { .. } => "runs waited for each other",
            Self::FilterFailed { .. } => "the task's filter could not be evaluated for the event",
            Self::StepFailed { .. } => "a step of the workflow failed",
            Self::HostUnavailable { .. } => "its host was offline, drained or unknown (if_offline: fail)",
            Self::HostWait { .. } => {
                "its host was offline, drained or busy until the wait for it ended or the next run was due"
            }
            Self::Rejected { .. } => "the approval was rejected",
            Self::ApprovalExpired { .. } => "nobody decided before the approval expired (expires)",
            Self::NoPing { .. } => "the monitored job sent no ping in time",
            Self::OutcomeUnknown => {
                "the outcome of the attempt is unknown, and it may run at most once (delivery: at_most_once)"
            }
        }
    }
}

/// Why a task is paused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PauseCause {
    /// A user requested it.
    Requested,
    /// It reached its limit of consecutive failed executions.
    Failures {
        /// How many.
        count: u32,
    },
}

impl PauseCause {
    /// The name that the API uses.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Requested => "requested",
            Self::Failures { .. } => "failures",
        }
    }

    /// A human-readable message.
    #[must_use]
    pub fn explanation(self) -> Cow<'static, str> {
        match self {
            Self::Requested => "it was paused manually".into(),
            Self::Failures { count } => {
                format!("its last {count} executions all failed (pause_after_failures)").into()
            }
        }
    }
}

/// Why a held execution is released.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReleaseCause {
    /// The earlier execution ended.
    Ended {
        /// The earlier execution.
        earlier: ExecutionId,
    },
    /// Nothing holds it any longer: its task allows overlap, its delay has ended, or it overtakes blocked executions.
    OverlapAllowed,
}

/// Why an execution waits for a worker again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RequeueCause {
    /// The time of its next attempt has come.
    RetryDue,
    /// The attempt's worker was lost, or it was restored from a backup and later holders are unknown.
    WorkerLost {
        /// The fencing token of the lost attempt; 0 if none is known.
        token: u64,
    },
    /// The attempt's worker shut down and released it.
    HandedBack {
        /// The fencing token of the attempt.
        token: u64,
    },
    /// The lease of its external worker expired.
    LeaseExpired {
        /// The fencing token of the attempt.
        token: u64,
    },
    /// The attempt's worker shut down before starting it.
    NotStarted {
        /// The fencing token of the attempt.
        token: u64,
    },
    /// The attempt's worker was lost, and the execution has reached `retry.max_losses`. Only the cause of a `TaskLost`.
    TooManyLosses {
        /// The fencing token of the last attempt.
        token: u64,
        /// How many attempts were lost.
        losses: u32,
        /// The format version that added this variant.
        since: Since<16>,
    },
    /// The attempt's host was silent, and its run held up the next occurrence. Only the cause of a `TaskLost`.
    Stalled {
        /// The fencing token of the attempt.
        token: u64,
        /// The format version that added this variant.
        since: Since<23>,
    },
}

impl RequeueCause {
    /// The fencing token of the attempt, if it counts towards `retry.max_losses`.
    ///
    /// An attempt that a stopping node hands back does not count: the job did not cause that, and restarts by
    /// an operator must not end it.
    #[must_use]
    pub fn lost_token(self) -> Option<u64> {
        match self {
            Self::WorkerLost { token }
            | Self::LeaseExpired { token }
            | Self::TooManyLosses { token, .. }
            | Self::Stalled { token, .. } => Some(token),
            Self::RetryDue | Self::HandedBack { .. } | Self::NotStarted { .. } => None,
        }
    }
}

/// Progress in matching an event against its listening tasks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Distribution {
    /// The event.
    pub event: CommandId,
    /// The last task that was checked; `None` when no more remain.
    pub up_to: Option<TaskId>,
    /// How many tasks matched. Each has an execution or a skip.
    pub met: u32,
}
