//! Statistics and reports.

pub(crate) mod report;
pub(crate) mod statistics;
