//! Decides which hosts run executions, and ends those that must not wait for a host.

use std::collections::BTreeSet;
use std::sync::Arc;

use escapement_base::codec::Since;
use escapement_base::identifier::{ExecutionId, TenantId};
use escapement_base::limits::GRANTS_PER_COMMAND_MAX;
use escapement_base::planted::Bug;
use escapement_base::timestamp::Timestamp;

use crate::dependencies::rules::chains::ended_without_worker;
use crate::encoding::capability::Capability;
use crate::executions::decide as execution_rules;
use crate::executions::failure::FailureClass;
use crate::executions::state::{CancelCause, Execution, Holder};
use crate::hosts::{Agent, AgentEvent, AgentId, HostRequirement, HostSelector, IfOffline, agent_id};
use crate::messages::event::{Event, GiveUpCause, SkipReason};
use crate::placement::HostLane;
use crate::state::ClusterState;
use crate::state::apply::ApplyContext;
use crate::state::budget::Work;
use crate::tasks::definition::Overlap;
use crate::tasks::scheduling_rules::NO_HOST;
use crate::workflows::Workspace;

impl ClusterState {
    /// Whether an agent can take such an attempt. A bound one goes to its host even if the host does not allow it, so
    /// that it fails with the host's reason instead of waiting.
    fn serves(&self, id: &AgentId, agent: &Agent, lane: &HostLane) -> bool {
        agent.free() > 0 && lane.needs().is_some_and(|needs| self.suits(id, agent, lane.tenant, needs))
    }

    /// As [`ClusterState::serves`], whether or not the agent has a free slot.
    pub(crate) fn suits(
        &self,
        id: &AgentId,
        agent: &Agent,
        tenant: TenantId,
        needs: &HostRequirement,
    ) -> bool {
        let place = needs.workspace_host().filter(|_| !self.has_lost_workspace(tenant, needs));
        needs.matches(&id.1, &agent.labels)
            && agent.understands(needs)
            && match place {
                Some(host) => *host == id.1,
                None => needs.bound_to().is_some() || agent.report.offers.satisfies(&needs.work),
            }
    }

    /// Whether the host of a step's workspace is offline, revoked or no longer chosen. One that restarts or is drained is awaited.
    #[must_use]
    pub fn has_lost_workspace(&self, tenant: TenantId, needs: &HostRequirement) -> bool {
        needs.workspace_host().is_some_and(|name| {
            let host = self.agents.get(&agent_id(tenant, name));
            !host.is_some_and(|host| host.is_online && !host.is_revoked && needs.matches(name, &host.labels))
        })
    }

    /// The hosts of a run on each match, available or not. A name without an agent is included, so that the run
    /// accounts for it.
    #[must_use]
    pub fn hosts_matching(&self, tenant: TenantId, selector: &HostSelector) -> Vec<Arc<str>> {
        let known = self.agents.of(tenant).chain(self.agents.of(TenantId::CLUSTER));
        let mut names: BTreeSet<&Arc<str>> = selector.names.iter().collect();
        for (name, agent) in known.filter(|(_, agent)| !agent.is_revoked) {
            if selector.matches(name, &agent.labels) {
                names.insert(name);
            } else {
                names.remove(name);
            }
        }
        names.into_iter().cloned().collect()
    }

    /// Whether `if_offline: skip` finds no host. A step is then skipped at once, so that its host takes no place in a batch.
    pub(crate) fn skips_for_host(&self, tenant: TenantId, needs: &HostRequirement) -> bool {
        needs.if_offline == IfOffline::Skip && self.queue.available_hosts(tenant, needs).next().is_none()
    }

    /// Whether `if_offline: skip` waits although no host is available. An agent that is stopped or unresponsive may only be
    /// restarting, and otherwise soon goes offline, which ends the wait.
    pub(crate) fn awaits_restart(&self, tenant: TenantId, needs: &HostRequirement) -> bool {
        if needs.if_offline != IfOffline::Skip
            || !self.supports(Capability::AwaitedRestarts)
            || Bug::SkippedRestart.is_planted()
        {
            return false;
        }

        let may_return = |name: &Arc<str>, agent: &Agent| {
            agent.is_online
                && !agent.is_drained
                && !agent.is_revoked
                && needs.matches(name, &agent.labels)
                && self.instances(&(tenant, name.clone())).is_some_and(|it| it.obstacle().is_none())
        };
        match needs.bound_to() {
            Some(name) => {
                self.agents.get(&(tenant, name.clone())).is_some_and(|agent| may_return(name, agent))
            }
            None => self.agents.of(tenant).any(|(name, agent)| may_return(name, agent)),
        }
    }

    /// Until when the original of a restored or imported tenant may run an execution on another host. A bound one needs no
    /// wait, because its host starts no attempt beside an earlier one.
    fn end_of_original(&self, open: &Execution) -> Option<Timestamp> {
        let restored_at = self.restored_at(open.tenant)?;
        // An execution from after the backup is unknown here, and must not overlap with a later one either.
        let run = self.step_of(open).filter(|_| self.supports(Capability::FreshRestores));
        let whole = run.map_or(open, |(whole, ..)| whole);
        let conflicts = whole.scheduled_at <= restored_at || whole.rules.overlap != Overlap::Allow;
        let may_run = conflicts && !open.rules.is_bound();
        may_run.then(|| restored_at.plus(open.rules.silence_timeout()))
    }

    pub(crate) fn has_host_work(&self) -> bool {
        self.queue.awake_host_lanes().any(|lane| self.gives_up(lane) || self.least_busy(lane).is_some())
    }

