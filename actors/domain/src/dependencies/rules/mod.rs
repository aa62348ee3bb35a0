//! The part of the replicated state that concerns dependencies, and how commands and records change it.

pub(crate) mod by_date;
pub mod chains;
