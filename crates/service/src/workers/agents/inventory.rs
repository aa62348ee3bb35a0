//! Lists, drains, labels and revokes a tenant's agents. Nodes that are hosts are listed too, but are changed only
//! through the cluster's configuration.

use std::sync::Arc;

use escapement_actors::intent::Intent;
use escapement_base::codec::Since;
use escapement_base::identifier::{ExecutionId, TaskId, TenantId};
use escapement_boxed::boxed;
use escapement_domain::hosts::{
    Agent, AgentRejection, AgentRequest, Labels, agent_id, is_node_host, node_host,
};
use escapement_domain::messages::command::Request;
use escapement_domain::messages::response::Rejection;
use escapement_domain::state::ClusterState;
use escapement_domain::tasks::state::PauseTerms;
use escapement_security::Permission;

use super::AgentService;
use super::join_tokens::may_assign_labels;
use crate::context::caller::Caller;
use crate::context::error::ServiceError;

/// An agent, or a node that is a host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AgentView {
    /// Its name.
    pub name: Arc<str>,
    /// Its state.
    pub agent: Arc<Agent>,
    /// Whether it is drained, as an agent or as a node.
    pub is_drained: bool,
    /// Its attempts that belong to the caller's tenant.
    pub attempts: Vec<AgentAttemptView>,
}

/// An attempt that an agent holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AgentAttemptView {
    /// The task.
    pub task: TaskId,
    /// The execution.
    pub execution: ExecutionId,
    /// Whether it has been out of contact for its `lost_after`.
    pub is_unreachable: bool,
}

/// A problem of an agent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AgentProblem {
    /// `blocked`, `unresponsive` or `duplicated`.
    pub kind: &'static str,
    /// Its description.
    pub detail: String,
}

impl AgentView {
    fn of(state: &ClusterState, tenant: Option<TenantId>, name: &Arc<str>, agent: &Arc<Agent>) -> Self {
        let attempts = agent.held.iter().filter_map(|(execution, held)| {
            let open = state.execution(*execution).filter(|open| Some(open.tenant) == tenant)?;
            Some(AgentAttemptView {
                task: open.task,
                execution: *execution,
                is_unreachable: held.is_unreachable,
            })
        });
        let is_drained_node =
            is_node_host(name) && state.drained().iter().any(|node| node_host(*node) == *name);
        Self {
            name: name.clone(),
            agent: agent.clone(),
            is_drained: agent.is_drained || is_drained_node,
            attempts: attempts.collect(),
        }
    }
}

