//! Actors that drive the rules of `escapement-domain`.
//!
//! An actor receives a message, calls the domain, and executes the result. It holds no authoritative state
//! and can be dropped and rebuilt at any time. All external dependencies (the log, clocks, disks, executors)
//! are injected through [`ports`].
//!
//! Does not contain: Raft, HTTP, sled, files, or any domain rule.

pub mod agent;
pub mod attempt;
pub mod disk_space;
pub mod dispatcher;
pub mod event_log;
pub mod intent;
pub mod machine;
pub mod output;
pub mod persistence;
pub mod pieces;
pub mod ports;
pub mod projection;
pub mod queue_watch;
mod released;
mod supervisor;
pub mod task;
pub mod wheel;
pub mod worker;

pub use crate::released::in_root::*;
