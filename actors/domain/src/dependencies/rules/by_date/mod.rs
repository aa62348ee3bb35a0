//! Dependencies by date: the successes of each date, and the joins, waits and reruns that consume them.
//!
//! Invariants: a run consumes only outcomes of its own date; a join runs once for a date, and once more for each rerun.
//!
//! | module | purpose |
//! | --- | --- |
//! | `evolve` | applies records |
//! | `decide` | the commands, and the work that follows a success |
//! | `reruns` | what has consumed a date, and running it again |
//! | `planning`, `awaiting`, `forecast` | the leader's answers and warnings. They read time zone data, so no command may call them |

mod awaiting;
mod decide;
mod evolve;
mod forecast;
mod planning;
mod reruns;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use escapement_base::codec::Since;
use escapement_base::day::Day;
use escapement_base::footprint;
use escapement_base::identifier::{CommandId, ExecutionId, TaskId, TenantId};
use escapement_base::timestamp::{Span, Timestamp};
use serde::{Deserialize, Serialize};

use super::chains::StepOutcome;
use crate::executions::state::Occurrence;
use crate::starts::counting::{RunDates, RunRole};
use crate::state::ClusterState;
use crate::state::footprint::{Counted, account};
use crate::tasks::sealed::Sealed;
use crate::tasks::state::Task;
use crate::tenants::rules::shards::Transfer;

type TaskKey = (TenantId, TaskId);
/// The sequence of the record that raised a question, and the task that it is about.
type QuestionKey = (TenantId, (u64, TaskId));

/// The state of all tenants.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ByDate {
    tasks: Counted<TaskKey, Arc<DatedTask>>,
    /// Moving averages of the durations of tasks that others follow or that have a deadline, by step. A task without
    /// steps has the empty name.
    usual: Counted<TaskKey, BTreeMap<Arc<str>, Span>>,
    questions: Counted<QuestionKey, Question>,
    /// The tasks whose earlier successes are still to be read from the history.
    unrecalled: Counted<TaskKey, ()>,
    /// The dates for which a task has waits to end, or a rerun to start.
    due: Counted<(TenantId, (TaskId, Day)), ()>,
    /// The published events that are still to be matched against waits, by the sequence of their record.
    offers: Counted<(TenantId, u64), Offer>,
}

account! {
    ByDate {
        counted: tasks, usual, questions, unrecalled, due, offers;
    }
}

/// A task that depends on the dates of others, or on whose dates others depend.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct DatedTask {
    is_join: bool,
    /// The tasks that it joins or waits for.
    awaited: BTreeSet<TaskId>,
    /// The tasks that join it or wait for it.
    dependents: BTreeSet<TaskId>,
    /// It keeps its own count, because a change of one date must not measure hundreds of others.
    days: Box<Counted<Day, TaskDay>>,
    /// If it is a step of a chain: the times of the occurrences that were resolved, or done outside their chain.
    #[serde(with = "Since::<26>")]
    closed: BTreeSet<Timestamp>,
}

/// One date of a task.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct TaskDay {
    /// The task's latest success, or the occurrence that an operator has continued without.
    outcome: Option<StepOutcome>,
    /// Whether a rerun has withdrawn its outcome, so that the history must not restore it.
    is_withdrawn: bool,
    /// The tasks whose waits have used an outcome of it. A called task is represented by its outermost caller.
    consumers: BTreeSet<TaskId>,
    /// Present once a predecessor has succeeded or fired since the task became a join.
    join: Option<Box<JoinDay>>,
    rerun: Option<Box<PendingRerun>>,
    /// The date from which business days moved the occurrence that has given its outcome.
    #[serde(with = "Since::<26>")]
    moved_from: Option<Day>,
    /// The times of the occurrences that an operator has continued without.
    #[serde(with = "Since::<26>")]
    continued: BTreeSet<Timestamp>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct JoinDay {
    has_run: bool,
    /// Whether a rerun has asked for its latest round, which then runs even while the task is paused.
    is_rerun: bool,
    /// The runs and skips so far.
    rounds: u16,
    /// The scheduled time of all of them.
    scheduled_at: Option<Timestamp>,
    /// The scheduled time that it was expected to get, if the date was due. A backfilled date has none.
    expected_at: Option<Timestamp>,
    /// Who caused the outcomes of its predecessors.
    requesters: BTreeSet<Arc<str>>,
}

