//! The pages of incidents, notifications, alerts and monitors.

pub(crate) mod acknowledge;
pub(crate) mod alerts;
pub(crate) mod incidents;
pub(crate) mod monitors;
pub(crate) mod notifications;
