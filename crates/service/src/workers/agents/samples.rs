//! What hosts report outside the log: their load, their running programs, and the addresses that they know.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use escapement_actors::host_samples::{
    HostSample, PROGRAMS_MAX, ProgramSample, SAMPLE_INTERVAL, SampleQuery,
};
use escapement_base::collecting::CollectTree as _;
use escapement_base::identifier::TenantId;
use escapement_boxed::boxed;
use escapement_domain::hosts::{AgentId, agent_id, node_host};
use escapement_domain::tasks::scheduling_rules::Requirement;

use super::AgentService;
use crate::context::caller::Caller;
use crate::context::error::ServiceError;
use crate::context::read_models::{AttemptWorker, ExecutionRow};

/// The addresses in one sample.
const ADDRESSES_MAX: usize = 64;
/// The bytes of an address, which is longer than an id.
const TEXT_BYTES_MAX: usize = 264;
/// The agents that one warning names.
const NAMES_SHOWN_MAX: usize = 10;
/// How long the removal of a node waits for online agents to report that they know another member.
const NEXT_SAMPLE_TIMEOUT: Duration = SAMPLE_INTERVAL.saturating_add(Duration::from_secs(1));
const NEXT_SAMPLE_POLL_INTERVAL: Duration = Duration::from_millis(500);

/// The names of the agents that may need a node in order to find the cluster.
#[derive(Default)]
struct DependentAgents {
    /// They know this node, and no other member.
    stranded: Vec<String>,
    /// They have no recent sample, or know no member by its address.
    unknown: Vec<String>,
    /// Whether the next sample of one of them could name another member.
    may_be_outdated: bool,
}

impl<'a> AgentService<'a> {
    /// Keeps a host's sample, and returns the time until the next one is wanted.
    ///
    /// # Errors
    /// [`ServiceError::Invalid`] if it is too large.
    pub fn record_sample(self, host: AgentId, sample: HostSample) -> Result<Duration, ServiceError> {
        let mut texts = sample.addresses.iter().chain(sample.programs.iter().map(|it| &it.execution));
        if sample.programs.len() > PROGRAMS_MAX
            || sample.addresses.len() > ADDRESSES_MAX
            || texts.any(|text| text.len() > TEXT_BYTES_MAX)
        {
            let detail = format!(
                "a sample can have {PROGRAMS_MAX} programs and {ADDRESSES_MAX} addresses, of {TEXT_BYTES_MAX} bytes each"
            );
            return Err(ServiceError::invalid("", detail));
        }
        Ok(self.deps.cluster.record_sample(host, sample))
    }

    /// The recent samples of a tenant's hosts, by name. The caller may read its agents.
    #[boxed('a)]
    pub async fn samples(self, caller: &Caller) -> BTreeMap<Arc<str>, HostSample> {
        let tenant = self.tenant_number(caller.tenant()).unwrap_or(TenantId::CLUSTER);
        let mut found = self.deps.cluster.samples(SampleQuery::Tenant(tenant)).await;
        self.deps.replica.read(|state| {
            found.retain(|host, _| state.agents().get(host).is_some_and(|agent| !agent.is_revoked));
        });
        found.into_iter().map(|((_, name), (_, sample))| (name, sample)).collect_tree()
    }

    /// What the program of a running execution uses. The caller has read the row.
    #[boxed('a)]
    pub async fn usage_now(self, row: &ExecutionRow) -> Option<ProgramSample> {
        let host = match &row.attempts.last().filter(|it| it.outcome.is_none())?.worker {
            AttemptWorker::Node(node) => (TenantId::CLUSTER, node_host(*node)),
            AttemptWorker::Agent { name, .. } => agent_id(row.tenant, name),
            _ => return None,
        };
        // The processes of a container are not below its engine's client.
        let is_program = self.deps.replica.read(|state| {
            state
                .execution(row.id)
                .is_some_and(|it| matches!(it.rules.requirement.work(), Requirement::Process(_)))
        });
        if !is_program {
            return None;
        }

        let (_, sample) = self.deps.cluster.samples(SampleQuery::Host(host.clone())).await.remove(&host)?;
        sample.programs.into_iter().find(|program| program.execution == row.id.to_string())
    }

    /// Sorts out the agents whose last sample names no member besides the node at `leaving`.
    async fn dependent_agents(self, leaving: &str) -> DependentAgents {
        let staying = Vec::from_iter(self.deps.cluster.apis().into_iter().filter(|api| api != leaving));
        let samples = self.deps.cluster.samples(SampleQuery::All).await;

        let mut found = DependentAgents::default();
        self.deps.replica.read(|state| {
            for (id, agent) in
                state.agents().iter().filter(|(id, it)| id.0 != TenantId::CLUSTER && !it.is_revoked)
            {
                let name = || format!("{}/{}", state.tenant_name(id.0).map_or("", |it| it), id.1);
                match samples.get(id).map(|(_, sample)| &sample.addresses) {
                    Some(known) if known.iter().any(|address| staying.contains(address)) => {}
                    Some(known) if known.iter().any(|address| address == leaving) => {
                        found.stranded.push(name());
                        found.may_be_outdated |= agent.is_online;
                    }
                    // An agent that knows no member by its address does not learn any.
                    Some(_) => found.unknown.push(name()),
                    None => {
                        found.unknown.push(name());
                        found.may_be_outdated |= agent.is_online;
                    }
                }
            }
        });
        found
    }

    /// Warnings about the agents that would not find the cluster without the node at `leaving`.
    pub(crate) async fn stranded_without(self, leaving: &str) -> Vec<String> {
        // A member may have been added a moment ago, or the node that had an agent's sample may have died.
        let mut found = self.dependent_agents(leaving).await;
        let up_to_date = async {
            while found.may_be_outdated {
                tokio::time::sleep(NEXT_SAMPLE_POLL_INTERVAL).await;
                found = self.dependent_agents(leaving).await;
            }
        };
        let _ = tokio::time::timeout(NEXT_SAMPLE_TIMEOUT, up_to_date).await;

        let DependentAgents { stranded, unknown, .. } = found;
        let stranded = listed(&stranded).map(|names| {
            format!(
                "these agents know no other member, and will be offline: {names}. Add a member to their `addresses`, and \
                 reload them; an agent learns the members only over TLS with a `ca_file`, or on loopback"
            )
        });
        let unknown = listed(&unknown).map(|names| {
            format!(
                "these agents may know no other member, because they are offline, have an earlier release, or use a proxy \
                 or another name for the nodes: {names}. Check their `addresses`"
            )
        });
        stranded.into_iter().chain(unknown).collect()
    }
}

/// Some of the names, if there are any.
pub(crate) fn listed(names: &[String]) -> Option<String> {
    (!names.is_empty()).then(|| crate::context::wording::listed(names.iter(), NAMES_SHOWN_MAX))
}
