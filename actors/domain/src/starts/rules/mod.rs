//! The part of the replicated state that concerns starts, and how commands and records change it.

pub mod backfills;
pub mod backlog;
pub(crate) mod business_dates;
pub mod causes;
pub(crate) mod counting;
pub(crate) mod decision;
pub mod hooks;
pub(crate) mod intervals;
pub(crate) mod listeners;
pub(crate) mod parameters;
pub(crate) mod publications;
pub(crate) mod redefinition;
pub(crate) mod resolutions;
pub(crate) mod run_references;
pub(crate) mod watermarks;
