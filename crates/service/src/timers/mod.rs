//! Timers: single future executions of a task, by key.

pub mod input;
mod service;

pub use self::service::TimerCounts;

crate::feature::feature_service! {
    /// Timers: single future executions of a task, by key.
    TimerService, timer_service
}
