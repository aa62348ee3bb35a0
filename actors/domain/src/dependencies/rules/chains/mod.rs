//! Chains: tasks that run after other tasks end, and their runs.
//!
//! An execution of a task that belongs to no other task's runs begins a run. The state keeps the outcomes of
//! a run's steps while any of them is open or undecided. When the end of an execution determines a step, the
//! step becomes due. The same command starts or skips it, or a later one does if the per-command limit is
//! reached. A workflow is a chain whose steps are in one task (`workflows`).
//!
//! Does not contain: runs of tasks that have no successors.

pub(crate) mod condition;
mod due;
mod graph;
mod joins;
mod runs;
mod steps;

pub(crate) use crate::workflows::rules::{ended_without_worker, position};

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

pub(crate) use crate::workflows::rules::Workflows;
pub use crate::workflows::rules::{AttemptValues, WorkflowRun};
pub use graph::Graph;
pub use runs::{Run, StepOutcome};

use due::DueSteps;
use escapement_base::codec::Since;
use escapement_base::collecting::CollectTree as _;
use escapement_base::identifier::{CommandId, ExecutionId, TaskId, TenantId};
use runs::{DueStep, EndRecord};

use crate::encoding::capability::Capability;
use crate::executions::state::{Execution, Occurrence, Status};
use crate::messages::event::{RunEvent, RunOrigin};
use crate::messages::record::Record;
use crate::starts::counting::RunRole;
use crate::state::ClusterState;
use crate::state::footprint::{Counted, Tally, account};
use crate::tasks::scheduling_rules::SchedulingRules;
use crate::tasks::sealed::Sealed;
use crate::tasks::state::Task;
use crate::tenants::rules::shards::Transfer;

/// All chains and their open runs.
#[derive(Clone, Debug, Default)]
pub struct Chains {
    graph: Graph,
    runs: Counted<ExecutionId, Run>,
    /// Outcomes that a task joining several chains has not consumed yet, by that task and the task that
    /// ended.
    uncounted: Counted<(TenantId, TaskId), BTreeMap<TaskId, StepOutcome>>,
    /// Who caused those outcomes, by the joining task.
    join_requesters: Counted<(TenantId, TaskId), BTreeSet<Arc<str>>>,
    /// Steps that are to be started or skipped.
    pub(crate) due: DueSteps,
    /// The runs that belong to backfills: an index that is rebuilt from `runs`.
    backfilled: BTreeSet<(CommandId, ExecutionId)>,
    pub(crate) held: Tally,
}

account! {
    Chains {
        counted: graph, runs, uncounted, join_requesters, due;
        free: backfilled = "an entry is small beside its run", held = "the account below format 25";
    }
}

/// The part that a snapshot stores; the graph is rebuilt from the tasks.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct ChainsSnapshot {
    runs: BTreeMap<ExecutionId, Run>,
    uncounted: BTreeMap<(TenantId, TaskId), BTreeMap<TaskId, StepOutcome>>,
    due: BTreeMap<(Occurrence, TaskId), DueStep>,
    #[serde(with = "Since::<23>")]
    join_requesters: BTreeMap<(TenantId, TaskId), BTreeSet<Arc<str>>>,
}

impl Chains {
    /// The dependency graph.
    #[must_use]
    pub fn graph(&self) -> &Graph {
        &self.graph
    }

    /// A run with open or undecided steps; `None` while only its first execution is open.
    #[must_use]
    pub fn run(&self, run: ExecutionId) -> Option<&Run> {
        self.runs.get(&run)
    }

    /// The runs of a backfill whose first execution has ended at least once.
    pub(crate) fn runs_of_backfill(&self, backfill: CommandId) -> impl Iterator<Item = ExecutionId> {
        let range = (backfill, ExecutionId(0))..=(backfill, ExecutionId(u128::MAX));
        self.backfilled.range(range).map(|(_, run)| *run)
    }

    /// How the run of a step began; `None` for other occurrences.
    pub(crate) fn origin_of(&self, occurrence: Occurrence) -> Option<RunOrigin> {
        let Occurrence::After { run, .. } = occurrence else { return None };
        self.runs.get(&run)?.origin
    }

