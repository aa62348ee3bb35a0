//! Handlers for agents and their join tokens.

pub(crate) mod inventory;
pub(crate) mod join_tokens;
