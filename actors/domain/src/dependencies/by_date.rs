//! The requests and events of dependencies by date: joins with `by: date`, `wait` steps, reruns, and deadlines that reach back.
//!
//! A date needs time zone data, which applying a command may not read. The state therefore keeps a question for each
//! success, fire or run that needs one, and the leader proposes the [`Answer`].
//!
//! Does not contain: the state and its rules (see `rules/by_date`).

use std::collections::BTreeSet;
use std::sync::Arc;

use escapement_base::codec::Since;
use escapement_base::day::Day;
use escapement_base::footprint;
use escapement_base::identifier::{CommandId, ExecutionId, TaskId, TenantId};
use escapement_base::timestamp::Timestamp;
use serde::{Deserialize, Serialize};

use crate::dependencies::rules::chains::StepOutcome;
use crate::executions::state::Occurrence;
use crate::messages::command::Request;
use crate::messages::event::Event;
use crate::messages::response::Rejection;
use crate::monitoring::ledger::{TaskDays, Verdict};
use crate::starts::counting::RunRole;
use crate::tasks::sealed::Sealed;

/// How long the state remembers the successes of a date, and the joins that have run for it.
pub const KEPT_DAYS: i32 = 400;
/// The answers or warnings in one command.
pub(crate) const PLANS_PER_COMMAND_MAX: usize = 64;
/// The tasks of one rerun.
pub const RERUN_TASKS_MAX: usize = 256;
/// The successes in one [`DateRequest::Recall`].
pub const RECALLED_MAX: usize = KEPT_DAYS as usize + 1;

/// No log has this many records, so no other join has an `end` with this bit.
const DATED_JOIN: u64 = 1 << 63;

/// Whether the state may have forgotten a date.
#[must_use]
pub fn is_forgotten(date: Day, now: Timestamp) -> bool {
    date.0 < Day::in_utc(now).0 - KEPT_DAYS
}

impl Occurrence {
    /// The run of a join for a date. `round` counts the earlier ones.
    pub(crate) fn for_date(date: Day, round: u16) -> Self {
        Self::Joined { end: DATED_JOIN | u64::from(date.0.cast_unsigned()) << 16 | u64::from(round) }
    }

    /// The occurrence's business date, if it is the run of a join by date.
    #[must_use]
    pub fn date(self) -> Option<Day> {
        let Self::Joined { end } = self else { return None };
        let days = u32::try_from(end.checked_sub(DATED_JOIN)? >> 16).ok()?;
        Some(Day(days.cast_signed()))
    }
}

/// Stands for the execution of a join that is due, but has not started.
pub(crate) fn unstarted_join(task: TaskId, scheduled_at: Timestamp) -> ExecutionId {
    Occurrence::Joined { end: 0 }.execution_id(task, scheduled_at)
}

/// The leader's answer to a question of the state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Answer {
    /// The join is not due for the date of the fire, or the subject is gone.
    Nothing,
    /// The business date of a success.
    Success(Day),
    /// All predecessors of the join are due for a date.
    Due {
        /// The business date.
        date: Day,
        /// The latest of their scheduled times.
        scheduled_at: Timestamp,
        /// The join's deadline for that date, if it has one.
        deadline: Option<Timestamp>,
    },
    /// The business date of a run with waits, the end of each step that waits for a time of day, and what each step that
    /// waits for a task needs. A step that is left out needs a success for the run's date.
    Run {
        /// The run's business date.
        date: Day,
        /// When each step that waits for a time of day ends.
        times: Vec<(u16, Timestamp)>,
        /// What each step that waits for a task needs.
        #[serde(with = "Since::<26>")]
        awaited: Vec<(u16, AwaitedDate)>,
    },
}

/// What a `wait` needs from a date of a task.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum DateNeed {
    /// A success, because the task is due once or has no schedule. The state alone ends such a wait.
    Success,
    /// A success, and no unfinished work in the ledger, because the task is due several times.
    AllDue,
    /// Only no unfinished work, because the task is not due.
    NoneDue,
}

/// What a `wait` for a task waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct AwaitedDate {
    /// The task.
    pub task: TaskId,
    /// The business date that is awaited.
    pub date: Day,
    /// What ends the wait.
    pub need: DateNeed,
}

footprint! {
    flat AwaitedDate: 32,
}

/// A date whose waits end unless the history has unfinished work for it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PassableDate {
    /// The tenant.
    pub tenant: TenantId,
    /// What the waits wait for.
    pub awaited: AwaitedDate,
    /// The first and the last instant of the date, on the task's clock.
    pub span: (Timestamp, Timestamp),
    /// The times of the occurrences that an operator has continued without.
    pub continued: BTreeSet<Timestamp>,
}