/// A task of a rerun that has not started.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct PendingRerun {
    needs: BTreeSet<TaskId>,
    pub(crate) command: CommandId,
    pub(crate) by: Arc<str>,
    pub(crate) scheduled_at: Timestamp,
    pub(crate) parameters: Option<Sealed>,
    #[serde(with = "Since::<26>")]
    pub(crate) hosts: Option<Arc<BTreeSet<Arc<str>>>>,
    #[serde(with = "Since::<26>")]
    pub(crate) role: RunRole,
}

/// What the state cannot date by itself.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Question {
    /// The task has succeeded in a run that began with this occurrence, at this scheduled time and with these dates.
    Success {
        /// The occurrence with which the run began.
        occurrence: Occurrence,
        /// The scheduled time.
        at: Timestamp,
        /// The outcome of the task.
        outcome: StepOutcome,
        /// The run's requesters.
        requesters: BTreeSet<Arc<str>>,
        /// The run's dates.
        #[serde(with = "Since::<26>")]
        dates: Option<RunDates>,
    },
    /// The task is a join, and this one of its ancestors was due at this time.
    Fire {
        /// The ancestor.
        task: TaskId,
        /// When it was due.
        at: Timestamp,
    },
    /// This run of the task has waits that need its date.
    Run(ExecutionId),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Offer {
    name: Arc<str>,
    payload: Sealed,
    at: Timestamp,
    /// The last wait that it was matched against.
    after: Option<(ExecutionId, u16)>,
}

footprint! {
    DatedTask, 80 {
        heap: awaited, dependents, closed;
        flat: is_join;
        estimated: days = footprint::Footprint::heap(&**days);
    }
    TaskDay, 96 {
        heap: outcome, consumers, join, rerun, continued;
        flat: is_withdrawn, moved_from;
    }
    JoinDay, 64 {
        heap: requesters;
        flat: has_run, is_rerun, rounds, scheduled_at, expected_at;
    }
    PendingRerun, 80 {
        heap: needs, by, parameters, hosts;
        flat: command, scheduled_at, role;
    }
    Offer, 96 {
        heap: name, payload;
        flat: at, after;
    }
}

footprint! {
    match Question, 128 {
        Self::Success { occurrence: _, at: _, outcome, requesters, dates: _ } => [outcome, requesters],
        Self::Fire { .. } | Self::Run(_) => [],
    }
}

impl ByDate {
    fn day(&self, key: TaskKey, date: Day) -> Option<&TaskDay> {
        self.tasks.get(&key)?.days.get(&date)
    }

    fn task_mut(&mut self, key: TaskKey) -> &mut DatedTask {
        Arc::make_mut(self.tasks.entry(key).or_default())
    }

    fn day_mut(&mut self, key: TaskKey, date: Day) -> &mut TaskDay {
        self.task_mut(key).days.entry(date).or_default()
    }

    fn join(&self, key: TaskKey, date: Day) -> Option<&JoinDay> {
        self.day(key, date)?.join.as_deref()
    }

    fn is_join(&self, key: TaskKey) -> bool {
        self.tasks.get(&key).is_some_and(|task| task.is_join)
    }

    /// The tasks that join a task by date, or wait for it.
    pub(crate) fn dependents(&self, key: TaskKey) -> impl Iterator<Item = TaskId> {
        self.tasks.get(&key).into_iter().flat_map(|task| &task.dependents).copied()
    }

    /// The scheduled time of a join that is due for a date.
    pub(crate) fn scheduled_at(&self, key: TaskKey, date: Day) -> Option<Timestamp> {
        self.join(key, date)?.scheduled_at
    }

