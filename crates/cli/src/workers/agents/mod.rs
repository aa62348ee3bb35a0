//! Commands that manage agents, and run one-off commands on them.

pub mod agent;
mod drain;
pub(crate) mod exec;
pub(crate) mod exec_program;
pub(crate) mod host_work;
