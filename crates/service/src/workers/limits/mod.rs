//! Pools, concurrency limits, circuit breakers, queues and quotas.

pub(crate) mod breakers;
pub mod gate_input;
pub(crate) mod gates;
pub mod memory;
pub mod pools;
pub(crate) mod queues;
pub mod quota_input;
pub(crate) mod quotas;
pub mod reservations;

crate::context::feature::feature_service! {
    /// Pools, concurrency limits, circuit breakers, queues and quotas.
    LimitService, limit_service
}
