//! Requests, events and rejections about starts, holds and enforced calendars.

use std::collections::BTreeSet;
use std::sync::Arc;

use escapement_base::codec::Since;
use escapement_base::identifier::{CommandId, ExecutionId, TaskId, TenantId};
use escapement_base::timestamp::{Span, Timestamp};
use escapement_schedule::CalendarState;
use serde::{Deserialize, Serialize};

use crate::executions::inputs::ExecutionInputs;
use crate::messages::command::{Due, RecalledRun, Reopening, Request};
use crate::messages::event::{Event, SkipReason};
use crate::messages::response::Rejection;
use crate::starts::counting::{RunDates, RunKind, RunRole};
use crate::tasks::sealed::Sealed;
use crate::tasks::state::PauseTerms;

/// One execution of a manual or bulk start.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewJob {
    /// The given values of its parameters as a JSON object.
    pub parameters: Option<Sealed>,
    /// Of a task's jobs with one key, one runs and one waits.
    pub key: Option<Arc<str>>,
    /// How long it waits before it is queued.
    pub delay: Option<Span>,
    /// Replaces its task's priority.
    pub priority: Option<u8>,
    /// Of its task's `hosts`, it uses only those with these names.
    pub hosts: Option<Arc<BTreeSet<Arc<str>>>>,
    /// The job's headers as a JSON object.
    pub headers: Option<Sealed>,
    /// The past time for which it works, as an instant of a backfill does.
    #[serde(with = "Since::<25>")]
    pub scheduled_at: Option<Timestamp>,
    /// The job's role, as far as the proposer knows it. The state judges the values of a job without `scheduled_at`.
    #[serde(with = "Since::<26>")]
    pub role: RunRole,
    /// The log index at which the proposer has found no closure for the occurrence at `scheduled_at`.
    #[serde(with = "Since::<26>")]
    pub as_of: Option<u64>,
    /// The coming occurrence that it replaces, in place of `scheduled_at`.
    #[serde(with = "Since::<26>")]
    pub replaces: Option<Timestamp>,
}

impl NewJob {
    /// A job without options.
    #[must_use]
    pub fn new(parameters: Option<Sealed>) -> Self {
        Self { parameters, ..Self::default() }
    }
}

/// The execution that a [`NewJob`] became.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StartedJob {
    /// The execution.
    pub execution: ExecutionId,
    /// Whether it was already waiting with the same key.
    pub is_joined: bool,
}

/// Why work that has not begun does not run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Hold {
    /// The execution's task is paused with a hold.
    Paused,
    /// This enforced calendar forbids it, at least until this time.
    Calendar {
        /// The calendar's name.
        name: Arc<str>,
        /// The earliest time at which it may open.
        until: Timestamp,
    },
}

/// What the items of a [`StartRequest::Fire`] are. For a moved occurrence, `due` is the original instant.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum FireKind {
    /// As in [`Request::Fire`].
    Due,
    /// As in [`Request::FireMoved`].
    Moved,
    /// As in [`Request::MissMoved`].
    Missed,
}

