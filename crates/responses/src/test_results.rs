//! Test cases: those of an execution, the history of one, and the flakiest of a task.

use escapement_formats::string_enum;
use escapement_service::runs::test_results;
use escapement_service::runs::test_results::{CaseCounts, CaseHistory, CaseStatus, FlakyCases, MergedCase};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use utoipa::ToSchema;

use crate::OpenEnum;

string_enum! {
    /// The status of a test case after all attempts.
    #[derive(Debug, Serialize, ToSchema)]
    pub enum TestStatus {
        /// It failed the last time that it ran.
        Failed = "failed",
        /// It failed and then passed.
        Flaky = "flaky",
        /// It passed and never failed.
        Passed = "passed",
        /// It did not run.
        Skipped = "skipped",
    }
}

/// A page of an execution's test cases, merged across its attempts.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct TestResults {
    /// The numbers of all cases, whatever the filter and the page.
    pub counts: TestCounts,
    /// The cases on this page: failed ones first, then flaky, passed and skipped ones.
    pub items: Vec<TestCase>,
    /// Pass as `cursor` to get the next page; null on the last page.
    pub next_cursor: Option<String>,
    /// Why the results may be incomplete, such as a missing report or an unreachable node.
    pub problems: Vec<String>,
}

/// Numbers of test cases.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct TestCounts {
    /// The sum of `passed`, `failed` and `skipped`.
    pub total: usize,
    /// Cases that passed in the end, including the flaky ones.
    pub passed: usize,
    /// Cases that failed in the end.
    pub failed: usize,
    /// Cases that did not run.
    pub skipped: usize,
    /// Cases that failed and then passed.
    pub flaky: usize,
}

/// The result of one test case in one execution.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct TestCase {
    /// `classname::name` from the report.
    pub name: String,
    /// Its name after those of its suites, which identifies it in its step and matrix item.
    #[serde(default)]
    pub full_name: String,
    /// Its status after all attempts.
    #[schema(value_type = TestStatus)]
    pub status: OpenEnum<TestStatus>,
    /// The number of attempts that ran it.
    pub attempts: u32,
    /// Its duration in the last attempt that ran it; null if the report has none.
    #[schema(required = true)]
    pub duration_ms: Option<u64>,
    /// Its last failure, or why it was skipped.
    #[schema(required = true)]
    pub message: Option<String>,
    /// The execution that ran it. In a workflow, that of the step or matrix item.
    #[schema(format = "uuid")]
    pub execution_id: String,
    /// The scheduled time of the execution, or of its run.
    pub scheduled_at: String,
    /// The step's name; null outside a workflow.
    #[schema(required = true)]
    pub step: Option<String>,
    /// The matrix item; null without a matrix.
    #[schema(required = true, value_type = Option<Object>)]
    pub matrix: Option<Value>,
}

/// The results of one test case in a task's latest executions.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct TestHistory {
    /// Its results, newest first: one for each execution, step and matrix item that reported it.
    pub items: Vec<TestCase>,
    /// The number of executions with test results that were read.
    pub executions: usize,
    /// Why the results may be incomplete.
    pub problems: Vec<String>,
}

/// The flaky test cases of a task's latest executions.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct FlakyTests {
    /// The flakiest cases, in descending order.
    pub items: Vec<FlakyTest>,
    /// The number of all flaky cases, including those beyond `limit`.
    pub total: usize,
    /// The number of executions with test results that were read.
    pub executions: usize,
    /// Why the results may be incomplete.
    pub problems: Vec<String>,
}

/// A test case that was flaky at least once.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct FlakyTest {
    /// `classname::name` from the report.
    pub name: String,
    /// Its name after those of its suites, which identifies it in its step and matrix item.
    #[serde(default)]
    pub full_name: String,
    /// The number of executions, steps and matrix items that ran it.
    pub results: usize,
    /// How often it failed and then passed: on a retry, or in a later run if it keeps changing.
    pub flaky: usize,
    /// How often it failed in the end.
    pub failed: usize,
    /// The execution in which it was last flaky.
    #[schema(format = "uuid")]
    pub(crate) last_execution_id: String,
    /// The scheduled time of that execution, or of its run.
    pub last_flaky_at: String,
    /// Why it failed there.
    #[schema(required = true)]
    pub message: Option<String>,
}

impl From<CaseStatus> for TestStatus {
    fn from(status: CaseStatus) -> Self {
        match status {
            CaseStatus::Failed => Self::Failed,
            CaseStatus::Flaky => Self::Flaky,
            CaseStatus::Passed => Self::Passed,
            CaseStatus::Skipped => Self::Skipped,
        }
    }
}

impl From<CaseCounts> for TestCounts {
    fn from(counts: CaseCounts) -> Self {
        let CaseCounts { passed, failed, skipped, flaky } = counts;
        Self { total: counts.total(), passed, failed, skipped, flaky }
    }
}

impl From<MergedCase> for TestCase {
    fn from(case: MergedCase) -> Self {
        let source = &case.source;
        Self {
            name: case.name,
            full_name: case.full_name,
            status: TestStatus::from(case.status).into(),
            attempts: case.attempts,
            duration_ms: case.duration_ms,
            message: case.message,
            execution_id: source.execution.to_string(),
            scheduled_at: source.scheduled_at.to_string(),
            step: source.step.as_deref().map(str::to_owned),
            matrix: source.matrix.as_ref().and_then(|item| serde_json::from_str(item).ok()),
        }
    }
}

impl From<CaseHistory> for TestHistory {
    fn from(history: CaseHistory) -> Self {
        let items = history.results.into_iter().map(TestCase::from).collect();
        Self { items, executions: history.executions, problems: history.problems }
    }
}

impl FlakyTests {
    /// Converts the `limit` flakiest cases.
    #[must_use]
    pub fn of(found: FlakyCases, limit: usize) -> Self {
        let total = found.cases.len();
        let items = found.cases.into_iter().take(limit).map(FlakyTest::from).collect();
        Self { items, total, executions: found.executions, problems: found.problems }
    }
}

impl From<test_results::FlakyCase> for FlakyTest {
    fn from(case: test_results::FlakyCase) -> Self {
        Self {
            name: case.name,
            full_name: case.full_name,
            results: case.results,
            flaky: case.flaky,
            failed: case.failed,
            last_execution_id: case.last.execution.to_string(),
            last_flaky_at: case.last.scheduled_at.to_string(),
            message: case.message,
        }
    }
}
