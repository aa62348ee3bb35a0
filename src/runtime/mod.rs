//! The process around a node: it reads the configuration, opens the disk, serves HTTP, reloads and stops.
//!
//! The node itself is assembled by [`escapement_node::assembly`].

mod address_update;
mod artifacts;
mod background;
mod backups;
mod builtin_guard;
mod certificates;
mod cluster_log;
mod demo;
mod discovery;
mod disk;
mod environment;
mod erasing;
mod eviction;
mod failure_log;
mod history_limit;
mod host;
mod key_server;
mod keys;
mod log_compaction;
mod memory;
mod modes;
mod observer;
mod ping_keys;
mod port;
mod readiness;
mod reloading;
mod reports;
mod retention;
mod run;
mod run_error;
mod scrub;
mod settings;
mod shards;
mod spare_space;
mod task_health;
mod temporary;
mod zone_updates;

pub(crate) use artifacts::restored_artifacts;
pub(crate) use demo::Demo;
pub(crate) use keys::data_keys;
pub(crate) use run::{DevOptions, ServerOptions, run_server};
pub(crate) use run::{run_dev, unused_by_dev};
pub(crate) use run_error::RunError;
pub(crate) use shards::shard_link;
pub(crate) use temporary::start_temporary;
