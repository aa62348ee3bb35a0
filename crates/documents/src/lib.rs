//! Task definitions as users write them, and importers for the formats of other schedulers.
//!
//! Does not contain: state, permissions of callers, or HTTP.
//!
//! Programs should use the HTTP API or an SDK rather than this crate.

pub mod files;
mod icalendar;
pub mod import;
pub mod tasks;
