//! One execution: an occurrence of a task with its attempts, from the queue to its end.
//!
//! Does not contain: the assignment of attempts to workers (see [`replica::placement`](crate::replica)), or
//! running them.

pub mod artifact;
pub mod binding;
pub mod cause;
pub mod decide;
pub mod error_line;
pub mod failure;
pub mod filter;
pub mod progress;
pub mod retry;
pub mod state;
pub mod usage;
pub mod waits;
