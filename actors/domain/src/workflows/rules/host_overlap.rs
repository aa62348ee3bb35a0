//! The overlap policy of a task that runs on each host. It applies to each host on its own, so that no host holds up
//! the others. A rollout in batches and a workflow of several steps order their hosts, so their runs are one unit
//! unless they [stall](super::stalls).
//!
//! Invariant: of the executions that the policy counts for one host, at most one is not held.

use std::collections::BTreeSet;
use std::sync::Arc;

use escapement_base::limits::OPEN_EXECUTIONS_PER_TASK_MAX;
use escapement_base::planted::Bug;

use super::run::HostItem;
use crate::encoding::capability::Capability;
use crate::executions::state::{Execution, Occurrence, Stage};
use crate::messages::event::{Event, ReleaseCause};
use crate::state::ClusterState;
use crate::state::apply::ApplyContext;
use crate::state::budget::VISIT_COST;
use crate::tasks::definition::Overlap;
use crate::tasks::state::Task;
use crate::workflows::{Plan, PlannedStep};

/// The only step of a plan whose hosts are independent.
fn independent_step(plan: &Plan) -> Option<&PlannedStep> {
    let [step] = &plan.steps[..] else { return None };
    step.each_host.as_ref().filter(|hosts| hosts.batch.is_empty() && !step.is_by_host()).map(|_| step)
}

impl ClusterState {
    /// Whether a run neither waits for others on its hosts, nor gives way when it has stalled.
    pub(super) fn ignores_turns(&self, run: &Execution) -> bool {
        match run.occurrence {
            Occurrence::Timer { .. } => true,
            Occurrence::Backfill { .. } => !(self.supports(Capability::BackfillTurns) && run.takes_turns()),
            _ => false,
        }
    }
}

impl ApplyContext<'_> {
    /// The policy that decides about a task's next run as a whole, if it differs from `policy`. `only` narrows its hosts.
    pub(crate) fn overlap_of_run(
        &self,
        task: &Task,
        policy: Overlap,
        only: Option<&BTreeSet<Arc<str>>>,
    ) -> Option<Overlap> {
        let applies = task.rules.is_workflow()
            && policy != Overlap::Allow
            && self.replica.supports(Capability::AgentInstances)
            && (1..OPEN_EXECUTIONS_PER_TASK_MAX).contains(&task.activity.open.len())
            && !Bug::HostBlocksOthers.is_planted();
        // Runs that were held as a whole are released only when the task is idle.
        if !applies || self.runs_of(task).any(|run| run.stage == Stage::Held) {
            return None;
        }
        let current = self.runs_of(task).filter(|run| run.task_version == task.version);
        let known = current.filter_map(|run| self.replica.workflow_run(run.id)).next();
        self.charge(if known.is_some() { 0 } else { VISIT_COST * task.definition.size() });
        let plan = known.map_or_else(|| Arc::new(Plan::of_sealed(&task.definition)), |run| run.plan.clone());
        let Some(step) = independent_step(&plan) else {
            let is_stalled = |run: &Execution| self.replica.is_stalled(run.id, self.at);
            let is_held = policy == Overlap::Skip && self.runs_of(task).all(is_stalled);
            return is_held.then_some(Overlap::QueueOne);
        };
        let ahead_max = match policy {
            Overlap::Skip => 0,
            Overlap::QueueOne => 1,
            Overlap::QueueAll | Overlap::CancelRunning | Overlap::Allow => return Some(Overlap::Allow),
        };
        let takes_part = |host: &Arc<str>| {
            let ahead = self.runs_of(task).filter(|run| self.item_on(run, host).is_some());
            let rules = step.rules.bound_to(host);
            ahead.count() <= ahead_max
                && only.is_none_or(|names| names.contains(host))
                && !rules.requirement.host().is_some_and(|it| self.replica.skips_for_host(task.tenant, it))
        };
        let hosts = self.replica.hosts_matching(task.tenant, &step.each_host.as_ref()?.selector);
        self.charge(VISIT_COST * hosts.len());
        Some(if hosts.iter().any(takes_part) { Overlap::Allow } else { Overlap::Skip })
    }

    /// Whether the policy applies to each host of a run, and not to the run as a whole.
    pub(crate) fn takes_turns_by_host(&self, run: &Execution) -> bool {
        if let Some(resumed) = self.replica.workflow_run(run.id) {
            return independent_step(&resumed.plan).is_some();
        }
        self.charge(if run.rules.is_workflow() { VISIT_COST * run.definition.size() } else { 0 });
        run.rules.is_workflow() && independent_step(&Plan::of_sealed(&run.definition)).is_some()
    }

    /// The open runs that the policy counts.
    fn runs_of(&self, task: &Task) -> impl Iterator<Item = &Execution> {
        let runs = task.activity.open.iter().filter_map(|id| self.replica.executions.get(id));
        runs.map(|run| &**run).filter(|run| run.takes_turns())
    }

    /// `None` if a run is done with a host, and otherwise its execution there, once it has one.
    fn item_on(&self, whole: &Execution, host: &str) -> Option<Option<&Arc<Execution>>> {
        self.charge(VISIT_COST);
        match self.replica.workflow_run(whole.id).map_or(HostItem::Pending, |run| run.item_on(whole.id, host))
        {
            HostItem::Pending => Some(None),
            HostItem::Begun(occurrence) => self
                .replica
                .executions
                .get(&occurrence.execution_id(whole.task, whole.scheduled_at))
                .map(Some),
            HostItem::Absent => None,
        }
    }

    fn open_on_host(&self, execution: &Execution, host: &str) -> Vec<&Arc<Execution>> {
        let runs =
            self.replica.task(execution.tenant, execution.task).into_iter().flat_map(|it| self.runs_of(it));
        runs.filter(|run| run.id != execution.run()).filter_map(|run| self.item_on(run, host)?).collect()
    }

    /// The executions of other runs on a host, if the policy applies to this run's. Timers and calls are exempt.
    pub(super) fn rivals_on_host(&self, whole: &Execution, plan: &Plan, host: &str) -> Vec<&Arc<Execution>> {
        let applies = self.replica.supports(Capability::AgentInstances)
            && whole.rules.overlap != Overlap::Allow
            && (whole.attempts == 1 || self.replica.supports(Capability::RetryRules))
            && !self.replica.ignores_turns(whole)
            && !matches!(whole.occurrence, Occurrence::Called { .. })
            && independent_step(plan).is_some();
        if applies { self.open_on_host(whole, host) } else { Vec::new() }
    }

    /// Releases the next execution on the host of one that has ended.
    pub(crate) fn release_on_host(&mut self, ended: &Execution) {
        let Some(host) = ended.host().filter(|_| self.replica.supports(Capability::AgentInstances)) else {
            return;
        };
        let open = self.open_on_host(ended, host);
        if let Some(next) = open.first().filter(|_| open.iter().all(|it| it.stage == Stage::Held)) {
            let cause = ReleaseCause::Ended { earlier: ended.id };
            self.record(ended.tenant, Event::TaskReleased { task: next.task, execution: next.id, cause });
        }
    }
}
