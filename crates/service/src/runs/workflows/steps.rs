//! The steps of a run of a workflow, from the read models.
//!
//! Invariant: a step has the status that the state machine gave it, in whichever round it was decided.

use std::collections::BTreeMap;
use std::sync::Arc;

use escapement_actors::intent::Intent;
use escapement_base::collecting::CollectTree as _;
use escapement_base::identifier::{ExecutionId, TenantId};
use escapement_base::json::{Alteration, Json};
use escapement_boxed::boxed;
use escapement_domain::executions::inputs::ExecutionInputs;
use escapement_domain::executions::state::{Occurrence, Status};
use escapement_domain::messages::command::Request;
use escapement_domain::messages::event::{Event, SkipReason};
use escapement_domain::tasks::sealed::Sealed;
use escapement_domain::workflows::{Plan, PlannedStep, WorkflowEvent, result_of_steps};
use escapement_history::projection::Reason;
use escapement_security::Permission;

use super::WorkflowService;
use super::runs::{RunStatus, RunView};
use crate::context::caller::{Caller, Consistency};
use crate::context::error::ServiceError;
use crate::context::read_models::{EventQuery, ExecutionQuery, ExecutionRow};

/// Executions of a run read per page.
const PAGE: usize = 5_000;

/// A run of a workflow, of a chain, or of a workflow that starts a chain.
#[derive(Clone, Debug)]
pub struct WholeRun {
    /// Its status and times, and the tasks of its chain. A workflow on its own has none.
    pub run: RunView,
    /// Its steps, if it is a workflow.
    pub workflow: Option<WorkflowView>,
}

/// A run of a workflow.
#[derive(Clone, Debug)]
pub struct WorkflowView {
    /// The workflow's own execution.
    pub row: Arc<ExecutionRow>,
    /// The task's current name, unless it was deleted.
    pub task_name: Option<String>,
    /// Its steps, in dependency order.
    pub steps: Vec<WorkflowStep>,
}

/// One step of a run of a workflow.
#[derive(Clone, Debug)]
pub struct WorkflowStep {
    /// Its position in the workflow.
    pub position: u16,
    /// Its name.
    pub name: Arc<str>,
    /// The steps that it needs.
    pub needs: Vec<Arc<str>>,
    /// Its status; `None` if it was not reached.
    pub status: Option<Status>,
    /// Its execution. A matrix has one only if it was skipped or could not be expanded.
    pub row: Option<Arc<ExecutionRow>>,
    /// The number of items of its matrix, once that is known.
    pub total: Option<u32>,
    /// The items that have started, by position in the matrix.
    pub items: BTreeMap<u32, Arc<ExecutionRow>>,
}

impl WorkflowStep {
    /// Its execution, or those of its items.
    pub fn rows(&self) -> impl Iterator<Item = &Arc<ExecutionRow>> {
        self.row.iter().chain(self.items.values())
    }

    /// Whether it was skipped only because its run was cancelled, timed out or got no workspace.
    #[must_use]
    pub fn was_stopped(&self) -> bool {
        self.row.as_ref().is_some_and(was_stopped)
    }

    /// Whether its items are hosts.
    #[must_use]
    pub fn is_on_each_host(&self) -> bool {
        self.items
            .values()
            .next()
            .is_some_and(|row| row.bound_host().is_some() || row.options().rollout_host.is_some())
    }

    /// The number of its started items with each status that occurs.
    #[must_use]
    pub fn counts(&self) -> Vec<(Status, usize)> {
        let count = |status| self.items.values().filter(|row| row.status == status).count();
        let counts = Status::ALL.into_iter().map(|status| (status, count(status)));
        counts.filter(|(_, count)| *count > 0).collect()
    }

    /// The number of its items that have not started.
    #[must_use]
    pub fn not_started(&self) -> usize {
        (self.total.unwrap_or(0) as usize).saturating_sub(self.items.len())
    }