    /// Whether an occurrence is the run of a join that a rerun has asked for.
    pub(crate) fn is_rerun(&self, key: TaskKey, occurrence: Occurrence) -> bool {
        occurrence.date().and_then(|date| self.join(key, date)).is_some_and(|join| join.is_rerun)
    }

    /// Whether the occurrence of a step of a chain was resolved, or done outside its chain.
    pub(crate) fn is_closed(&self, key: TaskKey, at: Timestamp) -> bool {
        self.tasks.get(&key).is_some_and(|task| task.closed.contains(&at))
    }

    /// The date that a join is waiting for: its newest, or else the latest one that was due.
    fn open_date(&self, key: TaskKey) -> Option<Day> {
        let days = self.tasks.get(&key)?.days.iter().rev();
        let mut joins = days.filter_map(|(date, day)| Some((*date, day.join.as_deref()?))).enumerate();
        let is_open = |join: &JoinDay| !join.has_run && join.rounds == 0;
        let (_, (date, _)) =
            joins.find(|(age, (_, join))| is_open(join) && (*age == 0 || join.expected_at.is_some()))?;
        Some(date)
    }

    /// The expected times and the occurrences of the dates for which a join is due and has not run, among its `latest`.
    fn unstarted_dates(&self, key: TaskKey, latest: usize) -> impl Iterator<Item = (Timestamp, Occurrence)> {
        let days = self.tasks.get(&key).into_iter().flat_map(|task| task.days.iter().rev());
        days.take(latest).filter_map(|(date, day)| {
            let join = day.join.as_deref().filter(|join| !join.has_run && join.rounds == 0)?;
            Some((join.expected_at?, Occurrence::for_date(*date, 0)))
        })
    }

    /// The scheduled time that a join was expected to get, if the date was due.
    pub(crate) fn expected_at(&self, key: TaskKey, date: Day) -> Option<Timestamp> {
        self.join(key, date)?.expected_at
    }

    /// A tenant's first published event, unless a run that began before it still lacks its date.
    fn next_offer(&self, tenant: TenantId) -> Option<(u64, &Offer)> {
        let (&(_, sequence), offer) = self.offers.range((tenant, 0)..=(tenant, u64::MAX)).next()?;
        let mut earlier = self.questions.range((tenant, (0, TaskId(0)))..(tenant, (sequence, TaskId(0))));
        earlier.next().is_none().then_some((sequence, offer))
    }

    /// When the oldest of a tenant's events was published that is still to be matched against waits.
    pub(crate) fn oldest_offer(&self, tenant: TenantId) -> Option<Timestamp> {
        self.offers.range((tenant, 0)..=(tenant, u64::MAX)).next().map(|(_, offer)| offer.at)
    }

    fn tenants_with_offers(&self) -> Vec<TenantId> {
        let from = |tenant: u32| Some(self.offers.range((TenantId(tenant), 0)..).next()?.0.0);
        std::iter::successors(from(0), |tenant| from(tenant.0 + 1)).collect()
    }

    pub(crate) fn left_over(&self) -> bool {
        !self.due.is_empty()
            || !self.offers.is_empty()
                && self.tenants_with_offers().into_iter().any(|tenant| self.next_offer(tenant).is_some())
    }

    pub(crate) fn forget(&mut self, tenant: TenantId) {
        let Self { tasks, usual, questions, unrecalled, due, offers } = self;
        tasks.retain(|(owner, _), _| *owner != tenant);
        usual.retain(|(owner, _), _| *owner != tenant);
        questions.retain(|(owner, _), _| *owner != tenant);
        unrecalled.retain(|(owner, _), ()| *owner != tenant);
        due.retain(|(owner, _), ()| *owner != tenant);
        offers.retain(|(owner, _), _| *owner != tenant);
    }

