//! Monitoring: problems, notifications, alerts and monitors.

pub mod alerts;
pub mod monitors;
pub mod notifications;
pub mod problems;
