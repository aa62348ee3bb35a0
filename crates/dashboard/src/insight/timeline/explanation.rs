//! Explains why a task did or did not run at a time that the user clicked.

use escapement_base::identifier::TaskId;
use escapement_base::timestamp::{Span, Timestamp};

use crate::context::formatting::DisplayTime;
use crate::context::frame::{PageError, Visitor};

/// The explanation for a task at one time.
pub(crate) struct OccurrenceExplanation {
    pub(crate) task: TaskId,
    pub(crate) name: String,
    pub(crate) at: DisplayTime,
    pub(crate) explanation: String,
    /// The resulting execution.
    pub(crate) run: Option<String>,
}

impl OccurrenceExplanation {
    /// Explains the occurrence closest to the clicked time, or that time itself if none is within `near`.
    pub(crate) async fn of(
        visitor: &Visitor,
        task: TaskId,
        at: Timestamp,
        near: Span,
    ) -> Result<Option<Self>, PageError> {
        let service = &visitor.call.service;
        let caller = &visitor.caller;
        let at = service.task_service().instant_near(caller, task, at, near)?.unwrap_or(at);
        let explained = service.schedule_service().explain(caller, task, Some(at), 0).await?.instant;
        Ok(explained.map(|explained| Self {
            task,
            name: service.visible_name(caller, task).unwrap_or_else(|| "A deleted task".into()),
            at: visitor.zone.day(at),
            explanation: visitor.zone.localize(&explained.explanation),
            run: explained.execution.map(|run| run.id.to_string()),
        }))
    }
}
