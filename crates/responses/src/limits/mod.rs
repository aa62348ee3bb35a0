//! Response types for pools, limits, circuit breakers, queues and quotas.

pub mod gate;
pub mod memory;
pub mod queue;
pub mod quota;
