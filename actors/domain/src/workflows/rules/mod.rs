//! Runs of workflows: chains whose steps come from one definition instead of from linked tasks.
//!
//! A run is in the state from the start of the workflow's execution to its end, or from its creation if it waits for
//! an event. Records update it and mark it as due if it has a next move; the loop that follows chains then makes
//! that move.
//!
//! Invariant: a run ends only when none of its steps is open, so its resources are held until then.

mod absent_hosts;
mod approvals;
mod by_host;
pub(crate) mod callers;
mod calls;
mod conditions;
mod deadlock;
mod holds;
mod host_overlap;
mod lead;
mod moves;
mod polls;
mod queued_waits;
mod reach;
pub(crate) mod requesters;
mod retry;
mod rollout;
mod run;
mod skips;
mod split;
mod stalls;
pub(crate) mod undone_hosts;
mod values;
mod waits;
mod workspace;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};

use by_host::HostStep;
pub(crate) use moves::{ended_without_worker, position};
use reach::Reach;
use run::Move;
pub use run::WorkflowRun;
pub use values::AttemptValues;

use escapement_base::codec::Since;
use escapement_base::footprint;
use escapement_base::footprint::Footprint;
use escapement_base::identifier::{ExecutionId, TenantId};

use crate::encoding::capability::Capability;
use crate::executions::failure::FailureClass;
use crate::executions::state::{CancelCause, Execution, Holder, Occurrence, Status};
use crate::messages::event::{Event, GiveUpCause, SkipReason};
use crate::messages::record::{Hash, Record};
use crate::state::ClusterState;
use crate::state::accounts::Body;
use crate::state::assertions::Asserted as _;
use crate::state::evolve::result_in;
use crate::state::footprint::{Counted, Tally, account};
use crate::tasks::sealed::Sealed;
use crate::tenants::rules::shards::Transfer;
use crate::workflows::{Plan, SkipCause, WorkflowEvent};

/// The open runs of workflows.
#[derive(Clone, Debug, Default)]
pub(crate) struct Workflows {
    runs: Counted<ExecutionId, Arc<WorkflowRun>>,
    /// The runs that have a next move, by tenant.
    pub(crate) due: BTreeMap<TenantId, DueRuns>,
    /// Plans by the digest of their definition, so that runs share them. It does not affect behaviour.
    plans: BTreeMap<Hash, Weak<Plan>>,
    /// The plans that the runs of each tenant use, by their definition.
    plan_users: Counted<(TenantId, Body), PlanUsers>,
    waits: waits::WaitIndex,
    /// The runs that do not [lead].
    trailing: BTreeSet<(TenantId, ExecutionId)>,
    pub(crate) held: Tally,
}

account! {
    Workflows {
        counted: runs, plan_users;
        free:
            due = "an entry is small beside its run",
            waits = "an entry is small beside its run",
            trailing = "an entry is small beside its run",
            plans = "counted with `plan_users`",
            held = "the account below format 25";
    }
}

#[derive(Clone, Copy, Debug)]
struct PlanUsers {
    runs: usize,
    plan_bytes: usize,
}

footprint! {
    PlanUsers, 16 {
        flat: runs;
        estimated: plan_bytes = plan_bytes;
    }
}

/// One tenant's runs that have a next move.
#[derive(Clone, Debug, Default)]
pub(crate) struct DueRuns {
    /// The runs whose move ends work, or opens their only step.
    pub(crate) unconditional: BTreeSet<ExecutionId>,
    /// The runs that would open their only step, but do not [lead].
    trailing: BTreeSet<ExecutionId>,
    /// The runs that have an open step, and may open another.
    pub(crate) growing: BTreeSet<ExecutionId>,
}

impl Workflows {
    fn plan_of(&mut self, definition: &Sealed) -> Arc<Plan> {
        if self.plans.len() > 2 * self.runs.len() {
            self.plans.retain(|_, plan| plan.strong_count() > 0);
        }
        let shared = self.plans.entry(definition.digest()).or_default();
        let plan = shared.upgrade().unwrap_or_else(|| Arc::new(Plan::of_sealed(definition)));
        *shared = Arc::downgrade(&plan);
        plan
    }

    fn unlist(&mut self, tenant: TenantId, id: ExecutionId) {
        let Some(due) = self.due.get_mut(&tenant) else { return };
        due.unconditional.remove(&id);
        due.growing.remove(&id);
        due.trailing.remove(&id);
        if due.trailing.is_empty() && due.unconditional.is_empty() && due.growing.is_empty() {
            self.due.remove(&tenant);
        }
    }

