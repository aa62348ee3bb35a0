//! Metrics of agents, summed over all tenants. They come from the replicated state, so every node reports the same
//! values.

use escapement_base::identifier::TenantId;
use escapement_domain::hosts::Agent;
use escapement_domain::state::ClusterState;
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

const CONDITIONS: [&str; 4] = ["revoked", "drained", "online", "offline"];

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct ConditionLabels {
    condition: &'static str,
}

/// The number of agents in each condition. Nodes that are hosts are not counted.
#[derive(Clone, Debug, Default)]
pub struct AgentMetrics {
    by_condition: Family<ConditionLabels, Gauge>,
}

impl AgentMetrics {
    pub(crate) fn register(&self, registry: &mut Registry) {
        registry.register("agents", "Agents of all tenants, by condition", self.by_condition.clone());
        self.set([0; CONDITIONS.len()]);
    }

    /// Sets the gauges from the replicated state.
    pub fn sample(&self, state: &ClusterState) {
        let mut counts = [0; CONDITIONS.len()];
        for (_, agent) in state.agents().iter().filter(|((tenant, _), _)| *tenant != TenantId::CLUSTER) {
            counts[condition_index(agent)] += 1;
        }
        self.set(counts);
    }

    fn set(&self, counts: [i64; CONDITIONS.len()]) {
        for (condition, count) in CONDITIONS.into_iter().zip(counts) {
            self.by_condition.get_or_create(&ConditionLabels { condition }).set(count);
        }
    }
}

/// The first of [`CONDITIONS`] that applies.
fn condition_index(agent: &Agent) -> usize {
    let applies = [agent.is_revoked, agent.is_drained, agent.is_online];
    applies.iter().position(|applies| *applies).unwrap_or(applies.len())
}