    /// The status that its items give a matrix. `is_stopped` means that no further item starts.
    fn matrix_status(&self, is_stopped: bool) -> Status {
        let any = |is: fn(Status) -> bool| self.items.values().any(|row| is(row.status));
        let is_incomplete = self.not_started() > 0;
        if any(|status| !status.is_final()) || is_incomplete && !is_stopped {
            if any(|status| status != Status::Queued) { Status::Running } else { Status::Queued }
        } else if any(Status::is_failure) {
            Status::Failed
        } else if is_incomplete
            || any(|status| status == Status::Cancelled)
            || self.items.values().any(was_stopped)
        {
            Status::Cancelled
        } else if !any(|status| status != Status::Skipped)
            && self.items.values().any(|row| row.options().rollout_host.is_some())
        {
            Status::Skipped
        } else {
            Status::Succeeded
        }
    }
}

fn was_stopped(row: &Arc<ExecutionRow>) -> bool {
    matches!(row.skip_reason(), Some(SkipReason::RunStopped { .. } | SkipReason::NoWorkspace(_)))
}

impl WorkflowView {
    /// The step with this name.
    #[must_use]
    pub fn step(&self, name: &str) -> Option<&WorkflowStep> {
        self.steps.iter().find(|step| *step.name == *name)
    }

    fn as_run(&self) -> RunView {
        let status = match self.row.status {
            Status::Queued | Status::Running | Status::Retrying => RunStatus::Running,
            Status::Succeeded => RunStatus::Succeeded,
            Status::Failed | Status::TimedOut | Status::Lost => RunStatus::Failed,
            Status::Cancelled => RunStatus::Cancelled,
            Status::Skipped => RunStatus::Skipped,
        };
        let ExecutionRow { id, task, fired_at, finished_at, .. } = *self.row;
        RunView { id, task, status, started_at: fired_at, finished_at, steps: Vec::new() }
    }
}

