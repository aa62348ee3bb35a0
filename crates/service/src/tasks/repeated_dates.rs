//! Keeps a new schedule from repeating a date that is done, resolved or under way.
//!
//! Only the ledger has the verdicts, so this is a command of its own after the update. It marks the new time as
//! [covered](OccurrenceOverride::Covered), and the date keeps the one occurrence that it had.

use escapement_actors::intent::Intent;
use escapement_base::codec::Since;
use escapement_base::identifier::TaskId;
use escapement_base::timestamp::Timestamp;
use escapement_boxed::boxed;
use escapement_domain::encoding::capability::Capability;
use escapement_domain::messages::command::{OccurrenceOverride, Request};
use escapement_domain::monitoring::ledger::Day;
use escapement_domain::starts::counting::Closure;
use escapement_domain::tasks::definition::Definition;
use escapement_domain::tasks::plan::Timetable;
use escapement_domain::tasks::scheduling_rules::Timing;
use escapement_domain::tasks::state::Task;
use futures::future::join_all;

use super::TaskService;
use crate::context::caller::Caller;
use crate::context::error::ServiceError;

/// How many tasks are handled at once, so that their commands share log entries.
const CONCURRENT_TASKS_MAX: usize = 64;

/// A task whose trigger is about to change.
pub(super) struct Rescheduled {
    task: TaskId,
    before: Timetable,
}

impl<'a> TaskService<'a> {
    /// The present schedule of a task, if `new` replaces it.
    pub(super) fn rescheduled(self, caller: &Caller, id: TaskId, new: &Definition) -> Option<Rescheduled> {
        let (task, calendars) = self.find_task_with_calendars(caller.tenant(), id)?;
        if !self.can_be_covered(&task) || task.definition.open_definition().ok()?.trigger == new.trigger {
            return None;
        }
        Some(Rescheduled { task: id, before: Timetable::of(&task, calendars).ok()? })
    }

    /// A monitor's job runs elsewhere, and the host of an offline schedule may not learn of an override.
    fn can_be_covered(self, task: &Task) -> bool {
        task.rules.timing == Timing::Recurring
            && task.rules.offline.is_none()
            && self.deps.replica.supports(Capability::RunRoles)
            && self.deps.replica.read(|state| state.monitors().get(task.tenant, task.id).is_none())
    }

    /// Follows an update that has committed. An error is only logged, because the caller would take it for a failed update.
    #[boxed('a)]
    pub(super) async fn cover_repeated_dates(self, caller: &Caller, mut tasks: Vec<Rescheduled>) {
        while !tasks.is_empty() {
            let chunk = tasks.split_off(tasks.len().saturating_sub(CONCURRENT_TASKS_MAX));
            let covering = chunk.into_iter().map(|Rescheduled { task, before }| async move {
                if let Err(error) = self.cover_dates_of(caller, task, before).await {
                    tracing::warn!(%task, %error, "cannot keep a new schedule from repeating today's run");
                }
            });
            join_all(covering).await;
        }
    }

    async fn cover_dates_of(
        self,
        caller: &Caller,
        id: TaskId,
        before: Timetable,
    ) -> Result<(), ServiceError> {
        let found = self.find_task_with_calendars(caller.tenant(), id);
        let Some((task, calendars)) = found.filter(|(task, _)| self.can_be_covered(task)) else {
            return Ok(());
        };
        let after = Timetable::of(&task, calendars)?;

        let now = self.now();
        let mut due =
            self.evaluate(caller, move || Vec::from_iter(before.dates_due_again(&after, now))).await;
        due.retain(|(_, at)| {
            task.next.is_some_and(|next| next <= *at) && !task.activity.overrides.contains_key(at)
        });

        for (date, at) in due {
            self.await_applied_history().await?;
            if let Some(by) = self.closed_occurrence(caller, &task, date)? {
                let change = OccurrenceOverride::Covered { by, since: Since };
                let request = Request::ChangeOccurrence { task: id, at, change };
                self.execute_with_key(caller, None, Intent::Shared(request)).await?;
            }
        }
        Ok(())
    }

    /// The time of a date's latest occurrence that is done, resolved or under way.
    fn closed_occurrence(
        self,
        caller: &Caller,
        task: &Task,
        date: Day,
    ) -> Result<Option<Timestamp>, ServiceError> {
        let ledger = self.ledger_service();
        for entry in ledger.verdicts(caller.tenant(), task.id, date..=date)?.entries.iter().rev() {
            let closure = ledger.closure(caller.tenant(), task, entry.at)?;
            if matches!(closure, Some(Closure::Done(_) | Closure::Resolved(_) | Closure::UnderWay(_))) {
                return Ok(Some(entry.at));
            }
        }
        Ok(None)
    }
}
