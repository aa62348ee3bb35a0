//! Finds the [closures](Closure) of occurrences, for every way of running work again.
//!
//! The ledger has the verdicts. It lists neither the successes of a crowded day nor the times at which a task was not due, so
//! the executions supply those.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use escapement_base::collecting::{CollectTree as _, SharedSort as _};
use escapement_base::identifier::TaskId;
use escapement_base::timestamp::{Span, Timestamp};
use escapement_domain::executions::state::{Occurrence, Status};
use escapement_domain::messages::response::Rejection;
use escapement_domain::monitoring::ledger::{Counts, Day, Entry, Verdict};
use escapement_domain::starts::counting::{Closure, RunDates, RunKind};
use escapement_domain::tasks::plan::{Timetable, may_still_fire};
use escapement_domain::tasks::state::Task;

use super::LedgerService;
use crate::context::error::ServiceError;
use crate::context::read_models::ExecutionQuery;

/// How often a request looks for closures, while other requests claim its occurrences.
const SEARCHES_MAX: usize = 8;
const PAGE: usize = 1_000;

/// Repeats a request that another one has overtaken.
pub(crate) async fn until_unclaimed<T, F: Future<Output = Result<T, ServiceError>>>(
    request: impl Fn() -> F,
) -> Result<T, ServiceError> {
    for _ in 0..SEARCHES_MAX {
        match request().await {
            Err(ServiceError::Rejected(Rejection::Overtaken { .. })) => {}
            outcome => return outcome,
        }
    }
    Err(ServiceError::Busy)
}

/// An instant of a schedule, and what is known about its work.
#[derive(Clone, Debug)]
pub(crate) struct JudgedInstant {
    /// The time of its occurrence, which differs from the instant if it was moved or the schedule has changed.
    pub(crate) at: Timestamp,
    pub(crate) dates: RunDates,
    pub(crate) closure: Option<Closure>,
}

/// The listed occurrences of some dates, and the counts of the others.
#[derive(Default)]
pub(crate) struct Verdicts {
    pub(crate) entries: Vec<Entry>,
    pub(crate) counted: BTreeMap<Day, Counts>,
}

impl Verdicts {
    /// The occurrence of a date that has exactly one.
    pub(crate) fn only_entry_on(&self, date: Day) -> Option<&Entry> {
        let mut entries = self.entries.iter().filter(|entry| entry.day == date);
        entries.next().filter(|_| entries.next().is_none() && !self.counted.contains_key(&date))
    }

    fn has_unlisted_closures(&self, date: Day) -> bool {
        let closed = [Verdict::Done, Verdict::Late, Verdict::Resolved];
        self.counted.get(&date).is_some_and(|counts| closed.iter().any(|verdict| counts.of(*verdict) > 0))
    }
}

