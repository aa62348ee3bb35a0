//! Handlers for workers, their leases and callbacks, and for agents and limits.

pub(crate) mod agent_protocol;
pub(crate) mod agents;
pub(crate) mod files;
pub(crate) mod leasing;
pub(crate) mod limits;