impl<'a> WorkflowService<'a> {
    /// Returns a run of a workflow or chain.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn whole_run(self, caller: &Caller, id: ExecutionId) -> Result<WholeRun, ServiceError> {
        let Some(workflow) = self.workflow_run(caller, id).await? else {
            return Ok(WholeRun { run: self.run_of_chain(caller, id).await?, workflow: None });
        };
        let run = self.chain_started_by(caller, &workflow.row).await?.unwrap_or_else(|| workflow.as_run());
        Ok(WholeRun { run, workflow: Some(workflow) })
    }

    /// Returns the steps of an execution; `None` if it is not a workflow.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn workflow_run(
        self,
        caller: &Caller,
        id: ExecutionId,
    ) -> Result<Option<WorkflowView>, ServiceError> {
        caller.may_on_some_tasks(Permission::Read)?;
        self.await_history(caller.consistency).await?;
        let row = self.row_of_run(caller, id)?;
        if !self.is_workflow(&row) {
            return Ok(None);
        }
        let plan = self.plan_of(&row).await?;
        let steps = self.steps_of(caller, &row, plan.as_deref()).await?;
        let task_name = self.visible_name(caller, row.task);
        Ok(Some(WorkflowView { task_name, row, steps }))
    }

    /// Cancels a run of a workflow or chain. A workflow's `always` steps still run.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn cancel_whole_run(self, caller: &Caller, id: ExecutionId) -> Result<WholeRun, ServiceError> {
        self.await_history(caller.consistency).await?;
        let row = self.row_of_run(caller, id)?;
        if !self.is_workflow(&row) {
            return Ok(WholeRun { run: self.cancel_run(caller, id).await?, workflow: None });
        }
        self.may_control_run(caller, &row).await?;
        let committed = self.execute(caller, Intent::Shared(Request::CancelRun { run: id })).await?;
        self.await_folded(committed.index).await?;
        self.changed_run(caller, id).await
    }

    /// Reads a run whose change this node has folded. It asks no leader, because the error for a missing leader
    /// tells the client that nothing was done, and that it should repeat the change.
    pub(super) async fn changed_run(
        self,
        caller: &Caller,
        id: ExecutionId,
    ) -> Result<WholeRun, ServiceError> {
        self.whole_run(&Caller { consistency: Consistency::Local, ..caller.clone() }, id).await
    }

    /// The executions that count for the steps and matrix items of a run, across its rounds, in the order of
    /// steps and items. Empty if the run is unknown or has not started.
    ///
    /// # Errors
    /// [`ServiceError`].
    pub(crate) fn step_rows(
        self,
        tenant: TenantId,
        run: ExecutionId,
    ) -> Result<Vec<Arc<ExecutionRow>>, ServiceError> {
        let Some(run) = self.deps.read_models.execution(tenant, run)? else { return Ok(Vec::new()) };
        Ok(self.counted_rows(&run)?.into_values().collect())
    }

    /// As [`Self::step_rows`], on another thread.
    pub(crate) async fn read_step_rows(
        self,
        tenant: TenantId,
        run: ExecutionId,
    ) -> Result<Vec<Arc<ExecutionRow>>, ServiceError> {
        let name = self.deps.replica.read(|state| state.tenant_name(tenant).cloned()).unwrap_or_default();
        self.offload(&name, move |service| service.workflow_service().step_rows(tenant, run)).await
    }

    /// The workflow as it was when a run started. `None` if the execution is no workflow, or if the task has
    /// changed and the event with that version of its definition was pruned.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn plan_of(self, run: &ExecutionRow) -> Result<Option<Arc<Plan>>, ServiceError> {
        let open = self.deps.replica.read(|state| state.workflow_run(run.id).map(|run| run.plan().clone()));
        if open.is_some() || !self.is_workflow(run) {
            return Ok(open);
        }
        Ok(self.definition_of_run(run).await?.map(|definition| Arc::new(Plan::of_sealed(&definition))))
    }

    /// A row with its whole matrix item, if it has an abbreviated one and the event with the values is still there.
    pub(crate) fn with_whole_item(self, row: &ExecutionRow) -> Option<Arc<ExecutionRow>> {
        let binding = row.binding.as_ref()?;
        let sequence = binding.matrix_record?;
        let query = EventQuery { after: sequence.saturating_sub(1), limit: 1, from: None, to: None };
        let page = self.deps.read_models.events(row.tenant, &query).ok()?;
        let record = page.records.first().filter(|record| record.header.sequence == sequence)?;
        let matrix = match (&record.event, row.occurrence) {
            (
                Event::Workflow(WorkflowEvent::MatrixExpanded { matrix, .. }, _),
                Occurrence::Step { item, .. },
            ) => Some(Sealed::in_clear(matrix.item(item?).into_bytes())),
            (Event::TaskScheduled { binding, .. } | Event::TaskSkipped { binding, .. }, _) => {
                binding.as_ref()?.matrix.clone()
            }
            _ => return None,
        };
        let binding = Some(Arc::new(ExecutionInputs { matrix, matrix_record: None, ..(**binding).clone() }));
        Some(Arc::new(ExecutionRow { binding, ..row.clone() }))
    }

    /// The definition with which a run started, unless it was pruned.
    pub(crate) async fn definition_of_run(self, run: &ExecutionRow) -> Result<Option<Sealed>, ServiceError> {
        let recorded = run.workflow.as_ref().and_then(|workflow| workflow.definition.clone());
        let open = || self.deps.replica.read(|state| Some(state.execution(run.id)?.definition.clone()));
        if let Some(definition) = recorded.or_else(open).or_else(|| self.unchanged_definition(run)) {
            return Ok(Some(definition));
        }
        let head = self.stream_head(run.tenant, run.task).await?;
        let stored = self.task_service().stored_version(run.tenant, run.task, head, run.task_version)?;
        Ok(stored.map(|stored| Sealed::definition(&stored.definition)))
    }

    /// The task's definition, if it is still the one that an execution uses.
    pub(super) fn unchanged_definition(self, row: &ExecutionRow) -> Option<Sealed> {
        self.deps.replica.read(|state| {
            let task = state.task(row.tenant, row.task).filter(|task| task.version == row.task_version);
            task.map(|task| task.definition.clone())
        })
    }

    /// Whether an execution is the run of a workflow. One that ended before it started is recognised only
    /// until its task changes.
    #[must_use]
    pub fn is_workflow(self, row: &ExecutionRow) -> bool {
        if row.workflow.is_some() || row.id.is_step() || row.binding.is_none() {
            return row.workflow.is_some();
        }
        self.deps.replica.read(|state| match state.execution(row.id) {
            Some(open) => open.rules.is_workflow(),
            None => state
                .task(row.tenant, row.task)
                .is_some_and(|task| task.version == row.task_version && task.rules.is_workflow()),
        })
    }

    pub(super) fn row_of_run(
        self,
        caller: &Caller,
        id: ExecutionId,
    ) -> Result<Arc<ExecutionRow>, ServiceError> {
        match self.execution_service().find_readable_execution(caller, id) {
            Err(ServiceError::NoSuchExecution) => Err(ServiceError::NoSuchRun),
            found => found,
        }
    }

    /// The chain that a workflow's execution started, if other tasks follow it.
    pub(super) async fn chain_started_by(
        self,
        caller: &Caller,
        row: &ExecutionRow,
    ) -> Result<Option<RunView>, ServiceError> {
        if row.follows() {
            return Ok(None);
        }
        Ok(Some(self.run_of_chain(caller, row.id).await?).filter(|chain| chain.steps.len() > 1))
    }

    /// The steps of a run. Without its plan, they are those that have an execution.
    pub(super) async fn steps_of(
        self,
        caller: &Caller,
        run: &ExecutionRow,
        plan: Option<&Plan>,
    ) -> Result<Vec<WorkflowStep>, ServiceError> {
        let planned = |position: u16| plan.and_then(|plan| plan.steps.get(usize::from(position)));
        let unreached = |position: u16, name: Arc<str>| {
            let needs = planned(position).into_iter().flat_map(|step| &step.step.needs);
            let needs = needs.map(|name| name.as_str().into()).collect();
            WorkflowStep {
                position,
                name,
                needs,
                status: None,
                row: None,
                total: None,
                items: BTreeMap::new(),
            }
        };
        let all = (0..).zip(plan.iter().flat_map(|plan| &plan.steps));
        let mut steps: BTreeMap<u16, WorkflowStep> =
            all.map(|(position, step)| (position, unreached(position, step.name.clone()))).collect_tree();
        let own = run.clone();
        for ((position, item), row) in
            self.offload(caller.tenant(), move |it| it.workflow_service().counted_rows(&own)).await?
        {
            let name = || row.step_name().unwrap_or_default().into();
            let step = steps.entry(position).or_insert_with(|| unreached(position, name()));
            match item {
                Some(item) => drop(step.items.insert(item, row)),
                None => step.row = Some(row),
            }
        }
        steps.values_mut().for_each(|step| settle(step, run, planned(step.position)));
        Ok(steps.into_values().collect())
    }

    /// The result of a run. A workflow on which nothing depended when it ran has none of its own, so its steps supply it.
    pub(crate) fn result_for_dependents(self, run: &ExecutionRow) -> Result<Option<Sealed>, ServiceError> {
        if run.result.is_some() {
            return Ok(run.result.clone());
        }

        let rows = self.counted_rows(run)?;
        let skipped = Alteration::Skipped.of(Json::null()).to_string();
        let mut steps = BTreeMap::new();
        for ((position, item), row) in &rows {
            let Some(name) = row.binding.as_ref().and_then(|binding| binding.step.as_deref()) else {
                continue;
            };
            if run.workflow.as_ref().is_some_and(|workflow| workflow.has_skipped(row)) {
                steps.insert(*position, (name, (false, vec![skipped.as_str()])));
                continue;
            }

            let options = row.options();
            let result = row.result.as_ref().and_then(Sealed::text);
            if (result.is_some() || item.is_some())
                && options.rollout_host.is_none()
                && !options.is_whole_task
            {
                let (_, (_, results)) =
                    steps.entry(*position).or_insert((name, (item.is_some(), Vec::new())));
                results.push(result.unwrap_or("null"));
            }
        }

        Ok(result_of_steps(&Vec::from_iter(steps.into_values()), |(is_matrix, results), room| {
            let text = results.join(",");
            Some(if *is_matrix { format!("[{text}]") } else { text }).filter(|text| text.len() <= room)
        }))
    }

    fn counted_rows(self, run: &ExecutionRow) -> Result<RowsByItem, ServiceError> {
        let mut rows = BTreeMap::new();
        let Some(workflow) = &run.workflow else { return Ok(rows) };
        self.visit_rows(run, |row| {
            if let Occurrence::Step { step, item, .. } = row.occurrence
                && workflow.counts(&row)
            {
                rows.insert((step, item), row);
            }
        })?;
        Ok(rows)
    }

    /// The hosts of each step that ran on each host. They include those whose executions a retry has replaced,
    /// because that retry may have been cancelled before it reached the step.
    pub(super) fn hosts_by_step(self, run: &ExecutionRow) -> Result<HostsByStep, ServiceError> {
        let mut hosts = HostsByStep::new();
        let Some(workflow) = &run.workflow else { return Ok(hosts) };
        self.visit_rows(run, |row| {
            if let Occurrence::Step { round, step, item: Some(item), .. } = row.occurrence
                && let Some(host) = row.bound_host().filter(|_| round >= workflow.step(step).first)
            {
                hosts.entry(step).or_default().insert(item, host.clone());
            }
        })?;
        Ok(hosts)
    }

    pub(super) fn visit_rows(
        self,
        run: &ExecutionRow,
        mut visit: impl FnMut(Arc<ExecutionRow>),
    ) -> Result<(), ServiceError> {
        let mut query = ExecutionQuery { run: Some(run.id), ..ExecutionQuery::newest(PAGE) };
        loop {
            let page = self.deps.read_models.executions(run.tenant, &query)?;
            page.items.into_iter().for_each(&mut visit);
            let Some(next) = page.next else { return Ok(()) };
            query.before = Some(next);
        }
    }
}

