//! Runs that are stalled: all their open steps are on hosts that are silent or unavailable.
//!
//! A rollout in batches and a workflow of several steps order their hosts, so two of their runs cannot proceed together.
//! The next occurrence is held behind a stalled run, which then stops waiting and continues by its rules for failures.
//!
//! Invariant: a run gives up on a host only while another run of its task is held.

use std::sync::Arc;

use escapement_base::codec::Since;
use escapement_base::identifier::ExecutionId;
use escapement_base::limits::AGENT_CHANGES_PER_COMMAND_MAX;
use escapement_base::timestamp::Timestamp;

use crate::encoding::capability::Capability;
use crate::executions::state::{Execution, Stage};
use crate::hosts::agent_id;
use crate::messages::event::{Event, GiveUpCause, RequeueCause};
use crate::state::ClusterState;
use crate::state::apply::ApplyContext;
use crate::state::budget::VISIT_COST;
use crate::tasks::definition::Overlap;

impl ClusterState {
    /// The stalled runs that hold up another one, and runs that must give way in a deadlock.
    pub fn stalled_runs(&self, now: Timestamp) -> impl Iterator<Item = ExecutionId> {
        let runs = self.workflows.waits.active.iter().filter_map(|id| self.workflows.runs.get_key_value(id));
        let on_hosts = runs.filter(|(_, run)| run.plan.steps.iter().any(|step| step.each_host.is_some()));
        on_hosts
            .map(|(id, _)| *id)
            .filter(move |id| self.holds_up_another(*id, now))
            .chain(self.deadlocked_runs())
    }

    fn holds_up_another(&self, run: ExecutionId, now: Timestamp) -> bool {
        let Some(whole) = self.executions.get(&run) else { return false };
        let Some(task) = self.task(whole.tenant, whole.task) else { return false };
        let mut runs = task.activity.open.iter().filter_map(|id| self.executions.get(id));
        self.supports(Capability::AgentInstances)
            && task.rules.overlap != Overlap::Allow
            && !self.ignores_turns(whole)
            && self.is_stalled(run, now)
            && runs.any(|other| {
                other.stage == Stage::Held && !other.is_delayed() && !self.queue.is_parked(other)
            })
    }

    pub(super) fn is_stalled(&self, run: ExecutionId, now: Timestamp) -> bool {
        let mut steps = self.open_steps_of(run).peekable();
        steps.peek().is_some() && steps.all(|open| self.has_silent_host(open, now))
    }

    fn open_steps_of(&self, run: ExecutionId) -> impl Iterator<Item = &Arc<Execution>> {
        let steps = self.workflow_run(run).into_iter().flat_map(|run| run.open_steps());
        steps.filter_map(|id| self.executions.get(&id))
    }

    fn has_silent_host(&self, open: &Execution, now: Timestamp) -> bool {
        let Some((host, needs)) = open.host().zip(open.rules.requirement.host()) else { return false };
        let agent = self.agents.get(&agent_id(open.tenant, host));
        if open.stage != Stage::Queued {
            return agent.and_then(|agent| agent.held.get(&open.id)).is_some_and(|held| held.is_unreachable);
        }
        // Otherwise each run would wait again for a host that has long been dead.
        let offline_at = agent.filter(|agent| !agent.is_online).map(|agent| agent.changed_at);
        let waited = now.since(offline_at.map_or(open.queued_at, |at| at.min(open.queued_at)));
        // An earlier step may have rebooted the host.
        let has_needs = self.step_of(open).is_some_and(|(_, _, planned)| !planned.needs.is_empty());
        (!has_needs || waited >= open.rules.contact_timeout())
            && self.queue.available_hosts(open.tenant, needs).next().is_none()
    }
}

impl ApplyContext<'_> {
    /// Ends the open steps of a stalled run. The leader repeats the request for any that are beyond the limit.
    pub(crate) fn end_stall(&mut self, run: ExecutionId) {
        self.charge(VISIT_COST * self.replica.open_steps_of(run).count());
        if !self.replica.holds_up_another(run, self.at) {
            return self.break_deadlock(run);
        }
        let steps = self.replica.open_steps_of(run).take(AGENT_CHANGES_PER_COMMAND_MAX);
        for open in steps.cloned().collect::<Vec<_>>() {
            let (task, execution, since) = (open.task, open.id, Since);
            let event = match open.grant() {
                Some(grant) => Event::TaskLost {
                    task,
                    execution,
                    cause: RequeueCause::Stalled { token: grant.token, since },
                },
                None if open
                    .rules
                    .requirement
                    .host()
                    .is_some_and(|it| self.replica.awaits_restart(open.tenant, it)) =>
                {
                    self.without_host(&open)
                }
                None => Event::TaskTimedOut {
                    task,
                    execution,
                    ended: None,
                    cause: GiveUpCause::HostWait { since: Since },
                },
            };
            let event = self.replica.as_absence(&open, event, self.at);
            self.record(open.tenant, event);
            self.continue_after(&open);
        }
    }
}