    pub(crate) fn to_snapshot(&self) -> Vec<(ExecutionId, Arc<WorkflowRun>)> {
        self.runs.iter().map(|(id, run)| (*id, run.clone())).collect()
    }

    /// Adds a run from a snapshot.
    pub(crate) fn restore(&mut self, id: ExecutionId, mut run: WorkflowRun) {
        run.replan(self.plan_of(&run.definition));
        self.insert(id, run);
        self.change(id, |_| {});
    }

    /// Adds the run of an execution. It keeps the events that it has received in the queue.
    fn add_run_of(&mut self, open: &Execution) {
        let requesters = open.binding.iter().flat_map(|binding| &binding.requesters).cloned().collect();
        let plan = self.plan_of(&open.definition);
        let mut run =
            WorkflowRun::new(open.tenant, open.task_version, open.definition.clone(), plan, requesters);
        run.waits = self.runs.get(&open.id).and_then(|queued| queued.waits.clone());
        self.insert(open.id, run);
    }

    fn insert(&mut self, id: ExecutionId, mut run: WorkflowRun) {
        run.measure_values();
        run.counted_bytes = run.bytes();
        self.held.add(run.tenant, run.counted_bytes);

        let first = || PlanUsers { runs: 0, plan_bytes: run.plan.heap() };
        self.plan_users.entry((run.tenant, Body(run.definition.clone()))).or_insert_with(first).runs += 1;
        let run = Arc::new(run);
        if let Some(replaced) = self.runs.insert(id, run.clone()) {
            self.release(id, &replaced);
        }
        self.waits.update(id, &run, true);
    }

    fn release(&mut self, id: ExecutionId, run: &WorkflowRun) {
        self.waits.update(id, run, false);
        self.trailing.remove(&(run.tenant, id));
        self.held.remove(run.tenant, run.counted_bytes);

        let key = (run.tenant, Body(run.definition.clone()));
        let Some(users) = self.plan_users.get_mut(&key).asserted("every run counts as a user of its plan")
        else {
            return;
        };
        users.runs -= 1;
        if users.runs == 0 {
            self.plan_users.remove(&key);
        }
    }

    /// Forgets a run.
    pub(crate) fn forget(&mut self, id: ExecutionId) {
        if let Some(run) = self.runs.remove(&id) {
            self.release(id, &run);
            self.unlist(run.tenant, id);
        }
    }

    /// Forgets the runs of a deleted tenant.
    pub(crate) fn forget_tenant(&mut self, tenant: TenantId) {
        self.runs
            .iter()
            .filter(|(_, run)| run.tenant == tenant)
            .for_each(|(id, run)| self.waits.update(*id, run, false));
        self.runs.retain(|_, run| run.tenant != tenant);
        self.plan_users.retain(|(owner, _), _| *owner != tenant);
        self.trailing.retain(|(owner, _)| *owner != tenant);
        self.held.forget(tenant);
        self.due.remove(&tenant);
    }

    fn change(&mut self, id: ExecutionId, change: impl FnOnce(&mut WorkflowRun)) {
        let Some(run) = self.runs.get_mut(&id).map(Arc::make_mut) else { return };
        if run.waits.is_some() {
            self.waits.update(id, run, false);
        }
        change(run);
        run.end_matrices();
        if run.waits.is_some() {
            self.waits.update(id, run, true);
        }
        if run.is_trailing {
            self.trailing.insert((run.tenant, id));
        } else {
            self.trailing.remove(&(run.tenant, id));
        }
        let bytes = run.bytes();
        self.held.replace(run.tenant, std::mem::replace(&mut run.counted_bytes, bytes), bytes);
        let (tenant, next) = (run.tenant, run.next_move());
        let opens_step = matches!(next, Some(Move::Decide(_) | Move::StartItem { .. }));
        let is_growing = opens_step && run.open_steps().next().is_some();
        let is_trailing = opens_step && run.is_trailing;
        self.unlist(tenant, id);
        if next.is_some() {
            let due = self.due.entry(tenant).or_default();
            let runs = match (is_growing, is_trailing) {
                (true, _) => &mut due.growing,
                (false, true) => &mut due.trailing,
                (false, false) => &mut due.unconditional,
            };
            runs.insert(id);
        }
    }

