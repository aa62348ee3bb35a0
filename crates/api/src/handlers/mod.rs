//! The handlers of the REST API, one folder for each area of the service. Response types are in `escapement_responses`.

pub(crate) mod admin;
pub(crate) mod insight;
pub(crate) mod monitoring;
pub mod runs;
pub mod tasks;
pub(crate) mod workers;

pub use tasks::versions::find_version;
