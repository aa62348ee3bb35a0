//! Which tasks call which, and what a called execution shares with its callers.
//!
//! Invariant: the current definitions have no cycle of calls, and nest at most [`CALL_DEPTH_MAX`]. Open runs keep older
//! definitions, so the depth is checked again at each call.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::Replica;
use super::apply::ApplyContext;
use super::budget::VISIT_COST;
use super::placement::ConcurrencyLimit;
use crate::codec::Since;
use crate::execution::binding::Caller;
use crate::execution::state::Execution;
use crate::identifier::{TaskId, TenantId};
use crate::limits::CALL_DEPTH_MAX;
use crate::planted::{self, Bug};
use crate::response::Rejection;
use crate::task::rules::Rules;
use crate::task::state::Task;
use crate::workflow::WorkflowRejection;

/// The calling tasks, by tenant and called task. They are derived from the tasks.
#[derive(Clone, Debug, Default)]
pub(super) struct Callers(BTreeSet<(TenantId, TaskId, TaskId)>);

impl Callers {
    pub(super) fn of<'a>(tasks: impl Iterator<Item = &'a Task>) -> Self {
        let mut callers = Self::default();
        tasks.for_each(|task| callers.add((task.tenant, task.id), &task.rules));
        callers
    }

    pub(super) fn add(&mut self, (tenant, task): (TenantId, TaskId), rules: &Rules) {
        self.0.extend(rules.calls.iter().map(|called| (tenant, *called, task)));
    }

    pub(super) fn remove(&mut self, (tenant, task): (TenantId, TaskId), rules: &Rules) {
        for called in &rules.calls {
            self.0.remove(&(tenant, *called, task));
        }
    }

    pub(super) fn of_task(&self, tenant: TenantId, called: TaskId) -> impl Iterator<Item = TaskId> {
        self.0
            .range((tenant, called, TaskId(0))..=(tenant, called, TaskId(u128::MAX)))
            .map(|(.., caller)| *caller)
    }
}

impl Replica {
    /// The open runs that wait for a call, from the nearest.
    pub fn callers_from(&self, caller: Option<&Caller>) -> impl Iterator<Item = &Execution> {
        let run_of = |caller: Option<&Caller>| {
            let caller = caller.filter(|caller| self.executions.contains_key(&caller.step))?;
            self.executions.get(&caller.run).map(|run| &**run)
        };
        std::iter::successors(run_of(caller), move |run| run_of(run.caller())).take(CALL_DEPTH_MAX)
    }

    /// The rules of a called execution or of a step of `whole`, without the pools and labels that its callers hold for it.
    pub(super) fn without_shared_claims(
        &self,
        rules: Arc<Rules>,
        caller: &Caller,
        whole: Option<&Execution>,
    ) -> Arc<Rules> {
        let Some(mut own) = rules.claims.as_deref().filter(|_| !planted::has(Bug::UnsharedPool)).cloned()
        else {
            return rules;
        };
        for held in self.callers_from(Some(caller)).chain(whole).filter_map(|run| run.rules.claims.as_ref()) {
            own.labels.retain(|label| !held.labels.contains(label));
            own.resources.retain(|pool, share| {
                *share = share.saturating_sub(held.resources.get(pool).copied().unwrap_or(0));
                *share > 0
            });
        }
        Arc::new(Rules { claims: Some(Arc::new(own)), ..(*rules).clone() })
    }
}

impl ApplyContext<'_> {
    /// The tasks that are 0, 1, 2 and more steps away from `first`, up to one more than the deepest call.
    fn levels(
        &self,
        first: BTreeSet<TaskId>,
        neighbours: &dyn Fn(TaskId) -> Vec<TaskId>,
    ) -> Vec<BTreeSet<TaskId>> {
        let next = |level: &BTreeSet<TaskId>| {
            let mut next = BTreeSet::new();
            next.extend(level.iter().flat_map(|task| neighbours(*task)).inspect(|_| self.charge(VISIT_COST)));
            Some(next).filter(|next| !next.is_empty())
        };
        std::iter::successors(Some(first), next).take(CALL_DEPTH_MAX + 1).collect()
    }

    fn called_levels(&self, tenant: TenantId, first: BTreeSet<TaskId>) -> Vec<BTreeSet<TaskId>> {
        let calls = |task| {
            self.replica.task(tenant, task).iter().flat_map(|task| &task.rules.calls).copied().collect()
        };
        self.levels(first, &calls)
    }

    /// Rejects calls of missing tasks, cycles, and calls that are nested too deeply.
    pub(super) fn check_calls(&self, tenant: TenantId, task: TaskId, rules: &Rules) -> Result<(), Rejection> {
        if rules.calls.is_empty() {
            return Ok(());
        }
        let is_missing = |called: &&TaskId| **called != task && self.replica.task(tenant, **called).is_none();
        let tasks: Vec<TaskId> = rules.calls.iter().filter(is_missing).copied().collect();
        if !tasks.is_empty() {
            return Err(Rejection::MissingTasks { tasks });
        }
        let above = self.levels([task].into(), &|task| self.replica.callers.of_task(tenant, task).collect());
        let is_too_deep = |first| above.len() - 1 + self.called_levels(tenant, first).len() > CALL_DEPTH_MAX;
        let rejection =
            match rules.calls.iter().find(|called| above.iter().any(|level| level.contains(called))) {
                Some(called) => Some(WorkflowRejection::CallCycle(*called, Since)),
                None if is_too_deep(rules.calls.clone()) => {
                    let called = rules.calls.iter().find(|called| is_too_deep([**called].into()));
                    called.map(|called| WorkflowRejection::CallDepth(*called, Since))
                }
                None => None,
            };
        rejection.map_or(Ok(()), |rejection| Err(Rejection::Workflow(rejection, Since)))
    }

    /// Whether another execution of a task may be waiting for something that a run or its callers hold. A call from that run
    /// must not wait for it in turn.
    pub(super) fn may_wait_for(&self, task: &Task, run: &Execution) -> bool {
        let holders = self.replica.callers_from(run.caller()).chain([run]);
        let held: Vec<_> = holders.filter_map(|run| run.rules.claims.as_ref()).collect();
        let is_limited = |label: &Arc<str>| {
            self.replica.queue.limit(task.tenant, &ConcurrencyLimit::Label(label.clone())).is_some()
        };
        let needs_held = |task: &Task| {
            let mut labels = task.rules.claims.iter().flat_map(|claims| &claims.labels);
            task.rules.pools().any(|pool| held.iter().any(|it| it.resources.contains_key(pool)))
                || labels.any(|label| held.iter().any(|it| it.labels.contains(label)) && is_limited(label))
        };
        let called = || self.called_levels(task.tenant, [task.id].into()).into_iter().flatten();
        !held.is_empty() && called().filter_map(|id| self.replica.task(task.tenant, id)).any(needs_held)
    }
}