    pub(crate) fn transfer(&mut self, source: &Self, transfer: Transfer) {
        for (id, run) in source.runs.iter().filter(|(_, run)| run.tenant == transfer.from) {
            let mut run = (**run).clone();
            run.tenant = transfer.to;
            self.insert(*id, run);
            self.change(*id, |_| {});
        }
    }
}

/// Whether an attempt of an execution may have started. One that was withdrawn from its host has not.
fn has_begun(open: &Execution, format: u8) -> bool {
    open.attempts > 0
        && (!Capability::AgentInstances.is_in(format)
            || open.grant().is_some()
            || open.failures + open.losses > 0)
}

impl ClusterState {
    /// Whether moves are left over from an earlier command.
    pub(crate) fn has_due_runs(&self) -> bool {
        self.workflows.due.keys().any(|tenant| self.next_run_of(*tenant).is_some())
    }

    /// The tenant's run that moves next.
    fn next_run_of(&self, tenant: TenantId) -> Option<ExecutionId> {
        let due = self.workflows.due.get(&tenant)?;
        due.unconditional
            .first()
            .or_else(|| {
                due.trailing.first().or(due.growing.first()).filter(|_| self.has_capacity_for_steps(tenant))
            })
            .copied()
    }

    /// Whether a run has a step that waits until its tenant has fewer open ones.
    #[must_use]
    pub fn is_run_throttled(&self, run: &Execution) -> bool {
        let is_growing = self
            .workflows
            .due
            .get(&run.tenant)
            .is_some_and(|due| due.growing.contains(&run.id) || due.trailing.contains(&run.id));
        is_growing && !self.has_capacity_for_steps(run.tenant)
    }

    /// Handles the end of a step's execution.
    pub(crate) fn step_ended(&mut self, open: &Execution, status: Status, event: &Event) {
        let Occurrence::Step { run, step, item, .. } = open.occurrence else { return };
        self.note_action(run, open, event);
        let awaited = self.awaited_outcome(open);
        let (step, executions, format) = (usize::from(step), &self.executions, self.format);
        self.workflows.change(run, |run| {
            if run.is_skipped_by_operator(step) {
                // An attempt that was still running may have ended in any way.
                run.ended(step, item, open.id, Status::Skipped, None);
                run.note_wait(step);
                return;
            }
            let was_stopped = run.has_reached_failure_limit(step);
            if step == 0 && status == Status::Succeeded && run.plan.has_workspace() {
                run.workspace_host = open.agent().map(|(_, name)| name);
            }
            let lacked_inputs = matches!(event, Event::TaskFailed { ended, .. } if ended.failure == Some(FailureClass::Inputs));
            if lacked_inputs
                && Capability::Scripts.is_in(format)
                && let Some(state) = run.steps.get_mut(step).asserted("the step is in the plan")
            {
                state.lacked_inputs = true;
            }
            if status.is_failure() && Capability::RunNumbers.is_in(format) {
                run.note_failure(step, open, event);
            }
            if Capability::RunRoles.is_in(format) {
                run.note_undone_end(step, open, status);
            }
            // Only the lack of a host skips a step that was queued.
            run.note_reach(step, (status == Status::Skipped).then_some(&SkipReason::HostUnavailable { since: Since }));
            run.ended(step, item, open.id, status, result_in(event));
            if status == Status::Succeeded && Capability::RetryRules.is_in(format) {
                run.note_wait(step);
            }
            if let Some(item) = item {
                if lacked_inputs && matches!(event, Event::TaskFailed { cause: GiveUpCause::HostUnavailable { .. }, .. }) {
                    run.exclude_absent_host(item);
                }
                run.advance_host(item, step, if lacked_inputs { HostStep::LackedInputs } else { HostStep::Ended(status) }, None);
            }
            if !was_stopped && run.has_reached_failure_limit(step) {
                run.stop_waiting_hosts(step, |id| {
                    executions.get(id).is_none_or(|open| has_begun(open, format))
                });
            }
        });
        if let Some((task, date)) = awaited {
            self.update_due((open.tenant, task), date);
        }
        if open.callee().is_some()
            && self.workflow_run(run).is_some_and(|run| run.leading_call == open.callee())
        {
            self.pass_lead(run);
        }
    }

    /// Whether an execution must not begin, because too many other hosts of its step have failed.
    pub(crate) fn is_past_failure_limit(&self, open: &Execution) -> bool {
        let Occurrence::Step { run, step, .. } = open.occurrence else { return false };
        !has_begun(open, self.format)
            && self.workflow_run(run).is_some_and(|run| run.has_reached_failure_limit(step.into()))
    }

