//! The `escapement` program: its command line, its configuration, and the process that runs a node.
//!
//! The layers below it are in `crates/`, `actors/` and `raft/`; see `ARCHITECTURE.md`.

pub mod command_line;
pub mod config;
#[cfg(all(test, feature = "slow", target_os = "linux"))]
mod cost;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
mod runtime;
pub mod zone_data;
