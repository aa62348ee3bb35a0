//! Timers: single future executions of a task, by key.

pub mod input;
mod service;
mod summary;

pub use self::service::TimerCounts;
pub use self::summary::TimerSummary;

crate::context::feature::feature_service! {
    /// Timers: single future executions of a task, by key.
    TimerService, timer_service
}
