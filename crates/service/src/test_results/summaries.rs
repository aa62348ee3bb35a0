//! What notifications and reports say about test results.

use std::time::Duration;

use escapement_boxed::boxed;
use escapement_domain::identifier::TaskId;
use escapement_domain::timestamp::Timestamp;
use escapement_executor::junit::{CaseCounts, CaseStatus};

use super::service::{EXECUTIONS_DEFAULT, EXECUTIONS_MAX};
use super::trend::{CaseGroup, CaseTrend, TestRun, Window};
use super::{FlakyCases, TestResultService};
use crate::caller::Caller;
use crate::error::ServiceError;
use crate::offloading::LargeRead;
use crate::read_models::{ExecutionQuery, ExecutionRow, TimeWindow};

/// Tasks of a report that are checked for results.
const REPORT_CANDIDATES_MAX: usize = 10_000;
/// Tasks of a report whose results are read.
const REPORT_TASKS_MAX: usize = 20;
/// Cases that a report lists: of each task that still fail, and of all that are flaky.
const REPORT_CASES_MAX: usize = 10;
/// Cases that a notification names, and how long it waits for them.
const NOTIFIED_CASES_MAX: usize = 5;
const NOTIFICATION_TIMEOUT: Duration = Duration::from_secs(3);

fn label(case: &CaseTrend) -> String {
    let (case, _) = &case.failure;
    let place = Some(case.source.label()).filter(|it| !it.is_empty()).map(|it| format!(" in {it}"));
    format!("{}{}", case.full_name, place.unwrap_or_default()).replace(char::is_control, " ")
}

/// The number of runs with results, and the sum of their cases.
fn totals<'r>(runs: impl Iterator<Item = &'r TestRun>) -> (usize, CaseCounts) {
    runs.filter_map(|run| run.counts).fold((0, CaseCounts::default()), |(runs, sum), counts| {
        let (passed, failed) = (sum.passed + counts.passed, sum.failed + counts.failed);
        (
            runs + 1,
            CaseCounts {
                passed,
                failed,
                skipped: sum.skipped + counts.skipped,
                flaky: sum.flaky + counts.flaky,
            },
        )
    })
}

/// The lines on one task, and its flaky cases. The window also has the period before `from`.
fn task_lines(name: &str, mut window: Window, from: Timestamp) -> (Vec<String>, FlakyCases) {
    let trend = window.trend();
    let (runs, counts) = totals(trend.runs.iter().filter(|run| run.scheduled_at >= from));
    window.runs.retain(|(run, _)| run.scheduled_at >= from);
    let mut lines = Vec::new();
    if runs > 0 {
        let rate = counts.pass_rate().map(|rate| format!("; pass rate {rate}")).unwrap_or_default();
        let (_, before) = totals(trend.runs.iter().filter(|run| run.scheduled_at < from));
        let before =
            before.pass_rate().map(|rate| format!(", {rate} in the period before")).unwrap_or_default();
        lines.push(format!(
            "{name}: {runs} {}: {counts}{rate}{before}",
            if runs == 1 { "run" } else { "runs" }
        ));
        let is_failing =
            |case: &&CaseTrend| matches!(case.group, CaseGroup::NewlyFailing | CaseGroup::StillFailing);
        let failing: Vec<_> = trend.cases.iter().filter(is_failing).collect();
        for case in failing.iter().take(REPORT_CASES_MAX) {
            let runs =
                case.results[case.since..].iter().filter(|it| **it == Some(CaseStatus::Failed)).count();
            let since = if runs == 1 { "its last run".into() } else { format!("its last {runs} runs") };
            lines.push(format!("{name}: still fails: {}, in {since}", label(case)));
        }
        let more = failing.len().saturating_sub(REPORT_CASES_MAX);
        lines.extend((more > 0).then(|| format!("{name}: {more} more still fail")));
    }
    if window.is_cut
        || window.runs.iter().any(|(run, _)| run.is_incomplete)
        || trend.runs.len() == EXECUTIONS_MAX
    {
        lines.push(format!("{name}: the results may be incomplete; `escapement tests trend` says why"));
    }
    (lines, FlakyCases::of(&window))
}

