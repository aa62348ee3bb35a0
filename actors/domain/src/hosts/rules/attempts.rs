//! Commands on the attempts that agents hold: results, and the loss of contact.
//!
//! Invariant: silence never takes an attempt from the host that it is bound to, unless the attempt was cancelled, the
//! agent revoked, its run stalled, or its timeout has passed under `if_offline: fail`.

use std::sync::Arc;

use escapement_base::codec::Since;
use escapement_base::limits::{AGENT_CHANGES_PER_COMMAND_MAX, RESULTS_PER_COMMAND_MAX};
use escapement_base::planted::Bug;
use escapement_base::timestamp::Timestamp;

use crate::encoding::capability::Capability;
use crate::executions::decide as execution_rules;
use crate::executions::progress::{AttemptProgress, OutputProgress};
use crate::executions::state::{Execution, Holder, Stage};
use crate::hosts::instance::Acceptance;
use crate::hosts::protocol::AttemptId;
use crate::hosts::{
    AgentEnd, AgentEvent, AgentId, AttemptUpdate, HeldAttempt, KUBERNETES_FACT, SCRIPTS_FACT,
};
use crate::messages::command::{AttemptOutcome, AttemptResult};
use crate::messages::event::{Event, RequeueCause};
use crate::messages::response::{Accepted, Rejection};
use crate::state::ClusterState;
use crate::state::apply::{ApplyContext, check_limit};

impl ClusterState {
    /// Whether an execution's attempt is a Kubernetes Job.
    #[must_use]
    pub fn runs_as_job(&self, open: &Execution) -> bool {
        let agent = open.agent().and_then(|id| self.agents.get(&id));
        self.supports(Capability::AgentInstances)
            && agent.is_some_and(|it| it.report.facts.contains_key(KUBERNETES_FACT))
    }

    /// Whether an attempt keeps running while its host is out of contact. Nothing stops a Job whose agent has vanished.
    #[must_use]
    pub fn is_bound(&self, open: &Execution) -> bool {
        open.rules.is_bound() || open.rules.requirement.reboots() || self.runs_as_job(open)
    }

    /// Whether an attempt on an agent is kept however long its host is silent.
    #[must_use]
    pub fn outlasts_silence(&self, open: &Execution) -> bool {
        let agent = open.agent().and_then(|id| self.agents.get(&id));
        self.is_bound(open)
            && open.cancelling.is_none()
            && agent.is_some_and(|agent| !agent.is_revoked)
            && !Bug::ReplacedBoundAttempt.is_planted()
    }

    pub(super) fn attempt_on_agent(&self, id: AttemptId) -> Option<(Arc<Execution>, AgentId, HeldAttempt)> {
        let open =
            self.executions.get(&id.0).filter(|open| open.grant().is_some_and(|it| it.token == id.1))?;
        let agent = open.agent()?;
        let held = *self.agents.get(&agent)?.held.get(&id.0)?;
        Some((open.clone(), agent, held))
    }
}