    /// The role of a due run, if an `after` in a list of triggers starts it.
    pub(crate) fn inherited_role(&self, task: TaskId, occurrence: Occurrence) -> Option<RunRole> {
        self.due.get(&(occurrence, task))?.role
    }

    /// Whether an occurrence is a step of a run of a backfill.
    pub(crate) fn is_backfill_step(&self, occurrence: Occurrence) -> bool {
        self.origin_of(occurrence).is_some_and(|origin| origin.backfill().is_some())
    }

    /// The task that began the run of a step.
    pub(crate) fn first_task_of(&self, occurrence: Occurrence) -> Option<TaskId> {
        let Occurrence::After { run, .. } = occurrence else { return None };
        Some(self.runs.get(&run)?.begun_by)
    }

    /// Whether an occurrence is the run of a join by date, or a step of such a run.
    pub(crate) fn is_dated(&self, occurrence: Occurrence) -> bool {
        self.origin_of(occurrence).map_or(occurrence, |origin| origin.occurrence).date().is_some()
    }

    /// Whether a task is about to be started or skipped.
    pub(crate) fn is_due(&self, tenant: TenantId, task: TaskId) -> bool {
        self.due.iter().any(|((_, id), step)| (step.tenant, *id) == (tenant, task))
    }

    /// Whether due steps are left over from an earlier command.
    pub(crate) fn left_over(&self) -> bool {
        !self.due.is_empty()
    }

    /// Whether no run has open or undecided steps.
    #[cfg(test)]
    pub(crate) fn is_idle(&self) -> bool {
        self.runs.is_empty() && self.due.is_empty()
    }

    /// Forgets the runs of a tenant that has no tasks any more.
    pub(crate) fn forget(&mut self, tenant: TenantId) {
        self.runs.retain(|_, run| run.tenant != tenant);
        self.backfilled.retain(|(_, run)| self.runs.contains_key(run));
        self.uncounted.retain(|(owner, _), _| *owner != tenant);
        self.join_requesters.retain(|(owner, _), _| *owner != tenant);
        self.due.forget(tenant);
        self.held.forget(tenant);
    }

    pub(crate) fn to_snapshot(&self) -> ChainsSnapshot {
        ChainsSnapshot {
            runs: (*self.runs).clone(),
            uncounted: (*self.uncounted).clone(),
            due: (*self.due).clone(),
            join_requesters: (*self.join_requesters).clone(),
        }
    }

    pub(crate) fn restore<'a>(snapshot: ChainsSnapshot, tasks: impl Iterator<Item = &'a Task>) -> Self {
        let mut graph = Graph::default();
        for task in tasks.filter(|task| task.rules.after.is_some()) {
            graph.link(task.tenant, task.id, task.predecessors());
        }
        let backfilled =
            snapshot.runs.iter().filter_map(|(id, run)| Some((run.origin?.backfill()?, *id))).collect_tree();
        let ChainsSnapshot { mut runs, uncounted, due: steps, join_requesters } = snapshot;
        let mut due = DueSteps::default();
        steps.into_iter().for_each(|(key, step)| due.insert(key, step));
        let mut held = Tally::default();
        runs.values_mut().for_each(|run| run.recount(&mut held));
        Self {
            graph,
            runs: runs.into(),
            uncounted: uncounted.into(),
            join_requesters: join_requesters.into(),
            due,
            backfilled,
            held,
        }
    }

    /// Who caused the outcomes that made a join due.
    pub(crate) fn requesters_of_join(&self, task: TaskId, occurrence: Occurrence) -> Vec<Arc<str>> {
        self.due.get(&(occurrence, task)).into_iter().flat_map(|due| &due.requesters).cloned().collect()
    }

    /// The outcomes that triggered an execution, as JSON text; `None` if they are no longer known.
    pub(crate) fn cause_of(
        &self,
        task: TaskId,
        rules: &SchedulingRules,
        execution: ExecutionId,
        occurrence: Occurrence,
    ) -> Option<String> {
        let run = self.runs.get(&occurrence.run_of(execution));
        let ends: Vec<(TaskId, &StepOutcome)> = match (occurrence, run) {
            (Occurrence::After { .. }, Some(run)) => {
                let after = rules.after.as_ref()?;
                after.tasks.iter().filter_map(|task| Some((*task, run.end_of(*task)?))).collect()
            }
            (Occurrence::Joined { .. }, Some(run)) => run.causes().collect(),
            (Occurrence::Joined { .. }, None) => {
                self.due.get(&(occurrence, task))?.causes.iter().map(|(task, end)| (*task, end)).collect()
            }
            _ => return None,
        };
        Some(tasks_document(ends))
    }

    pub(crate) fn transfer(&mut self, source: &Self, transfer: Transfer) {
        for (id, run) in source.runs.iter().filter(|(_, run)| run.tenant == transfer.from) {
            let mut run = run.clone();
            run.tenant = transfer.to;
            self.held.add(run.tenant, run.counted_bytes);
            self.backfilled
                .extend(run.origin.and_then(|origin| origin.backfill()).map(|backfill| (backfill, *id)));
            self.runs.insert(*id, run);
        }
        self.uncounted.extend(transfer.entries(&source.uncounted));
        self.join_requesters.extend(transfer.entries(&source.join_requesters));
        for (key, step) in source.due.iter().filter(|(_, step)| step.tenant == transfer.from) {
            self.due.insert(*key, DueStep { tenant: transfer.to, ..step.clone() });
        }
    }
}

