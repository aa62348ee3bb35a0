//! Runs of chains: their overall status, cancellation and retry.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use escapement_actors::intent::Intent;
use escapement_base::collecting::{CollectTree as _, SharedSort as _};
use escapement_base::identifier::{ExecutionId, TaskId};
use escapement_base::timestamp::Timestamp;
use escapement_boxed::boxed;
use escapement_domain::dependencies::rules::chains::{StepOutcome, tasks_document};
use escapement_domain::executions::state::{Occurrence, Status};
use escapement_domain::messages::command::{RecalledRun, RecalledSkip, RecalledStep, Reopening, Request};
use escapement_domain::messages::response::Rejection;
use escapement_domain::starts::StartSource;
use escapement_domain::state::ClusterState;
use escapement_domain::tasks::scheduling_rules::After;
use escapement_schedule::trigger::AfterCondition;
use escapement_security::Permission;

use super::WorkflowService;
use crate::context::caller::{Caller, Consistency};
use crate::context::error::ServiceError;
use crate::context::read_models::{ExecutionQuery, ExecutionRow};
use crate::runs::executions::service::reopening;

/// Executions of a run read per page.
const PAGE: usize = 1_000;
/// How many of a predecessor's executions are searched for the one that triggered a successor.
const PREDECESSOR_SEARCH_MAX: usize = 100;

/// A snapshot of a run.
#[derive(Clone, Debug)]
pub struct RunView {
    /// Its id, which is that of the execution that started it.
    pub id: ExecutionId,
    /// The task that started it.
    pub task: TaskId,
    /// Its overall status.
    pub status: RunStatus,
    /// When its first execution was queued.
    pub started_at: Option<Timestamp>,
    /// When its last execution ended, if none is open.
    pub finished_at: Option<Timestamp>,
    /// Its tasks, in dependency order.
    pub steps: Vec<StepView>,
}

/// One task of a run.
#[derive(Clone, Debug)]
pub struct StepView {
    /// The task.
    pub task: TaskId,
    /// Its name, unless it was deleted.
    pub name: Option<String>,
    /// Its last execution in the run; none if it was not reached.
    pub row: Option<Arc<ExecutionRow>>,
    /// The tasks that it waits for.
    pub after: Vec<TaskId>,
}

/// The overall status of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RunStatus {
    /// A step is open or not decided yet.
    Running,
    /// It ended, and no step failed, was dropped or was cancelled.
    Succeeded,
    /// It ended, and a step failed permanently or was dropped.
    Failed,
    /// The run or one of its steps was cancelled.
    Cancelled,
    /// It never began: its first execution was skipped.
    Skipped,
}

impl RunStatus {
    /// The name that the API uses.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Running => "running",
            Self::Succeeded => "succeeded",
            Self::Failed => "failed",
            Self::Cancelled => "cancelled",
            Self::Skipped => "skipped",
        }
    }
}

/// A run's executions: the first one, and the latest of each task.
struct RunExecutions {
    first: Arc<ExecutionRow>,
    last: BTreeMap<TaskId, Arc<ExecutionRow>>,
}

