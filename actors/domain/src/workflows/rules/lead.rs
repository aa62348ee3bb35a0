//! Which runs go on while their tenant has no capacity for steps.
//!
//! If every run could open one step, nested matrices of calls would multiply the limit. So only a *leading* run can: one that
//! nobody called, one that holds something for which others may wait, and one call of each leading run.
//!
//! Invariant: whatever an execution waits for is held by a leading run or by an attempt, so the wait for capacity closes no cycle.

use escapement_base::identifier::{ExecutionId, TenantId};

use crate::executions::state::Execution;
use crate::state::ClusterState;
use crate::tasks::definition::Overlap;

impl ClusterState {
    fn may_block_others(&self, open: &Execution) -> bool {
        let task = self.task(open.tenant, open.task);
        task.is_some_and(|task| task.rules.overlap != Overlap::Allow)
            || !self.queue.demands_of(open).is_empty()
    }

    /// Decides whether a run that has just started leads.
    pub(super) fn assign_lead(&mut self, id: ExecutionId) {
        let Some(open) = self.executions.get(&id).filter(|_| self.has_start_rules()) else { return };
        let Some(caller) = open.caller().copied().filter(|caller| self.workflow_run(caller.run).is_some())
        else {
            return;
        };
        if !self.may_block_others(open) {
            self.workflows.change(id, |run| run.is_trailing = true);
            self.pass_lead(caller.run);
        }
    }

    /// Lets one call of a leading run lead, unless one does.
    pub(super) fn pass_lead(&mut self, id: ExecutionId) {
        let Some(run) = self.workflow_run(id).filter(|run| !run.is_trailing) else { return };
        if run.leading_call.is_some_and(|called| self.workflow_run(called).is_some()) {
            return;
        }

        let calls =
            run.steps.iter().zip(&run.plan.steps).filter(|(_, planned)| planned.step.call().is_some());
        let mut called =
            calls.flat_map(|(state, _)| &state.open).filter_map(|step| self.executions.get(step)?.callee());
        if let Some(next) =
            called.find(|called| self.workflow_run(*called).is_some_and(|run| run.is_trailing))
        {
            self.workflows.change(id, |run| run.leading_call = Some(next));
            self.promote(next);
        }
    }

    fn promote(&mut self, id: ExecutionId) {
        self.workflows.change(id, |run| run.is_trailing = false);
        self.pass_lead(id);
    }

    /// Lets the runs lead for which others may wait since a limit or an overlap policy has changed.
    pub(crate) fn promote_holders(&mut self, tenant: TenantId) {
        debug_assert!(
            self.workflows
                .runs
                .iter()
                .all(|(id, run)| run.is_trailing == self.workflows.trailing.contains(&(run.tenant, *id))),
            "the index has the runs that do not lead"
        );

        let trailing =
            self.workflows.trailing.range((tenant, ExecutionId(0))..=(tenant, ExecutionId(u128::MAX)));
        let holders =
            trailing.filter_map(|(_, id)| self.executions.get(id)).filter(|open| self.may_block_others(open));
        for id in Vec::from_iter(holders.map(|open| open.id)) {
            self.promote(id);
        }
    }
}
