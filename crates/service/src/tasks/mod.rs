//! Tasks: creating, changing, listing and applying them, and their schedules, ledger, timers and secrets.

pub mod apply;
pub(crate) mod apply_order;
mod approval_roles;
pub(crate) mod authorship;
pub mod batch;
mod breakage;
pub(crate) mod builtin_rights;
pub mod bulk;
pub mod by_name;
pub(crate) mod call_authors;
mod calls;
mod checks;
pub mod condition;
mod crossed_dates;
mod date_checks;
pub(crate) mod dated_start;
mod extra_runs;
pub mod holds;
pub(crate) mod hosts;
pub mod ledger;
pub mod listing;
pub mod manual_start;
mod names;
mod narrowing;
mod offline;
mod owner_grant;
mod owners;
pub(crate) mod preview;
pub mod redaction;
pub(crate) mod references;
pub(crate) mod relations;
mod repeated_dates;
pub mod resuming;
pub mod schedules;
pub(crate) mod secret_values;
pub mod secrets;
pub(crate) mod service;
pub mod setting_plan;
pub(crate) mod short_form;
pub(crate) mod step_rights;
pub(crate) mod successors;
pub mod survey;
pub mod timers;
pub mod uploads;
pub mod versions;
pub mod view;
pub mod wait_reasons;
pub(crate) mod waiting_jobs;
mod warnings;

pub use self::checks::Occasion;
pub use self::relations::{AnonymousHook, relation_errors};
pub use self::warnings::definition_warnings;

crate::context::feature::feature_service! {
    /// Task definitions: creating, changing, listing and applying them.
    TaskService, task_service
}
