//! Handlers for executions, workflows, hooks and test results.

pub mod executions;
pub(crate) mod hooks;
pub(crate) mod test_exemptions;
pub mod test_results;
pub(crate) mod workflows;
