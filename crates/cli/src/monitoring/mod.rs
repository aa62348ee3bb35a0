//! Commands on problems, notifications, alerts and monitors.

pub(crate) mod alerts;
pub mod monitors;
pub(crate) mod notifications;
pub(crate) mod overview;
pub(crate) mod problems;
