//! Response types for the holds of tasks and the states of enforced calendars.

use escapement_domain::starts::Hold;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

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

impl From<Hold> for TaskHold {
    fn from(hold: Hold) -> Self {
        match hold {
            Hold::Calendar { name, until } => Self {
                reason: "calendar".into(),
                calendar: Some(name.to_string()),
                until: Some(until.to_string()),
            },
            _ => Self { reason: "held".into(), calendar: None, until: None },
        }
    }
}

/// The present state of an enforced calendar.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct CalendarState {
    /// Whether it allows work.
    pub open: bool,
    /// It stays so at least until this time. A change is looked for about a year ahead.
    pub until: String,
}

impl From<escapement_schedule::CalendarState> for CalendarState {
    fn from(state: escapement_schedule::CalendarState) -> Self {
        Self { open: state.is_open, until: state.until.to_string() }
    }
}
