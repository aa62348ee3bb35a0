//! Commands that manage agents, and run one-off commands on them.

pub mod agent;
pub(crate) mod exec;
pub(crate) mod exec_program;
