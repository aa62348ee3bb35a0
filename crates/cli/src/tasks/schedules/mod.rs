//! Commands on schedules, calendars, single occurrences and backfills.

pub(crate) mod calendar;
pub(crate) mod explanation;
pub(crate) mod forecast;
pub(crate) mod occurrence;
pub mod schedule;
pub(crate) mod vectors;
