//! Commands for jobs that run elsewhere and report by pings.

pub mod monitor;
pub(crate) mod monitored_job;
pub(crate) mod ping;
