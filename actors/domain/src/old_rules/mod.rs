//! The rules of the formats below the last released one.
//!
//! A node decides its Raft log again at every start, and the log may come from any earlier release. These rules must therefore give
//! the same records as the release that had them, bit for bit. Never change them, not even to fix a bug.
//!
//! No other module names this one. Its entry points are methods whose names start with `old_`, and the current rules call them where
//! the cluster lacks a [`Capability`](crate::encoding::capability::Capability). An old rule that only skips a step or changes a
//! condition stays in its feature.

mod chains;
mod deduplication;
mod memory_accounts;
mod notifications;
mod starts;
mod workflows;
