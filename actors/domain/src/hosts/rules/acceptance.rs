//! Commands on the [instances](crate::hosts::instance) of agents, and on the attempts that are offered to them.
//!
//! Invariant: an attempt that is withdrawn was never accepted, so it is queued again under any delivery guarantee.

use std::sync::Arc;

use escapement_base::codec::Since;
use escapement_base::identifier::{ExecutionId, TenantId};
use escapement_base::limits::AGENT_CHANGES_PER_COMMAND_MAX;
use escapement_base::planted::Bug;
use escapement_base::timestamp::{Span, Timestamp};

use crate::encoding::capability::Capability;
use crate::executions::decide as execution_rules;
use crate::executions::failure::{Failure, FailureClass};
use crate::executions::state::{CancelCause, Execution};
use crate::hosts::instance::{
    Acceptance, InstanceFact, InstanceReport, InstanceRequest, Instances, KILL_TIMEOUT, Standing,
    TIMEOUT_MARGIN,
};
use crate::hosts::protocol::AttemptId;
use crate::hosts::{AgentEvent, AgentId, IfOffline, instance, reboot};
use crate::messages::command::{AttemptOutcome, AttemptResult};
use crate::messages::event::{AttemptEnded, Event, GiveUpCause};
use crate::messages::response::{Accepted, Rejection};
use crate::state::ClusterState;
use crate::state::apply::{ApplyContext, check_limit};

/// An acceptance that is repeated after this long restarts the timeout, because the attempt has not started yet.
const ACCEPTANCE_RENEWED_AFTER: Span = Span::seconds(5);

impl ClusterState {
    /// The instances of an agent, unless its release or the cluster's format has none.
    #[must_use]
    pub fn instances(&self, agent: &AgentId) -> Option<&Instances> {
        self.agents.instances.get(agent).map(|instances| &**instances)
    }

    /// How far an execution's agent has come with its attempt. `None` if that starts without an acceptance.
    #[must_use]
    pub fn acceptance(&self, open: &Execution) -> Option<Acceptance> {
        self.agents.acceptances.get(&(open.tenant, open.id)).copied()
    }

    /// An instance's standing, and the probe that it must repeat.
    #[must_use]
    pub fn standing_of(&self, agent: &AgentId, id: u64) -> (Standing, u64) {
        match self.instances(agent) {
            _ if !self.supports(Capability::AgentInstances) => (Standing::Untracked, 0),
            Some(instances) => instances.standing_of(id),
            None => (Standing::Waiting, 0),
        }
    }

    /// What an instance's report would change.
    #[must_use]
    pub fn instance_changes(
        &self,
        agent: &AgentId,
        report: Option<&InstanceReport>,
        now: Timestamp,
    ) -> Vec<InstanceFact> {
        if !self.supports(Capability::AgentInstances)
            || self.agents.get(agent).is_none_or(|known| known.is_revoked)
        {
            return Vec::new();
        }
        Instances::decide(self.instances(agent), report, agent.0 == TenantId::CLUSTER, now)
    }

    /// Whether an attempt that reboots its host has run out of time.
    #[must_use]
    pub fn is_reboot_overdue(&self, open: &Execution, now: Timestamp) -> bool {
        let Some(Acceptance::Accepted { at, .. }) = self.acceptance(open) else { return false };
        if !open.rules.requirement.reboots() || now.since(at) < open.rules.timeout {
            return false;
        }

        let instances = open.agent().and_then(|agent| self.instances(&agent));
        let is_back = instances.is_some_and(|it| it.has_arrival_since(at));
        now >= at.plus(open.rules.timeout).plus(if is_back {
            reboot::REPORT_TIMEOUT
        } else {
            open.kill_grace()
        })
    }

    /// Whether `if_offline: fail` ends an attempt: its host is out of contact, and its supervisor has ended it by now.
    #[must_use]
    pub fn is_silent_past_timeout(&self, open: &Execution, now: Timestamp) -> bool {
        let fails = open.rules.requirement.host().is_some_and(|needs| needs.if_offline == IfOffline::Fail);
        let held = || self.agents.get(&open.agent()?)?.held.get(&open.id);
        if !fails || !self.supports(Capability::SilentTimeouts) || !held().is_some_and(|it| it.is_unreachable)
        {
            return false;
        }

        match self.acceptance(open) {
            Some(Acceptance::Accepted { at, .. }) => {
                let due = at.plus(open.rules.timeout).plus(TIMEOUT_MARGIN);
                now >= due && now >= due.plus(open.kill_grace()) || Bug::EarlySilentTimeout.is_planted()
            }
            Some(Acceptance::Overdue(_)) => true,
            Some(Acceptance::Offered) | None => false,
        }
    }

