//! Whether a task is failing, running or waiting, and whether any worker could start it.
//!
//! A workflow is judged by its open steps: one that only waits for an approval is not running.

use std::collections::{BTreeMap, BTreeSet};

use escapement_base::collecting::CollectTree as _;
use escapement_base::identifier::{ExecutionId, TaskId};
use escapement_base::timestamp::Span;
use escapement_domain::dependencies::rules::chains::WorkflowRun;
use escapement_domain::executions::state::{Execution, Stage};
use escapement_domain::monitoring::ledger::Standing;
use escapement_domain::state::ClusterState;
use escapement_domain::tasks::scheduling_rules::Requirement;
use escapement_domain::tasks::state::{LastExecution, Task};

use super::TaskService;
use super::wait_reasons::{is_waiting, queued, waiting_for};
use crate::context::caller::Caller;

/// Open executions and steps inspected per task.
const INSPECTED_MAX: usize = 32;
/// External workers do not register. A queue counts as unserved if none of its executions is leased although one
/// has waited this long.
const UNSERVED_AFTER: Span = Span::seconds(10);

/// The current condition of a task. Several may apply at once.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TaskCondition {
    /// It has an open failed or missing occurrence, or it has not succeeded, been resumed or been resolved since it last failed.
    pub is_failing: bool,
    /// An attempt is running.
    pub is_running: bool,
    /// An execution or step is queued, held, or waiting for a retry.
    pub is_waiting: bool,
}

impl TaskCondition {
    pub(super) fn of(task: &Task, state: &ClusterState) -> Self {
        let mut condition = Self { is_failing: task.is_failing(), ..Self::default() };
        for open in open_work(task, state) {
            match open.stage {
                Stage::Running(_) => condition.is_running = true,
                Stage::RunningSteps { .. } => condition.is_running |= blocked_step(open.id, state).is_none(),
                Stage::Held | Stage::Queued | Stage::Retrying { .. } => condition.is_waiting = true,
            }
        }
        condition
    }

    /// Applies the task's verdicts.
    pub(super) fn judge(&mut self, standing: &Standing, last: Option<LastExecution>) {
        // A skip after a resolution is no new failure.
        let failure = last.filter(|last| last.status.is_failure());
        self.is_failing =
            standing.problem().is_some() || (self.is_failing && !standing.has_resolved(failure));
    }
}

fn open_steps(run: ExecutionId, state: &ClusterState) -> impl Iterator<Item = ExecutionId> {
    state.workflow_run(run).into_iter().flat_map(WorkflowRun::open_steps)
}

fn open_work<'a>(task: &'a Task, state: &'a ClusterState) -> impl Iterator<Item = &'a Execution> {
    let ids =
        state.open_executions_of(task).flat_map(move |id| std::iter::once(*id).chain(open_steps(*id, state)));
    ids.take(INSPECTED_MAX).filter_map(move |id| state.execution(id).map(|open| &**open))
}

/// The first open step of a run in which no step is running.
pub(crate) fn blocked_step(run: ExecutionId, state: &ClusterState) -> Option<&Execution> {
    let steps = || open_steps(run, state).take(INSPECTED_MAX).filter_map(move |id| state.execution(id));
    let is_running = steps().any(|step| matches!(step.stage, Stage::Running(_)));
    steps().next().filter(|_| !is_running).map(|step| &**step)
}

fn queue_of(open: &Execution) -> Option<&str> {
    match &open.rules.requirement {
        Requirement::Queue(queue) => Some(queue),
        _ => None,
    }
}

impl TaskService<'_> {
    /// The condition of a task that the caller has already read. While the ledger is catching up, only its executions count.
    #[must_use]
    pub fn condition(self, caller: &Caller, id: TaskId) -> TaskCondition {
        let found = self.deps.replica.read(|state| {
            let task = state.task(state.tenant_number(caller.tenant())?, id)?;
            Some((TaskCondition::of(task, state), task.last_failure()))
        });
        let Some((mut condition, last)) = found else { return TaskCondition::default() };

        if let Ok(Some(standing)) = self.ledger_service().read(caller.tenant(), |reader| reader.standing(id))
        {
            condition.judge(&standing, last);
        }
        condition
    }

    /// Why an execution that the caller has already read is waiting; `None` if it runs or has ended.
    #[must_use]
    pub fn wait_reason(self, caller: &Caller, id: ExecutionId) -> Option<String> {
        self.deps.replica.read(|state| {
            waiting_for(caller, state.execution(id)?, state)
                .or_else(|| waiting_for(caller, blocked_step(id, state)?, state))
        })
    }

    /// Whether an execution has a [`Self::wait_reason`].
    #[must_use]
    pub fn has_wait_reason(self, id: ExecutionId) -> bool {
        self.deps.replica.read(|state| {
            state.execution(id).is_some_and(|open| is_waiting(open, state))
                || blocked_step(id, state).is_some_and(|step| is_waiting(step, state))
        })
    }

    /// Among tasks that the caller has already read, those with an execution for which there is no worker or
    /// host, each with an explanation.
    #[must_use]
    pub fn unserved(self, caller: &Caller, ids: &[TaskId]) -> BTreeMap<TaskId, String> {
        let now = self.now();
        let Some(tenant) = self.tenant_number(caller.tenant()) else { return BTreeMap::new() };
        self.deps.replica.read(|state| {
            let leased = state.leased().filter(|open| open.tenant == tenant);
            let served: BTreeSet<&str> = leased.filter_map(|open| queue_of(open)).collect_tree();
            let explain = |open: &Execution| match queued(open, state) {
                ("no_worker" | "host_unknown" | "host_offline" | "host_not_allowed", detail) => Some(detail),
                ("queue", _) if now.since(open.queued_at) >= UNSERVED_AFTER => {
                    let queue = queue_of(open).filter(|queue| !served.contains(queue))?;
                    Some(format!("no worker is leasing from the queue `{queue}`"))
                }
                _ => None,
            };
            let of_task = |id: &TaskId| {
                let work = open_work(state.task(tenant, *id)?, state);
                Some((*id, work.filter(|open| matches!(open.stage, Stage::Queued)).find_map(explain)?))
            };
            // A monitor waits for a ping, not for a worker.
            ids.iter()
                .filter(|id| state.monitors().get(tenant, **id).is_none())
                .filter_map(of_task)
                .collect_tree()
        })
    }
}
