//! Deterministic simulation of a whole cluster under seeded faults, in one thread and in virtual time.
//!
//! The nodes are real: the binary's own assembly of openraft, state machine, actors, timer wheel, dispatcher
//! and leases. Only their environment is simulated from one seed: network, disks, clocks, randomness and
//! targets. Simulated clients, an operator and an external witness complete the [`world`].
//!
//! Invariants: a seed and a profile determine a run bit for bit ([`trace`]). The checker ([`invariants`])
//! reads only what the clients, the witness and the event log report. Does not contain: HTTP, sled or real
//! disks, which the end-to-end tests cover.

pub mod definitions;
pub mod evidence;
mod hosts;
pub mod invariants;
mod notifications;
mod offline;
pub mod plants;
pub mod profile;
pub mod progress;
pub mod rng;
pub mod run;
mod shards;
pub mod starts;
pub mod timers;
pub mod trace;
pub mod watchdog;
mod workflows;
pub mod world;
