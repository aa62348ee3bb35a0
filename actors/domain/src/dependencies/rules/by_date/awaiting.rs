//! What a `wait` needs from a date of a task, and the dates that only the ledger can judge.
//!
//! The state has one outcome for a date. If the task is not due exactly once, the leader therefore reads the verdicts of the
//! date, and proposes [`DateRequest::Pass`](crate::dependencies::by_date::DateRequest::Pass). Only [`ClusterState::is_passable`] reads no
//! time zone data.

use escapement_base::day::Day;
use escapement_base::identifier::{TaskId, TenantId};
use escapement_base::timestamp::{Span, Timestamp};

use super::Question;
use crate::dependencies::by_date::{AwaitedDate, DateNeed, KEPT_DAYS, PassableDate};
use crate::encoding::capability::Capability;
use crate::executions::state::Execution;
use crate::state::ClusterState;
use crate::tasks::plan::Timetable;
use crate::tasks::scheduling_rules::Timing;
use crate::tasks::state::Task;
use crate::workflows::Wait;

/// The need for a date of a task that is due when all of these schedules are.
fn need_on(schedules: &[Timetable], date: Day) -> DateNeed {
    let counts = Vec::from_iter(schedules.iter().map(|it| it.instants_on(date).take(2).count()));
    if counts.contains(&0) {
        DateNeed::NoneDue
    } else if counts.contains(&2) {
        DateNeed::AllDue
    } else {
        DateNeed::Success
    }
}

/// A task's last date before `date` on which these schedules were due.
fn previous_date(task: &Task, schedules: &[Timetable], date: Day) -> AwaitedDate {
    let mut earlier = (1..=KEPT_DAYS).map(|days| Day(date.0 - days)).map(|it| (it, need_on(schedules, it)));
    let found = earlier.find(|(_, need)| *need != DateNeed::NoneDue);
    let (date, need) = found.unwrap_or((Day(date.0 - 1), DateNeed::NoneDue));

    // It was not due before it existed, so its first date passes. A backfill of such dates still runs them in order.
    let has_existed = |schedule: &Timetable| {
        let (first, last) = schedule.span_of(date);
        schedule.allowed(first.max(task.created_at.plus(Span(1))), last).next().is_some()
    };
    let was_due = schedules.is_empty() || schedules.iter().any(has_existed);
    AwaitedDate { task: task.id, date, need: if was_due { need } else { DateNeed::NoneDue } }
}

impl ClusterState {
    /// What a wait of a run with this date needs; `None` if it waits for no task, or for one success on that date.
    pub(super) fn plan_wait(&self, run: &Execution, wait: &Wait, date: Day) -> Option<AwaitedDate> {
        let task = self.task(run.tenant, wait.awaited_task(run.task)?)?;
        let roots = self.roots_of(task.tenant, task.id).into_iter();
        let scheduled = roots.filter(|root| root.rules.timing != Timing::Unscheduled);
        let schedules =
            Vec::from_iter(scheduled.filter_map(|it| Timetable::of(it, self.calendars().named_by(it)).ok()));
        if wait.is_for_previous_date() {
            return Some(previous_date(task, &schedules, date));
        }

        let need = need_on(&schedules, date);
        (need != DateNeed::Success && self.supports(Capability::RunRoles)).then_some(AwaitedDate {
            task: task.id,
            date,
            need,
        })
    }

    /// Whether the state has all that the waits for a date need from it, including the result of the latest success.
    pub(super) fn is_passable(&self, tenant: TenantId, awaited: AwaitedDate) -> bool {
        let AwaitedDate { task, date, need } = awaited;
        let day = self.by_date.day((tenant, task), date);
        let is_met = match need {
            DateNeed::Success => false,
            DateNeed::AllDue => day.is_some_and(|day| day.outcome.is_some()),
            DateNeed::NoneDue => day.is_none_or(|day| !day.is_withdrawn),
        };

        let mut questions =
            self.by_date.questions.range((tenant, (0, TaskId(0)))..=(tenant, (u64::MAX, TaskId(0))));
        is_met
            && !self.by_date.unrecalled.contains_key(&(tenant, task))
            && !questions
                .any(|((_, (_, other)), it)| *other == task && matches!(it, Question::Success { .. }))
    }

    /// The awaited dates for which the state knows of no unfinished work.
    #[must_use]
    pub fn passable_dates(&self) -> Vec<PassableDate> {
        let dates = self.workflows.awaited_dates();
        dates.filter_map(|(tenant, awaited)| self.passable_date(tenant, awaited)).collect()
    }

    fn passable_date(&self, tenant: TenantId, awaited: AwaitedDate) -> Option<PassableDate> {
        if !self.is_passable(tenant, awaited) {
            return None;
        }
        let task = self.task(tenant, awaited.task)?;
        let span = self.span_of_date(task, awaited.date)?;

        // The ledger has neither a repetition of a success, nor the dates from before the task existed.
        let is_working = |task: &Task| {
            let work = self.work_under_way(task);
            let span = if work.is_empty() { None } else { self.span_of_date(task, awaited.date) };
            span.is_some_and(|(first, last)| work.iter().any(|(at, _)| (first..=last).contains(at)))
        };
        if self.roots_of(tenant, task.id).into_iter().chain([task]).any(is_working) {
            return None;
        }

        let day = self.by_date.day((tenant, task.id), awaited.date);
        let continued = day.map(|day| day.continued.clone()).unwrap_or_default();
        Some(PassableDate { tenant, awaited, span, continued })
    }

    fn span_of_date(&self, task: &Task, date: Day) -> Option<(Timestamp, Timestamp)> {
        let clock = self.business_clock_of(task)?;
        Some((clock.first_instant(date), clock.before(Day(date.0 + 1))))
    }
}
