//! Continues the tenants' bulk operations while this node is the leader.

use std::time::Duration;

use escapement_actors::ports::Leadership;
use escapement_service::Service;
use tokio::sync::watch;

/// The interval between checks for a new operation.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// The pause after a round in which no operation could advance.
const RETRY_DELAY: Duration = Duration::from_secs(1);

pub(crate) async fn advance_while_leading(service: Service, mut leadership: watch::Receiver<Leadership>) {
    let executions = service.execution_service();
    while leadership.wait_for(|now| now.leading).await.is_ok() {
        if !executions.has_bulk_work() {
            tokio::time::sleep(POLL_INTERVAL).await;
        } else if !executions.advance_bulk_operations().await {
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }
}
