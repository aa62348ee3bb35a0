//! The settings of the HTTP server that can change while it runs.

use std::fmt;
use std::num::NonZeroU32;
use std::path::Path;
use std::sync::Arc;

use escapement_api::middleware::entry::Shared;
use escapement_executor::Cidr;
use escapement_security::reloadable::Reloadable;

use super::server::ServeError;

/// Changes settings of a running server. Cloning is cheap.
#[derive(Clone)]
pub struct ServerControl {
    pub(crate) shared: Arc<Shared>,
    /// `None` if the server was started without origins, and so without the CORS middleware.
    pub(crate) origins: Option<Reloadable<Vec<String>>>,
}

impl fmt::Debug for ServerControl {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("ServerControl")
    }
}

impl ServerControl {
    /// Sets the rate limit of each token holder.
    pub fn limit_requests(&self, per_second: Option<NonZeroU32>) {
        self.shared.admission.limit_requests(per_second);
    }

    /// Sets the peers whose `X-Forwarded-For` names the client.
    pub fn trust_proxies(&self, proxies: Vec<Cidr>) {
        self.shared.admission.trust_proxies(proxies);
    }

    /// Whether [`ServerControl::allow_origins`] has an effect.
    pub fn has_cors(&self) -> bool {
        self.origins.is_some()
    }

    /// Sets the origins that may call the API.
    pub fn allow_origins(&self, origins: Vec<String>) {
        if let Some(allowed) = &self.origins {
            allowed.set(origins);
        }
    }

    /// Sets the certificate authorities for requests that are forwarded to other nodes.
    pub fn trust_peers(&self, authorities: &Path) -> Result<(), ServeError> {
        self.shared.forwarder.trust(authorities)
    }

    /// Sets the identity provider of the dashboard.
    #[cfg(feature = "oidc")]
    pub fn set_identity_provider(&self, provider: Option<super::IdentityProvider>) {
        self.shared.identity_provider.set(provider);
    }
}