    fn offers_to(&self, agent: &AgentId) -> Vec<Arc<Execution>> {
        let is_offered = |open: &&Arc<Execution>| self.acceptance(open) == Some(Acceptance::Offered);
        self.attempts_of(agent).filter(is_offered).cloned().collect()
    }
}

impl ApplyContext<'_> {
    pub(super) fn instance(&mut self, request: &InstanceRequest) -> Result<Accepted, Rejection> {
        let within_limit =
            |count| check_limit("attempts in one command", count, AGENT_CHANGES_PER_COMMAND_MAX);
        match request {
            InstanceRequest::Report { agent, report } => {
                for fact in self.replica.instance_changes(agent, report.as_ref(), self.at) {
                    self.record_instance(agent, fact);
                }
                if self.replica.instances(agent).is_some_and(|instances| !instances.takes_work()) {
                    self.withdraw_offers(agent);
                }
            }
            InstanceRequest::Accept { agent, instance, attempts } => {
                within_limit(attempts.len())?;
                if self.replica.standing_of(agent, *instance).0 == Standing::Current {
                    attempts.iter().for_each(|id| self.accept(agent, *instance, *id));
                }
            }
            InstanceRequest::Overdue { agent, attempts } => {
                within_limit(attempts.len())?;
                attempts.iter().for_each(|(id, is_asked)| self.enforce_timeout(agent, *id, *is_asked));
            }
            InstanceRequest::Withdraw(attempts) => {
                within_limit(attempts.len())?;
                attempts.iter().for_each(|id| self.withdraw_unaccepted(*id));
            }
            InstanceRequest::EndStalls(runs) => {
                check_limit("stalled runs in one command", runs.len(), instance::STALLS_PER_COMMAND_MAX)?;
                runs.iter().for_each(|run| self.end_stall(*run));
            }
            InstanceRequest::Abandon(execution) => return self.abandon(*execution),
        }
        Ok(Accepted::Done)
    }

    fn record_instance(&mut self, (tenant, name): &AgentId, fact: InstanceFact) {
        self.record_agent(*tenant, AgentEvent::Instance { name: name.clone(), fact, since: Since });
    }

    fn record_acceptance(&mut self, open: &Execution, (_, name): &AgentId, token: u64, is_overdue: bool) {
        let (task, execution, name) = (open.task, open.id, name.clone());
        let event = AgentEvent::Acceptance { task, execution, token, name, is_overdue, since: Since };
        self.record_agent(open.tenant, event);
    }

    fn held_by(&self, agent: &AgentId, id: AttemptId) -> Option<(Arc<Execution>, Option<Acceptance>)> {
        let (open, ..) = self.replica.attempt_on_agent(id).filter(|(_, holder, _)| holder == agent)?;
        let acceptance = self.replica.acceptance(&open);
        Some((open, acceptance))
    }

    fn accept(&mut self, agent: &AgentId, own: u64, id: AttemptId) {
        let Some((open, acceptance)) = self.held_by(agent, id) else { return };
        let is_new = match acceptance {
            None | Some(Acceptance::Offered) => true,
            Some(Acceptance::Accepted { at, instance }) => {
                instance == own && self.at.since(at) >= ACCEPTANCE_RENEWED_AFTER
            }
            Some(Acceptance::Overdue(_)) => false,
        };
        if is_new {
            self.record_acceptance(&open, agent, id.1, false);
        }
    }

    /// The host gets no further attempt until it responds, so the others that it was offered are withdrawn too.
    fn withdraw_unaccepted(&mut self, id: AttemptId) {
        let Some((open, agent, _)) = self.replica.attempt_on_agent(id) else { return };
        if self.replica.acceptance(&open) != Some(Acceptance::Offered) {
            return;
        }
        if self.replica.instances(&agent).is_some_and(Instances::takes_work) {
            self.record_instance(&agent, InstanceFact::Unresponsive);
        }
        self.withdraw_offers(&agent);
    }

    /// The leader withdraws any that are beyond the limit later.
    fn withdraw_offers(&mut self, agent: &AgentId) {
        for open in self.replica.offers_to(agent).into_iter().take(AGENT_CHANGES_PER_COMMAND_MAX) {
            self.record(open.tenant, self.ended_by_cluster(&open, AttemptOutcome::NotStarted));
            self.stop_past_failure_limit(open.id);
            self.continue_after(&open);
        }
    }

    /// First asks the host to kill the attempt, so that a result which it already has still counts.
    fn enforce_timeout(&mut self, agent: &AgentId, id: AttemptId, is_asked: bool) {
        match self.held_by(agent, id) {
            Some((open, _)) if open.rules.requirement.reboots() => self.end_overdue_reboot(agent, &open),
            Some((open, _)) if self.replica.is_silent_past_timeout(&open, self.at) => {
                self.end_silent(agent, &open, id);
            }
            Some((open, Some(Acceptance::Accepted { at, .. }))) if self.is_past_timeout(&open, at) => {
                self.record_acceptance(&open, agent, id.1, true);
            }
            Some((open, Some(Acceptance::Overdue(at)))) if is_asked && self.at.since(at) >= KILL_TIMEOUT => {
                self.record_contact(id, true);
                let event = match self.ended_by_cluster(&open, AttemptOutcome::TimedOut) {
                    // It may still be running, so no other attempt may start.
                    Event::TaskRetry { task, execution, ended, .. } => {
                        let (ended, cause) = (Some(ended), GiveUpCause::OutcomeUnknown);
                        Event::TaskTimedOut { task, execution, ended, cause }
                    }
                    event => event,
                };
                self.conclude(&open, event);
                self.continue_after(&open);
            }
            Some(_) | None => {}
        }
    }

    /// The proposer waits for the margin too, but its clock may be ahead.
    fn is_past_timeout(&self, open: &Execution, accepted_at: Timestamp) -> bool {
        let timeout_at = accepted_at.plus(open.rules.timeout);
        if !self.replica.supports(Capability::TimeoutMargins) {
            return self.at >= timeout_at;
        }

        let due = timeout_at.plus(TIMEOUT_MARGIN);
        self.at >= due && self.at >= due.plus(open.kill_grace())
    }

    /// The attempt may have done its work, so it is not retried.
    fn end_silent(&mut self, (_, name): &AgentId, open: &Execution, id: AttemptId) {
        self.record_contact(id, true);
        let error = format!(
            "the host `{name}` is out of contact, and the timeout of {} has passed: the outcome is unknown, and any \
             output that it has not sent is missing",
            open.rules.timeout
        );
        let ended = AttemptEnded {
            token: id.1,
            started_at: open.grant().map_or(self.at, |grant| grant.since),
            finished_at: self.at,
            failure: Some(FailureClass::TimedOut),
            error: Some(error.into()),
            failed_items: None,
            usage: None,
            artifacts: Vec::new(),
            error_line: None,
        };
        let cause = GiveUpCause::OutcomeUnknown;
        self.conclude(
            open,
            Event::TaskTimedOut { task: open.task, execution: open.id, ended: Some(ended), cause },
        );
        self.continue_after(open);
    }

    /// The host is not asked first, because it may never return.
    fn end_overdue_reboot(&mut self, (_, name): &AgentId, open: &Execution) {
        if !self.replica.is_reboot_overdue(open, self.at) {
            return;
        }

        let mut error = format!("the host `{name}` did not reboot and return within {}", open.rules.timeout);
        if self.replica.supports(Capability::UnsentOutput) {
            error.push_str("; any output that it has not sent is missing");
        }
        let failure = Failure { class: FailureClass::TimedOut, ..Failure::new(error) };
        self.conclude(open, self.ended_by_cluster(open, AttemptOutcome::Failed(failure)));
        self.continue_after(open);
    }

    /// The event that ends a running attempt without a result from its host.
    pub(super) fn ended_by_cluster(&self, open: &Execution, outcome: AttemptOutcome) -> Event {
        let (token, started_at) = open.grant().map_or((0, self.at), |grant| (grant.token, grant.since));
        let result = AttemptResult {
            execution: open.id,
            tenant: open.tenant,
            token,
            started_at,
            finished_at: self.at,
            outcome,
            usage: None,
            artifacts: Vec::new(),
        };
        execution_rules::report(open, &result, self.at)
    }

    /// Cancels an execution, and ends its attempts on hosts, or those of its steps.
    fn abandon(&mut self, execution: ExecutionId) -> Result<Accepted, Rejection> {
        let accepted = self.cancel(execution)?;
        let steps = self.replica.workflow_run(execution).into_iter().flat_map(|run| run.open_steps());
        let open = steps.chain([execution]).filter_map(|id| self.replica.executions.get(&id));
        let on_hosts = open.filter(|open| open.agent().is_some()).take(AGENT_CHANGES_PER_COMMAND_MAX);
        for open in on_hosts.cloned().collect::<Vec<_>>() {
            let cause = open.cancelling.unwrap_or(CancelCause::Requested);
            self.record(open.tenant, execution_rules::stopped(&open, cause, None));
            self.continue_after(&open);
        }
        Ok(accepted)
    }
}
