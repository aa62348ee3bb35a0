//! Runs of workflows: chains whose steps come from one definition instead of from linked tasks.
//!
//! A run is in the state from the start of the workflow's execution to its end. Records update it and mark it as
//! due if it has a next move; the loop that follows chains then makes that move.
//!
//! Invariant: a run ends only when none of its steps is open, so its resources are held until then.

mod approvals;
mod moves;
mod retry;
mod rollout;
mod run;
mod values;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

pub(in crate::replica) use moves::ended_without_worker;
pub use run::WorkflowRun;
pub use values::AttemptValues;

use crate::event::{Event, SkipReason};
use crate::execution::state::{CancelCause, Execution, Holder, Occurrence, Status};
use crate::identifier::{ExecutionId, TenantId};
use crate::record::Record;
use crate::replica::Replica;
use crate::replica::shards::Transfer;
use crate::task::sealed::Sealed;
use crate::workflow::WorkflowEvent;

/// The open runs of workflows.
#[derive(Clone, Debug, Default)]
pub(in crate::replica) struct Workflows {
    runs: BTreeMap<ExecutionId, Arc<WorkflowRun>>,
    /// The runs that have a next move.
    due: BTreeSet<ExecutionId>,
}

impl Workflows {
    /// Whether moves are left over from an earlier command.
    pub(in crate::replica) fn left_over(&self) -> bool {
        !self.due.is_empty()
    }

    pub(in crate::replica) fn to_snapshot(&self) -> Vec<(ExecutionId, Arc<WorkflowRun>)> {
        self.runs.iter().map(|(id, run)| (*id, run.clone())).collect()
    }

    /// Adds a run from a snapshot.
    pub(in crate::replica) fn restore(&mut self, id: ExecutionId, mut run: WorkflowRun) {
        run.replan();
        self.runs.insert(id, Arc::new(run));
        self.change(id, |_| {});
    }

    /// Forgets a run.
    pub(in crate::replica) fn forget(&mut self, id: ExecutionId) {
        self.runs.remove(&id);
        self.due.remove(&id);
    }

    /// Forgets the runs of a deleted tenant.
    pub(in crate::replica) fn forget_tenant(&mut self, tenant: TenantId) {
        self.runs.retain(|_, run| run.tenant != tenant);
        self.due.retain(|id| self.runs.contains_key(id));
    }

    fn change(&mut self, id: ExecutionId, change: impl FnOnce(&mut WorkflowRun)) {
        let Some(run) = self.runs.get_mut(&id).map(Arc::make_mut) else { return };
        change(run);
        run.end_matrices();
        if run.next_move().is_some() {
            self.due.insert(id);
        } else {
            self.due.remove(&id);
        }
    }

    pub(in crate::replica) fn transfer(&mut self, source: &Self, transfer: Transfer) {
        for (id, run) in source.runs.iter().filter(|(_, run)| run.tenant == transfer.from) {
            self.runs.insert(*id, run.clone());
            self.change(*id, |run| run.tenant = transfer.to);
        }
    }
}

impl Replica {
    /// Handles the end of a step's execution.
    pub(in crate::replica) fn step_ended(
        &mut self,
        open: &Execution,
        status: Status,
        result: Option<&Sealed>,
    ) {
        let Occurrence::Step { run, step, item, .. } = open.occurrence else { return };
        let (step, executions) = (usize::from(step), &self.executions);
        self.workflows.change(run, |run| {
            let was_stopped = run.has_reached_failure_limit(step);
            run.ended(step, item, open.id, status, result);
            if !was_stopped && run.has_reached_failure_limit(step) {
                run.stop_waiting_hosts(step, |id| executions.get(id).is_none_or(|open| open.attempts > 0));
            }
        });
    }