impl LedgerService<'_> {
    pub(crate) fn verdicts(
        self,
        tenant: &str,
        task: TaskId,
        days: RangeInclusive<Day>,
    ) -> Result<Verdicts, ServiceError> {
        let found = self.read(tenant, |ledger| ledger.days(task, days.clone(), &|_, _| true))?.flatten();
        Ok(found.map(|days| Verdicts { entries: days.entries, counted: days.counted }).unwrap_or_default())
    }

    /// The closures that a task's retained executions give the times of a range.
    fn closures_by_runs(
        self,
        task: &Task,
        times: RangeInclusive<Timestamp>,
    ) -> Result<BTreeMap<Timestamp, Closure>, ServiceError> {
        let mut query = ExecutionQuery {
            task: Some(task.id),
            from: Some(*times.start()),
            to: Some(times.end().plus(Span(1))),
            ..ExecutionQuery::newest(PAGE)
        };
        let mut closures = BTreeMap::new();
        loop {
            let page = self.deps.read_models.executions(task.tenant, &query)?;
            for row in page.items {
                let Some(at) = self.occurrence_time(task, &row)? else { continue };
                if row.status == Status::Succeeded {
                    closures.insert(at, Closure::Done(Some(row.id)));
                } else if !row.status.is_final() {
                    closures.entry(at).or_insert(Closure::UnderWay(Some(row.id)));
                }
            }
            query.before = page.next;
            if page.next.is_none() {
                return Ok(closures);
            }
        }
    }

    /// Whether retention has kept a fire of a task from before a time, and therefore its later executions.
    fn has_fire_before(self, task: &Task, at: Timestamp) -> Result<bool, ServiceError> {
        let query = ExecutionQuery { task: Some(task.id), to: Some(at), ..ExecutionQuery::newest(PAGE) };
        let rows = self.deps.read_models.executions(task.tenant, &query)?.items;
        Ok(rows.iter().any(|row| matches!(row.occurrence, Occurrence::Scheduled(_))))
    }

    fn work_under_way(self, task: &Task) -> BTreeMap<Timestamp, Closure> {
        let current = |state: &escapement_domain::state::ClusterState| {
            Some(state.work_under_way(state.task(task.tenant, task.id)?))
        };
        self.deps.replica.read(current).into_iter().flatten().collect_tree()
    }

    /// The closure of the occurrence at a scheduled time.
    pub(crate) fn closure(
        self,
        tenant: &str,
        task: &Task,
        at: Timestamp,
    ) -> Result<Option<Closure>, ServiceError> {
        let recorded = match self.read(tenant, |ledger| ledger.entry(task.id, at))?.flatten() {
            Some(entry) => Closure::of(task.id, &entry),
            None => self.closures_by_runs(task, at..=at.plus(Span(1)))?.remove(&at),
        };
        Ok(recorded.or_else(|| self.work_under_way(task).remove(&at)))
    }

    /// A closure of any work of a date, whose occurrences lie within `times`.
    pub(crate) fn closure_of_date(
        self,
        task: &Task,
        verdicts: &Verdicts,
        date: Day,
        times: RangeInclusive<Timestamp>,
    ) -> Result<Option<Closure>, ServiceError> {
        let listed = verdicts.entries.iter().filter_map(|entry| Closure::of(task.id, entry));
        let counted = verdicts.has_unlisted_closures(date).then_some(Closure::Done(None));
        let open = self.work_under_way(task).into_iter().filter(|(at, _)| times.contains(at));
        let known = listed.chain(counted).chain(open.map(|(_, closure)| closure)).next();
        match known {
            Some(closure) => Ok(Some(closure)),
            None => Ok(self.closures_by_runs(task, times)?.into_values().next()),
        }
    }

    /// Why a repetition with the task's own values would differ from the run that has done the work.
    pub(crate) fn other_values(
        self,
        task: &Task,
        closure: Option<&Closure>,
    ) -> Result<Option<String>, ServiceError> {
        let Some(Closure::Done(Some(id))) = closure else { return Ok(None) };
        let run = self.deps.read_models.execution(task.tenant, *id)?;
        let has_own =
            run.is_some_and(|run| run.role().kind == RunKind::Declared || run.options().is_corrected);
        Ok(has_own.then(|| {
            format!("execution {id} has done this work with values or hosts of its own; `task rerun` keeps them, or give the values with `--regular`")
        }))
    }

    /// Judges instants of a task's schedule, which are in order.
    pub(crate) fn judge_instants(
        self,
        tenant: &str,
        task: &Task,
        timetable: &Timetable,
        instants: &[Timestamp],
    ) -> Result<Vec<JudgedInstant>, ServiceError> {
        let Some((&first, &last)) = instants.first().zip(instants.last()) else { return Ok(Vec::new()) };
        // After a change of the zone or of the day's start, an instant may be listed under a neighbouring date.
        let days =
            Day(timetable.dates_of(first).business.0 - 1)..=Day(timetable.dates_of(last).business.0 + 1);
        let verdicts = self.verdicts(tenant, task.id, days)?;
        let listed: BTreeMap<_, _> = verdicts.entries.iter().map(|entry| (entry.at, entry)).collect_tree();
        let under_way = self.work_under_way(task);

        let mut by_runs = BTreeMap::new();
        let mut is_retained = true;
        if instants
            .iter()
            .any(|at| listed.get(at).is_none_or(|it| it.day != timetable.dates_of(*at).business))
        {
            by_runs = self.closures_by_runs(task, first..=last.plus(Span(1)))?;
            is_retained = self.has_fire_before(task, first)?;
        }

        let now = self.now();
        let mut judged = Vec::with_capacity(instants.len());
        for &instant in instants {
            let dates = timetable.dates_of(instant);
            let is_only = timetable.only_instant_on(dates.business).is_some();
            let own = listed.get(&instant).copied();
            let entry = match own {
                Some(own) if !is_only || own.day == dates.business => Some(own),
                _ => verdicts.only_entry_on(dates.business).filter(|_| is_only),
            };
            // The occurrence of another date may have this time.
            let at = entry.map_or(instant.plus(Span(own.is_some().into())), |entry| entry.at);

            // Retention removes the oldest executions first.
            is_retained |= by_runs.contains_key(&instant);
            let is_unknown =
                !is_retained && instant > task.created_at && verdicts.has_unlisted_closures(dates.business);
            let recorded = match entry {
                Some(entry) => Closure::of(task.id, entry),
                None => by_runs.remove(&at).or(is_unknown.then_some(Closure::Unknown)),
            };
            let is_coming = || {
                let is_latest = timetable.next_allowed_after(instant).is_none_or(|next| next > now);
                may_still_fire(task, instant, is_latest, now).then_some(Closure::Coming)
            };
            let closure = recorded.or_else(|| under_way.get(&at).cloned()).or_else(is_coming);
            judged.push(JudgedInstant { at, dates, closure });
        }
        judged.shared_sort_by_key(|instant| instant.at);
        Ok(judged)
    }
}
