//! Keeps the gauges of problems and unhealthy tasks current, so that a scrape does not read the ledger.

use std::time::Duration;

use escapement_actors::ports::Clock;
use escapement_node::clock::SystemClock;
use escapement_service::Service;
use escapement_service::monitoring::problems::{ProblemCounts, ProblemKind};
use escapement_telemetry::Metrics;

/// Minimum interval between two samples.
const INTERVAL_MIN: Duration = Duration::from_secs(10);
/// Maximum interval between two samples.
const INTERVAL_MAX: Duration = Duration::from_secs(5 * 60);
/// The interval as a multiple of a sample's duration, which grows with the numbers of tasks and problems.
const INTERVAL_FACTOR: u32 = 100;

fn set_gauges(metrics: &Metrics, counts: &ProblemCounts) {
    for kind in ProblemKind::ALL {
        metrics.problems.set_problems(kind.name(), counts.by_kind.get(&kind).copied().unwrap_or(0));
    }
    metrics.problems.set_unhealthy_tasks("failed", counts.failed_tasks);
    metrics.problems.set_unhealthy_tasks("missing", counts.missing_tasks);
    metrics.problems.set_unhealthy_tasks("other", counts.other_tasks);
}

/// Runs for the lifetime of the node.
pub(super) async fn sample(service: Service, metrics: Metrics) {
    loop {
        let began = SystemClock.monotonic();
        match service.problem_service().problem_counts().await {
            Ok(counts) => set_gauges(&metrics, &counts),
            Err(_) => metrics.problems.clear(),
        }

        let took = SystemClock.monotonic().saturating_sub(began);
        tokio::time::sleep((took * INTERVAL_FACTOR).clamp(INTERVAL_MIN, INTERVAL_MAX)).await;
    }
}
