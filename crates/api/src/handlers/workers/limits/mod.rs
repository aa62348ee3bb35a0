//! Pools, concurrency limits, circuit breakers, queues and quotas.

pub(crate) mod breakers;
pub(crate) mod gates;
pub(crate) mod quotas;