impl ClusterState {
    /// The tasks that wait for a task or call it, including those of a bulk that is not created in full.
    #[must_use]
    pub fn dependents(&self, tenant: TenantId, task: TaskId) -> Vec<TaskId> {
        let existing = self.chains.graph.successors(tenant, task).chain(self.callers.of_task(tenant, task));
        let mut all = Vec::from_iter(existing.chain(self.pending_successors(tenant, task)));
        let waiting = Vec::from_iter(
            self.by_date.dependents((tenant, task)).filter(|it| *it != task && !all.contains(it)),
        );
        all.extend(waiting);
        all
    }

    /// The chains.
    #[must_use]
    pub fn chains(&self) -> &Chains {
        &self.chains
    }

    /// Passes the end of an execution on to its run and its successors.
    pub(crate) fn end_in_chain(
        &mut self,
        open: &Execution,
        status: Status,
        result: Option<&Sealed>,
        sequence: u64,
    ) {
        if !self.chains.graph.is_awaited(open.tenant, open.task) && self.chains.run(open.run()).is_none() {
            return;
        }
        // An execution that was retried outside a run may have had steps in the same round before. With the same
        // scheduled time, new steps would get their IDs.
        let is_first_end = open.run() == open.id && !self.reopened.contains_key(&open.id);
        let own =
            RunOrigin { occurrence: open.occurrence, scheduled_at: open.scheduled_at, role: open.role() };
        let own = (self.supports(Capability::RunOrigins) && is_first_end).then_some(own);
        self.expire_join_outcomes(open.tenant, open.task, open.occurrence, own);
        if self.supports(Capability::Workflows) {
            let indirect = self.indirect_requesters(open.task, open.occurrence);
            let is_passed = self.supports(Capability::KeptRequesters) || open.options().key.is_some();
            let bound = open.binding.iter().filter(|_| is_passed).flat_map(|it| &it.requesters);
            let requesters = indirect.into_iter().chain(open.requested_by.clone()).chain(bound.cloned());
            self.chains.run_of(open).requesters.extend(requesters);
        }
        self.chains.ended(open, own, status, result, self.end_record(sequence));
    }

    pub(crate) fn end_record(&self, sequence: u64) -> EndRecord {
        EndRecord { sequence, passes_requesters: self.supports(Capability::DeferredRequesters) }
    }

    pub(crate) fn evolve_chain(&mut self, record: &Record, run_event: &RunEvent) {
        let tenant = record.header.tenant;
        let id = run_event.run();
        let open = self.executions.get(&id).map(|open| &**open);
        self.chains.decided(tenant, run_event, open);
        if matches!(run_event, RunEvent::RunTakenUp { .. }) {
            self.reopened.insert(id, (record.header.log_index, record.header.at));
        }
    }
}

/// The cause of an execution that follows others.
#[must_use]
pub fn tasks_document<'a>(ends: impl IntoIterator<Item = (TaskId, &'a StepOutcome)>) -> String {
    let entries = ends.into_iter().map(|(task, end)| format!(r#""{task}":{}"#, end.to_json()));
    format!(r#"{{"tasks":{{{}}}}}"#, entries.collect::<Vec<_>>().join(","))
}
