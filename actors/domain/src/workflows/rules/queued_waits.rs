//! Lets a run receive the events for its waits while it is still queued.
//!
//! Such a run is in the state from the creation of its execution, so events are offered to it as to any other. Until
//! it starts, [`ClusterState::workflow_run`] hides it, and every other rule sees an ordinary waiting job.

use std::sync::Arc;

use escapement_base::identifier::{ExecutionId, TenantId};

use super::Workflows;
use super::moves::planning_cost;
use super::run::WorkflowRun;
use crate::encoding::capability::Capability;
use crate::executions::state::Execution;
use crate::state::ClusterState;
use crate::state::accounts::Body;
use crate::state::budget::VISIT_COST;
use crate::tasks::sealed::Sealed;

fn awaits_events(definition: &Sealed) -> bool {
    definition.may_use(Capability::DateDependencies)
        && definition
            .open_definition()
            .is_ok_and(|it| it.action.steps().iter().any(|step| step.awaited_event().is_some()))
}

impl Workflows {
    /// A run, even if it is in the state only to receive events.
    pub(crate) fn any_run(&self, id: ExecutionId) -> Option<&WorkflowRun> {
        self.runs.get(&id).map(|run| &**run)
    }

    /// The units of work to let an execution that was just opened receive events. Runs share their plan.
    pub(crate) fn listening_cost(&self, open: &Execution) -> usize {
        let Some(run) = self.any_run(open.id).filter(|run| run.is_unstarted()) else { return 0 };
        let users = self.plan_users.get(&(run.tenant, Body(run.definition.clone())));
        let planning = if users.is_some_and(|it| it.runs > 1) { 0 } else { planning_cost(&run.plan) };
        run.definition.size() + VISIT_COST * run.steps.len() + planning
    }
}

impl ClusterState {
    /// Lets an execution receive the events after a record: the event that has started it, or else the record that has
    /// opened or redefined it.
    pub(crate) fn begin_listening(&mut self, id: ExecutionId, sequence: u64) {
        if !self.supports(Capability::QueuedWaits) {
            return;
        }
        let Some(open) = self.executions.get(&id).cloned() else { return };

        let former = self.workflows.runs.get(&id).filter(|run| run.is_unstarted()).cloned();
        if former.is_some() {
            self.workflows.forget(id);
        }

        // A retry has its run already, with the steps that it keeps. Its plan saves decoding the definition.
        let resumed = self.workflows.any_run(id);
        let listens = match resumed {
            Some(run) => run.plan.steps.iter().any(|planned| planned.step.awaited_event().is_some()),
            None => awaits_events(&open.definition),
        };
        if !listens {
            return;
        }

        let is_unstarted = resumed.is_none();
        if is_unstarted {
            self.workflows.add_run_of(&open);
        }
        self.workflows.change(id, |run| run.listen(sequence, is_unstarted, former.as_deref()));
        if self.workflows.any_run(id).is_some_and(WorkflowRun::filters_by_date) {
            // A question holds back only later events, and a redefined run still gets earlier ones.
            let earlier = former.and_then(|run| run.listens_after());
            for asked in earlier.into_iter().chain([sequence]) {
                self.ask_date_of_run((open.tenant, open.task), id, asked);
            }
        }
    }

    /// The definitions of a tenant's runs that may wait for an event with this name. That includes the runs that
    /// undispatched events may still start.
    #[must_use]
    pub fn definitions_awaiting(&self, tenant: TenantId, event: &str) -> Vec<Sealed> {
        let mut definitions: Vec<&Sealed> = Vec::new();
        if self.workflows.listens_to(tenant, &Arc::from(event)) {
            let own = self.workflows.plan_users.keys().filter(|(owner, _)| *owner == tenant);
            definitions.extend(own.map(|(_, body)| &body.0));
        }
        if self.publications.first_in_line(tenant).is_some() {
            let tasks = self.listeners_by_prefix(tenant, "").filter_map(|(_, id)| self.task(tenant, id));
            let workflows = tasks.filter(|task| task.rules.is_workflow());
            definitions.extend(workflows.map(|task| &task.definition));
        }

        definitions.into_iter().filter(|it| it.may_use(Capability::DateDependencies)).cloned().collect()
    }
}
