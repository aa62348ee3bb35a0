//! Records this node's configuration in the event log, so that a configuration change appears next to the
//! events that it caused.

use std::time::Duration;

use escapement_base::identifier::NodeId;
use escapement_domain::placement::configuration::Settings;
use escapement_service::Service;
use tokio::sync::watch;

/// Retry delay while there is no leader, or a member reads only older formats.
const RETRY_DELAY: Duration = Duration::from_secs(2);

/// Records the configuration at startup and whenever it changes.
pub(super) async fn record_settings(service: Service, node: NodeId, mut settings: watch::Receiver<Settings>) {
    loop {
        let current = settings.borrow_and_update().clone();
        let recorded = service.cluster_service().record_node_settings(node, current).await;
        if let Err(error) = &recorded {
            tracing::debug!(%error, "cannot record this node's configuration in the event log; will retry");
        }
        tokio::select! {
            changed = settings.changed() => if changed.is_err() { return },
            () = tokio::time::sleep(RETRY_DELAY), if recorded.is_err() => {}
        }
    }
}