    fn least_busy<'a>(&'a self, lane: &'a HostLane) -> Option<(&'a AgentId, &'a Arc<Agent>)> {
        let needs = lane.needs()?;
        let hosts = self.queue.available_hosts(lane.tenant, needs);
        let hosts = hosts.filter_map(|id| Some((id, self.agents.get(id)?)));
        hosts.filter(|(id, agent)| self.serves(id, agent, lane)).min_by_key(|(_, agent)| agent.held.len())
    }

    fn gives_up(&self, lane: &HostLane) -> bool {
        lane.needs().is_some_and(|needs| {
            (needs.if_offline != IfOffline::Wait || self.has_lost_workspace(lane.tenant, needs))
                && self.queue.available_hosts(lane.tenant, needs).next().is_none()
                && !self.awaits_restart(lane.tenant, needs)
        })
    }

    /// The next execution of an awake lane's host, and the host that gets it; no host if it gives up.
    fn next_for_host(&self, lane: &HostLane) -> Option<(Arc<Execution>, Option<Arc<str>>)> {
        let head = |lane: &HostLane| self.executions.get(&self.queue.head_of(lane)?.1).cloned();
        if self.gives_up(lane) {
            return Some((head(lane)?, None));
        }
        let (id, agent) = self.least_busy(lane)?;
        let first = self.queue.first_lane_of(id, |other| self.serves(id, agent, other))?;
        let (_, name) = if first == lane { id } else { self.least_busy(first)?.0 };
        Some((head(first)?, Some(name.clone())))
    }
}

impl ApplyContext<'_> {
    /// Grants as many attempts to hosts as possible, up to the per-command limit.
    pub(crate) fn grant_to_hosts(&mut self) {
        let mut left = GRANTS_PER_COMMAND_MAX;
        while left > 0 && self.budget_left(Work::HostGrants) > 0 {
            let Some(lane) = self.replica.queue.awake_host_lanes().next().cloned() else { return };
            let Some((open, host)) = self.replica.next_for_host(&lane) else {
                self.replica.queue.rest_host_lane(&lane);
                continue;
            };
            left -= 1;
            if self.dequeue_if_disallowed(open.id) {
                continue;
            }
            if self.stop_past_failure_limit(open.id) {
                self.continue_after(&open);
                continue;
            }
            let Some(name) = host else {
                self.record(open.tenant, self.without_host(&open));
                self.continue_after(&open);
                continue;
            };
            if let Some(until) = self.replica.end_of_original(&open).filter(|until| *until > self.at) {
                let deferred =
                    AgentEvent::Deferred { task: open.task, execution: open.id, until, since: Since };
                self.record_agent(open.tenant, deferred);
                continue;
            }
            let attempt = open.attempts.saturating_add(1);
            let holder = Holder::Agent { name, lent: None, since: Since };
            self.metered(Work::HostGrants, |it| {
                it.record_attempt(open.tenant, open.task, open.id, attempt, holder)
            });
        }
    }

    /// Cancels a queued execution if too many other hosts of its step have failed. Returns whether it did.
    pub(super) fn stop_past_failure_limit(&mut self, execution: ExecutionId) -> bool {
        let open = self.replica.executions.get(&execution);
        let Some(open) = open.filter(|open| self.replica.is_past_failure_limit(open)) else { return false };
        let cause = CancelCause::FailureLimit { since: Since };
        self.record(open.tenant, execution_rules::stopped(open, cause, None));
        true
    }

    pub(crate) fn without_host(&self, open: &Execution) -> Event {
        let needs = open.rules.requirement.host();
        if needs.is_some_and(|needs| needs.if_offline == IfOffline::Skip) {
            return execution_rules::stopped(open, CancelCause::HostUnavailable { since: Since }, None);
        }
        if let Some(host) = needs.and_then(HostRequirement::workspace_host) {
            let caution = if open.losses > 0 { ", and this step may have done its work there" } else { "" };
            let remedy = self.replica.workspace_remedy(open);
            let error = format!(
                "{}: its host `{host}` is offline, revoked or no longer selected{caution}. {remedy}",
                Workspace::LOST
            );
            let ended = ended_without_worker(self.at, self.at, Some((FailureClass::Inputs, error)));
            let cause = GiveUpCause::NotRetried;
            return Event::TaskFailed { task: open.task, execution: open.id, ended, result: None, cause };
        }
        let error = match needs.and_then(HostRequirement::bound_to) {
            Some(name) if &**name == NO_HOST && self.replica.supports(Capability::StartRemedies) => {
                "the start was narrowed with `on`, but matches no host of its task; start it again".to_owned()
            }
            Some(name) => format!("the host `{name}` is offline, drained or unknown"),
            None => "no matching host is online".to_owned(),
        };
        let ended = ended_without_worker(self.at, self.at, Some((FailureClass::NotAllowed, error)));
        let cause = GiveUpCause::HostUnavailable { since: Since };
        Event::TaskFailed { task: open.task, execution: open.id, ended, result: None, cause }
    }

    /// Turns a new execution into a skip if it has no host and must not wait for one.
    pub(crate) fn skip_without_host(&self, tenant: TenantId, needs: &HostRequirement, event: Event) -> Event {
        match event {
            Event::TaskScheduled {
                slot,
                task,
                execution,
                occurrence,
                scheduled_at,
                task_version,
                next,
                binding,
                ..
            } if self.replica.skips_for_host(tenant, needs)
                && !self.replica.awaits_restart(tenant, needs) =>
            {
                let reason = SkipReason::HostUnavailable { since: Since };
                Event::TaskSkipped {
                    slot,
                    task,
                    execution,
                    occurrence,
                    scheduled_at,
                    task_version,
                    next,
                    reason,
                    binding,
                }
            }
            other => other,
        }
    }
}
