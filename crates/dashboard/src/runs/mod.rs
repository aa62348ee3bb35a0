//! The pages of executions, workflows, approvals, hooks and test results.

pub(crate) mod approvals;
pub(crate) mod artifacts;
pub(crate) mod bulk;
pub(crate) mod chain;
pub(crate) mod execution;
pub(crate) mod execution_list;
pub(crate) mod failures;
pub(crate) mod hooks;
pub(crate) mod output;
pub(crate) mod run_form;
pub(crate) mod test_exemptions;
pub(crate) mod test_results;
pub(crate) mod workflow_run;
