//! Commands on tokens, API keys, users and tenants.

pub(crate) mod tenant;
pub mod token;
pub(crate) mod user;
