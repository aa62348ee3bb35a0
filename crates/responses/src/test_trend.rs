//! The test results of a task over its latest runs.

use escapement_formats::string_enum;
use escapement_service::runs::test_results;
use escapement_service::runs::test_results::{CaseCause, CaseGroup, CaseTrend, QuarantinedCase, RunRemarks};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::OpenEnum;
use crate::test_results::{TestCase, TestCounts, TestStatus};

string_enum! {
    /// What has become of a test case that failed at least once.
    #[derive(Debug, Serialize, ToSchema)]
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
    /// The cases that are quarantined now.
    #[serde(default)]
    pub quarantined: Vec<QuarantinedTest>,
}

/// A test case that is quarantined now.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct QuarantinedTest {
    /// Its name after those of its suites.
    pub full_name: String,
    /// The end of the quarantine.
    pub until: String,
    /// The reason for it.
    pub reason: String,
    /// The runs in which it has passed since it last failed.
    pub passed_runs: usize,
    /// Whether those are 10 or more, so that the quarantine could end.
    pub is_stable: bool,
}

/// The test results of a run in the context of its task's history.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct TestSummary {
    /// The run, also for one of its steps; null if it has no results of its own.
    pub run: Option<TestRun>,
    /// The cases of its task that are quarantined now.
    pub quarantined: Vec<QuarantinedTest>,
    /// The notable parts of both as sentences, whose wording may change.
    pub notes: Vec<String>,
    /// With `causes=true`, the 50 most frequent causes of the execution's failed and flaky cases.
    pub causes: Vec<TestCause>,
}

/// The test cases whose messages differ only in numbers and ids.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct TestCause {
    /// Pass as `cause` to list the cases.
    pub cause: String,
    /// The main line of the messages, with `<*>` for numbers and ids; empty for cases without a message.
    pub pattern: String,
    /// The cases that failed in the end.
    pub failed: usize,
    /// The cases that passed on a retry.
    pub flaky: usize,
    /// The full name of one case.
    pub example: String,
}

/// The totals of one run.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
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
    /// The commit of its workspace.
    pub commit: Option<String>,
    /// The numbers of its cases before its first manual retry; null if it has had none.
    pub first_counts: Option<TestCounts>,
    /// How many cases usually run; null unless far fewer did here.
    pub usual_cases: Option<usize>,
    /// Why it is excluded from flakiness; null if it is not.
    pub exclusion: Option<String>,
    /// The full names of the cases that have failed in quarantine.
    #[serde(default)]
    pub quarantined: Vec<String>,
}

/// Numbers of test cases by group.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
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
    /// The positions in `runs` at which it failed until a manual retry.
    #[serde(default)]
    pub retried: Vec<usize>,
    /// If it fails: the workspace's commit in the last run in which it passed.
    pub last_good_commit: Option<String>,
    /// The commit in the run since which it fails; null if `last_good_commit` is.
    pub first_bad_commit: Option<String>,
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
            retried: case.retried.clone(),
            last_good_commit: case.commits.as_ref().map(|[good, _]| good.clone()),
            first_bad_commit: case.commits.as_ref().map(|[_, bad]| bad.clone()),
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
        let [newly_failing, still_failing, flaky, fixed] =
            CaseGroup::ALL.map(|group| trend.cases.iter().filter(|case| case.group == group).count());
        Self {
            runs: trend.runs.iter().map(TestRun::of).collect(),
            groups: TestGroupCounts { newly_failing, still_failing, flaky, fixed, others: trend.others },
            items,
            next_cursor,
            problems: trend.problems.clone(),
            quarantined: trend.quarantined.iter().map(QuarantinedTest::of).collect(),
        }
    }
}

impl TestRun {
    fn of(run: &test_results::TestRun) -> Self {
        Self {
            execution_id: run.id.to_string(),
            number: run.number,
            title: run.title.clone(),
            scheduled_at: run.scheduled_at.to_string(),
            status: run.status.name().into(),
            duration_ms: run.duration.map(|span| span.0),
            counts: run.counts.map(Into::into),
            is_incomplete: run.is_incomplete,
            commit: run.commit.clone(),
            first_counts: run.first_counts.map(Into::into),
            usual_cases: run.usual_cases,
            exclusion: run.exclusion.clone(),
            quarantined: run.quarantined.clone(),
        }
    }
}

impl QuarantinedTest {
    fn of(case: &QuarantinedCase) -> Self {
        Self {
            full_name: case.full_name.clone(),
            until: case.until.to_string(),
            reason: case.reason.clone(),
            passed_runs: case.passed_runs,
            is_stable: case.is_stable(),
        }
    }
}

impl TestSummary {
    /// Converts the remarks on a run and its causes.
    #[must_use]
    pub fn of(remarks: &RunRemarks, causes: &[CaseCause]) -> Self {
        let cause = |it: &CaseCause| TestCause {
            cause: it.cause.to_string(),
            pattern: it.pattern.clone(),
            failed: it.failed,
            flaky: it.flaky,
            example: it.example.clone(),
        };
        Self {
            run: remarks.run.as_ref().map(TestRun::of),
            quarantined: remarks.quarantined.iter().map(QuarantinedTest::of).collect(),
            notes: remarks.notes(),
            causes: causes.iter().map(cause).collect(),
        }
    }
}