impl<'a> TestResultService<'a> {
    /// A report's sections on the tests of these tasks, each with its heading. Empty if none has results.
    #[boxed('a)]
    pub(crate) async fn report_sections(
        self,
        caller: &Caller,
        tasks: &[TaskId],
        (from, to): TimeWindow,
    ) -> Result<Vec<(String, Vec<String>)>, ServiceError> {
        let mut tested = Vec::new();
        for task in tasks.iter().take(REPORT_CANDIDATES_MAX) {
            let name = || self.workflow_service().task_name(caller.tenant(), *task);
            tested.extend(self.has_results(caller, *task).then(name).flatten().map(|name| (*task, name)));
            tokio::task::coop::consume_budget().await;
        }
        let (mut lines, mut cases, mut executions) = (Vec::new(), Vec::new(), 0);
        if tested.len() > REPORT_TASKS_MAX || (tasks.len() > REPORT_CANDIDATES_MAX && !tested.is_empty()) {
            tested.truncate(REPORT_TASKS_MAX);
            lines.push(format!("this covers only {} tasks; select others by label", tested.len()));
        }
        let parts = u32::try_from(tested.len()).unwrap_or(u32::MAX);
        for (task, name) in tested {
            let before = Timestamp(from.0.saturating_sub(to.0 - from.0));
            let newest = ExecutionQuery::newest(EXECUTIONS_MAX);
            let query = ExecutionQuery { task: Some(task), from: Some(before), to: Some(to), ..newest };
            let own = name.clone();
            let (own, found) =
                self.over_window(caller, query, parts, move |it| task_lines(&own, it, from)).await?;
            lines.extend(own);
            executions += found.executions;
            cases.extend(found.cases.into_iter().take(REPORT_CASES_MAX).map(|case| (name.clone(), case)));
        }
        cases.sort_by_key(|(_, case)| std::cmp::Reverse((case.flaky, case.failed)));
        let mut flaky = Vec::new();
        for (task, case) in cases.iter().take(REPORT_CASES_MAX) {
            let name = case.full_name.replace(char::is_control, " ");
            let (times, results, failed) = (case.flaky, case.results, case.failed);
            flaky.push(format!("{task}: {name}: flaky in {times} of {results} results, failed in {failed}"));
        }
        flaky.extend((flaky.is_empty() && executions > 0).then(|| "no test case was flaky".into()));
        let sections = [("Test results".to_owned(), lines), ("Flakiest test cases".to_owned(), flaky)];
        Ok(sections.into_iter().filter(|(_, lines)| !lines.is_empty()).collect())
    }

    /// Names the cases that are newly failing in a run, the newest first; `None` if no case failed.
    #[boxed('a)]
    pub(crate) async fn new_failures(self, caller: &Caller, run: &ExecutionRow) -> Option<String> {
        if !run.status.is_failure() || !self.may_have_results(caller, run) {
            return None;
        }
        let (id, before) = (run.id, Some(escapement_domain::identifier::ExecutionId(run.id.0 + 1)));
        let query =
            ExecutionQuery { task: Some(run.task), before, ..ExecutionQuery::newest(EXECUTIONS_DEFAULT) };
        let reading = async {
            let _turn = self.take_turn(caller, LargeRead::NotifiedTests).await;
            let window = self.window(caller, query, self.budget(1)).await.ok()?;
            Some(self.compute(caller, move || window.trend()).await)
        };
        let trend = tokio::time::timeout(NOTIFICATION_TIMEOUT, reading).await.ok()??;
        let last = trend.runs.iter().rposition(|run| run.id == id)?;
        let failed = trend.cases.iter().filter(|case| case.results[last] == Some(CaseStatus::Failed));
        // A run may have had no notification, while an incident was open.
        let (new, known): (Vec<_>, Vec<_>) = failed.partition(|case| case.group == CaseGroup::NewlyFailing);
        let name = |case: &&CaseTrend| match trend.runs[case.since].number.filter(|_| case.since < last) {
            Some(number) => format!("{} (since #{number})", label(case)),
            None => label(case),
        };
        let mut names = new.iter().take(NOTIFIED_CASES_MAX).map(name).collect::<Vec<_>>().join(", ");
        if new.len() > NOTIFIED_CASES_MAX {
            names += &format!(" and {} more", new.len() - NOTIFIED_CASES_MAX);
        }
        match (new.len(), known.len()) {
            (0, 0) => None,
            (0, _) => Some("no test case is newly failing".into()),
            _ => Some(format!("newly failing: {names}")),
        }
    }
}
