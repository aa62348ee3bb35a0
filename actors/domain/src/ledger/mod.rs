//! The ledger: whether the work that was due was done.
//!
//! A [`Ledger`] folds one tenant's records into an [`Entry`] for each due occurrence, and [`Entry::verdict`] judges it.
//! Nodes, offline audits and the simulator all use this fold. It reads time zone data, so it is no part of the
//! replicated state.
//!
//! Invariants: an occurrence is listed or counted exactly once; its rows depend only on the records.
//!
//! Does not contain: storage. Rows are read from a [`Source`], and changed ones are returned to the caller.

mod block;
mod entry;
mod executions;
mod fold;
mod gaps;
mod monitors;
mod reruns;
mod rows;
mod successors;
mod task;
mod view;

pub use self::entry::{Cause, Counts, Day, Entry, Excuse, Outcome, Resolution, Verdict};
pub use self::fold::Ledger;
pub use self::rows::{Changes, Key, NoRows, Source};
pub use self::view::{Reader, Standing, TaskDays};

/// A task with more occurrences on a day keeps only counts and exceptions for that day.
pub const LISTED_PER_DAY_MAX: usize = 24;
/// The exceptions that such a task lists in a period of 32 days. Older ones are counted.
pub const EXCEPTIONS_MAX: usize = 100;
/// Bytes of the reason for resolving an occurrence.
pub const REASON_BYTES_MAX: usize = 1_024;
