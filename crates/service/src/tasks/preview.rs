//! Previews the schedule of a definition that has not been saved.

use escapement_base::identifier::TaskId;
use escapement_base::timestamp::{Span, Timestamp};
use escapement_boxed::boxed;
use escapement_domain::tasks::definition::Definition;
use escapement_domain::tasks::plan::{Timetable, TimetableError};
use escapement_schedule::{DisplayedInstant, LocalClock};
use escapement_security::Permission;

use super::TaskService;
use crate::context::caller::Caller;
use crate::context::error::ServiceError;

/// Maximum occurrences searched for the nearest one.
const SEARCHED_MAX: usize = 10_000;

/// When a definition would fire.
#[derive(Clone, Debug)]
pub struct Preview {
    /// Its trigger in English, and the calendars that narrow it.
    pub schedule: String,
    /// The first occurrences, without those that a calendar blocks.
    pub next: Vec<DisplayedInstant>,
}

impl<'a> TaskService<'a> {
    /// Returns the first `count` times at which a definition would fire. `task` is the task that it would
    /// replace, if any.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn preview(
        self,
        caller: &Caller,
        definition: &Definition,
        task: Option<TaskId>,
        count: usize,
    ) -> Result<Preview, ServiceError> {
        caller.may_on_some_tasks(Permission::Read)?;
        let now = self.now();
        let present = task.and_then(|task| self.find_task(caller.tenant(), task));
        // A series without an anchor counts from the creation of its task.
        let (id, created_at) = present.map_or((TaskId(0), now), |task| (task.id, task.created_at));
        let find = |name: &str| self.schedule_service().stored_calendar(caller, name);
        let timetable =
            Timetable::with_calendars(definition, id, created_at, &find).map_err(TimetableError::from)?;
        let max = definition.max_runs.map_or(count, |max| count.min(max as usize));
        let clock = LocalClock::of(&definition.trigger);
        let search = move || {
            let next = timetable.allowed(Timestamp(now.0 + 1), Timestamp::MAX).take(max);
            let mut next = DisplayedInstant::row(clock, now, next);
            timetable.note_moves(&mut next);
            next
        };
        let next = self.evaluate(caller, search).await;
        Ok(Preview { schedule: self.schedule_service().describe_schedule(caller, definition), next })
    }

    /// Returns the task's scheduled time closest to `at`, if one is within `near`.
    ///
    /// # Errors
    /// [`ServiceError`].
    pub fn instant_near(
        self,
        caller: &Caller,
        task: TaskId,
        at: Timestamp,
        near: Span,
    ) -> Result<Option<Timestamp>, ServiceError> {
        caller.may_on_some_tasks(Permission::Read)?;
        self.require_readable(caller, task)?;
        let Some((task, calendars)) = self.find_task_with_calendars(caller.tenant(), task) else {
            return Ok(None);
        };
        let timetable = Timetable::of(&task, calendars)?;
        let last = at.plus(near);
        let next = |instant: &Timestamp| timetable.next_after(*instant);
        let instants = std::iter::successors(next(&Timestamp(at.minus(near).0 - 1)), next);
        let instants = instants.take_while(|instant| *instant <= last).take(SEARCHED_MAX);
        Ok(instants.min_by_key(|instant| instant.0.abs_diff(at.0)))
    }
}
