//! The test results of a task over its latest runs.

use escapement_formats::string_enum;
use escapement_service::test_results::{self, CaseGroup, CaseTrend};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::OpenEnum;
use crate::test_results::{TestCase, TestCounts, TestStatus};

string_enum! {
    /// What has become of a test case that failed at least once.
    #[derive(Debug, Serialize, ToSchema)]
    #[non_exhaustive]
    pub enum TestGroup {
        /// It began to fail in the last 7 runs.
        NewlyFailing = "newly_failing",
        /// It has failed for longer.
        StillFailing = "still_failing",
        /// It passed on a retry, or keeps changing between runs.
        Flaky = "flaky",
        /// It passes again.
        Fixed = "fixed",
    }
}

/// The test results of a task's latest runs.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct TestTrend {
    /// The runs, from the oldest.
    pub runs: Vec<TestRun>,
    /// The numbers of all cases by group, whatever the filter and the page.
    pub groups: TestGroupCounts,
    /// The cases on this page, by group. Each step and matrix item counts separately.
    pub items: Vec<TestCaseTrend>,
    /// Pass as `cursor` to get the next page; null on the last page.
    pub next_cursor: Option<String>,
    /// Why the results may be incomplete.
    pub problems: Vec<String>,
}

/// The totals of one run.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct TestRun {
    /// Its execution, which retention may have removed.
    #[schema(format = "uuid")]
    pub execution_id: String,
    /// Its number among the runs of its task.
    pub number: Option<u64>,
    /// Its title.
    pub title: Option<String>,
    /// Its scheduled time.
    pub scheduled_at: String,
    /// The status of its execution.
    pub status: String,
    /// How long it took.
    pub duration_ms: Option<u64>,
    /// The numbers of its cases; null if it has no results.
    pub counts: Option<TestCounts>,
    /// Whether the results of a step or attempt are missing, so that the counts say too little.
    pub is_incomplete: bool,
}

/// Numbers of test cases by group.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct TestGroupCounts {
    /// Cases that began to fail in the last 7 runs.
    pub newly_failing: usize,
    /// Cases that have failed for longer.
    pub still_failing: usize,
    /// Cases that passed on a retry, or keep changing between runs.
    pub flaky: usize,
    /// Cases that pass again.
    pub fixed: usize,
    /// The other cases of the latest run.
    pub others: usize,
}

/// One test case over the runs.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct TestCaseTrend {
    /// Its group.
    #[schema(value_type = TestGroup)]
    pub group: OpenEnum<TestGroup>,
    /// Its status in each of `runs`; null if the run did not report it.
    #[schema(value_type = Vec<Option<TestStatus>>)]
    pub results: Vec<Option<OpenEnum<TestStatus>>>,
    /// The position in `runs` since which it fails or passes, or at which it was last flaky.
    pub since: usize,
    /// The case in the last run in which it failed.
    pub last_failure: TestCase,
}

impl From<&CaseTrend> for TestCaseTrend {
    fn from(case: &CaseTrend) -> Self {
        let group = match case.group {
            CaseGroup::NewlyFailing => TestGroup::NewlyFailing,
            CaseGroup::StillFailing => TestGroup::StillFailing,
            CaseGroup::Flaky => TestGroup::Flaky,
            _ => TestGroup::Fixed,
        };
        Self {
            group: group.into(),
            results: case.results.iter().map(|status| status.map(|it| TestStatus::from(it).into())).collect(),
            since: case.since,
            last_failure: case.failure.0.clone().into(),
        }
    }
}

impl TestTrend {
    /// Converts a trend with one page of its cases.
    #[must_use]
    pub fn of(
        trend: &test_results::TestTrend,
        items: Vec<TestCaseTrend>,
        next_cursor: Option<String>,
    ) -> Self {
        let run = |run: &test_results::TestRun| TestRun {
            execution_id: run.id.to_string(),
            number: run.number,
            title: run.title.clone(),
            scheduled_at: run.scheduled_at.to_string(),
            status: run.status.name().into(),
            duration_ms: run.duration.map(|span| span.0),
            counts: run.counts.map(Into::into),
            is_incomplete: run.is_incomplete,
        };
        let [newly_failing, still_failing, flaky, fixed] =
            CaseGroup::ALL.map(|group| trend.cases.iter().filter(|case| case.group == group).count());
        Self {
            runs: trend.runs.iter().map(run).collect(),
            groups: TestGroupCounts { newly_failing, still_failing, flaky, fixed, others: trend.others },
            items,
            next_cursor,
            problems: trend.problems.clone(),
        }
    }
}
