//! The process around an agent: its options, its key, its connection to the cluster, and the supervisors or
//! Kubernetes Jobs of its attempts. A node that is a host uses the same supervisors, and every node uses `allocator` and `service_manager`.
//!
//! Does not contain: when an attempt starts, is extended or is killed, which [`escapement_actors::agent`] decides.

pub mod allocator;
mod cluster;
mod disk;
mod downloads;
mod inputs;
mod joining;
mod journal;
mod kubernetes;
mod loan_store;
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
pub mod service_manager;
mod settings;
mod spool;
mod supervisor;
mod supervisors;
mod unreported;
mod workspaces;

pub use self::loan_store::DiskLedger;
pub use cluster::RequestError;
pub use disk::{disk_space, disk_usage, paced};
pub use inputs::{InputSource, input_source};
pub use journal::{TRAVERSABLE, create_directory};
pub use memory::memory_total;
pub use options::{RunOptions, check_file};
pub use run::{run, run_on_thread};
pub use sampling::sample_host;
pub use settings::HostSettings;
pub use supervisor::{SUPERVISE_ATTEMPT, supervise_attempt};
pub use supervisors::DiskSupervisors;
pub use workspaces::{WORKSPACES, sweeping_workspaces};
