//! Validates occurrences that a client names: a single future one, or a past range.
//!
//! Anything rejected here would always be rejected under the task's current definition. Does not contain:
//! proposing.

use std::sync::Arc;

use escapement_base::timestamp::Timestamp;
use escapement_domain::messages::command::OccurrenceOverride;
use escapement_domain::state::ClusterState;
use escapement_domain::tasks::plan::Timetable;
use escapement_domain::tasks::state::Task;

use super::drafting::unschedulable;
use crate::intent::SubmitError;

/// A task's compiled schedule.
pub(super) struct TaskSchedule {
    timetable: Timetable,
    /// The calendars that it names.
    calendars: Vec<Arc<str>>,
    /// Occurrences that were already skipped or moved.
    changed: Vec<Timestamp>,
}

impl TaskSchedule {
    /// Looks a task up.
    ///
    /// # Errors
    /// [`SubmitError::Unschedulable`] when this node cannot read or plan its definition.
    pub(super) fn of(task: &Task, state: &ClusterState) -> Result<Self, SubmitError> {
        let timetable = Timetable::of(task, state.calendars().named_by(task))
            .map_err(|error| unschedulable("", error.to_string()))?;
        let calendars = task.rules.calendars.clone();
        Ok(Self { timetable, calendars, changed: task.activity.overrides.keys().copied().collect() })
    }

    /// Checks a change to an occurrence against the schedule and calendars. An occurrence that a calendar
    /// forbids can only be moved to an allowed time, because skipping it would hide why it does not run.
    ///
    /// # Errors
    /// [`SubmitError::Unschedulable`], naming nearby occurrences or the calendar.
    pub(super) fn can_change(
        &self,
        at: Timestamp,
        change: OccurrenceOverride,
        now: Timestamp,
    ) -> Result<(), SubmitError> {
        let is_changed = self.changed.contains(&at);
        if !is_changed && change != OccurrenceOverride::Restore {
            self.has_occurrence(at, now)?;
        }
        match change {
            OccurrenceOverride::Skip if !is_changed => self.forbidden_by(at).map_or(Ok(()), |calendar| {
                let detail = format!(
                    "the calendar `{calendar}` forbids {at} already; it can be moved to another time"
                );
                Err(unschedulable("/at", detail))
            }),
            OccurrenceOverride::Move { to } => self.forbidden_by(to).map_or(Ok(()), |calendar| {
                let detail =
                    format!("must be a time that the task's calendars allow; `{calendar}` forbids {to}");
                Err(unschedulable("/to", detail))
            }),
            OccurrenceOverride::Skip | OccurrenceOverride::Restore | OccurrenceOverride::Covered { .. } => {
                Ok(())
            }
        }
    }

    /// The first of the task's calendars that forbids an instant.
    fn forbidden_by(&self, instant: Timestamp) -> Option<&Arc<str>> {
        self.calendars.get(usize::from(self.timetable.forbidden_by(instant)?))
    }

    fn has_occurrence(&self, at: Timestamp, now: Timestamp) -> Result<(), SubmitError> {
        let first = self.timetable.next_after(Timestamp(at.0.saturating_sub(1)));
        if first == Some(at) {
            return Ok(());
        }
        let near = match (first, self.timetable.next_after(now)) {
            (Some(next), _) => format!("the next one after it is {next}"),
            (None, Some(next)) => format!("the next one is {next}"),
            (None, None) => "it has no future occurrence".into(),
        };
        Err(unschedulable("/at", format!("the task has no occurrence at {at}; {near}")))
    }

    /// Returns the occurrences of a past range, inclusive, except those that a calendar forbids.
    ///
    /// # Errors
    /// [`SubmitError::Unschedulable`] if the range is not in the past by the leader's clock, is empty, or has
    /// too many occurrences.
    pub(super) fn backfill(
        &self,
        from: Timestamp,
        to: Timestamp,
        now: Timestamp,
    ) -> Result<Vec<Timestamp>, SubmitError> {
        self.timetable.backfill(from, to, now).map_err(|(pointer, detail)| unschedulable(pointer, detail))
    }
}
