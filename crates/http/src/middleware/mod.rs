//! The stages that every request passes before it reaches its handler.

pub(crate) mod authentication;
pub(crate) mod authorization;
mod client_address;
pub(crate) mod entry;
pub(crate) mod forwarding;
pub(crate) mod limited_keys;
pub(crate) mod revocation;
