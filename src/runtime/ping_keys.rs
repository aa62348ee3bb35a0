//! Stores the digests of the ping URLs that an earlier release issued, which only a node with the signing key
//! can compute.

use escapement_security::Keys;
use escapement_service::Service;
use escapement_service::monitoring::monitors::PING_SECRET_PURPOSE;

/// Stores them in the background, once the cluster has migrated its monitors.
pub(super) fn store_migrated_ping_keys(service: Service, keys: &Keys) {
    if let Some(secret) = keys.secret_for(PING_SECRET_PURPOSE) {
        actix_web::rt::spawn(
            async move { service.monitor_service().store_migrated_ping_keys(&secret).await },
        );
    }
}
