//! Metric alerts: rules and their evaluation.
//!
//! Pure: the same executions give the same findings, so a rule can be backtested. Does not contain: reading
//! executions, or sending notifications.

mod backtest;
pub(crate) mod current;
mod disk_forecast;
mod disk_writers;
mod disks;
pub(crate) mod evaluation;
pub mod input;
mod rule;
pub(crate) mod service;
#[cfg(test)]
mod tests;
mod thresholds;

pub use disk_forecast::DISK_SAMPLE_INTERVAL;
pub use rule::{AlertMetric, AlertRule};
pub use thresholds::{BASELINE_DAYS, BASELINE_EXECUTIONS, Samples};

crate::feature::feature_service! {
    /// Alert rules.
    AlertService, alert_service
}
