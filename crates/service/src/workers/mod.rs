//! Workers, the leases of external ones, agents, and the limits on work.

pub mod agents;
pub mod exchange;
mod hand_backs;
pub mod id_tokens;
pub mod input;
pub mod leasing;
pub mod limits;
pub mod output;
pub mod service;

crate::context::feature::feature_service! {
    /// Workers, and the leases of external ones.
    WorkerService, worker_service
}
