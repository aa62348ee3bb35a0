//! One execution: an occurrence of a task with its attempts, from the queue to its end.
//!
//! Does not contain: the assignment of attempts to workers (see [`crate::placement`]), or
//! running them.

pub mod artifact;
pub mod bulk_operation;
pub mod cause;
pub(crate) mod decide;
pub mod error_line;
pub mod failure;
pub mod filter;
mod identity;
pub mod inputs;
pub mod progress;
pub mod retry;
pub mod rules;
pub mod state;
pub mod test_exemption;
pub mod test_history;
pub mod usage;
pub mod waits;
