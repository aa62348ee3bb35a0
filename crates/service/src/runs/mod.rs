//! Runs of tasks: starts, executions and their files, workflows, dependencies by date, hooks and test results.

pub mod attempt_files;
pub mod dates;
pub mod executions;
pub mod hooks;
pub mod starts;
pub mod test_results;
pub mod workflows;
