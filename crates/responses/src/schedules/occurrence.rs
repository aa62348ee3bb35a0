//! Response types for changes to single occurrences, and for backfills.

use escapement_base::identifier::TaskId;
use escapement_base::timestamp::Timestamp;
use escapement_domain::messages::command::OccurrenceOverride;
use escapement_domain::tasks::state::Override;
use escapement_service::tasks::schedules::backfills::BackfillView;
use escapement_service::tasks::schedules::occurrence_input::{Deed, OccurrenceChange};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The change applied to one upcoming occurrence of a task.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[allow(missing_docs, reason = "field comments become part of the OpenAPI document")]
pub struct OccurrenceOutcome<Applied = OccurrenceChange> {
    /// The task.
    #[schema(format = "uuid")]
    pub task_id: String,
    #[serde(flatten)]
    #[schema(value_type = OccurrenceChange)]
    pub change: Applied,
}

/// An occurrence that is skipped or moved.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct ChangedOccurrence {
    /// The scheduled time.
    pub at: String,
    /// `skip` or `move`.
    #[serde(rename = "do")]
    pub action: String,
    /// The new time.
    #[schema(required = true)]
    pub to: Option<String>,
    /// Whether it was moved to an earlier time and has already run.
    pub done: bool,
}

/// A backfill.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct Backfill {
    /// The backfill's id.
    pub id: String,
    /// The task that is run.
    pub task_id: String,
    /// The first occurrence.
    pub from: String,
    /// The last occurrence.
    pub to: String,
    /// The number of occurrences.
    pub total: u32,
    /// Maximum concurrent executions.
    pub concurrency: u32,
    /// When the backfill was requested.
    pub started_at: String,
    /// The number of unfinished executions.
    pub open: u32,
    /// The number of occurrences not yet started.
    pub left: u32,
    /// Whether its runs are extra, because they override a value. They then make up for nothing.
    #[serde(default)]
    pub extra: bool,
    /// The occurrences of the range that it does not run. Only the response that starts it has them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub left_out: Vec<LeftOutOccurrence>,
}

/// An occurrence that a backfill does not run.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct LeftOutOccurrence {
    /// Its scheduled time.
    pub scheduled_at: String,
    /// Its business date.
    pub date: String,
    /// `done`, `resolved`, `under_way`, `coming` if its schedule will still run it, or `unknown` if its history is gone.
    pub reason: String,
}

impl OccurrenceOutcome {
    /// Converts a change to a task's occurrence at `at`.
    pub fn of(task: TaskId, at: Timestamp, change: OccurrenceOverride) -> Self {
        let (action, to) = match change {
            OccurrenceOverride::Skip => (Deed::Skip, None),
            OccurrenceOverride::Move { to } | OccurrenceOverride::Covered { by: to, .. } => {
                (Deed::Move, Some(to))
            }
            OccurrenceOverride::Restore => (Deed::Restore, None),
        };
        Self { task_id: task.to_string(), change: OccurrenceChange { at, r#do: action, to } }
    }
}

impl From<(Timestamp, Override)> for ChangedOccurrence {
    fn from((at, change): (Timestamp, Override)) -> Self {
        let (action, to, done) = match change {
            Override::Skip => ("skip", None, false),
            Override::Move { to, done } => ("move", Some(to.to_string()), done),
        };
        Self { at: at.to_string(), action: action.into(), to, done }
    }
}

impl From<BackfillView> for Backfill {
    fn from(view: BackfillView) -> Self {
        Self {
            id: view.id.to_string(),
            task_id: view.task.to_string(),
            from: view.from.to_string(),
            to: view.to.to_string(),
            total: view.total,
            concurrency: view.concurrency,
            started_at: view.started_at.to_string(),
            open: view.open,
            left: view.left,
            extra: view.is_extra,
            left_out: Vec::from_iter(view.left_out.iter().map(|it| LeftOutOccurrence {
                scheduled_at: it.at.to_string(),
                date: it.date.to_string(),
                reason: it.closure.name().into(),
            })),
        }
    }
}