    /// The run of an open execution of a workflow, from the start of its first step.
    #[must_use]
    pub fn workflow_run(&self, run: ExecutionId) -> Option<&WorkflowRun> {
        self.workflows.any_run(run).filter(|run| !run.is_unstarted())
    }

    /// Updates runs for a record, before the record changes tasks and executions.
    pub(crate) fn evolve_workflows(&mut self, record: &Record) {
        if let Event::TaskSkipped { occurrence: Occurrence::Step { run, step, .. }, reason, binding, .. } =
            &record.event
            && self.supports(Capability::RunRoles)
        {
            self.workflows
                .change(*run, |run| run.note_undone_skip((*step).into(), binding.as_deref(), reason));
        }

        let tenant = record.header.tenant;
        match &record.event {
            Event::TaskStarted { execution, attempt, holder: Holder::Cluster { .. }, .. } => {
                let Some(open) = self.executions.get(execution).filter(|_| !execution.is_step()) else {
                    return;
                };
                if self.workflow_run(*execution).is_none() {
                    self.workflows.add_run_of(open);
                }
                let is_called = open.caller().is_some();
                let is_awaited = self.is_result_awaited(tenant, open.task);
                let reach =
                    if self.supports(Capability::HostlessRuns) { Reach::Nothing } else { Reach::Worked };
                let key = (tenant, open.task);
                let sequence = record.header.sequence;
                let mut needs_date = false;
                self.workflows.change(*execution, |run| {
                    needs_date = run.start_waits(sequence);
                    run.round = *attempt;
                    run.is_called = is_called;
                    run.is_awaited = is_awaited;
                    run.reach = reach;
                });
                if needs_date {
                    self.ask_date_of_run(key, *execution, sequence);
                }
                self.assign_lead(*execution);
            }
            Event::Workflow(event, _) => self.evolve_workflow(record, event),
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
                self.workflows.change(*run, |run| run.host_skipped((*step).into(), *item, reason));
            }
            Event::TaskSkipped {
                execution, occurrence: Occurrence::Step { run, step, .. }, reason, ..
            } => {
                let cause = if self.supports(Capability::StepSkips) { SkipCause::of(reason) } else { None };
                self.workflows.change(*run, |run| {
                    if let Some(state) =
                        run.steps.get_mut(usize::from(*step)).asserted("the step is in the plan")
                    {
                        state.skip_cause = cause;
                    }
                    run.is_workspace_unused |=
                        *step == 0 && run.plan.has_workspace() && reason.is_condition();
                    run.note_reach((*step).into(), Some(reason));
                    run.ended((*step).into(), None, *execution, Status::Skipped, None);
                });
            }
            Event::TaskCancelRequested { execution, cause, .. } => {
                self.call_is_stopping(*execution);
                match self.executions.get(execution).map(|open| open.occurrence) {
                    Some(Occurrence::Step { run, .. }) => {
                        self.workflows.change(run, |run| run.step_is_stopping(*execution));
                    }
                    _ => self.stop_workflow(*execution, *cause),
                }
            }
            Event::TaskDeleted { slot, .. } => {
                let open =
                    self.tasks.get(*slot).map(|task| Vec::from_iter(self.open_before_backlog(task).copied()));
                open.into_iter().flatten().for_each(|run| self.stop_workflow(run, CancelCause::TaskDeleted));
            }
            event => self.note_receipt(event),
        }
    }

    fn evolve_workflow(&mut self, record: &Record, event: &WorkflowEvent) {
        let tenant = record.header.tenant;
        match event {
            WorkflowEvent::MatrixExpanded { task, run, step, matrix, .. } => {
                let sequence = self.is_metered().then_some(record.header.sequence);
                let history =
                    self.task(tenant, *task).and_then(|task| Some(task.activity.tests.as_ref()?.last));
                self.workflows.change(*run, |run| {
                    run.expanded((*step).into(), matrix, sequence);
                    run.pin_history((*step).into(), history.unwrap_or(0));
                });
            }
            WorkflowEvent::WorkflowResumed { run, version, definition, kept, from, requesters, .. } => {
                let plan = self.workflows.plan_of(definition);
                let mut resumed =
                    WorkflowRun::new(tenant, *version, definition.clone(), plan, requesters.clone());
                resumed.keep(kept, *from);
                self.workflows.insert(*run, resumed);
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
