//! Task definitions as users write them, and importers for the formats of other schedulers.
//!
//! Does not contain: state, permissions of callers, or HTTP.

pub mod files;
mod icalendar;
pub mod import;
pub mod tasks;
