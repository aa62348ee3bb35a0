//! Commands on tokens, API keys, grants, users and tenants.

pub(crate) mod grant;
pub(crate) mod tenant;
pub mod token;
pub(crate) mod user;
