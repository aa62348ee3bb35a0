//! The pages of hosts, queues and limits.

pub(crate) mod agent_tokens;
pub(crate) mod hosts;
pub(crate) mod limits;
pub(crate) mod queues;
