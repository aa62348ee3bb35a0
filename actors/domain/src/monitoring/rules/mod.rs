//! The part of the replicated state that concerns monitoring, and how commands and records change it.

pub mod alerts;
pub(crate) mod deadlines;
pub(crate) mod incidents;
pub mod monitors;
pub mod notifications;
