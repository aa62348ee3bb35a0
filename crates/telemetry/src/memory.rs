//! Metrics of the memory accounts. They come from the replicated state, so every node reports the same values. No tenant is named,
//! because their number is not small.

use std::sync::atomic::AtomicU64;

use escapement_base::identifier::TenantId;
use escapement_domain::state::ClusterState;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

use crate::metrics::KindLabels;

/// The memory that tenants hold, and its limits.
#[derive(Clone, Debug, Default)]
pub struct MemoryMetrics {
    used: Family<KindLabels, Gauge<u64, AtomicU64>>,
    limit: Gauge<u64, AtomicU64>,
    largest: Gauge<u64, AtomicU64>,
    tenant_limit: Gauge<u64, AtomicU64>,
}

impl MemoryMetrics {
    pub(crate) fn register(&self, registry: &mut Registry) {
        registry.register(
            "state_used_bytes",
            "Memory that all tenants hold in the state, by kind",
            self.used.clone(),
        );
        for (name, help, gauge) in [
            ("state_limit_bytes", "Memory limit of all tenants together; 0 if unknown", &self.limit),
            (
                "state_largest_tenant_bytes",
                "Memory that the largest tenant holds in the state",
                &self.largest,
            ),
            ("state_tenant_limit_bytes", "Memory limit of each tenant; 0 if unknown", &self.tenant_limit),
        ] {
            registry.register(name, help, gauge.clone());
        }
        self.sample(&ClusterState::default());
    }

    /// Sets the gauges from the replicated state.
    pub fn sample(&self, state: &ClusterState) {
        for (kind, bytes) in state.memory_usage(None).by_kind() {
            self.used.get_or_create(&KindLabels { kind }).set(bytes);
        }
        let tenants = (0..).map(TenantId).take(state.tenants().len());
        self.largest.set(tenants.map(|tenant| state.memory_usage(Some(tenant)).total()).max().unwrap_or(0));

        let limits = state.memory_limits();
        self.limit.set(limits.cluster_bytes.unwrap_or(0));
        self.tenant_limit.set(limits.tenant_bytes.unwrap_or(0));
    }
}
