//! The part of the replicated state that concerns executions, and how commands and records change it.

pub(crate) mod bulk_operations;
pub(crate) mod commands;
pub(crate) mod opening;
pub(crate) mod stages;
pub(crate) mod test_exemptions;
pub(crate) mod test_histories;
pub(crate) mod wait_notes;
