//! Gives a manual start its dates. One for a business date also gets its scheduled time, unless it would repeat work.

use escapement_base::json::Json;
use escapement_base::timestamp::{Span, Timestamp};
use escapement_domain::encoding::capability::Capability;
use escapement_domain::monitoring::ledger::Day;
use escapement_domain::starts::NewJob;
use escapement_domain::starts::counting::{Closure, RunDates, RunKind, RunRole, Values, overrides};
use escapement_domain::tasks::definition::Definition;
use escapement_domain::tasks::parameters::by_name;
use escapement_domain::tasks::plan::Timetable;
use escapement_domain::tasks::scheduling_rules::Timing;
use escapement_domain::tasks::sealed::Sealed;
use escapement_domain::tasks::state::{Phase, Task};
use escapement_formats::json::ValidationError;
use escapement_task_files::tasks::ManualStart;

use super::TaskService;
use crate::context::caller::{Caller, Consistency};
use crate::context::error::ServiceError;

/// The work of a task for one business date.
pub(crate) struct DateOfTask {
    pub(crate) dates: RunDates,
    /// The first and the last time that its occurrences can have.
    pub(crate) span: (Timestamp, Timestamp),
    /// The time of its occurrence, or else a time within it that is the same for every request.
    pub(crate) at: Timestamp,
    /// Whether the date has exactly one occurrence.
    has_occurrence: bool,
    /// The values that its schedule gives.
    pub(crate) values: Values,
    pub(crate) closure: Option<Closure>,
}

fn invalid(pointer: &str, detail: String) -> ValidationError {
    ValidationError { pointer: pointer.into(), detail }
}

pub(crate) fn sealed_values(values: Values) -> Option<Sealed> {
    (!values.is_empty()).then(|| Sealed::in_clear(Json::Object(values).to_string().into_bytes()))
}

