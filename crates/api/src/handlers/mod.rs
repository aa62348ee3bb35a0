//! The handlers of the REST API, one folder per feature. Response types are in `escapement_responses`.

pub(crate) mod access;
pub(crate) mod agent_protocol;
pub(crate) mod agents;
pub(crate) mod alerts;
pub(crate) mod audit;
pub(crate) mod changes;
pub(crate) mod cluster;
pub mod executions;
pub(crate) mod hooks;
pub mod ledger;
pub(crate) mod limits;
pub(crate) mod monitors;
pub(crate) mod notifications;
pub(crate) mod problems;
pub(crate) mod reports;
pub(crate) mod schedules;
pub(crate) mod secrets;
pub(crate) mod tasks;
pub(crate) mod test_exemptions;
pub mod test_results;
pub(crate) mod timers;
pub(crate) mod workers;
pub(crate) mod workflows;

pub use tasks::versions::find_version;