    pub(crate) fn transfer(&mut self, source: &Self, transfer: Transfer) {
        let Self { tasks, usual, questions, unrecalled, due, offers } = source;
        self.tasks.extend(transfer.entries(tasks));
        self.usual.extend(transfer.entries(usual));
        self.questions.extend(transfer.entries(questions));
        self.unrecalled.extend(transfer.entries(unrecalled));
        self.due.extend(transfer.entries(due));
        self.offers.extend(transfer.entries(offers));
    }
}

impl ClusterState {
    /// The outcome that joins and waits get from a task for a date.
    #[must_use]
    pub fn outcome_for_date(&self, tenant: TenantId, task: TaskId, date: Day) -> Option<&StepOutcome> {
        self.by_date.day((tenant, task), date)?.outcome.as_ref()
    }

    /// The tasks that join a task by date, or wait for it.
    pub fn date_dependents(&self, tenant: TenantId, task: TaskId) -> impl Iterator<Item = &Task> {
        self.by_date.dependents((tenant, task)).filter_map(move |id| self.task(tenant, id))
    }

    /// The tasks that a task joins by date, or waits for.
    pub fn awaited_by_date(&self, task: &Task) -> impl Iterator<Item = TaskId> {
        self.by_date.tasks.get(&(task.tenant, task.id)).into_iter().flat_map(|task| &task.awaited).copied()
    }

    /// Whether a join by date has run for a date.
    #[must_use]
    pub fn has_joined(&self, tenant: TenantId, task: TaskId, date: Day) -> bool {
        self.by_date.join((tenant, task), date).is_some_and(|join| join.has_run)
    }

    /// The date that a join is waiting for, and the predecessors that it still lacks.
    #[must_use]
    pub fn incomplete_date(&self, tenant: TenantId, task: TaskId) -> Option<(Day, Vec<TaskId>)> {
        let date = self.by_date.open_date((tenant, task))?;
        Some((date, self.lacking_predecessors((tenant, task), date).collect()))
    }

    /// The role of a join's run for a date. It works for the month of its earliest predecessor.
    pub(crate) fn role_of_join(&self, key: TaskKey, date: Day) -> RunRole {
        let all = self.chains.graph().after(key.0, key.1).into_iter().flat_map(|after| &after.tasks);
        let sources = all.filter_map(|task| self.by_date.day((key.0, *task), date)?.moved_from);
        RunRole {
            dates: Some(RunDates { business: date, unmoved: sources.min().unwrap_or(date) }),
            is_again: self.by_date.join(key, date).is_some_and(|join| join.is_rerun),
            ..RunRole::default()
        }
    }

    fn lacking_predecessors(&self, (tenant, task): TaskKey, date: Day) -> impl Iterator<Item = TaskId> {
        let all = self.chains.graph().after(tenant, task).into_iter().flat_map(|after| &after.tasks);
        all.copied().filter(move |it| self.outcome_for_date(tenant, *it, date).is_none())
    }

    /// The tasks that need a [`DateRequest::Recall`](crate::dependencies::by_date::DateRequest::Recall).
    pub fn unrecalled_tasks(&self) -> impl Iterator<Item = (TenantId, TaskId)> {
        self.by_date.unrecalled.keys().copied()
    }

    /// Whether the leader has [questions](ClusterState::date_plans) to answer.
    #[must_use]
    pub fn has_date_questions(&self) -> bool {
        !self.by_date.questions.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use escapement_base::footprint::Footprint as _;

    use super::*;

    /// Costs decide commands, so they must be those of earlier formats.
    #[test]
    fn the_dates_of_a_task_cost_as_much_as_a_plain_map() {
        let mut task = DatedTask::default();
        let check = |task: &DatedTask| assert_eq!(task.heap(), task.days.clone().into_map().heap());
        check(&task);

        for date in (0..30).map(Day) {
            let join = task.days.entry(date).or_default().join.get_or_insert_default();
            join.requesters.insert("ann".into());
            check(&task);
        }
        for date in (0..30).rev().map(Day) {
            task.days.remove(&date);
            check(&task);
        }
    }
}
