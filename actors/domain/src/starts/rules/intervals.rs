//! What the schedules of a run's first task say about the run. This reads time zone data, so no command may depend on it.

use escapement_base::day::Day;
use escapement_base::identifier::{TaskId, TenantId};
use escapement_base::timestamp::Timestamp;
use escapement_schedule::BusinessClock;

use super::business_dates::dated_time;
use crate::executions::state::Execution;
use crate::state::ClusterState;
use crate::tasks::plan::Timetable;
use crate::tasks::scheduling_rules::Timing;
use crate::tasks::state::Task;

impl ClusterState {
    /// The timetables of a task, or of the tasks that begin its chains.
    fn first_timetables(&self, tenant: TenantId, task: TaskId) -> impl Iterator<Item = Timetable> {
        let roots = self.roots_of(tenant, task).into_iter();
        let scheduled = roots.filter(|root| root.rules.timing != Timing::Unscheduled);
        scheduled.filter_map(|root| Timetable::of(root, self.calendars().named_by(root)).ok())
    }

    /// The business date of a task's run that has this scheduled time, and has recorded no date.
    pub(crate) fn date_at(&self, tenant: TenantId, task: TaskId, clock: BusinessClock, at: Timestamp) -> Day {
        if !clock.follows_gap(at) {
            return clock.date(at);
        }
        let due =
            self.first_timetables(tenant, task).filter(|it| it.next_after(Timestamp(at.0 - 1)) == Some(at));
        due.map(|timetable| timetable.date_of(at)).max().unwrap_or(clock.date(at))
    }

    /// The start of a run's interval: the instant of the schedule before the occurrence that began the run.
    pub(crate) fn previous_scheduled_at(&self, run: &Execution) -> Option<Timestamp> {
        let first = self.callers_from(run.caller()).last().unwrap_or(run);
        let origin = self.origin_of_run(first)?;
        let task = self.chains.first_task_of(first.occurrence).unwrap_or(first.task);
        let task = self.task(first.tenant, task)?;

        let Some(predecessor) = origin.role.predecessor else {
            let at = dated_time(origin.occurrence, origin.scheduled_at);
            return self.interval_start(task, at, origin.occurrence.date());
        };
        let date = origin.role.dates.map(|dates| dates.business);
        let awaited = task.rules.after.as_ref().and_then(|after| after.tasks.first());
        let root = awaited.and_then(|it| self.task(task.tenant, self.chains.graph().root(task.tenant, *it)));
        root.into_iter().chain([task]).find_map(|it| self.interval_start(it, predecessor.unmoved_at, date))
    }

    /// The instant before a run of a task that begins chains. A join by date needs the run's `date`.
    fn interval_start(&self, task: &Task, at: Timestamp, date: Option<Day>) -> Option<Timestamp> {
        if task.rules.chained().is_some() {
            // A join by date covers the intervals of all of its schedules. One by order has no occurrence.
            let date = date.filter(|_| task.definition.joins_by_date())?;
            let timetables = self.first_timetables(task.tenant, task.id);
            return timetables.filter_map(|it| it.last_allowed_before(it.span_of(date).0)).min();
        }
        if task.rules.timing == Timing::Unscheduled {
            return None;
        }
        let timetable = Timetable::of(task, self.calendars().named_by(task)).ok()?;
        timetable.last_allowed_before(at)
    }
}
