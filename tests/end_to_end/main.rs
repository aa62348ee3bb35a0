//! End-to-end tests of the real program: its processes on loopback, its HTTP API, its CLI, and a real HTTP
//! target.
//!
//! All tests are in one crate, so that it is linked once. They poll for conditions with a generous timeout
//! instead of sleeping for a fixed time, and every process that they start ends with them. Does not contain:
//! knowledge of anything but the public interface.

#![allow(clippy::disallowed_methods, reason = "these tests are outside of every node")]

mod access;
mod activities;
mod agent_configuration;
mod agents;
mod alert_rules;
mod alerts;
mod approvals;
mod artifacts;
mod audit;
mod auth;
mod backups;
mod benchmarks;
mod calendars;
mod call_artifacts;
mod callbacks;
mod causes;
mod chains;
mod changes;
mod channel_credentials;
mod command_line;
mod configuration;
mod damage_matrix;
mod dead_letters;
mod deadlines;
mod demo;
mod destinations;
mod dev;
mod disk_full;
mod drain;
mod encryption;
mod env_deny;
mod events;
mod executions;
mod explanation;
mod failover;
mod faulty_hosts;
mod fires;
mod first_day;
mod following;
mod forecast;
mod grants;
#[allow(dead_code, reason = "the harness is shared with the fault tests")]
mod harness;
mod health;
mod hooks;
#[cfg(feature = "oidc")]
mod identity_provider;
mod importing;
mod incidents;
mod isolation;
mod key_rotation;
mod limits;
mod limits_over_nodes;
mod log_lines;
mod losses;
mod mail_encryption;
mod mail_setup;
mod masking;
mod membership;
mod misfires;
mod monitors;
mod neighbours;
mod notification_channels;
mod notifications;
mod offline;
mod overdue;
mod overlap;
mod owner_rights;
mod parameters;
mod pipelines;
mod probes;
mod processes;
mod queues;
mod quotas;
mod recovery;
mod recurrence_rules;
mod reloading;
mod repair;
mod reports;
mod retention;
mod retries;
mod roles;
mod rollouts;
mod routine_operations;
mod runbooks;
#[cfg(feature = "s3")]
mod s3_archive;
mod sandbox;
mod schedules;
mod scripts;
mod secret_scopes;
mod secrets;
mod settings_as_code;
mod shard_moves;
mod shard_output;
mod shard_restore;
mod shard_routing;
mod shares;
#[cfg(feature = "oidc")]
mod sign_in;
mod spread;
mod step_outcomes;
mod storage;
mod stragglers;
mod surface;
mod targets;
mod task_changes;
mod task_commands;
mod task_files;
mod tasks;
mod tasks_as_code;
mod tenant_files;
mod tenants;
mod test_results;
mod timers;
mod tls;
#[cfg(feature = "otlp")]
mod traces;
mod triggers;
mod trying;
mod upgrades;
mod user_text;
mod using_the_log;
mod worker_output;
mod workflow_guide;
mod workflow_rights;
mod workflow_runs;
mod workspaces;
mod zone_data;
