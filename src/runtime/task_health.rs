//! Keeps the gauge of unhealthy tasks current, so that a scrape does not read the ledger.

use std::time::Duration;

use escapement_actors::ports::Clock;
use escapement_node::clock::SystemClock;
use escapement_service::Service;
use escapement_telemetry::Metrics;

/// Minimum interval between two samples.
const INTERVAL_MIN: Duration = Duration::from_secs(10);
/// Maximum interval between two samples.
const INTERVAL_MAX: Duration = Duration::from_secs(5 * 60);
/// The interval as a multiple of a sample's duration, which grows with the number of unhealthy tasks.
const INTERVAL_FACTOR: u32 = 100;

/// Runs for the lifetime of the node.
pub(super) async fn sample(service: Service, metrics: Metrics) {
    loop {
        let began = SystemClock.monotonic();
        let counts = service.ledger_service().unhealthy_tasks().await;
        metrics.unhealthy_tasks_are(counts.as_ref().ok());

        let took = SystemClock.monotonic().saturating_sub(began);
        tokio::time::sleep((took * INTERVAL_FACTOR).clamp(INTERVAL_MIN, INTERVAL_MAX)).await;
    }
}
