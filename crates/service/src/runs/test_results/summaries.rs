//! What notifications and reports say about test results.

use std::time::Duration;

use escapement_base::collecting::SharedSort as _;
use escapement_base::identifier::{ExecutionId, TaskId};
use escapement_base::timestamp::Timestamp;
use escapement_boxed::boxed;
use escapement_executor::junit::{CaseCounts, CaseStatus};

use super::remarks::{NAMED_CASES_MAX, is_far_fewer, listed, up_to};
use super::service::{EXECUTIONS_DEFAULT, EXECUTIONS_MAX};
use super::trend::{CaseGroup, CaseTrend, TestRun, Window};
use super::{FlakyCases, TestResultService};
use crate::context::caller::Caller;
use crate::context::error::ServiceError;
use crate::context::offloading::LargeRead;
use crate::context::read_models::{ExecutionQuery, ExecutionRow, TimeWindow};
use crate::context::wording::format_time;

/// Tasks of a report that are checked for results.
const REPORT_CANDIDATES_MAX: usize = 10_000;
/// Tasks of a report whose results are read.
const REPORT_TASKS_MAX: usize = 20;
/// Cases that a report lists: of each task that still fail, and of all that are flaky.
const REPORT_CASES_MAX: usize = 10;
/// Runs of a task whose cases a report's CSV adds up.
const SUMMED_RUNS_MAX: usize = 5_000;
/// How long a message waits for the newly failing cases.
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
        let is_failing = |case: &&CaseTrend| case.group <= CaseGroup::StillFailing && !case.is_quarantined;
        let failing: Vec<_> = trend.cases.iter().filter(is_failing).collect();
        for case in failing.iter().take(REPORT_CASES_MAX) {
            let runs =
                case.results[case.since..].iter().filter(|it| **it == Some(CaseStatus::Failed)).count();
            let since = if runs == 1 { "its last run".into() } else { format!("its last {runs} runs") };
            let commits = case.commits_text().map(|text| format!("; {text}")).unwrap_or_default();
            lines.push(format!("{name}: still fails: {}, in {since}{commits}", label(case)));
        }
        let more = failing.len().saturating_sub(REPORT_CASES_MAX);
        lines.extend((more > 0).then(|| format!("{name}: {more} more still fail")));
    }

    let mut notes = Vec::new();
    for (run, _) in window.runs.iter().rev() {
        let label = run.number.map_or_else(|| run.id.to_string(), |number| format!("#{number}"));
        notes.extend(run.notes().iter().map(|note| format!("{label}: {note}")));
    }
    notes.truncate(REPORT_CASES_MAX);
    for case in &trend.quarantined {
        let advice = case.advice().map(|advice| format!("; {advice}")).unwrap_or_default();
        notes.push(format!(
            "quarantined until {}: {} ({}){advice}",
            format_time(case.until),
            case.full_name,
            case.reason
        ));
    }
    lines.extend(notes.iter().map(|note| format!("{name}: {note}").replace(char::is_control, " ")));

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
            let name = || self.visible_name(caller, *task);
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
        cases.shared_sort_by_key(|(_, case)| std::cmp::Reverse((case.flaky, case.failed)));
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

    /// The sum of the cases of a task's runs in a period; `None` if it has none, or too many to read.
    #[boxed('a)]
    pub(crate) async fn case_totals(
        self,
        caller: &Caller,
        task: TaskId,
        (from, to): TimeWindow,
    ) -> Result<Option<CaseCounts>, ServiceError> {
        let newest = ExecutionQuery::newest(SUMMED_RUNS_MAX + 1);
        let query = ExecutionQuery { task: Some(task), from: Some(from), to: Some(to), ..newest };
        let _turn = self.take_turn(caller, LargeRead::Tests).await;
        let window = self.window(caller, query, self.budget(1)).await?;
        let (runs, counts) = totals(window.runs.iter().map(|(run, _)| run));
        Ok((runs > 0 && !window.is_cut && window.runs.len() <= SUMMED_RUNS_MAX).then_some(counts))
    }

    /// `None` if the results cannot be read in time.
    #[boxed('a)]
    pub(crate) async fn news(self, caller: &Caller, run: &ExecutionRow, timeout: Duration) -> Option<News> {
        let id = run.id;
        let reading = async {
            let _turn = self.take_turn(caller, LargeRead::NotifiedTests).await;
            let window = self.window(caller, up_to(run, EXECUTIONS_DEFAULT), self.budget(1)).await.ok()?;
            Some(self.compute(caller, move || News::of(&window, id)).await)
        };
        tokio::time::timeout(timeout, reading).await.ok()?
    }

    /// Names the cases that are newly failing in a run, the newest first; `None` if there is nothing to say.
    pub(crate) async fn new_failures(self, caller: &Caller, run: &ExecutionRow) -> Option<String> {
        if !run.status.is_failure() || !self.may_have_results(caller, run) {
            return None;
        }
        Some(self.news(caller, run, NOTIFICATION_TIMEOUT).await?.text).filter(|text| !text.is_empty())
    }
}

