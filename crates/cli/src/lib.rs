//! The commands that call a node or work on files, in a folder for each feature.
//!
//! Invariant: standard output carries only the result. Does not contain: task and schedule rules, which are in the
//! domain crate; commands that need a node's configuration, which are in the binary.

#![allow(missing_docs, reason = "clap turns the comments of commands and options into help")]
#![allow(
    private_interfaces,
    reason = "the binary parses and runs commands, and does not read their arguments"
)]

pub mod access;
pub mod agents;
mod alerts;
mod arguments;
pub mod audit;
mod changes;
pub mod cluster;
pub mod contexts;
mod executions;
mod hooks;
pub mod ledger;
mod limits;
pub mod monitors;
pub mod node_command;
mod notifications;
mod reports;
pub mod schedules;
pub mod secrets;
mod shards;
pub mod tasks;
mod test_results;
mod timers;
mod workflows;
