//! Commands that start work, and those on executions, workflows, hooks and test results.

pub(crate) mod backfill;
mod earlier_run;
pub(crate) mod executions;
pub(crate) mod hooks;
pub(crate) mod task_rerun;
pub(crate) mod task_run;
pub(crate) mod test_results;
pub mod trial;
mod uploads;
pub(crate) mod workflows;
