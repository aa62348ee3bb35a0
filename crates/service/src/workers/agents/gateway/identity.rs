//! Who an agent is: joining with a token, authenticating by key, and the nodes that are hosts.

use std::sync::Arc;

use escapement_actors::intent::Intent;
use escapement_base::codec::Since;
use escapement_base::identifier::{ExecutionId, NodeId, TenantId};
use escapement_boxed::boxed;
use escapement_domain::hosts::{AgentId, AgentRejection, AgentReport, AgentRequest, Labels, node_host};
use escapement_domain::messages::command::{Programs, Request, WorkerCapabilities};
use escapement_domain::messages::record::Hash;
use escapement_domain::messages::response::Rejection;
use escapement_domain::state::ClusterState;
use escapement_executor::InputArtifact;
use escapement_formats::json::{self, Node, ValidationError};
use escapement_security::agent_credentials::{AgentKey, JoinTokenText};

use super::batches::BatchPart;
use super::checks::check_report;
use super::unknown_agent;
use crate::runs::executions::artifact_exchange::InputFinder;
use crate::workers::agents::{AgentService, check_name};
use crate::{Caller, Consistency, ServiceError};

/// Bytes of a join token.
const TOKEN_BYTES_MAX: usize = 1_024;

/// A request to register an agent.
#[derive(Clone, utoipa::ToSchema)]
#[schema(as = AgentJoin)]
pub struct JoinRequest {
    /// The join token.
    pub token: String,
    /// The agent's name: letters, digits, `-`, `_` and `.`.
    pub name: String,
    /// The SHA-256 digest of the secret in the agent's key, in hexadecimal.
    #[schema(value_type = String)]
    pub key_digest: Hash,
}

impl JoinRequest {
    /// Reads a request.
    ///
    /// # Errors
    /// All validation errors.
    pub fn read(node: Node<'_>) -> Result<Self, Vec<ValidationError>> {
        json::read_object(node, "a join request", |fields, errors| {
            let token =
                fields.read_required("token", None, errors, |it, errors| it.line(TOKEN_BYTES_MAX, errors));
            let name = fields.read_required("name", None, errors, |field, errors| {
                let name = field.string(errors)?;
                check_name(&name).map_err(|error| errors.add(error.pointer, error.detail)).ok()?;
                Some(name)
            });
            let key_digest = fields.read_required("key_digest", None, errors, |field, errors| {
                let digest = parse_digest(&field.string(errors)?);
                if digest.is_none() {
                    errors.add("/key_digest", "`key_digest` must be 64 hexadecimal digits");
                }
                digest
            });
            Some(Self { token: token?, name: name?, key_digest: key_digest? })
        })
    }
}

fn parse_digest(text: &str) -> Option<Hash> {
    let digits: Vec<u32> = text.chars().map(|digit| digit.to_digit(16)).collect::<Option<_>>()?;
    let (pairs, []) = digits.as_chunks::<2>() else { return None };
    let bytes = pairs.iter().map(|[high, low]| u8::try_from(high * 16 + low).ok());
    Some(Hash(bytes.collect::<Option<Vec<u8>>>()?.try_into().ok()?))
}

/// An agent, with the digest of the key that it has presented.
#[derive(Clone, Debug)]
pub struct AuthenticatedAgent {
    pub(super) id: AgentId,
    /// `None` for a node.
    pub(super) key: Option<Hash>,
}

impl AuthenticatedAgent {
    /// Its tenant and its name.
    #[must_use]
    pub fn id(&self) -> &AgentId {
        &self.id
    }

    /// The host inside this node, which has no key.
    #[must_use]
    pub fn of_node(node: NodeId) -> Self {
        Self { id: (TenantId::CLUSTER, node_host(node)), key: None }
    }

    /// Whether the key is still that of the agent. A revoked agent's name may be reused with another key.
    pub(super) fn is_current(&self, state: &ClusterState) -> bool {
        state.agents().get(&self.id).is_some_and(|agent| !agent.is_revoked && agent.key == self.key)
    }
}

impl<'a> AgentService<'a> {
    /// Registers an agent without slots, and returns its tenant. Repeating it with the same key changes nothing.
    ///
    /// # Errors
    /// [`AgentRejection::NoSuchToken`] if the token is not valid, or another [`ServiceError`].
    #[boxed('a)]
    pub async fn join(self, request: &JoinRequest, correlation_id: Arc<str>) -> Result<String, ServiceError> {
        let no_such_token = || ServiceError::Rejected(Rejection::Agent(AgentRejection::NoSuchToken, Since));
        let token = JoinTokenText::parse(&request.token).ok_or_else(no_such_token)?;
        let (id, name): (Arc<str>, Arc<str>) = (token.id.as_str().into(), request.name.as_str().into());
        self.barrier().await?;
        let tenant = self.tenant_number(&token.tenant).ok_or_else(no_such_token)?;
        let agent = AuthenticatedAgent { id: (tenant, name.clone()), key: Some(request.key_digest) };
        // The first try may have used the token up.
        if self.deps.replica.read(|state| agent.is_current(state)) {
            return Ok(token.tenant);
        }
        // A token exists only in a cluster that writes the format of agents.
        let digest = self.deps.replica.read(|state| Some(state.agents().token(tenant, &id)?.digest));
        if digest != Some(token.digest()) {
            return Err(no_such_token());
        }
        let subject = format!("agent:{name}");
        let caller = Caller::internal(subject, &token.tenant, correlation_id, Consistency::default());
        let programs = Programs::Listed(Vec::new());
        let offers = WorkerCapabilities { http: false, builtin: false, programs, images: Vec::new() };
        let report = AgentReport { slots: 0, offers, facts: Labels::new() };
        let join = AgentRequest::Join { id, name, key: request.key_digest, report };
        self.execute_with_key(&caller, None, Intent::Shared(Request::Agent(join, Since))).await?;
        Ok(token.tenant)
    }

