//! Agents and join tokens, and how records change them.
//!
//! Invariant: an agent's `held` lists exactly the running attempts that were granted to it.
//!
//! Does not contain: heartbeats. The leader keeps them in memory and proposes only changes of condition.

mod acceptance;
mod attempts;
mod drains;
mod grants;
mod lending;
mod loans;
mod registry;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use escapement_base::codec::Since;
use escapement_base::identifier::{ExecutionId, TaskId, TenantId};
use escapement_base::timestamp::Timestamp;
use serde::{Deserialize, Serialize};

use crate::encoding::capability::Capability;
use crate::executions::state::{Execution, Stage, Status};
use crate::hosts::instance::{Acceptance, InstanceFact, Instances};
use crate::hosts::loan::Loan;
use crate::hosts::{Agent, AgentEvent, AgentId, AgentResult, HeldAttempt, JoinToken, agent_id, node_host};
use crate::messages::record::{Hash, Record};
use crate::state::ClusterState;
use crate::state::footprint::{Counted, account};
use crate::tasks::state::PauseTerms;
use crate::tenants::rules::shards::Transfer;

/// The revoked keys that are remembered for one name.
const REVOKED_KEYS_MAX: usize = 8;

/// The agents and join tokens of all tenants.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Agents {
    all: Counted<AgentId, Arc<Agent>>,
    tokens: Counted<(TenantId, Arc<str>), JoinToken>,
    loans: Counted<(AgentId, TaskId), Arc<Loan>>,
    /// The tasks with `offline`, by the host that they name.
    offline_tasks: BTreeSet<(AgentId, TaskId)>,
    /// The names of revoked agents, each with the digests of its latest keys.
    #[serde(with = "Since::<23>")]
    former: Counted<AgentId, Vec<Hash>>,
    #[serde(with = "Since::<23>")]
    instances: Counted<AgentId, Arc<Instances>>,
    /// The running attempts of agents that have instances, by the execution's tenant.
    #[serde(with = "Since::<23>")]
    acceptances: BTreeMap<(TenantId, ExecutionId), Acceptance>,
    /// The drains that have an end or a reason.
    #[serde(with = "Since::<24>")]
    drains: Counted<AgentId, PauseTerms>,
}

account! {
    Agents {
        counted: all, tokens, loans, former, instances, drains;
        free:
            offline_tasks = "covered by the fixed cost of a task",
            acceptances = "covered by the fixed cost of an execution";
    }
}

impl Agents {
    /// One agent.
    #[must_use]
    pub fn get(&self, id: &AgentId) -> Option<&Arc<Agent>> {
        self.all.get(id)
    }

    /// Every agent.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = (&AgentId, &Arc<Agent>)> {
        self.all.iter()
    }

    /// A tenant's agents by name. Those of [`TenantId::CLUSTER`] are the nodes.
    pub fn of(&self, tenant: TenantId) -> impl Iterator<Item = (&Arc<str>, &Arc<Agent>)> {
        of_tenant(&self.all, tenant)
    }

    /// A join token, which may have expired.
    #[must_use]
    pub fn token(&self, tenant: TenantId, id: &Arc<str>) -> Option<&JoinToken> {
        self.tokens.get(&(tenant, id.clone()))
    }

    /// A tenant's join tokens by identifier, including some that have expired.
    pub fn tokens_of(&self, tenant: TenantId) -> impl Iterator<Item = (&Arc<str>, &JoinToken)> {
        of_tenant(&self.tokens, tenant)
    }

    pub(crate) fn forget(&mut self, tenant: TenantId) {
        self.all.retain(|(owner, _), _| *owner != tenant);
        self.tokens.retain(|(owner, _), _| *owner != tenant);
        self.drains.retain(|(owner, _), _| *owner != tenant);
        self.former.retain(|(owner, _), _| *owner != tenant);
        self.instances.retain(|(owner, _), _| *owner != tenant);
        self.acceptances.retain(|(owner, _), _| *owner != tenant);
    }

    pub(crate) fn rewind(&mut self, back: &impl Fn(Timestamp) -> Timestamp) {
        self.instances.change_all(|instances| Arc::make_mut(instances).rewind(back));
        for acceptance in self.acceptances.values_mut() {
            if let Acceptance::Accepted { at, .. } | Acceptance::Overdue(at) = acceptance {
                *at = back(*at);
            }
        }
    }

    fn get_mut(&mut self, id: &AgentId) -> Option<&mut Agent> {
        self.all.get_mut(id).map(Arc::make_mut)
    }

    fn use_token(&mut self, key: &(TenantId, Arc<str>)) {
        let Some(token) = self.tokens.get_mut(key) else { return };
        token.uses = token.uses.saturating_sub(1);
        if token.uses == 0 {
            self.tokens.remove(key);
        }
    }
}

fn of_tenant<T>(map: &BTreeMap<AgentId, T>, tenant: TenantId) -> impl Iterator<Item = (&Arc<str>, &T)> {
    let entries = map.range((tenant, Arc::default())..).take_while(move |((owner, _), _)| *owner == tenant);
    entries.map(|((_, name), value)| (name, value))
}