impl<'a> WorkflowService<'a> {
    /// Returns a run.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn run_of_chain(self, caller: &Caller, id: ExecutionId) -> Result<RunView, ServiceError> {
        caller.may_on_some_tasks(Permission::Read)?;
        self.await_history(caller.consistency).await?;
        let first = self.first_of_run(caller, id)?;
        self.run_view(caller, first).await
    }

    /// Cancels a run's open executions and prevents further steps.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn cancel_run(self, caller: &Caller, id: ExecutionId) -> Result<RunView, ServiceError> {
        self.await_history(caller.consistency).await?;
        let first = self.first_of_run(caller, id)?;
        self.may_control_run(caller, &first).await?;
        let committed = self.execute(caller, Intent::Shared(Request::CancelRun { run: id })).await?;
        let first = self.task_service().recorded_execution(caller, committed.index, id).await?;
        self.run_view(caller, first).await
    }

    /// Resumes a run from its failed or cancelled steps.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn retry_run(self, caller: &Caller, id: ExecutionId) -> Result<RunView, ServiceError> {
        let as_of = self.await_history(Consistency::Linearizable).await?;
        let first = self.first_of_run(caller, id)?;
        self.may_control_run(caller, &first).await?;
        let rows = self.rows_of_run(caller, first).await?;
        // A retry repeated with its idempotency key gets its original response, whatever the run's status is
        // now.
        if caller.idempotency.is_none() {
            if self.is_open(&rows) {
                return Err(ServiceError::Rejected(Rejection::RunOpen));
            }
            if !matches!(self.status_of(&rows), RunStatus::Failed | RunStatus::Cancelled) {
                return Err(ServiceError::Rejected(Rejection::NothingToRetry));
            }
        }
        if rows.last.len() > 1 && self.correction.as_ref().is_some_and(|it| it.changes_values()) {
            let reason = "each task of a chain has its own values: correct them with `execution retry` on the one that failed";
            return Err(ServiceError::Unprepared { reason: reason.into() });
        }
        self.execution_service().refuse_other_date(caller, &rows.first).await?;
        self.refuse_unfiltered(caller, &rows.first)?;
        // The state leaves out a later step that was resolved.
        let mut repeated =
            rows.last.values().filter(|row| !matches!(row.status, Status::Succeeded | Status::Skipped));
        repeated.try_for_each(|row| self.execution_service().refuse_repetition(caller, row))?;
        let mut recalled = self.recalled(&rows, as_of)?;
        // A retried first step takes its inputs from its original trigger. The other steps take theirs from
        // the run.
        let is_first =
            |step: &&mut RecalledStep| step.ended.execution == id && step.ended.status != Status::Succeeded;
        if let Some(step) = recalled.steps.iter_mut().find(is_first) {
            step.ended.cause = self.cause_of(&rows.first)?;
        }
        for step in recalled
            .steps
            .iter_mut()
            .filter(|step| !matches!(step.ended.status, Status::Succeeded | Status::Skipped))
        {
            if let Some(row) = rows.last.get(&step.ended.task) {
                let Reopening { workflow, binding, .. } =
                    self.recalled_execution(caller, row, None, as_of).await?;
                step.ended.workflow = workflow;
                step.ended.binding = binding;
            }
        }
        let committed = self
            .execute(caller, Intent::Shared(self.with_override(Request::RetryRun(Box::new(recalled)))))
            .await?;
        let first = self.task_service().recorded_execution(caller, committed.index, id).await?;
        self.run_view(caller, first).await
    }

    /// Requires the right to cancel or retry a whole run, which affects every task in it that has not succeeded.
    pub(super) async fn may_control_run(
        self,
        caller: &Caller,
        first: &Arc<ExecutionRow>,
    ) -> Result<(), ServiceError> {
        self.execution_service().may_control(caller, first)?;
        // Cancelling a workflow that is a step of a chain leaves the chain alone.
        if first.follows() || caller.may(Permission::OperateTasks).is_ok() {
            return Ok(());
        }
        let mut members = self.deps.replica.read(|state| {
            let open = state.chains().run(first.id).into_iter().flat_map(|run| run.tasks());
            state
                .chains()
                .graph()
                .members(first.tenant, first.task)
                .into_iter()
                .chain(open)
                .collect::<BTreeSet<_>>()
        });
        let rows = self.rows_of_run(caller, first.clone()).await?;
        members.extend(rows.last.keys());
        for task in members.into_iter().filter(|task| *task != first.task) {
            let row = rows.last.get(&task);
            let is_allowed = match row {
                Some(row) => {
                    row.status == Status::Succeeded
                        || self.execution_service().may_control(caller, row).is_ok()
                }
                None => caller
                    .may_start(StartSource::Retry, self.find_task(caller.tenant(), task).as_ref())
                    .is_ok(),
            };
            if !is_allowed {
                let name = self.visible_name(caller, task);
                let named = name.map_or_else(|| "a task".into(), |name| format!("the task `{name}`"));
                let reason = format!(
                    "the run includes {named}, which you may not operate: ask an operator, or use `escapement \
                     execution cancel` or `execution retry` on the executions of your own tasks"
                );
                return Err(ServiceError::Forbidden { reason });
            }
        }
        Ok(())
    }

    /// Reconstructs the run that continues when an execution is retried; `None` if the execution is not part
    /// of a chain.
    pub(crate) async fn recalled_run_of(
        self,
        caller: &Caller,
        row: &ExecutionRow,
        as_of: u64,
    ) -> Result<Option<RecalledRun>, ServiceError> {
        let tenant = row.tenant;
        let awaited = |state: &ClusterState| state.chains().graph().is_awaited(tenant, row.task);
        if !row.follows() && !self.deps.replica.read(awaited) {
            return Ok(None);
        }
        let Some(first) = self.deps.read_models.execution(tenant, row.run())? else { return Ok(None) };
        self.recalled(&self.rows_of_run(caller, first).await?, as_of).map(Some)
    }

    /// The skip of a step of a chain; `None` for other executions.
    pub(crate) fn recalled_skip(self, row: &ExecutionRow, is_forced: bool) -> Option<RecalledSkip> {
        let reason = row.skip_reason().filter(|_| matches!(row.occurrence, Occurrence::After { .. }))?;
        Some(RecalledSkip { reason: reason.clone(), is_forced })
    }

    /// Reconstructs the predecessor results of an execution that joins several chains: each predecessor's
    /// last result before it.
    pub(crate) fn joined_ends(self, row: &ExecutionRow) -> Result<Option<String>, ServiceError> {
        if let Some(date) = row.occurrence.date() {
            return self.date_service().outcomes_for_retry(row, date);
        }
        let after = |state: &ClusterState| state.chains().graph().after(row.tenant, row.task).cloned();
        let Some(after) = self.deps.replica.read(after) else { return Ok(None) };
        let only_failures = after.condition == AfterCondition::AnyFailed;
        let mut ends = Vec::new();
        for task in &after.tasks {
            let query = ExecutionQuery {
                task: Some(*task),
                to: Some(Timestamp(row.scheduled_at.0 + 1)),
                ..ExecutionQuery::newest(PREDECESSOR_SEARCH_MAX)
            };
            let page = self.deps.read_models.executions(row.tenant, &query)?;
            let before = page.items.into_iter().filter_map(|row| Some((row.finished_at?, row)));
            let before = before.filter(|(at, ended)| {
                *at <= row.scheduled_at && (!only_failures || ended.status.is_failure())
            });
            ends.extend(before.max_by_key(|(at, _)| *at).map(|(at, ended)| (at, *task, ended)));
        }
        if only_failures {
            ends.shared_sort_by_key(|(at, _, _)| std::cmp::Reverse(*at));
            ends.truncate(1);
        }
        let end = |ended: &ExecutionRow| StepOutcome {
            execution: ended.id,
            status: ended.status,
            result: ended.result.clone(),
        };
        let ends: BTreeMap<TaskId, StepOutcome> =
            ends.into_iter().map(|(_, task, ended)| (task, end(&ended))).collect_tree();
        Ok(Some(tasks_document(ends.iter().map(|(task, end)| (*task, end)))))
    }

    /// The execution that started a run of the caller's tenant.
    fn first_of_run(self, caller: &Caller, id: ExecutionId) -> Result<Arc<ExecutionRow>, ServiceError> {
        let first =
            self.execution_service().find_readable_execution(caller, id).ok().filter(|row| !row.follows());
        first.ok_or(ServiceError::NoSuchRun)
    }

    async fn rows_of_run(
        self,
        caller: &Caller,
        first: Arc<ExecutionRow>,
    ) -> Result<RunExecutions, ServiceError> {
        self.offload(caller.tenant(), |service| service.workflow_service().read_rows_of_run(first)).await
    }

    fn read_rows_of_run(self, first: Arc<ExecutionRow>) -> Result<RunExecutions, ServiceError> {
        let mut last: BTreeMap<TaskId, Arc<ExecutionRow>> = BTreeMap::new();
        let mut query = ExecutionQuery { run: Some(first.id), ..ExecutionQuery::newest(PAGE) };
        loop {
            let page = self.deps.read_models.executions(first.tenant, &query)?;
            for row in page.items.into_iter().filter(|row| !row.id.is_step()) {
                // Keep the newest execution of the latest round.
                match last.get(&row.task) {
                    Some(known) if round(known) >= round(&row) => {}
                    _ => drop(last.insert(row.task, row)),
                }
            }
            match page.next {
                Some(next) => query.before = Some(next),
                None => return Ok(RunExecutions { first, last }),
            }
        }
    }

    fn is_open(self, rows: &RunExecutions) -> bool {
        let known = |state: &ClusterState| state.chains().run(rows.first.id).is_some();
        rows.last.values().any(|row| !row.status.is_final()) || self.deps.replica.read(known)
    }

    fn status_of(self, rows: &RunExecutions) -> RunStatus {
        let some = |is: fn(Status) -> bool| rows.last.values().any(|row| is(row.status));
        let is_dropped = |row: &Arc<ExecutionRow>| {
            self.recalled_skip(row, false).is_some_and(|skip| skip.reason.drops_work())
        };
        if self.is_open(rows) {
            RunStatus::Running
        } else if some(Status::is_failure) || rows.last.values().any(is_dropped) {
            RunStatus::Failed
        } else if rows.first.run_cancelled || some(|status| status == Status::Cancelled) {
            RunStatus::Cancelled
        } else if rows.first.status == Status::Skipped {
            RunStatus::Skipped
        } else {
            RunStatus::Succeeded
        }
    }

    async fn run_view(self, caller: &Caller, first: Arc<ExecutionRow>) -> Result<RunView, ServiceError> {
        let rows = self.rows_of_run(caller, first).await?;
        let tenant = rows.first.tenant;
        let first_task = rows.first.task;
        let mut links: BTreeMap<TaskId, Option<Arc<After>>> = self.deps.replica.read(|state| {
            let graph = state.chains().graph();
            let members = graph.members(tenant, first_task).into_iter().chain(rows.last.keys().copied());
            members.map(|task| (task, graph.after(tenant, task).cloned())).collect_tree()
        });
        // A manually started step has no predecessors in the run that it starts.
        links.insert(first_task, None);
        let status = self.status_of(&rows);
        let step = |task: TaskId| StepView {
            task,
            name: self.visible_name(caller, task),
            row: rows.last.get(&task).cloned(),
            after: links.get(&task).cloned().flatten().map_or_else(Vec::new, |after| after.tasks.clone()),
        };
        let is_visible = |task: &TaskId| self.require_readable(caller, *task).is_ok();
        let finished = rows.last.values().filter_map(|row| row.finished_at).max();
        Ok(RunView {
            id: rows.first.id,
            task: first_task,
            status,
            started_at: rows.first.fired_at,
            finished_at: finished.filter(|_| status != RunStatus::Running),
            steps: in_order(&links).into_iter().filter(is_visible).map(step).collect(),
        })
    }

    fn recalled(self, rows: &RunExecutions, as_of: u64) -> Result<RecalledRun, ServiceError> {
        let first = &rows.first;
        let wanted = self.needed_results(rows)?;
        let step = |row: &Arc<ExecutionRow>| {
            Ok(RecalledStep {
                ended: Reopening { skip: self.recalled_skip(row, false), ..reopening(row, as_of)? },
                result: row.result.clone().filter(|_| wanted.contains(&row.task)),
            })
        };
        Ok(RecalledRun {
            run: first.id,
            task: first.task,
            round: rows.last.values().map(|row| round(row)).max().unwrap_or(0),
            cancelled: first.run_cancelled,
            correlation_id: first.correlation().into(),
            steps: rows.last.values().map(step).collect::<Result<_, ServiceError>>()?,
            as_of,
        })
    }

    /// The tasks whose results are inputs to steps that have not succeeded.
    fn needed_results(self, rows: &RunExecutions) -> Result<BTreeSet<TaskId>, ServiceError> {
        let tenant = rows.first.tenant;
        let first_task = rows.first.task;
        let succeeded =
            |task: &TaskId| rows.last.get(task).is_some_and(|row| row.status == Status::Succeeded);
        let following = self.deps.replica.read(|state| {
            let members = state.chains().graph().members(tenant, first_task);
            let left = members.iter().filter(|task| !succeeded(task));
            left.filter_map(|task| state.task(tenant, *task).cloned()).collect::<Vec<_>>()
        });
        let mut wanted = BTreeSet::new();
        for task in following {
            if !task.definition.open_definition()?.inputs.is_empty() {
                wanted.extend(task.rules.after.iter().flat_map(|after| after.tasks.iter().copied()));
            }
        }
        Ok(wanted)
    }
}

/// In which round of its run an execution was decided.
fn round(row: &ExecutionRow) -> u32 {
    match row.occurrence {
        Occurrence::After { round, .. } => round,
        _ => 0,
    }
}

/// Sorts tasks topologically.
fn in_order(links: &BTreeMap<TaskId, Option<Arc<After>>>) -> Vec<TaskId> {
    let mut ordered: Vec<TaskId> = Vec::with_capacity(links.len());
    while ordered.len() < links.len() {
        let before = ordered.len();
        let ready = |after: &Option<Arc<After>>| {
            let awaited = after.iter().flat_map(|after| &after.tasks);
            awaited.filter(|task| links.contains_key(task)).all(|task| ordered.contains(task))
        };
        let left = links.iter().filter(|(task, _)| !ordered.contains(task));
        let next: Vec<TaskId> = left.filter(|(_, after)| ready(after)).map(|(task, _)| *task).collect();
        ordered.extend(next);
        if ordered.len() == before {
            // The graph has no cycles. If it had, the remaining tasks would still be listed.
            let left: Vec<TaskId> = links.keys().filter(|task| !ordered.contains(task)).copied().collect();
            ordered.extend(left);
        }
    }
    ordered
}
