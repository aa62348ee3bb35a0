//! Keeps a node's time zone data current.

use std::time::Duration;

use escapement_schedule::{zone_data_source, zone_data_version};
use tokio::runtime::Handle;

use crate::zone_data::ZoneSources;

/// Interval between checks for newer zone data.
const ZONE_DATA_CHECK_INTERVAL: Duration = Duration::from_secs(10 * 60);

/// Adopts the newest available zone data, and logs their version.
pub(super) fn adopt_newest_zone_data(sources: &ZoneSources) {
    for unusable in sources.adopt_newest() {
        tracing::warn!("{unusable}");
    }
    let source = escapement_cli::admin::cluster::zone_source_label(zone_data_source());
    tracing::info!(version = zone_data_version(), source, "loaded time zone data");
}

/// Adopts zone data that are updated while the node runs, for example by a system update. They are read only
/// when a second check finds them, so that they are fully written.
pub(super) async fn watch_zone_data(sources: ZoneSources, blocking: Handle) {
    let mut found_before = false;
    loop {
        tokio::time::sleep(ZONE_DATA_CHECK_INTERVAL).await;
        let sources = sources.clone();
        let check = blocking.spawn_blocking(move || {
            let found = sources.has_newer();
            if found && found_before {
                adopt_newest_zone_data(&sources);
            }
            found
        });
        found_before = check.await.unwrap_or(false);
    }
}