/// Host names by the positions of their step and item.
pub(super) type HostsByStep = BTreeMap<u16, BTreeMap<u32, Arc<str>>>;

/// Executions by the positions of their step and item.
type RowsByItem = BTreeMap<(u16, Option<u32>), Arc<ExecutionRow>>;

/// Derives a step's status and the size of its matrix from its executions.
fn settle(step: &mut WorkflowStep, run: &ExecutionRow, planned: Option<&PlannedStep>) {
    let Some(rounds) = run.workflow.as_ref().map(|workflow| workflow.step(step.position)) else { return };
    if step.row.is_some() && !step.was_stopped() {
        // It was decided again without a matrix, so the items of earlier rounds no longer count.
        step.items.clear();
    }
    step.total = rounds.items;
    let cleans_up = planned.is_some_and(|planned| planned.step.cleans_up());
    let is_stopped = run.status.is_final() || matches!(run.reason, Some(Reason::Cancelled(_))) && !cleans_up;
    let is_skipped = run.workflow.as_ref().is_some_and(|workflow| workflow.skip_of(step.position).is_some());
    let own = step.row.as_ref().map(|row| row.status);
    let own = own.map(|status| if is_skipped && status.is_final() { Status::Skipped } else { status });
    step.status = rounds.kept.or(own).or_else(|| step.total.map(|_| step.matrix_status(is_stopped)));
}
