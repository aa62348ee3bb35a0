//! The timeline, the report and the audit log.

pub(crate) mod audit;
pub(crate) mod report;
pub(crate) mod timeline;
