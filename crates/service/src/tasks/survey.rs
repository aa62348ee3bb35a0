//! Counts and sorts tasks by their current condition.
//!
//! No index orders tasks by name or condition, so a survey is bounded: it covers the oldest matching tasks, and
//! adds the others that are failing or have an open execution.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use escapement_base::identifier::{TaskId, TenantId};
use escapement_base::timestamp::Timestamp;
use escapement_boxed::boxed;
use escapement_domain::state::ClusterState;
use escapement_domain::tasks::state::{LastExecution, Task};
use escapement_security::Permission;

use super::TaskService;
use super::condition::TaskCondition;
use super::listing::{SCAN_BATCH, TaskFilter};
use super::view::TaskState;
use crate::context::caller::Caller;
use crate::context::error::ServiceError;
use crate::tasks::ledger::Health;

/// The most tasks that a survey takes from each source: the oldest, the failing, and those with open executions.
pub const SURVEYED_TASKS_MAX: usize = 10_000;
/// Open executions of all tenants that are searched for their tasks.
const OPEN_EXECUTIONS_MAX: usize = 50_000;
/// Chunks of task slots that are searched for failing tasks: about two million tasks.
const CHUNKS_MAX: usize = 16_384;
/// Chunks or tasks inspected between two yields.
const ITEMS_PER_TURN: usize = 1_024;

/// The order of a survey. Ties are ordered by name.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum TaskOrder {
    /// Failing, running, waiting, paused, idle, finished.
    #[default]
    Attention,
    /// By name, ignoring case.
    Name,
    /// The earliest next occurrence first, before calendars apply.
    Next,
    /// The most recently ended execution first.
    LastRun,
    /// The oldest task first.
    Created,
}

/// One task of a survey.
#[derive(Clone, Debug)]
pub struct SurveyedTask {
    /// Its id.
    pub id: TaskId,
    /// Whether it fires.
    pub state: TaskState,
    /// Whether it is failing, running or waiting.
    pub condition: TaskCondition,
    lowercase_name: String,
    next: Timestamp,
    last_run: Option<LastExecution>,
}

/// The tasks that match a filter.
#[derive(Clone, Debug, Default)]
pub struct TaskSurvey {
    /// The tasks, in the requested order.
    pub tasks: Vec<SurveyedTask>,
    /// How many of them have each `name=value` label.
    pub labels: BTreeMap<Arc<str>, usize>,
    /// The number of all matching tasks, if it is known.
    pub total: Option<usize>,
    /// Whether matching tasks may be missing.
    pub is_partial: bool,
    /// Whether failing tasks may be missing, because there are too many or the ledger is catching up.
    pub omits_failing: bool,
    /// Whether running or waiting tasks may be missing.
    pub omits_open: bool,
}

impl SurveyedTask {
    fn attention_rank(&self) -> u8 {
        match self.state {
            _ if self.condition.is_failing => 0,
            _ if self.condition.is_running => 1,
            _ if self.condition.is_waiting => 2,
            TaskState::Paused => 3,
            TaskState::Active => 4,
            TaskState::Finished => 5,
        }
    }
}

impl TaskSurvey {
    fn add(&mut self, task: &Task, caller: &Caller, cluster_state: &ClusterState) {
        for label in task.rules.claims.iter().flat_map(|claims| &claims.labels) {
            *self.labels.entry(label.clone()).or_default() += 1;
        }
        let state = task.phase();
        let next = task.earliest_fire();
        self.tasks.push(SurveyedTask {
            id: task.id,
            state,
            condition: TaskCondition::of(task, cluster_state),
            lowercase_name: caller.name_of(task).map(str::to_lowercase).unwrap_or_default(),
            next: next.filter(|_| state == TaskState::Active).unwrap_or(Timestamp::MAX),
            last_run: task.activity.last_execution,
        });
    }

    fn sort(&mut self, order: TaskOrder) {
        self.tasks.sort_by(|left, right| left.lowercase_name.cmp(&right.lowercase_name));
        match order {
            TaskOrder::Attention => self.tasks.sort_by_key(SurveyedTask::attention_rank),
            TaskOrder::Name => {}
            TaskOrder::Next => self.tasks.sort_by_key(|task| task.next),
            TaskOrder::LastRun => {
                self.tasks.sort_by_key(|task| Reverse(task.last_run.map(|last| last.finished_at)));
            }
            TaskOrder::Created => self.tasks.sort_by_key(|task| task.id),
        }
    }
}

