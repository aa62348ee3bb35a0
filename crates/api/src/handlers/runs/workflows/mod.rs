//! Runs of task chains, and the published events that start tasks.

pub(crate) mod approvals;
pub(crate) mod publications;
pub(crate) mod runs;
