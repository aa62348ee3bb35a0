//! Commands on agents, and on the limits of what they run.

pub mod agents;
pub(crate) mod limits;