impl<'a> AgentService<'a> {
    /// Lists the tenant's agents by name, and then the nodes that are hosts.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn agents(self, caller: &Caller) -> Result<Vec<AgentView>, ServiceError> {
        caller.may(Permission::ReadAgents)?;
        self.await_readable(caller.consistency).await?;
        Ok(self.deps.replica.read(|state| {
            let tenant = state.tenant_number(caller.tenant());
            let owners =
                tenant.filter(|tenant| *tenant != TenantId::CLUSTER).into_iter().chain([TenantId::CLUSTER]);
            let hosts = owners.flat_map(|owner| state.agents().of(owner));
            hosts.map(|(name, agent)| AgentView::of(state, tenant, name, agent)).collect()
        }))
    }

    /// Returns an agent, or a node that is a host.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn agent(self, caller: &Caller, name: &str) -> Result<AgentView, ServiceError> {
        caller.may(Permission::ReadAgents)?;
        self.await_readable(caller.consistency).await?;
        self.agent_view(caller, name)
    }

    /// Why an agent gets no work or needs attention, beyond being offline or drained. The caller has read the agent.
    #[must_use]
    pub fn problems(self, caller: &Caller, name: &Arc<str>) -> Vec<AgentProblem> {
        self.deps.replica.read(|state| {
            let tenant = state.tenant_number(caller.tenant()).unwrap_or(TenantId::CLUSTER);
            let Some(instances) = state.instances(&agent_id(tenant, name)) else { return Vec::new() };
            let problems = [
                instances.obstacle().map(|obstacle| ("blocked", obstacle.to_string())),
                instances
                    .is_unresponsive()
                    .then(|| ("unresponsive", "it has not responded since it was offered an attempt".into())),
                instances.duplicate().map(|duplicate| ("duplicated", duplicate.to_string())),
            ];
            problems.into_iter().flatten().map(|(kind, detail)| AgentProblem { kind, detail }).collect()
        })
    }

    /// Drains an agent, so that it only finishes its current attempts, or undrains it.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn drain_agent(
        self,
        caller: &Caller,
        name: &str,
        drained: bool,
    ) -> Result<AgentView, ServiceError> {
        caller.may(Permission::DrainAgents)?;
        let name = not_a_node(name, "use `escapement cluster drain` or `undrain`")?;
        let request = AgentRequest::Drain { name: name.clone(), drained };
        self.execute(caller, Intent::Shared(Request::Agent(request, Since))).await?;
        self.agent_view(caller, &name)
    }

    /// Drains an agent, and replaces the end and the reason of an earlier drain.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn drain_with_terms(
        self,
        caller: &Caller,
        name: &str,
        terms: PauseTerms,
    ) -> Result<AgentView, ServiceError> {
        if terms == PauseTerms::NONE {
            return self.drain_agent(caller, name, true).await;
        }

        caller.may(Permission::DrainAgents)?;
        let name = not_a_node(name, "use `escapement cluster drain`")?;
        let request = Request::DrainAgent { name: name.clone(), terms, since: Since };
        self.execute(caller, Intent::Shared(request)).await?;
        self.agent_view(caller, &name)
    }

    /// The end and the reason of an agent's drain. The caller has read the agent.
    #[must_use]
    pub fn drain_terms(self, caller: &Caller, name: &Arc<str>) -> PauseTerms {
        let Some(tenant) = self.tenant_number(caller.tenant()) else { return PauseTerms::NONE };
        self.deps.replica.read(|state| state.agents().drain_terms(&(tenant, name.clone())).clone())
    }

    /// Replaces an agent's labels.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn label_agent(
        self,
        caller: &Caller,
        name: &str,
        labels: Labels,
    ) -> Result<AgentView, ServiceError> {
        may_assign_labels(caller)?;
        let name = not_a_node(name, "set its labels in cluster.toml")?;
        let request = AgentRequest::Label { name: name.clone(), labels: Arc::new(labels) };
        self.execute(caller, Intent::Shared(Request::Agent(request, Since))).await?;
        self.agent_view(caller, &name)
    }

    /// Revokes an agent's key. Its name is free again once it holds no attempt.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn revoke_agent(self, caller: &Caller, name: &str) -> Result<(), ServiceError> {
        caller.may(Permission::ManageAgents)?;
        let name = not_a_node(name, "use `escapement cluster remove-node`")?;
        self.execute(caller, Intent::Shared(Request::Agent(AgentRequest::Revoke { name }, Since)))
            .await
            .map(drop)
    }

    fn agent_view(self, caller: &Caller, name: &str) -> Result<AgentView, ServiceError> {
        let found = self.deps.replica.read(|state| {
            let tenant = state.tenant_number(caller.tenant());
            // A tenant that has stored nothing yet has no number, and sees only the nodes.
            let id = agent_id(tenant.unwrap_or(TenantId::CLUSTER), &name.into());
            state.agents().get(&id).map(|agent| AgentView::of(state, tenant, &id.1, agent))
        });
        found.ok_or_else(|| Rejection::Agent(AgentRejection::NoSuchAgent, Since).into())
    }
}

fn not_a_node(name: &str, advice: &str) -> Result<Arc<str>, ServiceError> {
    if is_node_host(name) {
        let detail = format!("{name} is a node, not an agent: {advice}");
        return Err(ServiceError::invalid("", detail));
    }
    Ok(name.into())
}
