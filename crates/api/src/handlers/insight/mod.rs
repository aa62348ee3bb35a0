//! Handlers for reports and the audit log.

pub(crate) mod audit;
pub(crate) mod reports;