/// What a notification needs to know about the cases of a run. Quarantined cases are left out.
#[derive(Default)]
pub(crate) struct News {
    pub(super) text: String,
    /// Whether cases failed, and no results are missing.
    pub(crate) has_complete_failures: bool,
    /// Whether too few cases ran to show a recovery.
    pub(crate) is_inconclusive: bool,
    /// Whether a case began to fail in this run, or fails for the first time after its quarantine.
    pub(crate) is_worse: bool,
    /// Whether one began to fail in its latest round.
    pub(crate) is_round_worse: bool,
}

impl News {
    pub(super) fn of(window: &Window, id: ExecutionId) -> Self {
        let trend = window.trend();
        let Some(last) = trend.runs.iter().rposition(|run| run.id == id) else { return Self::default() };
        let run = &trend.runs[last];
        let mut cases = Vec::new();
        let mut older = Vec::new();
        let mut has_failures = false;
        for case in trend.cases.iter().filter(|case| case.results[last] == Some(CaseStatus::Failed)) {
            if case.is_quarantined || run.has_quarantined(&case.failure.0.full_name) {
                continue;
            }
            has_failures = true;
            if run.exclusion.is_none() && !has_failed_last_run(case, &trend.runs[..last]) {
                cases.push(case);
            } else if case.group == CaseGroup::NewlyFailing {
                older.push(case);
            }
        }
        let is_worse = !cases.is_empty();
        cases.append(&mut older);

        // One message can stand for several runs.
        let name = |case: &&CaseTrend| match trend.runs[case.since].number.filter(|_| case.since < last) {
            Some(number) => format!("{} (since #{number})", label(case)),
            None if case.group == CaseGroup::Flaky => format!("{} (flaky before)", label(case)),
            None => label(case),
        };
        let mut names: Vec<String> = cases.iter().map(name).collect();
        let mut parts = Vec::new();
        if let Some(first) = cases.first() {
            // The commits follow the last case to which they apply.
            let alike =
                cases.iter().take(NAMED_CASES_MAX).take_while(|it| it.commits == first.commits).count();
            names[alike - 1].extend(first.commits_text().map(|text| format!(" ({text})")));
            parts.push(format!("newly failing: {}", listed(&names)));
        } else if has_failures {
            parts.push("no test case is newly failing".into());
        }
        parts.extend(run.shortfall());

        Self {
            text: parts.join("; "),
            has_complete_failures: has_failures && !run.is_incomplete && run.usual_cases.is_none(),
            is_inconclusive: is_inconclusive(window, last),
            is_worse,
            is_round_worse: is_worse && fails_anew(window, last),
        }
    }
}

/// Whether a case was a reason for the failure of the last of these runs that reported it.
fn has_failed_last_run(case: &CaseTrend, runs: &[TestRun]) -> bool {
    case.counted[..runs.len()].iter().rposition(Option::is_some).is_some_and(|last| {
        case.counted[last] == Some(CaseStatus::Failed)
            && runs[last].status.is_failure()
            && !runs[last].has_quarantined(&case.failure.0.full_name)
    })
}

/// Whether no case ran after a failure, or far fewer ran and a case that has not passed since it failed is not among them.
fn is_inconclusive(window: &Window, position: usize) -> bool {
    let (run, Some(record)) = &window.runs[position] else { return false };
    let earlier = &window.runs[..position];
    let size = |run: &TestRun| run.counts.map_or(0, |it| it.passed + it.failed);
    if run.is_incomplete {
        return false;
    }
    if size(run) == 0 {
        let previous = earlier.iter().rposition(|(run, _)| run.status.is_failure() || size(run) > 0);
        let is_open = |it: usize| earlier[it].0.status.is_failure() || is_inconclusive(window, it);
        return previous.is_some_and(is_open) && earlier.iter().any(|(run, _)| size(run) > 0);
    }

    window.history.cases.iter().filter(|case| case.has_ever_failed()).any(|case| {
        let has_run = |record: usize| case.outcome(record).is_some_and(|it| it.status != CaseStatus::Skipped);
        let Some((last, Some(last_record))) = earlier.iter().rfind(|(_, it)| it.is_some_and(has_run)) else {
            return false;
        };
        // Short runs soon become the usual ones, so the size at the failure counts too.
        let is_short =
            run.usual_cases.is_some() || is_far_fewer(size(run), last.usual_cases.unwrap_or(size(last)));
        is_short
            && !has_run(*record)
            && last.status.is_failure()
            && case.fails_in(*last_record)
            && !last.has_quarantined(&case.full_name)
    })
}

/// Whether a case fails in a run's latest round, and did not in the round before.
fn fails_anew(window: &Window, run: usize) -> bool {
    let Some(record) = window.runs[run].1 else { return false };
    let runs = &window.history.runs;
    let earlier = (0..record)
        .filter(|it| runs[*it].id == runs[record].id && runs[*it].attempts < runs[record].attempts);
    let Some(earlier) = earlier.max_by_key(|it| runs[*it].attempts) else { return true };
    window.history.cases.iter().any(|case| case.fails_in(record) && !case.fails_in(earlier))
}
