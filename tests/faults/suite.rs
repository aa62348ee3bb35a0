//! Tests of the real program under real faults, checked by the simulator's invariants.
//!
//! Each test injects one kind of fault while a thousand tasks become due ([`campaign`]): processes are killed
//! and frozen, links are cut, slowed and reset, disks fill and fail, clocks jump, nodes are replaced.
//! [`nights`] only needs a fake clock, and [`silences`] a single call over a link that drops every packet.
//! [`agents`] follows one long job on an agent.
//! After the faults are removed, the evidence is collected from outside only ([`evidence`]): the responses
//! to clients, the calls that the HTTP target saw, and the event logs of the stopped nodes. `README.md`
//! describes each test and what it needs.

#![allow(clippy::disallowed_methods, reason = "these tests are outside of every node")]

mod agents;
mod campaign;
mod checker;
mod clocks;
mod delays;
mod disks;
mod editor;
mod evidence;
#[allow(dead_code, reason = "the harness is shared with the end-to-end tests")]
#[path = "../end_to_end/harness/mod.rs"]
mod harness;
mod ledgers;
mod load;
mod network;
mod nights;
mod partitions;
mod processes;
mod proxy;
mod replacements;
mod rounds;
mod silences;
