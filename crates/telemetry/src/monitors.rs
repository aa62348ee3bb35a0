//! Metrics of monitors, summed over all tenants. They come from the replicated state, so every node reports the
//! same values.

use escapement_base::enum_names::EnumNames as _;
use escapement_base::identifier::{TaskId, TenantId};
use escapement_domain::monitoring::monitor::MonitorState;
use escapement_domain::state::ClusterState;
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct StateLabels {
    state: &'static str,
}

/// The number of monitors in each state.
#[derive(Clone, Debug, Default)]
pub struct MonitorMetrics {
    by_state: Family<StateLabels, Gauge>,
}

impl MonitorMetrics {
    pub(crate) fn register(&self, registry: &mut Registry) {
        registry.register("monitors", "Monitors of all tenants, by state", self.by_state.clone());
        self.set(&[]);
    }

    /// Sets the gauges from the replicated state.
    pub fn sample(&self, state: &ClusterState) {
        let tenants = (0..).map(TenantId).take(state.tenants().len());
        let monitors = tenants.flat_map(|tenant| state.monitors().of(tenant, TaskId(0)));
        self.set(&monitors.map(|(_, monitor)| monitor.state).collect::<Vec<_>>());
    }

    fn set(&self, states: &[MonitorState]) {
        for &(word, wanted) in MonitorState::NAMES {
            let count = states.iter().filter(|state| **state == wanted).count();
            self.by_state
                .get_or_create(&StateLabels { state: word })
                .set(i64::try_from(count).unwrap_or(i64::MAX));
        }
    }
}