    /// Identifies the holder of an agent key.
    ///
    /// # Errors
    /// [`AgentRejection::NoSuchAgent`] only if an up-to-date state does not know the key, because an agent then stops.
    #[boxed('a)]
    pub async fn authenticate(self, key: &AgentKey) -> Result<AuthenticatedAgent, ServiceError> {
        let find = |state: &ClusterState| {
            let id = (state.tenant_number(&key.tenant)?, key.name.as_str().into());
            Some(AuthenticatedAgent { id, key: Some(key.digest()) }).filter(|agent| agent.is_current(state))
        };
        self.find_agent(find).await
    }

    /// Whether a key that [`Self::authenticate`] has refused was revoked by this cluster.
    #[must_use]
    pub fn has_revoked(self, key: &AgentKey) -> bool {
        self.deps.replica.read(|state| {
            let tenant = state.tenant_number(&key.tenant);
            tenant.is_some_and(|tenant| state.has_revoked(&(tenant, key.name.as_str().into()), key.digest()))
        })
    }

    /// Looks an agent up, and repeats that after a read barrier if this node does not know it.
    pub(super) async fn find_agent(
        self,
        find: impl Fn(&ClusterState) -> Option<AuthenticatedAgent>,
    ) -> Result<AuthenticatedAgent, ServiceError> {
        if let Some(agent) = self.deps.replica.read(&find) {
            return Ok(agent);
        }
        self.barrier().await?;
        self.deps.replica.read(&find).ok_or_else(unknown_agent)
    }

    /// The artifacts of earlier steps that an agent's attempt takes as inputs.
    ///
    /// # Errors
    /// [`ServiceError::NoSuchExecution`] unless the agent holds the execution.
    #[boxed('a)]
    pub async fn inputs(
        self,
        agent: &AuthenticatedAgent,
        execution: ExecutionId,
    ) -> Result<Vec<InputArtifact>, ServiceError> {
        // The order may have come from a node that is ahead of this one.
        self.barrier().await?;
        let is_held = self.deps.replica.read(|state| {
            agent.is_current(state)
                && state.agents().get(&agent.id).is_some_and(|it| it.held.contains_key(&execution))
        });
        if !is_held {
            return Err(ServiceError::NoSuchExecution);
        }

        let finder = InputFinder { service: &self, cache: &self.gateway.inputs };
        // An older agent would pass the plan to the program as an artifact.
        if self.deps.replica.read(|state| super::orders::knows_run_values(state, &agent.id)) {
            finder.inputs_and_plan(execution).await
        } else {
            finder.inputs(execution).await
        }
    }

    /// Registers this node as a host, or changes its labels or report.
    ///
    /// # Errors
    /// [`ServiceError`]. All but [`ServiceError::Invalid`] may pass.
    #[boxed('a)]
    pub async fn put_node(self, labels: Arc<Labels>, report: AgentReport) -> Result<(), ServiceError> {
        let node = self.stores()?.node;
        check_report(&report)?;
        self.commit_request(AgentRequest::PutNode { node, labels, report }).await?;
        if self.is_host(node) { Ok(()) } else { Err(unknown_agent()) }
    }

    /// Removes the host of a node that is no longer a member, if it is one. A failure is logged.
    #[boxed('a)]
    pub async fn remove_host_of(self, node: NodeId) {
        if self.is_host(node)
            && let Err(error) = self.commit_request(AgentRequest::RemoveNode { node }).await
            // A node that has removed itself receives no more entries.
            && !matches!(error, ServiceError::Behind)
        {
            tracing::warn!(%node, %error, "cannot remove the host of a removed node; the next leader will remove it");
        }
    }

    /// The nodes that are hosts, by this node's state.
    #[must_use]
    pub fn host_nodes(self) -> Vec<NodeId> {
        self.deps.replica.read(|state| {
            let hosts = state.agents().of(TenantId::CLUSTER).filter(|(_, agent)| !agent.is_revoked);
            hosts.filter_map(|(name, _)| name.strip_prefix("node-")?.parse().ok().map(NodeId)).collect()
        })
    }

    fn is_host(self, node: NodeId) -> bool {
        let host = AuthenticatedAgent::of_node(node);
        self.deps.replica.read(|state| host.is_current(state))
    }

    async fn commit_request(self, request: AgentRequest) -> Result<(), ServiceError> {
        self.stores()?;
        let reply = self
            .gateway
            .batcher
            .submit(BatchPart { requests: vec![request], ..BatchPart::default() })
            .await?;
        self.await_applied(reply.index).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_join_request_names_each_invalid_field() {
        let read = |name: &str, digest: &str| {
            let body = serde_json::json!({ "token": "t", "name": name, "key_digest": digest }).to_string();
            let request = JoinRequest::read(json::parse(body.as_bytes()).expect("JSON"));
            request
                .map(|it| it.key_digest)
                .map_err(|errors| errors.into_iter().map(|it| it.pointer).collect::<Vec<_>>())
        };
        let digest = Hash::of(b"key");
        assert_eq!(read("web-1.example", &digest.to_string()), Ok(digest));
        for (name, digest) in [("", "0"), ("..", "00"), ("a/b", "zz")] {
            assert_eq!(read(name, digest), Err(vec!["/name".to_owned(), "/key_digest".to_owned()]));
        }
    }
}
