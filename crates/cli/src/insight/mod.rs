//! Commands that report on the history, and audit it.

pub mod audit;
pub(crate) mod reports;
