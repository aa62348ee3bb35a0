//! API keys, grants, revoked tokens, disabled users and tenants.

pub mod api_keys;
pub(crate) mod approvers;
pub(crate) mod builtin_rights;
pub mod grants;
pub mod input;
pub(crate) mod owner_grant;
pub mod revoked_tokens;
mod scope;
mod sessions;
pub(crate) mod steps;
pub mod task_rights;
pub(crate) mod tenants;
pub mod users;
pub(crate) mod visibility;

pub use self::scope::ScopedNames;

crate::context::feature::feature_service! {
    /// API keys, grants, revoked tokens, disabled users and tenants.
    AccessService, access_service
}
