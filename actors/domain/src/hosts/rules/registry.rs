//! Commands on join tokens and agents.

use std::sync::Arc;

use escapement_base::codec::Since;
use escapement_base::identifier::{NodeId, TenantId};
use escapement_base::limits::{AGENT_CHANGES_PER_COMMAND_MAX, AGENTS_MAX, JOIN_TOKENS_MAX};

use crate::encoding::capability::Capability;
use crate::hosts::{
    Agent, AgentEvent, AgentId, AgentRejection, AgentReport, AgentRequest, Labels, is_node_host, node_host,
};
use crate::messages::event::Event;
use crate::messages::record::Hash;
use crate::messages::response::{Accepted, Rejection};
use crate::state::apply::{ApplyContext, check_limit};
use crate::tasks::state::PauseTerms;

fn rejected(rejection: AgentRejection) -> Rejection {
    Rejection::Agent(rejection, Since)
}

impl ApplyContext<'_> {
    pub(crate) fn agent(&mut self, request: &AgentRequest) -> Result<Accepted, Rejection> {
        let tenant = self.tenant;
        let event = match request {
            AgentRequest::CreateToken { id, token } => {
                let valid = self.replica.agents.tokens_of(tenant).filter(|(_, old)| old.expires_at > self.at);
                check_limit("join tokens", valid.count() + 1, JOIN_TOKENS_MAX)?;
                Some(AgentEvent::TokenCreated { id: id.clone(), token: token.clone() })
            }
            AgentRequest::RevokeToken { id } => {
                self.replica.agents.token(tenant, id).ok_or(rejected(AgentRejection::NoSuchToken))?;
                Some(AgentEvent::TokenRevoked { id: id.clone() })
            }
            AgentRequest::Join { id, name, key, report } => self.join_agent(id, name, *key, report)?,
            AgentRequest::Label { name, labels } => (self.own_agent(name)?.labels != *labels)
                .then(|| AgentEvent::Labelled { name: name.clone(), labels: labels.clone() }),
            AgentRequest::Drain { name, drained } => {
                return self.drain_agent(name, drained.then_some(&PauseTerms::NONE));
            }
            AgentRequest::Revoke { name } => {
                self.own_agent(name)?;
                Some(AgentEvent::Revoked { name: name.clone() })
            }
            AgentRequest::Report { agent, report } => return self.update_report(agent, report),
            AgentRequest::PutNode { node, labels, report } => return self.put_node(*node, labels, report),
            AgentRequest::RemoveNode { node } => return Ok(self.remove_node(*node)),
            AgentRequest::SetOnline(changes) => return self.record_connections(changes),
            AgentRequest::UpdateAttempts(updates) => return self.update_attempts(updates),
            AgentRequest::SetContact { silent, reached } => return self.set_contact(silent, reached),
            AgentRequest::Progress(reports, _) => return self.record_progress(reports),
            AgentRequest::Loan(request) => return self.change_loan(request),
            AgentRequest::Instance(request, _) => return self.instance(request),
        };
        event.into_iter().for_each(|event| self.record_agent(tenant, event));
        Ok(Accepted::Done)
    }

    pub(crate) fn record_agent(&mut self, tenant: TenantId, event: AgentEvent) {
        self.record(tenant, Event::Agent(event, Since));
    }

    fn active_agent(&self, id: &AgentId) -> Result<&Arc<Agent>, Rejection> {
        let agent = self.replica.agents.get(id).filter(|agent| !agent.is_revoked);
        agent.ok_or(rejected(AgentRejection::NoSuchAgent))
    }

    pub(super) fn own_agent(&self, name: &Arc<str>) -> Result<&Arc<Agent>, Rejection> {
        self.active_agent(&(self.tenant, name.clone()))
    }

    fn join_agent(
        &self,
        id: &Arc<str>,
        name: &Arc<str>,
        key: Hash,
        report: &AgentReport,
    ) -> Result<Option<AgentEvent>, Rejection> {
        let known = self.replica.agents.get(&(self.tenant, name.clone()));
        if known.is_some_and(|agent| agent.key == Some(key)) {
            return Ok(None);
        }
        let token = self.replica.agents.token(self.tenant, id).filter(|token| token.expires_at > self.at);
        let token = token.ok_or(rejected(AgentRejection::NoSuchToken))?;
        if is_node_host(name) {
            return Err(rejected(AgentRejection::NameReserved));
        }
        if known.is_some() {
            return Err(rejected(AgentRejection::NameTaken));
        }
        if !token.names.is_empty() && !token.names.contains(name) {
            return Err(rejected(AgentRejection::NameNotInToken(Since)));
        }
        // The name alone would give the agent that host's jobs and secrets.
        let is_addressed = self.replica.agents.former.contains_key(&(self.tenant, name.clone()))
            || self.replica.named_hosts.of(self.tenant, name) > 0;
        if token.names.is_empty() && is_addressed && self.replica.supports(Capability::JoinTokenNames) {
            return Err(rejected(AgentRejection::NameNeedsToken(Since)));
        }
        // Counting a tenant's agents is slow, and most clusters are far from the limit.
        if self.replica.agents.iter().len() >= AGENTS_MAX {
            check_limit("agents", self.replica.agents.of(self.tenant).count() + 1, AGENTS_MAX)?;
        }
        Ok(Some(AgentEvent::Joined {
            name: name.clone(),
            token: Some(id.clone()),
            key: Some(key),
            labels: token.labels.clone(),
            report: report.clone(),
        }))
    }

    fn update_report(&mut self, id: &AgentId, report: &AgentReport) -> Result<Accepted, Rejection> {
        if self.active_agent(id)?.report != *report {
            self.record_agent(id.0, AgentEvent::Reported { name: id.1.clone(), report: report.clone() });
        }
        Ok(Accepted::Done)
    }

    fn put_node(
        &mut self,
        node: NodeId,
        labels: &Arc<Labels>,
        report: &AgentReport,
    ) -> Result<Accepted, Rejection> {
        let id = (TenantId::CLUSTER, node_host(node));
        let (name, labels) = (id.1.clone(), labels.clone());
        if self.replica.agents.get(&id).is_none() {
            let report = report.clone();
            self.record_agent(id.0, AgentEvent::Joined { name, token: None, key: None, labels, report });
        } else if self.active_agent(&id)?.labels != labels {
            self.record_agent(id.0, AgentEvent::Labelled { name, labels });
        }
        self.update_report(&id, report)
    }

    fn remove_node(&mut self, node: NodeId) -> Accepted {
        let id = (TenantId::CLUSTER, node_host(node));
        if self.active_agent(&id).is_ok() {
            self.record_agent(id.0, AgentEvent::Revoked { name: id.1 });
        }
        Accepted::Done
    }

    pub(super) fn record_connections(&mut self, changes: &[(AgentId, bool)]) -> Result<Accepted, Rejection> {
        check_limit("agents in one command", changes.len(), AGENT_CHANGES_PER_COMMAND_MAX)?;
        for (id, is_online) in changes {
            if self.active_agent(id).is_ok_and(|agent| agent.is_online != *is_online) {
                self.record_agent(id.0, AgentEvent::Connection { name: id.1.clone(), is_online: *is_online });
            }
        }
        Ok(Accepted::Done)
    }
}
