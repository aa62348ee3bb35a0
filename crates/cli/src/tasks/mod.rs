//! Commands that create, change, run and import tasks.

pub(crate) mod definition;
pub mod demo;
mod earlier_run;
pub(crate) mod editing;
pub mod files;
pub(crate) mod host_options;
pub mod import;
pub(crate) mod pause;
mod several_schedules;
pub(crate) mod task;
pub(crate) mod task_creation;
pub(crate) mod task_ref;
mod task_rerun;
pub(crate) mod task_run;
pub(crate) mod task_selection;
pub(crate) mod task_view;
pub mod trial;
mod uploads;
pub(crate) mod versions;