impl PassableDate {
    /// Whether the date's occurrences hold up no wait. Excused ones and tolerated overlaps do not, and a resolved one
    /// does until an operator continues without it.
    #[must_use]
    pub fn is_finished(&self, occurrences: &TaskDays) -> bool {
        let counts = occurrences.totals();
        let mut resolved = occurrences.entries.iter().filter(|entry| entry.verdict() == Verdict::Resolved);
        counts.of(Verdict::Pending) == 0
            && counts.problems() == 0
            && counts.of(Verdict::Resolved) <= self.continued.len() as u64
            && resolved.all(|entry| self.continued.contains(&entry.at))
    }
}

/// An [`Answer`] with the key of its question.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DatePlan {
    /// The tenant.
    pub tenant: TenantId,
    /// The task that the question is about.
    pub task: TaskId,
    /// The sequence of the record that raised it.
    pub sequence: u64,
    /// The answer.
    pub answer: Answer,
}

/// A deadline that will be missed, because a predecessor or a step has passed its latest start.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Risk {
    /// The task that has the deadline.
    pub task: TaskId,
    /// The execution that is at risk, if it has started.
    pub execution: Option<ExecutionId>,
    /// The scheduled time.
    pub scheduled_at: Timestamp,
    /// The deadline.
    pub due: Timestamp,
    /// The end if everything takes its usual time from now on.
    pub ends_at: Timestamp,
    /// A sentence with the deadline and the cause.
    pub explanation: Arc<str>,
}

/// How a rerun starts one of its tasks.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RerunStart {
    /// The task.
    pub task: TaskId,
    /// The first and the last instant of the date, on the task's clock.
    pub day: (Timestamp, Timestamp),
    /// The scheduled time of its run. A join takes that of its predecessors instead.
    pub scheduled_at: Timestamp,
    /// The values that its latest run for the date was given, or else those of its schedule.
    pub parameters: Option<Sealed>,
    /// The hosts to which that run was narrowed.
    #[serde(with = "Since::<26>")]
    pub hosts: Option<Arc<BTreeSet<Arc<str>>>>,
    /// The role of its run.
    #[serde(with = "Since::<26>")]
    pub role: RunRole,
}

/// Runs a task again for a date.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rerun {
    /// The business date.
    pub date: Day,
    /// Whether it includes what has consumed the task's result.
    pub is_downstream: bool,
    /// The confirmed [list](crate::state::ClusterState::rerun_list), which begins with the task.
    pub starts: Vec<RerunStart>,
}

impl Rerun {
    /// Whether it withdraws the date's outcomes. Otherwise nothing waits for new ones, and the former ones stay valid.
    #[must_use]
    pub fn withdraws(&self, entries: &[RerunEntry]) -> bool {
        self.is_downstream || entries.iter().skip(1).any(|entry| !entry.is_chained)
    }
}

/// A task in the list of a rerun.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RerunEntry {
    /// The task.
    pub task: TaskId,
    /// The listed tasks that must have succeeded again first.
    pub needs: BTreeSet<TaskId>,
    /// Whether it runs as a step of their chain, and needs no start of its own.
    pub is_chained: bool,
}

/// A request about dates.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum DateRequest {
    /// Answers questions. One that was answered before is ignored.
    Plan(Vec<DatePlan>),
    /// Warns of deadlines. Each occurrence is warned of once.
    Warn(Vec<(TenantId, Risk)>),
    /// Adds the successes that a task had before anything depended on its dates.
    Recall {
        /// The task.
        task: TaskId,
        /// The date and the outcome of each success.
        successes: Vec<(Day, StepOutcome)>,
    },
    /// Releases the joins and waits for a date, although the task's occurrence at this time has not succeeded.
    Continue {
        /// The task.
        task: TaskId,
        /// The business date.
        date: Day,
        /// The scheduled time of the occurrence.
        at: Timestamp,
    },
    /// See [`Rerun`].
    Rerun(Rerun),
    /// Closes an occurrence, so that no rerun, join or chain starts it any more.
    Resolve {
        /// The task, which may have been deleted.
        task: TaskId,
        /// The scheduled time of the occurrence.
        at: Timestamp,
        /// The task's business date.
        date: Day,
        /// The operator's reason.
        reason: Arc<str>,
        /// The log index at which it had failed or was missing.
        as_of: u64,
        /// The format version that added this variant.
        since: Since<26>,
    },
    /// Ends the waits for a [`PassableDate`] that the leader has found finished. It does nothing if the date is no longer passable.
    Pass(AwaitedDate, Since<26>),
}

