//! Manually skips or moves single upcoming occurrences.

use escapement_actors::intent::Intent;
use escapement_base::identifier::TaskId;
use escapement_base::timestamp::Timestamp;
use escapement_boxed::boxed;
use escapement_domain::messages::command::{OccurrenceOverride, Request};
use escapement_domain::tasks::state::Override;
use escapement_security::Permission;

use super::ScheduleService;
use crate::context::caller::Caller;
use crate::context::error::ServiceError;

impl<'a> ScheduleService<'a> {
    /// Skips or moves an upcoming occurrence of a task, or restores it.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn change_occurrence(
        self,
        caller: &Caller,
        id: TaskId,
        at: Timestamp,
        change: OccurrenceOverride,
    ) -> Result<(), ServiceError> {
        self.task_service()
            .operate(
                caller,
                id,
                Intent::OfTask { task: id, request: Request::ChangeOccurrence { task: id, at, change } },
            )
            .await
            .map(|_| ())
    }

    /// Lists a task's skipped or moved occurrences, by scheduled time.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn changed_occurrences(
        self,
        caller: &Caller,
        id: TaskId,
    ) -> Result<Vec<(Timestamp, Override)>, ServiceError> {
        caller.may_on_some_tasks(Permission::Read)?;
        self.await_readable(caller.consistency).await?;
        self.require_readable(caller, id)?;
        let task = self.find_task(caller.tenant(), id).ok_or(ServiceError::NoSuchTask)?;
        Ok(task.activity.overrides.iter().map(|(at, change)| (*at, *change)).collect())
    }
}
