//! API keys, revoked tokens, disabled users and tenants.

pub(crate) mod api_keys;
pub(crate) mod builtin_rights;
pub(crate) mod host_limits;
pub mod input;
pub(crate) mod key_limits;
pub(crate) mod revoked_tokens;
pub(crate) mod tenants;
pub(crate) mod users;

crate::feature::feature_service! {
    /// API keys, revoked tokens, disabled users and tenants.
    AccessService, access_service
}
