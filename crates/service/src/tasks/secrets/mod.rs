//! Secrets and the master keys that encrypt them.

pub(crate) mod key_rotation;
pub mod master_keys;
pub(crate) mod scopes;
pub(crate) mod service;

crate::context::feature::feature_service! {
    /// Secrets and the master keys that encrypt them.
    SecretService, secret_service
}
