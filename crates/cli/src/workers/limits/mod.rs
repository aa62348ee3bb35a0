//! Commands on pools, limits, circuit breakers, queues and quotas.

pub(crate) mod breaker;
pub(crate) mod concurrency;
pub(crate) mod memory;
pub(crate) mod quota;