impl From<DateRequest> for Request {
    fn from(request: DateRequest) -> Self {
        Self::Date(Box::new(request), Since)
    }
}

/// An event about dates.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum DateEvent {
    /// The question about a task, from the record with this sequence, was answered.
    Planned {
        /// The task.
        task: TaskId,
        /// The sequence of the record that raised the question.
        sequence: u64,
        /// The answer.
        answer: Answer,
    },
    /// See [`Risk`].
    AtRisk(Risk),
    /// See [`DateRequest::Recall`].
    Recalled {
        /// The task.
        task: TaskId,
        /// The date and the outcome of each success.
        successes: Vec<(Day, StepOutcome)>,
    },
    /// See [`DateRequest::Continue`].
    Continued {
        /// The task.
        task: TaskId,
        /// The business date.
        date: Day,
        /// The scheduled time of the occurrence.
        at: Timestamp,
    },
    /// The record's actor started a rerun.
    RerunStarted {
        /// The command that started the rerun.
        command: CommandId,
        /// The rerun.
        rerun: Rerun,
        /// Its entries, in the order of its starts.
        entries: Vec<RerunEntry>,
    },
    /// The published event with this sequence is the first that matches a `wait` of a run, at this step.
    Received {
        /// The task of the waiting run.
        task: TaskId,
        /// The sequence of the published event.
        sequence: u64,
        /// The run, and the index of its step.
        wait: (ExecutionId, u16),
    },
    /// The published event with this sequence was matched against the waits up to this one, or against all.
    Offered {
        /// The sequence of the published event.
        sequence: u64,
        /// The last wait that it was matched against, or `None` after all waits.
        after: Option<(ExecutionId, u16)>,
    },
    /// No rerun, join or chain starts the task's resolved occurrence, which has this date and this time.
    GivenUp {
        /// The task.
        task: TaskId,
        /// The business date.
        date: Day,
        /// The scheduled time of the occurrence.
        at: Timestamp,
        /// The format version that added this variant.
        since: Since<26>,
    },
}

impl DateEvent {
    pub(crate) fn name(&self) -> &'static str {
        match self {
            Self::Planned { .. } => "BusinessDatePlanned",
            Self::AtRisk(_) => "TaskOverdue",
            Self::Recalled { .. } => "SuccessesRecalled",
            Self::Continued { .. } => "DateContinued",
            Self::RerunStarted { .. } => "RerunStarted",
            Self::Received { .. } => "AwaitedEventReceived",
            Self::GivenUp { .. } => "DateGivenUp",
            Self::Offered { .. } => "EventOfferedToWaits",
        }
    }

    /// The task that it is about.
    #[must_use]
    pub fn task(&self) -> Option<TaskId> {
        match self {
            Self::Planned { task, .. }
            | Self::Recalled { task, .. }
            | Self::Continued { task, .. }
            | Self::GivenUp { task, .. }
            | Self::Received { task, .. } => Some(*task),
            Self::AtRisk(risk) => Some(risk.task),
            Self::RerunStarted { rerun, .. } => rerun.starts.first().map(|start| start.task),
            Self::Offered { .. } => None,
        }
    }
}

impl From<DateEvent> for Event {
    fn from(event: DateEvent) -> Self {
        Self::Date(Box::new(event), Since)
    }
}

impl Event {
    /// The fact, if the event is about dates.
    #[must_use]
    pub fn date_event(&self) -> Option<&DateEvent> {
        match self {
            Self::Date(event, _) => Some(event),
            _ => None,
        }
    }

    /// Whether it ends a try of a `poll`, which is repeated without having failed.
    #[must_use]
    pub fn is_try(&self) -> bool {
        matches!(self, Self::TaskRetry { ended, .. } if ended.failure.is_none())
    }
}

/// Why a rerun was rejected.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum RerunRejection {
    /// This execution of a listed task works for the date.
    #[error("the run {0} for this date has not ended; wait for it, or cancel it")]
    Open(ExecutionId),
    /// The list differs from the confirmed one.
    #[error("the tasks that have used this date have changed since they were listed; list them again")]
    ListChanged,
    /// The task is a join, and this predecessor has no success for the date.
    #[error("its predecessor `{0}` has not succeeded for this date; run that first")]
    Incomplete(String),
}

impl From<RerunRejection> for Rejection {
    fn from(rejection: RerunRejection) -> Self {
        Self::Rerun(rejection, Since)
    }
}