/// A request about starts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum StartRequest {
    /// Starts all jobs or none. More than one are a bulk start.
    Run {
        /// The task.
        task: TaskId,
        /// The jobs.
        jobs: Vec<NewJob>,
        /// Why they run despite enforced calendars.
        override_reason: Option<Arc<str>>,
    },
    /// As [`Request::RetryExecution`], despite enforced calendars, for this reason.
    Retry {
        /// The execution to retry.
        reopening: Box<Reopening>,
        /// Why the calendars are overridden.
        reason: Arc<str>,
    },
    /// As [`Request::RetryRun`], despite enforced calendars, for this reason.
    RetryRun {
        /// The run to retry.
        run: Box<RecalledRun>,
        /// Why the calendars are overridden.
        reason: Arc<str>,
    },
    /// Lets an open execution run despite enforced calendars, for this reason.
    Override {
        /// The execution.
        execution: ExecutionId,
        /// Why the calendars are overridden.
        reason: Arc<str>,
    },
    /// As [`Request::PauseTask`], and keeps the task's executions from beginning until it is resumed.
    Hold {
        /// The task.
        task: TaskId,
        /// The terms of the pause.
        terms: PauseTerms,
    },
    /// Sets the state of an enforced calendar.
    PlanCalendar {
        /// The calendar's tenant.
        tenant: TenantId,
        /// The calendar's name.
        name: Arc<str>,
        /// The version from which the state was computed.
        version: u32,
        /// The state.
        state: CalendarState,
    },
    /// As [`Request::Backfill`], for occurrences that have never run. Its executions take turns with their task's.
    CatchUp {
        /// The task.
        task: TaskId,
        /// The occurrences, in order. At `as_of`, none had run, waited in a backfill, or was still to be settled.
        instants: Vec<Timestamp>,
        /// The maximum number of its open executions.
        concurrency: u32,
        /// The sequence through which the proposer has read the tenant's log. The request is rejected as
        /// [`Rejection::Overtaken`] if the task was restored, or a backfill of it started, after that.
        as_of: u64,
        /// The values of its runs.
        values: BackfillValues,
    },
    /// As [`Request::Backfill`], with values.
    Backfill {
        /// The task.
        task: TaskId,
        /// The instants, in order. A node submits the two ends of the range, which the leader replaces.
        instants: Vec<Timestamp>,
        /// The maximum number of its open executions.
        concurrency: u32,
        /// The values of its runs.
        values: BackfillValues,
    },
    /// As [`Request::Fire`], with tasks whose [schedules give values](crate::tasks::trigger_values).
    Fire {
        /// The occurrences.
        items: Vec<Due>,
        /// For each of them, the position of its schedule. The last ones are left out if they get no values.
        positions: Vec<u8>,
        /// The request that it stands for.
        kind: FireKind,
    },
    /// A backfill whose proposer has chosen the instants. There may be none, so that a repeated request gets its first response.
    MakeUp {
        /// The task.
        task: TaskId,
        /// The instants, in order.
        instants: Vec<Timestamp>,
        /// The maximum number of its open executions.
        concurrency: u32,
        /// The log index at which none of them had a closure. It is ignored for extra runs, and with `again`.
        as_of: u64,
        /// The values and the role of its runs.
        values: BackfillValues,
        /// The format version that added this variant.
        since: Since<26>,
    },
}

/// The values of a backfill's runs. Parameters are JSON objects.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackfillValues {
    /// The parameters of its request, which take precedence.
    pub given: Option<Sealed>,
    /// The parameters of each part of the trigger when it was requested.
    pub of_schedules: Vec<Option<Sealed>>,
    /// For each instant, the position of its schedule. Empty if no schedule has values.
    pub positions: Vec<u8>,
    /// The dates of each instant.
    #[serde(with = "Since::<26>")]
    pub dates: Vec<RunDates>,
    /// Whether its runs are regular.
    #[serde(with = "Since::<26>")]
    pub kind: RunKind,
    /// Whether its requester has asked to repeat work.
    #[serde(with = "Since::<26>")]
    pub is_again: bool,
}

impl From<StartRequest> for Request {
    fn from(request: StartRequest) -> Self {
        Self::Start(Box::new(request), Since)
    }
}

impl Request {
    /// The request, if it is about starts.
    #[must_use]
    pub fn start_request(&self) -> Option<&StartRequest> {
        match self {
            Self::Start(request, _) => Some(request),
            _ => None,
        }
    }
}

