//! The part of the replicated state that concerns pools, limits, workers and leases, and how commands and records change it.

pub(crate) mod breakers;
pub(crate) mod lease_matching;
pub(crate) mod leases;
pub(crate) mod limits;
pub mod pool_members;
pub mod queue_counts;
pub mod unattended;
pub(crate) mod workers;