impl<'a> TaskService<'a> {
    /// Surveys the matching tasks, taking at most `limit` from each source (see [`SURVEYED_TASKS_MAX`]).
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn survey(
        self,
        caller: &Caller,
        filter: &TaskFilter,
        order: TaskOrder,
        limit: usize,
    ) -> Result<TaskSurvey, ServiceError> {
        caller.may_on_some_tasks(Permission::Read)?;
        self.await_readable(caller.consistency).await?;
        let mut survey = TaskSurvey { total: Some(0), ..TaskSurvey::default() };
        let Some(tenant) = self.tenant_number(caller.tenant()) else { return Ok(survey) };
        let fits = |task: &Task| filter.fits(task) && caller.reaches(task);
        let mut after = None;
        loop {
            after = self.deps.replica.read(|state| {
                state.scan_candidates(tenant, after, &filter.wanted(), SCAN_BATCH, |task| {
                    match fits(task) {
                        true if survey.tasks.len() == limit => survey.is_partial = true,
                        true => survey.add(task, caller, state),
                        false => {}
                    }
                    !survey.is_partial
                })
            });
            if after.is_none() {
                break;
            }
            tokio::task::yield_now().await;
        }
        survey.total = Some(survey.tasks.len());

        let health = match self.ledger_service().health(caller).await {
            Err(ServiceError::History(_)) => Health { is_partial: true, ..Health::default() },
            health => health?,
        };
        if survey.is_partial {
            let last = survey.tasks.last().map(|task| task.id);
            let mut others = BTreeSet::new();
            survey.omits_open = !self.find_open(tenant, limit, &mut others);
            survey.omits_failing = !self.find_failing(tenant, limit, &mut others).await;
            others.extend(health.tasks.iter().filter(|(_, it)| it.problem().is_some()).map(|(id, _)| *id));
            let others: Vec<TaskId> = others.into_iter().filter(|id| Some(*id) > last).collect();
            for batch in others.chunks(ITEMS_PER_TURN) {
                self.deps.replica.read(|state| {
                    let tasks = batch.iter().filter_map(|id| state.task(tenant, *id));
                    tasks.filter(|task| fits(task)).for_each(|task| survey.add(task, caller, state));
                });
                tokio::task::yield_now().await;
            }
            let is_unfiltered = *filter == TaskFilter::default() && !caller.is_limited();
            survey.total =
                is_unfiltered.then(|| self.deps.replica.read(|state| state.used(tenant).tasks as usize));
        }
        let is_judged = self.apply_verdicts(caller.tenant(), &health, &mut survey.tasks).await;
        survey.omits_failing |= health.is_partial || !is_judged;
        survey.sort(order);
        Ok(survey)
    }

    /// The tasks that a survey would show as waiting, the most recently run first. It does not read the ledger.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn waiting_tasks(self, caller: &Caller) -> Result<Vec<TaskId>, ServiceError> {
        caller.may_on_some_tasks(Permission::Read)?;
        self.await_readable(caller.consistency).await?;
        let Some(tenant) = self.tenant_number(caller.tenant()) else { return Ok(Vec::new()) };

        let mut candidates = BTreeSet::new();
        if !self.find_open(tenant, SURVEYED_TASKS_MAX, &mut candidates) {
            // The backlog of one task must not hide the others.
            let any = TaskFilter::default();
            let oldest = self.matching_tasks(caller, &any, None, None, SURVEYED_TASKS_MAX).await;
            candidates.extend(oldest.iter().map(|(task, _)| task.id));
        }

        let mut waiting = Vec::new();
        let candidates = Vec::from_iter(candidates);
        for batch in candidates.chunks(ITEMS_PER_TURN) {
            self.deps.replica.read(|state| {
                for task in batch.iter().filter_map(|id| state.task(tenant, *id)) {
                    if caller.reaches(task) && TaskCondition::of(task, state).is_waiting {
                        let last_run = task.activity.last_execution.map(|last| last.finished_at);
                        waiting.push((Reverse(last_run), task.id));
                    }
                }
            });
            tokio::task::yield_now().await;
        }
        waiting.sort_unstable();
        Ok(waiting.into_iter().map(|(_, id)| id).collect())
    }

    /// Judges the tasks whose verdict can change their condition. Returns whether the ledger could be read.
    async fn apply_verdicts(self, tenant: &str, health: &Health, tasks: &mut [SurveyedTask]) -> bool {
        for batch in tasks.chunks_mut(ITEMS_PER_TURN) {
            let unread =
                batch.iter().filter(|it| it.condition.is_failing && !health.tasks.contains_key(&it.id));
            let ids: Vec<TaskId> = unread.map(|task| task.id).collect();
            let Ok(standings) = self.ledger_service().standings(tenant, &ids) else { return false };
            for task in batch {
                if let Some(standing) = health.tasks.get(&task.id).or_else(|| standings.get(&task.id)) {
                    task.condition.judge(standing, task.last_run);
                }
            }
            tokio::task::yield_now().await;
        }
        true
    }

    /// Adds the tasks of the oldest open executions. Returns whether those were all.
    fn find_open(self, tenant: TenantId, limit: usize, found: &mut BTreeSet<TaskId>) -> bool {
        self.deps.replica.read(|state| {
            let all = state.executions();
            let mut own = all.values().take(OPEN_EXECUTIONS_MAX).filter(|open| open.tenant == tenant);
            found.extend(own.by_ref().take(limit).map(|open| open.task));
            own.next().is_none() && all.len() <= OPEN_EXECUTIONS_MAX
        })
    }

    /// Adds failing tasks. Returns whether those were all. The history would be quicker to search, but there one
    /// task that fails often hides the others.
    async fn find_failing(self, tenant: TenantId, mut limit: usize, found: &mut BTreeSet<TaskId>) -> bool {
        let slots = self.deps.replica.read(|state| state.tasks().clone());
        for batch in slots.chunks().chunks(ITEMS_PER_TURN).take(CHUNKS_MAX / ITEMS_PER_TURN) {
            for chunk in batch {
                for task in chunk.troubled().filter(|task| task.is_failing() && task.tenant == tenant) {
                    if limit == 0 {
                        return false;
                    }
                    limit -= 1;
                    found.insert(task.id);
                }
            }
            tokio::task::yield_now().await;
        }
        slots.chunks().len() <= CHUNKS_MAX
    }
}