impl ApplyContext<'_> {
    pub(super) fn update_attempts(&mut self, updates: &[AttemptUpdate]) -> Result<Accepted, Rejection> {
        check_limit("results in one report", updates.len(), RESULTS_PER_COMMAND_MAX)?;
        for update in updates {
            let (execution, token) = (update.execution, update.token);
            let found = self.replica.attempt_on_agent((execution, token));
            // Agents repeat an update until they learn that it was applied, so a stale one is routine.
            let Some((open, agent, held)) = found.filter(|(_, agent, _)| *agent == update.agent) else {
                self.record_worker_output(update);
                continue;
            };
            if let Some(node) = update.stored_on.filter(|node| held.stored_on != Some(*node)) {
                let stored =
                    AgentEvent::OutputStored { task: open.task, execution, token, name: agent.1, node };
                self.record_agent(open.tenant, stored);
            }
            match &update.end {
                Some(AgentEnd::Finished(result)) => {
                    // The leader would record this only after `if_offline` has been applied to the next step.
                    if open.rules.requirement.reboots() {
                        self.record_connections(&[(update.agent.clone(), true)])?;
                    }
                    self.record_contact((execution, token), true);
                    let result =
                        AttemptResult { execution, tenant: open.tenant, token, ..(**result).clone() };
                    self.conclude(&open, execution_rules::report(&open, &result, self.at));
                    self.continue_after(&open);
                }
                // Its host has killed it, as it was asked to.
                Some(AgentEnd::Lost)
                    if matches!(self.replica.acceptance(&open), Some(Acceptance::Overdue(_))) =>
                {
                    self.record_contact((execution, token), true);
                    self.conclude(&open, self.ended_by_cluster(&open, AttemptOutcome::TimedOut));
                    self.continue_after(&open);
                }
                Some(end @ (AgentEnd::Lost | AgentEnd::Unknown(_))) => {
                    self.take_lost(&open, token, self.end_on_original(&open, &update.agent, end));
                }
                None => {}
            }
        }
        Ok(Accepted::Done)
    }

    /// An attempt may have ended since its output was read.
    pub(super) fn record_progress(&mut self, reports: &[AttemptProgress]) -> Result<Accepted, Rejection> {
        check_limit("reports of progress in one command", reports.len(), RESULTS_PER_COMMAND_MAX)?;
        for (execution, attempt, OutputProgress { percent, message }) in reports.iter().cloned() {
            let open = self.replica.executions.get(&execution).filter(|open| open.attempts == attempt);
            let Some((open, token)) = open.and_then(|open| Some((open, open.grant()?.token))) else {
                continue;
            };
            self.record(
                open.tenant,
                Event::TaskProgress { task: open.task, execution, token, percent, message },
            );
        }
        Ok(Accepted::Done)
    }

    /// Records the node that stores an attempt's output, if the update names the external worker that holds it.
    fn record_worker_output(&mut self, update: &AttemptUpdate) {
        let AttemptUpdate { agent: (tenant, name), execution, token, stored_on, .. } = update.clone();
        let Some((open, node)) = self.replica.executions.get(&execution).zip(stored_on) else { return };
        let is_holder = open.grant().is_some_and(|grant| {
            grant.token == token && matches!(&grant.holder, Holder::Outside { worker, .. } if *worker == name)
        });
        if is_holder && open.tenant == tenant && self.replica.supports(Capability::WorkerOutput) {
            self.record_agent(
                tenant,
                AgentEvent::OutputStored { task: open.task, execution, token, name, node },
            );
        }
    }

    pub(super) fn set_contact(
        &mut self,
        silent: &[AttemptId],
        reached: &[AttemptId],
    ) -> Result<Accepted, Rejection> {
        check_limit("attempts in one command", silent.len() + reached.len(), AGENT_CHANGES_PER_COMMAND_MAX)?;
        for id in silent {
            let Some((open, ..)) = self.replica.attempt_on_agent(*id) else { continue };
            if self.replica.outlasts_silence(&open) {
                self.record_contact(*id, false);
            } else {
                self.take_from_agent(&open, id.1);
            }
        }
        reached.iter().for_each(|id| self.record_contact(*id, true));
        Ok(Accepted::Done)
    }

    /// Revokes the attempts of all agents, whose supervisors may have reported to the original cluster since.
    pub(crate) fn lose_attempts_of_agents(&mut self) {
        let held = self.replica.executions.values().filter(|open| open.agent().is_some());
        for open in held.cloned().collect::<Vec<_>>() {
            self.take_from_agent(&open, open.grant().map_or(0, |grant| grant.token));
        }
    }

    fn take_from_agent(&mut self, open: &Execution, token: u64) {
        // Every `AttemptUnreachable` is followed by an `AttemptReachable`, which resolves its incident.
        self.record_contact((open.id, token), true);
        self.record(open.tenant, execution_rules::revoked(open, RequeueCause::WorkerLost { token }));
        self.continue_after(open);
    }

    /// Until when an attempt that its agent has reported as lost may still run under a replaced instance.
    fn end_on_original(&self, open: &Execution, agent: &AgentId, end: &AgentEnd) -> Option<Timestamp> {
        let instances = self.replica.instances(agent)?;
        let (accepted_at, timeout_at) = match self.replica.acceptance(open)? {
            Acceptance::Accepted { at, .. } => (at, at.plus(open.rules.timeout)),
            Acceptance::Overdue(at) => (Timestamp::MIN, at),
            Acceptance::Offered => return None,
        };

        // A directory that is restored in place keeps its origin, and an older agent does not look for supervisors.
        let is_untraced = *end != AgentEnd::Lost
            && self.replica.supports(Capability::UntracedAttempts)
            && !self.replica.agents.get(agent)?.report.facts.contains_key(SCRIPTS_FACT);
        let end =
            match instances.copied_at().filter(|at| accepted_at <= *at).or(is_untraced.then_some(self.at)) {
                // Its supervisor has no deadline for contact, so only the timeout ends it.
                Some(at) if self.replica.is_bound(open) => at.max(timeout_at.plus(open.kill_grace())),
                Some(at) => at,
                // The host has rebooted.
                None if *end == AgentEnd::Lost => return None,
                // Not every copy has another origin.
                None => instances.taken_over_at().filter(|at| accepted_at <= *at)?,
            };
        Some(end.plus(open.rules.silence_timeout()))
    }

    /// The next attempt starts no earlier than `until`.
    fn take_lost(&mut self, open: &Execution, token: u64, until: Option<Timestamp>) {
        self.take_from_agent(open, token);
        let is_queued = self.replica.executions.get(&open.id).is_some_and(|open| open.stage == Stage::Queued);
        if let Some(until) = until.filter(|until| is_queued && *until > self.at) {
            let deferred = AgentEvent::Deferred { task: open.task, execution: open.id, until, since: Since };
            self.record_agent(open.tenant, deferred);
        }
    }

    pub(super) fn record_contact(&mut self, id: AttemptId, is_reachable: bool) {
        let Some((open, (_, name), held)) = self.replica.attempt_on_agent(id) else { return };
        if held.is_unreachable == is_reachable {
            let (task, (execution, token)) = (open.task, id);
            self.record_agent(
                open.tenant,
                AgentEvent::Contact { task, execution, token, name, is_reachable },
            );
        }
    }
}
