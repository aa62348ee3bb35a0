//! Agents: their join tokens, their administration, and the requests that they send.

pub mod gateway;
pub mod history;
pub mod input;
mod inventory;
mod join_tokens;
pub(crate) mod samples;

pub use self::gateway::LocalCluster;
pub use input::check_name;
pub use inventory::{AgentAttemptView, AgentProblem, AgentView};

crate::context::feature::feature_service! {
    /// Agents and their join tokens.
    AgentService, agent_service
}
