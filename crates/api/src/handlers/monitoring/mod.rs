//! Handlers for problems, notifications, alerts and monitors.

pub(crate) mod alerts;
pub(crate) mod monitors;
pub(crate) mod notifications;
pub(crate) mod problems;
