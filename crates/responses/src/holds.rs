//! The fields that holds and enforced calendars add to tasks and calendars, whose released types cannot gain any.

use escapement_domain::start::{self, Hold};
use escapement_service::tasks::holds::PauseEffect;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// A task with its hold. The OpenAPI document lists these fields in `Task`.
#[derive(Debug, Serialize, Deserialize)]
pub struct TaskWithHold<Task> {
    /// The released fields.
    #[serde(flatten)]
    pub task: Task,
    /// Its hold.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub hold: Option<TaskHold>,
    /// Only in the response to a pause.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pause_effect: Option<PauseEffect>,
    /// The verdict of its newest open occurrence that failed or is missing.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub verdict: Option<String>,
    /// Why it cannot run although it is active.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cannot_run: Option<String>,
}

/// Why the executions of a task do not begin.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct TaskHold {
    /// `held` for a pause with a hold, or else `calendar` for an enforced calendar.
    pub reason: String,
    /// The calendar's name.
    pub calendar: Option<String>,
    /// The calendar forbids the task at least until this time.
    pub until: Option<String>,
}

impl TaskHold {
    /// What an approver should know.
    #[must_use]
    pub fn approval_note(&self) -> String {
        match self.calendar.as_ref().zip(self.until.as_ref()) {
            Some((name, until)) => {
                format!(
                    "the calendar `{name}` freezes the task until at least {until}; once approved, the run waits for its end"
                )
            }
            None => "the task is held; once approved, the run waits until it is resumed".into(),
        }
    }
}

impl<Task> TaskWithHold<Task> {
    /// Adds a hold to a task.
    pub fn new(hold: Option<Hold>, task: Task) -> Self {
        let hold = hold.map(|hold| match hold {
            Hold::Calendar(name, until) => TaskHold {
                reason: "calendar".into(),
                calendar: Some(name.to_string()),
                until: Some(until.to_string()),
            },
            _ => TaskHold { reason: "held".into(), calendar: None, until: None },
        });
        Self { task, hold, pause_effect: None, verdict: None, cannot_run: None }
    }

    /// Whether it is paused with a hold.
    pub fn is_held(&self) -> bool {
        self.hold.as_ref().is_some_and(|hold| hold.calendar.is_none())
    }
}

/// A calendar with its state. The OpenAPI document lists these fields in `Calendar`.
#[derive(Debug, Serialize, Deserialize)]
pub struct CalendarWithState<Calendar> {
    /// The released fields.
    #[serde(flatten)]
    pub calendar: Calendar,
    /// Only if it is enforced.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub state: Option<CalendarState>,
    /// Only in the response to a put.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

/// The present state of an enforced calendar.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct CalendarState {
    /// Whether it allows work.
    pub open: bool,
    /// It stays so at least until this time. A change is looked for about a year ahead.
    pub until: String,
}

impl<Calendar> CalendarWithState<Calendar> {
    /// Adds a state to a calendar.
    pub fn new(state: Option<start::CalendarState>, calendar: Calendar) -> Self {
        let state = state.map(|state| CalendarState { open: state.is_open, until: state.until.to_string() });
        Self { calendar, state, warnings: Vec::new() }
    }
}