/// An event about starts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum StartEvent {
    /// The pause of a task also holds its executions.
    Held(TaskId),
    /// An enforced calendar opened or closed, or its state was extended.
    Calendar {
        /// The calendar's name.
        name: Arc<str>,
        /// Its new state.
        state: CalendarState,
    },
    /// An execution, and those that it calls, may run despite enforced calendars, for this reason.
    Overridden {
        /// The task.
        task: TaskId,
        /// The execution.
        execution: ExecutionId,
        /// Why the calendars are overridden.
        reason: Arc<str>,
    },
    /// The record's actor started a job that was already waiting with the same key, and is one of its requesters.
    Joined {
        /// The task.
        task: TaskId,
        /// The waiting job.
        execution: ExecutionId,
    },
    /// The delay of a job has passed. It is held until a `TaskReleased`.
    DelayEnded {
        /// The task.
        task: TaskId,
        /// The job.
        execution: ExecutionId,
    },
    /// A queued execution lets another of its task go first. It is held until a `TaskReleased`.
    Yielded {
        /// The task.
        task: TaskId,
        /// The execution that yields.
        execution: ExecutionId,
    },
    /// The backfill that has just started is a catch-up.
    CatchUp {
        /// The task.
        task: TaskId,
        /// The backfill.
        backfill: CommandId,
    },
    /// A change of holds was applied to this execution, or else to the next part of a large backlog.
    HoldsApplied(Option<ExecutionId>),
    /// The backfill that has just started gives its runs their dates, and any values.
    BackfillValues {
        /// The task.
        task: TaskId,
        /// The backfill.
        backfill: CommandId,
        /// What it gives its runs.
        values: BackfillValues,
    },
    /// A run that is about to start got its parameters from the previous result.
    PreviousRead {
        /// The task.
        task: TaskId,
        /// The run.
        execution: ExecutionId,
        /// The inputs that were read.
        inputs: Arc<ExecutionInputs>,
    },
}

impl StartEvent {
    pub(crate) fn name(&self) -> &'static str {
        match self {
            Self::HoldsApplied(_) => "HoldsApplied",
            Self::Held(_) => "TaskHeld",
            Self::Calendar { state, .. } if state.is_open => "CalendarOpened",
            Self::Calendar { .. } => "CalendarClosed",
            Self::Overridden { .. } => "CalendarOverridden",
            Self::Joined { .. } => "TaskStartJoined",
            Self::DelayEnded { .. } => "TaskDelayEnded",
            Self::Yielded { .. } => "TaskYielded",
            Self::BackfillValues { .. } => "BackfillValuesGiven",
            Self::PreviousRead { .. } => "TaskPreviousResultRead",
            Self::CatchUp { .. } => "CatchUpStarted",
        }
    }

    /// The event's task and execution.
    pub(crate) fn subject(&self) -> Option<(TaskId, Option<ExecutionId>)> {
        match *self {
            Self::Calendar { .. } | Self::HoldsApplied(_) => None,
            Self::Held(task) | Self::CatchUp { task, .. } | Self::BackfillValues { task, .. } => {
                Some((task, None))
            }
            Self::Overridden { task, execution, .. }
            | Self::Joined { task, execution }
            | Self::PreviousRead { task, execution, .. }
            | Self::DelayEnded { task, execution }
            | Self::Yielded { task, execution } => Some((task, Some(execution))),
        }
    }
}

impl From<StartEvent> for Event {
    fn from(event: StartEvent) -> Self {
        Self::Start(Box::new(event), Since)
    }
}

impl Event {
    /// The fact, if the event is about starts.
    #[must_use]
    pub fn start_event(&self) -> Option<&StartEvent> {
        match self {
            Self::Start(event, _) => Some(event),
            _ => None,
        }
    }
}

/// Why a start was rejected.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum StartRejection {
    /// This enforced calendar forbids it, at least until this time.
    #[error(
        "the calendar `{0}` forbids this task until at least {1}; an administrator can override it with a reason"
    )]
    Calendar(Arc<str>, Timestamp),
    /// This execution waits with the same key and other values.
    #[error("{execution} waits with the key `{key}` and other values; cancel it, or use another key")]
    KeyConflict {
        /// The key.
        key: Arc<str>,
        /// The execution that waits.
        execution: ExecutionId,
    },
    /// Two jobs of the request have this key and different values.
    #[error("two jobs of this request have the key `{0}` and different values")]
    RepeatedKey(Arc<str>),
}

impl From<StartRejection> for Rejection {
    fn from(rejection: StartRejection) -> Self {
        Self::Start(Box::new(rejection), Since)
    }
}

/// A task that an event has reached, but not started.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Unstarted {
    /// The task.
    pub task: TaskId,
    /// The execution that records it.
    pub execution: ExecutionId,
    /// Why it did not start.
    pub cause: UnstartedCause,
}

/// Why an event has not started a task.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum UnstartedCause {
    /// The start was skipped.
    Skipped(SkipReason),
    /// The task's filter could not be evaluated, with this error.
    Failed(Arc<str>),
}
