//! Which tasks call which, and what a called execution shares with its callers.
//!
//! Invariant: the current definitions have no cycle of calls, and nest at most [`CALL_DEPTH_MAX`]. Open runs keep older
//! definitions, so the depth is checked again at each call.

use std::collections::BTreeSet;
use std::sync::Arc;

use escapement_base::codec::Since;
use escapement_base::identifier::{TaskId, TenantId};
use escapement_base::limits::CALL_DEPTH_MAX;
use escapement_base::planted::Bug;

use crate::executions::inputs::Caller;
use crate::executions::state::Execution;
use crate::executions::state::Occurrence;
use crate::messages::response::Rejection;
use crate::placement::ConcurrencyLimit;
use crate::state::ClusterState;
use crate::state::apply::ApplyContext;
use crate::state::budget::VISIT_COST;
use crate::state::footprint::{Counted, account};
use crate::tasks::scheduling_rules::SchedulingRules;
use crate::tasks::sealed::Sealed;
use crate::tasks::state::Task;
use crate::timers::rules::TaskKey;
use crate::workflows::WorkflowRejection;

/// The calling tasks, by tenant and called task. They are derived from the tasks.
#[derive(Clone, Debug, Default)]
pub(crate) struct Callers(Counted<(TaskKey, TaskId), ()>);

account! {
    Callers {
        counted: 0;
    }
}

impl Callers {
    pub(crate) fn of<'a>(tasks: impl Iterator<Item = &'a Task>) -> Self {
        let mut callers = Self::default();
        tasks.for_each(|task| callers.add((task.tenant, task.id), &task.rules));
        callers
    }

    pub(crate) fn add(&mut self, (tenant, task): (TenantId, TaskId), rules: &SchedulingRules) {
        self.0.extend(rules.calls.iter().map(|called| (((tenant, *called), task), ())));
    }

    pub(crate) fn remove(&mut self, (tenant, task): (TenantId, TaskId), rules: &SchedulingRules) {
        for called in &rules.calls {
            self.0.remove(&((tenant, *called), task));
        }
    }

    pub(crate) fn of_task(&self, tenant: TenantId, called: TaskId) -> impl Iterator<Item = TaskId> {
        self.0
            .range(((tenant, called), TaskId(0))..=((tenant, called), TaskId(u128::MAX)))
            .map(|((_, caller), ())| *caller)
    }
}

/// Who last changed when a task runs, what it calls or with which values. Without an entry, it is the task's owner.
pub(crate) type CallAuthors = Counted<TaskKey, Arc<str>>;

impl ClusterState {
    /// Notes who gives a task a definition with calls.
    pub(crate) fn note_call_author(&mut self, slot: u32, definition: &Sealed, actor: &Arc<str>) {
        let Some(task) = self.tasks.get(slot).filter(|_| self.has_start_rules()) else { return };
        let decisive = |sealed: &Sealed| {
            let definition = sealed.open_definition().ok()?;
            let triggers = definition.trigger_options.clone();
            Some((definition.trigger, triggers, definition.action, definition.parameters))
        };
        if decisive(&task.definition) != decisive(definition) {
            self.call_authors.insert((task.tenant, task.id), actor.clone());
        }
    }

    /// The author of a run's task, if it is by their choice that the run calls another.
    pub(crate) fn author_as_requester(&self, whole: &Execution, called: &Task) -> Option<Arc<str>> {
        let owner = &self.task(whole.tenant, whole.task)?.owner;
        let author = self.call_authors.get(&(whole.tenant, whole.task)).unwrap_or(owner);
        let is_requester = match whole.occurrence {
            Occurrence::Scheduled(_) | Occurrence::Moved(_) => true,
            // The publisher need not know of this listener, unless it belongs with the called task.
            Occurrence::Event(_) | Occurrence::After { .. } | Occurrence::Joined { .. } => {
                *author != called.owner || self.workflow_run(whole.id)?.requesters().is_empty()
            }
            _ => false,
        };
        is_requester.then(|| author.clone())
    }

    /// The tasks whose steps call a task.
    pub fn calling_tasks(&self, tenant: TenantId, called: TaskId) -> impl Iterator<Item = &Task> {
        self.callers.of_task(tenant, called).filter_map(move |id| self.task(tenant, id))
    }

    /// The open runs that wait for a call, from the nearest.
    pub fn callers_from(&self, caller: Option<&Caller>) -> impl Iterator<Item = &Execution> {
        let run_of = |caller: Option<&Caller>| {
            let caller = caller.filter(|caller| self.executions.contains_key(&caller.step))?;
            self.executions.get(&caller.run).map(|run| &**run)
        };
        std::iter::successors(run_of(caller), move |run| run_of(run.caller())).take(CALL_DEPTH_MAX)
    }

    /// The rules of a called execution or of a step of `whole`, without the pools and labels that its callers hold for it.
    pub(crate) fn without_shared_claims(
        &self,
        rules: Arc<SchedulingRules>,
        caller: &Caller,
        whole: Option<&Execution>,
    ) -> Arc<SchedulingRules> {
        let Some(mut own) = rules.claims.as_deref().filter(|_| !Bug::UnsharedPool.is_planted()).cloned()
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
        Arc::new(SchedulingRules { claims: Some(Arc::new(own)), ..(*rules).clone() })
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

    pub(crate) fn called_levels(&self, tenant: TenantId, first: BTreeSet<TaskId>) -> Vec<BTreeSet<TaskId>> {
        let calls = |task| {
            self.replica.task(tenant, task).iter().flat_map(|task| &task.rules.calls).copied().collect()
        };
        self.levels(first, &calls)
    }

    /// Rejects calls of missing tasks, cycles, and calls that are nested too deeply.
    pub(crate) fn check_calls(
        &self,
        tenant: TenantId,
        task: TaskId,
        rules: &SchedulingRules,
    ) -> Result<(), Rejection> {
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

    /// The pools and limits that a task, its steps or its calls need, and that have too little left now.
    pub(crate) fn scarce_limits(&self, task: &Task) -> Vec<ConcurrencyLimit> {
        let mut scarce = Vec::new();
        let ids = self.called_levels(task.tenant, [task.id].into()).into_iter().flatten();
        for Task { rules, .. } in ids.filter_map(|id| self.replica.task(task.tenant, id)) {
            let pools = rules.claims.iter().flat_map(|claims| &claims.resources).chain(&rules.step_resources);
            let pools = pools.map(|(name, share)| (ConcurrencyLimit::Pool(name.clone()), *share));
            let labels = rules.claims.iter().flat_map(|claims| &claims.labels);
            for (limit, share) in pools.chain(labels.map(|label| (ConcurrencyLimit::Label(label.clone()), 1)))
            {
                if self.replica.queue.limit(task.tenant, &limit).is_some_and(|state| !state.has(share.into()))
                {
                    scarce.push(limit);
                }
            }
        }
        scarce
    }
}
