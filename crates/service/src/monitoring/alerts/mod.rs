//! Metric alerts: rules and their evaluation.
//!
//! Pure: the same executions give the same findings, so a rule can be backtested. Does not contain: reading
//! executions, or sending notifications.

mod backtest;
pub(crate) mod current;
mod disk_forecast;
mod disk_writers;
mod disks;
pub mod evaluation;
mod host_rule;
pub mod input;
mod result_history;
mod result_input;
mod result_rule;
#[cfg(test)]
mod result_tests;
mod result_watch;
mod rule;
pub mod service;
#[cfg(test)]
mod tests;
mod thresholds;
mod usage_trend;

pub use disk_forecast::DISK_SAMPLE_INTERVAL;
pub use host_rule::{HostMetric, HostRule};
pub use result_history::{ResultPoint, ResultSeries};
pub use result_rule::ResultRule;
pub use result_watch::ResultWatch;
pub use rule::{AlertMetric, AlertRule, MetricRule};
pub use thresholds::Samples;
pub(crate) use thresholds::{BASELINE_DAYS, BASELINE_EXECUTIONS};

crate::context::feature::feature_service! {
    /// Alert rules.
    AlertService, alert_service
}
