//! Pools, concurrency limits, circuit breakers, queues and quotas.

pub mod breakers;
pub mod gate_input;
pub mod gates;
pub mod memory;
pub mod pools;
pub mod queues;
pub mod quota_input;
pub mod quotas;

crate::context::feature::feature_service! {
    /// Pools, concurrency limits, circuit breakers, queues and quotas.
    LimitService, limit_service
}