impl TaskService<'_> {
    /// Gives the jobs of a start without `date` the task's current business date. The state knows it for a task without a zone.
    pub(super) fn date_jobs(self, task: &Task, jobs: &mut [NewJob]) -> Result<(), ServiceError> {
        let may_have_zone = task.rules.timing != Timing::Unscheduled || task.rules.chained().is_some();
        if may_have_zone && self.deps.replica.supports(Capability::RunRoles) {
            let definition = task.definition.open_definition()?;
            let today =
                self.deps.replica.read(|it| it.dating_clock(task.tenant, &definition)).date(self.now());
            jobs.iter_mut().for_each(|job| job.role.dates = Some(today.into()));
        }
        Ok(())
    }

    /// Looks a date up. The caller has waited for the history.
    pub(crate) fn date_of_task(
        self,
        caller: &Caller,
        task: &Task,
        definition: &Definition,
        date: Day,
    ) -> Result<DateOfTask, ServiceError> {
        let now = self.now();
        let (clock, calendars) = self
            .deps
            .replica
            .read(|state| (state.dating_clock(task.tenant, definition), state.calendars().named_by(task)));
        let today = clock.date(now);
        if date > today {
            let detail = format!("must not be after the task's current business date, which is {today}");
            return Err(ServiceError::Invalid { faults: vec![invalid("/date", detail)] });
        }
        let values_at = |at| {
            let positions = definition.schedules_at(task.id, task.created_at, &[at]);
            by_name(positions.first().and_then(|position| definition.values_of_trigger(*position)).as_ref())
        };

        let ledger = self.ledger_service();
        let span = (clock.first_instant(date), clock.first_instant(Day(date.0 + 1)).minus(Span(1)));
        let timetable =
            definition.trigger.has_schedule().then(|| Timetable::of(task, calendars)).transpose()?;
        if let Some((timetable, instant)) =
            timetable.as_ref().and_then(|it| Some((it, it.only_instant_on(date)?)))
            && let Some(only) = ledger.judge_instants(caller.tenant(), task, timetable, &[instant])?.pop()
        {
            let span = timetable.span_of(date);
            let values = values_at(instant);
            return Ok(DateOfTask {
                dates: only.dates,
                span,
                at: only.at,
                has_occurrence: true,
                values,
                closure: only.closure,
            });
        }

        let verdicts = ledger.verdicts(caller.tenant(), task.id, date..=date)?;
        let only = verdicts.only_entry_on(date).map(|entry| entry.at);
        let midday = Some(clock.midday(date)).filter(|midday| *midday <= now);
        let at = only.or(midday).unwrap_or(span.0.plus(Span(1)));
        let closure = ledger.closure_of_date(task, &verdicts, date, span.0..=span.1)?;
        Ok(DateOfTask {
            dates: date.into(),
            span,
            at,
            has_occurrence: only.is_some(),
            values: values_at(at),
            closure,
        })
    }

    /// Prepares the job of a start with `date`. Returns the error if it would repeat work.
    pub(super) async fn prepare_date(
        self,
        caller: &Caller,
        task: &Task,
        start: &mut ManualStart,
    ) -> Result<Option<ValidationError>, ServiceError> {
        let Some((date, job)) = start.date.zip(start.jobs.first_mut()) else { return Ok(None) };
        let definition = task.definition.open_definition()?;
        if definition.joins_by_date() {
            let detail = "a join by date runs when its tasks have succeeded for the date; `task rerun` repeats it, and \
                          `resolve --continue` lets it run without one of them";
            return Err(ServiceError::Invalid { faults: vec![invalid("/date", detail.into())] });
        }
        if start.replaces.is_some() {
            self.require(Capability::RunRoles, "starts with `replace`").await?;
        }
        let as_of = self.await_history(Consistency::Linearizable).await?;
        let work = self.date_of_task(caller, task, &definition, date)?;

        let mut values = work.values.clone();
        values.extend(by_name(job.parameters.as_ref()));
        let is_other_work = job.hosts.is_some() || overrides(&definition.parameters, &work.values, &values);
        if job.role.kind == RunKind::Regular && is_other_work {
            job.role.kind = RunKind::Extra;
        }
        job.parameters = sealed_values(values).or(job.parameters.take());
        job.role.dates = Some(work.dates);
        job.scheduled_at = Some(work.at);

        if job.role.is_again
            && job.role.kind == RunKind::Regular
            && let Some(detail) = self.ledger_service().other_values(task, work.closure.as_ref())?
        {
            return Ok(Some(invalid("/again", detail)));
        }
        let refusal = self.guard_date(task, &work, start.replaces == Some(true), job, as_of);
        if !self.deps.replica.supports(Capability::RunRoles) {
            // Such a format tells an extra run from the occurrence only by its time.
            job.scheduled_at = Some(work.at.plus(Span(u64::from(job.role.kind == RunKind::Extra))));
            job.role = RunRole::default();
            job.as_of = None;
        }
        Ok(refusal)
    }

    /// Returns why a job must not run for its date. Otherwise the job gets what the state needs to check that again.
    fn guard_date(
        self,
        task: &Task,
        work: &DateOfTask,
        is_replacing: bool,
        job: &mut NewJob,
        as_of: u64,
    ) -> Option<ValidationError> {
        let date = work.dates.business;
        if job.role.kind == RunKind::Extra {
            let detail = "a run with other values or fewer hosts is extra, and replaces nothing; an operator can add `--regular`";
            return is_replacing.then(|| invalid("/replace", detail.into()));
        }
        let detail = match &work.closure {
            Some(Closure::Coming) if is_replacing => return self.replace(task, work, job).err(),
            None => {
                job.as_of = (!job.role.is_again).then_some(as_of);
                return None;
            }
            Some(Closure::Coming) if work.has_occurrence && (work.at > self.now() || !job.role.is_again) => {
                format!(
                    "the occurrence of {date} is still to run, at {}; pass `--replace` to run now in its place, or `--extra` to run beside it",
                    work.at
                )
            }
            Some(_) if job.role.is_again => return None,
            Some(Closure::Coming) => format!(
                "{date} has occurrences that are still to run; pass `--extra` to run beside them, or use `task backfill` for the missing ones"
            ),
            Some(closure) => {
                format!(
                    "{closure}; to do the work again, use `task rerun` with `--date {date}`, or pass `--again`"
                )
            }
        };
        Some(invalid("/date", detail))
    }

    fn replace(self, task: &Task, work: &DateOfTask, job: &mut NewJob) -> Result<(), ValidationError> {
        let obstacle = if !work.has_occurrence {
            "the date has several occurrences; move one with `task move`"
        } else if task.rules.chained().is_some() {
            "its predecessors start this occurrence; replace theirs"
        } else if task.phase() != Phase::Active {
            "the task is paused; resume it first"
        } else if work.at <= self.now() {
            "the occurrence is due already, and is about to run"
        } else {
            let original = task.moved().find(|(to, _)| *to == work.at).map(|(_, original)| original);
            job.replaces = Some(original.unwrap_or(work.at));
            job.scheduled_at = None;
            return Ok(());
        };
        Err(invalid("/replace", obstacle.into()))
    }
}
