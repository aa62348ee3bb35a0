//! Test results: the cases of an execution, and their history over the runs of a task.
//!
//! The results of an execution are merged on request from the files that its attempts stored. When a run has ended,
//! the leader also records them compactly in the event log, where they outlast those files. Invariant: one request
//! reads a bounded amount, and its `problems` name the results that it could not include. Does not contain: the
//! parsing of reports, which the node that received them has done.

mod calls;
mod case_choice;
mod causes;
mod copies;
mod exemptions;
mod export;
mod flakiness;
mod history;
mod loading;
mod merging;
mod plan;
mod recording;
mod remarks;
mod search;
mod service;
mod summaries;
#[cfg(test)]
mod tests;
mod trend;

pub use escapement_executor::junit::{CaseCounts, CaseStatus};
pub use escapement_executor::test_plan::SCRIPT_VARIABLE as SPLIT_SCRIPT_VARIABLE;
pub use escapement_executor::test_plan::runner_arguments;

pub use self::causes::CaseCause;
pub(crate) use self::copies::ResultCopies;
pub use self::exemptions::{TargetName, WantedTestExemption};
pub use self::flakiness::{FlakyCase, FlakyCases};
pub use self::merging::{CaseSource, ExecutionTests, MergedCase};
pub use self::remarks::{QuarantinedCase, RunRemarks};
pub use self::service::{CaseHistory, EXECUTIONS_DEFAULT, EXECUTIONS_MAX};
pub use self::trend::{CaseGroup, CaseTrend, NEW_FAILURE_RUNS, TestRun, TestTrend, short_commit};

crate::context::feature::feature_service! {
    /// Test results.
    TestResultService, test_result_service
}
