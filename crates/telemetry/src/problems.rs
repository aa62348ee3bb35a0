//! Metrics of the list of problems, summed over all tenants.

use std::sync::atomic::AtomicU64;

use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

use crate::metrics::KindLabels;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct VerdictLabels {
    verdict: &'static str,
}

/// The numbers of open problems and of the tasks that they affect.
#[derive(Clone, Debug, Default)]
pub struct ProblemMetrics {
    problems: Family<KindLabels, Gauge<u64, AtomicU64>>,
    unhealthy_tasks: Family<VerdictLabels, Gauge<u64, AtomicU64>>,
}

impl ProblemMetrics {
    pub(crate) fn register(&self, registry: &mut Registry) {
        registry.register(
            "unhealthy_tasks",
            "Tasks of all tenants that have an open problem, as failed, missing or other; absent while the ledger cannot be read",
            self.unhealthy_tasks.clone(),
        );
        registry.register(
            "problems",
            "Open problems of all tenants, by kind; absent while the ledger cannot be read",
            self.problems.clone(),
        );
    }

    /// Sets the number of problems of one kind.
    pub fn set_problems(&self, kind: &'static str, count: u64) {
        self.problems.get_or_create(&KindLabels { kind }).set(count);
    }

    /// Sets the number of unhealthy tasks with one verdict.
    pub fn set_unhealthy_tasks(&self, verdict: &'static str, count: u64) {
        self.unhealthy_tasks.get_or_create(&VerdictLabels { verdict }).set(count);
    }

    /// Removes the series while the problems are unknown, because 0 would mean healthy.
    pub fn clear(&self) {
        self.problems.clear();
        self.unhealthy_tasks.clear();
    }
}
