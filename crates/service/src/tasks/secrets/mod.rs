//! Secrets and the master keys that encrypt them.

pub mod key_rotation;
pub mod master_keys;
pub mod scopes;
pub mod service;

crate::context::feature::feature_service! {
    /// Secrets and the master keys that encrypt them.
    SecretService, secret_service
}
