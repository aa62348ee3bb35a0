//! The definitions of steps that wait or poll.

use std::collections::BTreeMap;

use escapement_base::codec::Since;
use escapement_base::footprint;
use escapement_base::identifier::TaskId;
use escapement_base::timestamp::Span;
use escapement_expression::Expression;
use serde::{Deserialize, Serialize};

use super::{Step, StepWork};
use crate::tasks::action::{Action, Operation};
use crate::tasks::definition::{Definition, Retry};

/// What a `wait` step waits for. A wait for an event or a task fails after its duration.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Wait {
    /// A duration from the start of the step.
    Duration(Span),
    /// This second of the local day, at or after the run's scheduled time.
    TimeOfDay(u32),
    /// The first matching event since the run was created.
    Event {
        /// The event that is awaited.
        event: AwaitedEvent,
        /// How long the step waits at most.
        within: Span,
    },
    /// The work of a task for the run's business date.
    Task {
        /// The task that is awaited.
        task: TaskId,
        /// How long the step waits at most.
        within: Span,
    },
    /// The work of a task for the last date before the run's on which it was due.
    Previous {
        /// The task that is awaited, or `None` for the run's own task.
        task: Option<TaskId>,
        /// How long the step waits at most.
        within: Span,
        /// The format version that added this variant.
        since: Since<26>,
    },
}

/// The events that end a wait.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AwaitedEvent {
    /// The name of the events.
    pub name: String,
    /// JSON Pointers into the payload, and the JSON text that each must equal.
    pub filter: BTreeMap<String, String>,
    /// What must hold for `event`, `parameters` and `run.business_date`.
    pub expression: Option<Expression>,
}

/// Repeats a step's action until it succeeds and a condition holds.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Poll {
    /// The time between the end of a try and the next one.
    pub every: Span,
    /// The step fails after this long.
    pub within: Span,
    /// What must hold for a try that has succeeded.
    pub until: Option<Expression>,
    /// The step fails as soon as this holds for a try.
    pub fail_if: Option<Expression>,
}

footprint! {
    AwaitedEvent, 96 {
        heap: name, filter, expression;
    }
    Poll, 112 {
        heap: until, fail_if;
        flat: every, within;
    }
}

footprint! {
    match Wait, 112 {
        Self::Duration(_) | Self::TimeOfDay(_) | Self::Task { .. } | Self::Previous { .. } => [],
        Self::Event { event, within: _ } => [event],
    }
}

impl Wait {
    /// The `work` of a step that waits. No worker gets it.
    pub const WORK: StepWork =
        StepWork::Action(Action::Builtin { operation: Operation::Noop, parameters: None });

    /// The time after which the step fails.
    #[must_use]
    pub fn within(&self) -> Option<Span> {
        match self {
            Self::Duration(_) | Self::TimeOfDay(_) => None,
            Self::Event { within, .. } | Self::Task { within, .. } | Self::Previous { within, .. } => {
                Some(*within)
            }
        }
    }

    /// The task that it names.
    #[must_use]
    pub fn task(&self) -> Option<TaskId> {
        match self {
            Self::Task { task, .. } => Some(*task),
            Self::Previous { task, .. } => *task,
            Self::Duration(_) | Self::TimeOfDay(_) | Self::Event { .. } => None,
        }
    }

    /// The task that it waits for in a run of the task `own`.
    #[must_use]
    pub fn awaited_task(&self, own: TaskId) -> Option<TaskId> {
        self.task().or(self.is_for_previous_date().then_some(own))
    }

    /// Whether it has `date: previous`.
    #[must_use]
    pub fn is_for_previous_date(&self) -> bool {
        matches!(self, Self::Previous { .. })
    }

    pub(crate) fn needs_date(&self) -> bool {
        match self {
            Self::Duration(_) => false,
            Self::TimeOfDay(_) | Self::Task { .. } | Self::Previous { .. } => true,
            Self::Event { event, .. } => {
                event.expression.iter().flat_map(Expression::paths).any(|path| path[0] == "run")
            }
        }
    }
}

impl Poll {
    /// Tries are attempts with a constant delay. Only `within` limits their number.
    pub(crate) fn retry(&self) -> Retry {
        Retry {
            max_attempts: u32::MAX,
            initial_delay: self.every,
            multiplier_per_mille: 1_000,
            max_delay: self.every,
            jitter_per_mille: 0,
        }
    }
}

impl Step {
    /// What it waits for, if it is a `wait`.
    #[must_use]
    pub fn wait(&self) -> Option<&Wait> {
        self.options.wait.as_deref()
    }

    /// The events that it waits for, if any.
    #[must_use]
    pub fn awaited_event(&self) -> Option<&AwaitedEvent> {
        if let Wait::Event { event, .. } = self.wait()? { Some(event) } else { None }
    }

    /// The step's `poll`.
    #[must_use]
    pub fn poll(&self) -> Option<&Poll> {
        self.options.poll.as_deref()
    }
}

impl Definition {
    /// The tasks that its `wait` steps name.
    pub fn awaited_tasks(&self) -> impl Iterator<Item = TaskId> {
        self.action.steps().iter().filter_map(|step| step.wait()?.task())
    }

    /// Whether a step waits for the previous date of its own task, without naming it.
    pub(crate) fn waits_for_itself(&self) -> bool {
        self.action.steps().iter().any(|step| matches!(step.wait(), Some(Wait::Previous { task: None, .. })))
    }
}
