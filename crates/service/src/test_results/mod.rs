//! Test results: the cases of an execution, the history of a case, and the flakiest cases of a task.
//!
//! Results are computed on request from the files that attempts stored, so they need no read model. Invariant:
//! one request reads a bounded amount, and its `problems` name the results that it could not include. Does not
//! contain: the parsing of reports, which the node that ran the attempt has done.

mod flakiness;
mod loading;
mod merging;
mod service;
#[cfg(test)]
mod tests;

pub use escapement_executor::junit::{CaseCounts, CaseStatus};

pub use self::flakiness::{FlakyCase, FlakyCases};
pub use self::merging::{CaseSource, ExecutionTests, MergedCase};
pub use self::service::{CaseHistory, EXECUTIONS_DEFAULT, EXECUTIONS_MAX, has_junit};

crate::feature::feature_service! {
    /// Test results.
    TestResultService, test_result_service
}
