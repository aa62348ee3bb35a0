//! Answers the state's questions about dates. It reads time zone data, so only proposers call it.

use std::collections::BTreeSet;

use escapement_base::day::Day;
use escapement_base::identifier::{TaskId, TenantId};
use escapement_base::timestamp::Timestamp;
use escapement_schedule::BusinessClock;

use super::Question;
use crate::dependencies::by_date::{Answer, DatePlan, PLANS_PER_COMMAND_MAX};
use crate::dependencies::rules::chains::position;
use crate::executions::state::{Execution, Occurrence};
use crate::monitoring::deadline::DeadlineRule;
use crate::starts::rules::business_dates::dated_time;
use crate::state::ClusterState;
use crate::tasks::plan::Timetable;
use crate::tasks::state::{Phase, Task};
use crate::workflows::Wait;

impl ClusterState {
    /// The answers that fit in one command.
    #[must_use]
    pub fn date_plans(&self) -> Vec<DatePlan> {
        let plan = |(&(tenant, (sequence, task)), question): (&super::QuestionKey, &Question)| {
            let answer = match question {
                Question::Success { dates: Some(dates), .. } => Some(Answer::Success(dates.business)),
                Question::Success { occurrence, at, .. } => {
                    self.date_of(tenant, task, *occurrence, *at).map(Answer::Success)
                }
                Question::Fire { task: fired, at } => self.plan_join(tenant, task, *fired, *at),
                Question::Run(run) => self.execution(*run).and_then(|run| self.plan_run(run)),
            };
            DatePlan { tenant, task, sequence, answer: answer.unwrap_or(Answer::Nothing) }
        };
        self.by_date.questions.iter().take(PLANS_PER_COMMAND_MAX).map(plan).collect()
    }

    /// The clock of a task's business dates.
    #[must_use]
    pub(crate) fn business_clock_of(&self, task: &Task) -> Option<BusinessClock> {
        Some(self.dating_clock(task.tenant, &task.definition.open_definition().ok()?))
    }

    /// The business date of a task in a run that began with this occurrence, at this scheduled time.
    #[must_use]
    pub fn date_of(&self, tenant: TenantId, task: TaskId, origin: Occurrence, at: Timestamp) -> Option<Day> {
        let by_clock = || {
            let clock = self.business_clock_of(self.task(tenant, task)?)?;
            Some(self.date_at(tenant, task, clock, dated_time(origin, at)))
        };
        origin.date().or_else(by_clock)
    }

    /// The first instant of a task's own schedule on a date, unless it is paused or a calendar forbids it.
    pub(super) fn instant_on(&self, task: &Task, date: Day) -> Option<Timestamp> {
        let timetable = Timetable::of(task, self.calendars().named_by(task)).ok()?;
        timetable.instants_on(date).next().filter(|_| !self.is_excused(task))
    }

    fn is_excused(&self, task: &Task) -> bool {
        task.phase() == Phase::Paused
            && task.paused == Some(crate::messages::event::PauseCause::Requested)
            && !self.is_held(task)
    }

    /// The ancestors of a task that run after no other.
    pub(crate) fn roots_of(&self, tenant: TenantId, task: TaskId) -> Vec<&Task> {
        let mut seen = BTreeSet::from([task]);
        let mut found = vec![task];
        let mut roots = Vec::new();
        while let Some(task) = found.pop() {
            match self.chains.graph().chained(tenant, task) {
                Some(after) => found.extend(after.tasks.iter().filter(|it| seen.insert(**it))),
                None => roots.extend(self.task(tenant, task)),
            }
        }
        roots
    }

    fn plan_join(&self, tenant: TenantId, join: TaskId, fired: TaskId, at: Timestamp) -> Option<Answer> {
        let first = self.task(tenant, fired)?;
        let date = Timetable::of(first, self.calendars().named_by(first)).ok()?.dates_of(at).business;
        let mut scheduled_at = at;
        for root in self.roots_of(tenant, join).into_iter().filter(|root| root.id != fired) {
            scheduled_at = scheduled_at.max(self.instant_on(root, date)?);
        }

        let join = self.task(tenant, join).filter(|join| !self.is_excused(join))?;
        let definition = join.definition.open_definition().ok()?;
        let zone = self.clock_of(tenant, &definition).name().into();
        let deadline = definition.deadline.map(|deadline| DeadlineRule { deadline, zone }.plan(scheduled_at));
        Some(Answer::Due { date, scheduled_at, deadline })
    }

    fn plan_run(&self, run: &Execution) -> Option<Answer> {
        let date = self.business_dates(run, &run.definition.open_definition().ok()?)?.date;
        let first = self.callers_from(run.caller()).last().unwrap_or(run);
        let clock = self.dating_clock(run.tenant, &first.definition.open_definition().ok()?);

        let steps = self.workflows.any_run(run.id)?.plan().steps.iter().enumerate();
        let times = steps.clone().filter_map(|(step, planned)| match planned.step.wait()? {
            Wait::TimeOfDay(second) => Some((position(step), clock.time_from(first.scheduled_at, *second))),
            _ => None,
        });
        let awaited = steps.filter_map(|(step, planned)| {
            Some((position(step), self.plan_wait(run, planned.step.wait()?, date)?))
        });
        Some(Answer::Run { date, times: times.collect(), awaited: awaited.collect() })
    }
}
