//! The commands that call a node or work on files, in a folder for each feature.
//!
//! Invariant: standard output carries only the result. Does not contain: task and schedule rules, which are in the
//! domain crate; commands that need a node's configuration, which are in the binary.
//!
//! Programs should use the HTTP API or an SDK rather than this crate.

#![allow(
    private_interfaces,
    reason = "the binary parses and runs commands, and does not read their arguments"
)]

#[doc(hidden)]
pub mod access;
#[doc(hidden)]
pub mod agents;
mod alerts;
mod arguments;
#[doc(hidden)]
pub mod audit;
mod changes;
#[doc(hidden)]
pub mod cluster;
#[doc(hidden)]
pub mod contexts;
mod executions;
mod hooks;
#[doc(hidden)]
pub mod ledger;
mod limits;
#[doc(hidden)]
pub mod monitors;
#[doc(hidden)]
pub mod node_command;
mod notifications;
mod reports;
#[doc(hidden)]
pub mod schedules;
#[doc(hidden)]
pub mod secrets;
mod shards;
#[doc(hidden)]
pub mod tasks;
mod test_results;
mod timers;
mod workflows;
