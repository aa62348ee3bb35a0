//! The assembly of one node, shared by the program and the simulator.
//!
//! [`assembly`] is the only wiring. The other modules are thin adapters between the ports of the actors and
//! the replicated log, and the loops that the leader runs.
//!
//! Does not contain: configuration files, HTTP, or signals.

mod alerter;
pub mod assembly;
mod bulk_operations;
mod callbacks;
pub mod clock;
mod copies;
mod disk_handover;
mod divergence;
mod formats;
mod history;
mod history_guard;
mod leader;
mod log;
mod membership;
mod notifier;
mod outputs;
mod peer;
mod peer_rpc;
pub mod recovery;
mod removal;
mod removed_hosts;
pub mod repairer;
pub mod repairs;
pub mod simulated_past;
mod state_machine;
mod timekeeping;
mod upkeep;

pub use leader::LeaderFinder;
pub use log::GroupLog;