impl ClusterState {
    /// The agents and join tokens.
    #[must_use]
    pub fn agents(&self) -> &Agents {
        &self.agents
    }

    /// The running attempts of an agent.
    pub fn attempts_of(&self, id: &AgentId) -> impl Iterator<Item = &Arc<Execution>> {
        let held = self.agents.get(id).into_iter().flat_map(|agent| agent.held.keys());
        held.filter_map(|execution| self.executions.get(execution))
    }

    pub(crate) fn evolve_agents(&mut self, record: &Record, event: &AgentEvent) {
        let (tenant, at) = (record.header.tenant, record.header.at);
        let id = |name: &Arc<str>| agent_id(tenant, name);
        match event {
            AgentEvent::TokenCreated { id, token } => {
                self.agents.tokens.retain(|(owner, _), token| *owner != tenant || token.expires_at > at);
                self.agents.tokens.insert((tenant, id.clone()), token.clone());
            }
            AgentEvent::TokenRevoked { id } => drop(self.agents.tokens.remove(&(tenant, id.clone()))),
            AgentEvent::Joined { name, token, key, labels, report } => {
                token.iter().for_each(|token| self.agents.use_token(&(tenant, token.clone())));
                let agent = Agent {
                    key: *key,
                    labels: labels.clone(),
                    report: report.clone(),
                    joined_at: at,
                    is_online: true,
                    changed_at: at,
                    is_drained: false,
                    is_revoked: false,
                    held: BTreeMap::new(),
                    last_result: None,
                };
                self.agents.all.insert(id(name), Arc::new(agent));
                self.update_host(&id(name));
            }
            AgentEvent::Reported { name, report } => {
                self.change_agent(&id(name), |agent| agent.report = report.clone());
            }
            AgentEvent::Labelled { name, labels } => {
                self.change_agent(&id(name), |agent| agent.labels = labels.clone());
            }
            AgentEvent::Drained { name, drained } => {
                self.agents.drains.remove(&id(name));
                self.change_agent(&id(name), |agent| agent.is_drained = *drained);
            }
            AgentEvent::Revoked { name } => self.revoke_agent(&id(name)),
            AgentEvent::Connection { name, is_online } => self.set_online(&id(name), *is_online, at),
            AgentEvent::OutputStored { execution, name, node, .. } => {
                self.change_held(&id(name), *execution, |held| held.stored_on = Some(*node));
            }
            AgentEvent::Contact { execution, name, is_reachable, .. } => {
                self.change_held(&id(name), *execution, |held| held.is_unreachable = !is_reachable);
            }
            AgentEvent::Loan(event) => self.evolve_loan(record, event),
            AgentEvent::Instance { name, fact, .. } => self.evolve_instances(&id(name), record, fact),
            AgentEvent::Acceptance { execution, name, is_overdue, .. } => {
                let instance = self.instances(&id(name)).map_or(0, |instances| instances.current().id);
                let acceptance =
                    if *is_overdue { Acceptance::Overdue(at) } else { Acceptance::Accepted { at, instance } };
                self.agents.acceptances.insert((tenant, *execution), acceptance);
            }
            AgentEvent::Deferred { execution, until, .. } => {
                let has_start_rules = self.has_start_rules();
                self.move_to(&record.event, *execution, Stage::Retrying { until: *until }, |open| {
                    if has_start_rules && open.rules.requirement.host().is_none() {
                        open.change_options(|options| options.is_returned = true);
                    }
                });
            }
        }
    }

    fn evolve_instances(&mut self, id: &AgentId, record: &Record, fact: &InstanceFact) {
        let known = self.agents.instances.remove(id).map(Arc::unwrap_or_clone);
        match Instances::evolve(known, fact, record.header.sequence, record.header.at) {
            Some(instances) => drop(self.agents.instances.insert(id.clone(), Arc::new(instances))),
            // An older release starts attempts without accepting them.
            None => {
                let held: Vec<_> = self.attempts_of(id).map(|open| (open.tenant, open.id)).collect();
                for key in held {
                    if self.agents.acceptances.get(&key) == Some(&Acceptance::Offered) {
                        self.agents.acceptances.remove(&key);
                    }
                }
            }
        }
        self.update_host(id);
    }

    fn set_online(&mut self, id: &AgentId, is_online: bool, at: Timestamp) {
        self.change_agent(id, |agent| {
            agent.is_online = is_online;
            agent.changed_at = at;
        });
    }

    fn change_agent(&mut self, id: &AgentId, change: impl FnOnce(&mut Agent)) {
        if let Some(agent) = self.agents.get_mut(id) {
            change(agent);
        }
        self.update_host(id);
    }

    fn change_held(&mut self, id: &AgentId, execution: ExecutionId, change: impl FnOnce(&mut HeldAttempt)) {
        if let Some(held) = self.agents.get_mut(id).and_then(|agent| agent.held.get_mut(&execution)) {
            change(held);
        }
    }

