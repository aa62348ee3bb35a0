//! The process around an agent: its options, its key, its connection to the cluster, and the supervisors of its
//! attempts. A node that is a host uses the same supervisors.
//!
//! Does not contain: when an attempt starts, is extended or is killed, which [`escapement_actors::agent`] decides.

mod cluster;
mod downloads;
mod inputs;
mod joining;
mod journal;
mod ledger;
mod options;
mod process_identity;
mod run;
mod settings;
mod spool;
mod supervisor;
mod supervisors;

pub(crate) use inputs::InputSource;
pub(crate) use journal::{TRAVERSABLE, create_directory};
pub(crate) use ledger::DiskLedger;
pub(crate) use options::RunOptions;
pub(crate) use run::run;
pub(crate) use settings::HostSettings;
pub(crate) use supervisor::{SUPERVISE_ATTEMPT, supervise_attempt};
pub(crate) use supervisors::DiskSupervisors;
