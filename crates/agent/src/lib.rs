//! The process around an agent: its options, its key, its connection to the cluster, and the supervisors or
//! Kubernetes Jobs of its attempts. A node that is a host uses the same supervisors, and every node uses `allocator` and `service_manager`.
//!
//! Does not contain: when an attempt starts, is extended or is killed, which [`escapement_actors::agent`] decides.
//!
//! Programs should use the HTTP API or an SDK rather than this crate.

#[doc(hidden)]
pub mod allocator;
mod cluster;
mod disk;
mod downloads;
mod inputs;
mod joining;
mod journal;
mod kubernetes;
mod ledger;
mod memory;
mod options;
mod origin;
mod process_identity;
mod reboot;
mod reloading;
mod relocation;
mod rotation;
mod run;
mod sampling;
#[doc(hidden)]
pub mod service_manager;
mod settings;
mod spool;
mod supervisor;
mod supervisors;
mod unreported;
mod workspaces;

#[doc(hidden)]
pub use cluster::RequestError;
#[doc(hidden)]
pub use disk::{disk_space, disk_usage, paced};
#[doc(hidden)]
pub use inputs::{InputSource, input_source};
#[doc(hidden)]
pub use journal::{TRAVERSABLE, create_directory};
#[doc(hidden)]
pub use ledger::DiskLedger;
#[doc(hidden)]
pub use memory::memory_total;
pub use options::{RunOptions, check_file};
#[doc(hidden)]
pub use run::{run, run_on_thread};
#[doc(hidden)]
pub use sampling::sample_host;
#[doc(hidden)]
pub use settings::HostSettings;
#[doc(hidden)]
pub use supervisor::{SUPERVISE_ATTEMPT, supervise_attempt};
#[doc(hidden)]
pub use supervisors::DiskSupervisors;
#[doc(hidden)]
pub use workspaces::{WORKSPACES, sweeping_workspaces, sweeping_workspaces_on};