    fn revoke_agent(&mut self, id: &AgentId) {
        self.agents.drains.remove(id);
        if let Some(key) = self
            .agents
            .get(id)
            .and_then(|agent| agent.key)
            .filter(|_| self.supports(Capability::JoinTokenNames))
        {
            let keys = self.agents.former.entry(id.clone()).or_default();
            keys.insert(0, key);
            keys.truncate(REVOKED_KEYS_MAX);
        }
        self.change_agent(id, |agent| {
            agent.is_revoked = true;
            agent.key = None;
        });
    }

    /// Whether this cluster had an agent with this key, and has revoked it. A cluster that merely does not know the key may have
    /// started without its data, and must not make agents kill their jobs.
    #[must_use]
    pub fn has_revoked(&self, id: &AgentId, key: Hash) -> bool {
        // Earlier formats and deleted tenants keep no record of their keys.
        !self.supports(Capability::JoinTokenNames)
            || self.deletions.contains_key(&id.0)
            || self.agents.get(id).is_some_and(|agent| agent.is_revoked)
            || self.agents.former.get(id).is_some_and(|keys| keys.contains(&key))
    }

    /// Passes an agent's condition on to the queue, and forgets a revoked agent that holds nothing.
    pub(crate) fn update_host(&mut self, id: &AgentId) {
        if self.agents.get(id).is_some_and(|agent| agent.is_revoked && agent.held.is_empty()) {
            self.agents.all.remove(id);
            self.agents.instances.remove(id);
        }
        let is_drained_node = self.drained.iter().any(|node| node_host(*node) == id.1);
        let available = self
            .agents
            .get(id)
            .filter(|agent| agent.is_online && !agent.is_drained && !agent.is_revoked && !is_drained_node)
            .filter(|_| self.instances(id).is_none_or(Instances::takes_work));
        self.queue.set_host(id, available.map(|agent| agent.labels.clone()));
    }

    /// Passes the condition of every agent on to a queue that was restored from a snapshot.
    pub(crate) fn with_hosts(mut self) -> Self {
        let all: Vec<AgentId> = self.agents.all.keys().cloned().collect();
        all.iter().for_each(|id| self.update_host(id));
        self
    }

    pub(crate) fn hold_on_agent(&mut self, id: &AgentId, execution: ExecutionId) {
        if let Some(agent) = self.agents.get_mut(id) {
            agent.held.insert(execution, HeldAttempt::default());
        }
        if let Some(open) = self.executions.get(&execution).filter(|_| self.agents.instances.contains_key(id))
        {
            let is_lent = open.grant().is_some_and(|grant| grant.holder.lent().is_some());
            let acceptance = if is_lent {
                Acceptance::Accepted { at: self.logged, instance: 0 }
            } else {
                Acceptance::Offered
            };
            self.agents.acceptances.insert((open.tenant, execution), acceptance);
        }
    }

    /// Notes the end of an execution on the agent that holds it, if one does.
    pub(crate) fn note_agent_result(&mut self, execution: ExecutionId, status: Status, at: Timestamp) {
        let Some(open) = self.executions.get(&execution).filter(|_| self.supports(Capability::RunNumbers))
        else {
            return;
        };
        let id = open.agent().filter(|(owner, _)| *owner == open.tenant);
        if let Some(agent) = id.and_then(|id| self.agents.get_mut(&id)) {
            agent.last_result = Some(AgentResult { task: open.task, execution, status, at });
        }
    }

    pub(crate) fn release_from_agent(&mut self, id: &AgentId, execution: ExecutionId) {
        if let Some(open) = self.executions.get(&execution) {
            self.agents.acceptances.remove(&(open.tenant, execution));
        }
        let Some(agent) = self.agents.get_mut(id) else { return };
        agent.held.remove(&execution);
        if agent.is_revoked {
            self.update_host(id);
        } else {
            self.queue.wake_host(id);
        }
    }

    /// Copies agents, join tokens and loans. The tasks must be there already.
    pub(crate) fn transfer_agents(&mut self, source: &Self, transfer: Transfer) {
        self.agents.tokens.extend(transfer.entries(&source.agents.tokens));
        self.agents.drains.extend(transfer.entries(&source.agents.drains));
        self.agents.former.extend(transfer.entries(&source.agents.former));
        self.agents.instances.extend(transfer.entries(&source.agents.instances));
        self.agents.acceptances.extend(transfer.entries(&source.agents.acceptances));
        for (id, agent) in transfer.entries(&source.agents.all) {
            self.agents.all.insert(id.clone(), agent);
            self.update_host(&id);
        }
        for (((_, host), task), loan) in
            source.agents.loans.iter().filter(|((id, _), _)| id.0 == transfer.from)
        {
            // Revisions are counted per cluster. No task has revision 0, so an outdated loan stays outdated.
            let is_current =
                source.task(transfer.from, *task).is_some_and(|it| source.revision(it) == loan.revision);
            let revision =
                self.task(transfer.to, *task).filter(|_| is_current).map_or(0, |it| self.revision(it));
            let loan = Arc::new(Loan { revision, ..(**loan).clone() });
            self.agents.loans.insert(((transfer.to, host.clone()), *task), loan);
        }
    }
}
