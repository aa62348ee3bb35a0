//! Insight into the past: reports, delays and the audit log.

pub mod audit;
pub mod delays;
pub mod reports;
