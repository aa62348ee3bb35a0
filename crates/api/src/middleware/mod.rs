//! The stages that every request passes before it reaches its handler.

pub mod authentication;
pub(crate) mod authorization;
mod client_address;
pub mod entry;
pub mod forwarding;
pub mod limited_keys;
pub mod revocation;
mod turns;
