//! The group from outside: real nodes over loopback and real directories.
//!
//! Every wait is for a condition with a deadline; every port is a free one; nothing is left behind.

#![allow(clippy::unwrap_used, reason = "a failed unwrap reports its location")]

mod cluster;
mod damage;
mod failover;
mod founding;
mod in_memory;
mod ledger;
mod membership;
mod proposals;
mod recovery;
mod refusals;
mod shutdown;
mod simulated;
mod storage;