    /// Whether an execution must not begin, because too many other hosts of its step have failed.
    pub(in crate::replica) fn is_past_failure_limit(&self, open: &Execution) -> bool {
        let Occurrence::Step { run, step, .. } = open.occurrence else { return false };
        open.attempts == 0
            && self.workflow_run(run).is_some_and(|run| run.has_reached_failure_limit(step.into()))
    }

    /// The run of an open execution of a workflow, from the start of its first step.
    #[must_use]
    pub fn workflow_run(&self, run: ExecutionId) -> Option<&WorkflowRun> {
        self.workflows.runs.get(&run).map(|run| &**run)
    }

    /// Updates runs for a record, before the record changes tasks and executions.
    pub(in crate::replica) fn evolve_workflows(&mut self, record: &Record) {
        let tenant = record.header.tenant;
        match &record.event {
            Event::TaskStarted { execution, attempt, holder: Holder::Cluster { .. }, .. } => {
                let Some(open) = self.executions.get(execution) else { return };
                self.workflows.runs.entry(*execution).or_insert_with(|| {
                    let requesters =
                        open.binding.iter().flat_map(|binding| &binding.requesters).cloned().collect();
                    Arc::new(WorkflowRun::new(tenant, open.task_version, open.definition.clone(), requesters))
                });
                self.workflows.change(*execution, |run| run.round = *attempt);
            }
            Event::Workflow(event, _) => self.evolve_workflow(tenant, event),
            // Most records concern no workflow.
            _ if self.workflows.runs.is_empty() => {}
            Event::TaskScheduled {
                execution, occurrence: Occurrence::Step { run, step, item, .. }, ..
            } => {
                self.workflows.change(*run, |run| run.began((*step).into(), *item, *execution));
            }
            Event::TaskSkipped {
                occurrence: Occurrence::Step { run, step, item: Some(item), .. },
                reason,
                ..
            } => {
                let is_cancelled = matches!(reason, SkipReason::RunStopped { .. });
                self.workflows.change(*run, |run| run.host_skipped((*step).into(), *item, is_cancelled));
            }
            Event::TaskSkipped { execution, occurrence: Occurrence::Step { run, step, .. }, .. } => {
                self.workflows
                    .change(*run, |run| run.ended((*step).into(), None, *execution, Status::Skipped, None));
            }
            Event::TaskCancelRequested { execution, cause, .. } => {
                match self.executions.get(execution).map(|open| open.occurrence) {
                    Some(Occurrence::Step { run, .. }) => {
                        self.workflows.change(run, |run| run.step_is_stopping(*execution));
                    }
                    _ => self.stop_workflow(*execution, *cause),
                }
            }
            Event::TaskDeleted { slot, .. } => {
                let open =
                    self.tasks.get(*slot).map(|task| Vec::from_iter(self.open_executions_of(task).copied()));
                open.into_iter().flatten().for_each(|run| self.stop_workflow(run, CancelCause::TaskDeleted));
            }
            _ => {}
        }
    }

    fn evolve_workflow(&mut self, tenant: TenantId, event: &WorkflowEvent) {
        match event {
            WorkflowEvent::MatrixExpanded { run, step, matrix, .. } => {
                self.workflows.change(*run, |run| run.expanded((*step).into(), matrix));
            }
            WorkflowEvent::WorkflowResumed { run, version, definition, kept, from, requesters, .. } => {
                let mut resumed = WorkflowRun::new(tenant, *version, definition.clone(), requesters.clone());
                resumed.keep(kept, *from);
                self.workflows.runs.insert(*run, Arc::new(resumed));
            }
            WorkflowEvent::ApprovalRequested { .. } | WorkflowEvent::ApprovalDecided { .. } => {}
        }
    }

    fn stop_workflow(&mut self, run: ExecutionId, cause: CancelCause) {
        let executions = &self.executions;
        let is_stopping = |id: &ExecutionId| executions.get(id).is_none_or(|open| open.cancelling.is_some());
        self.workflows.change(run, |run| run.stop(cause, is_stopping));
    }
}
