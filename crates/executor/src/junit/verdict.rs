//! The effect of test results on an attempt: its outcome, its error and the items of its retry.
//!
//! Invariant: results can fail an attempt, but never make one succeed.

use std::collections::BTreeSet;

use escapement_actors::ports::{AttemptEnd, AttemptFailure};
use escapement_base::limits::FAILED_ITEMS_BYTES_MAX;
use escapement_domain::executions::failure::FailureClass;
use escapement_domain::executions::test_history::{mark_as_cases, names_cases};
use serde::{Deserialize, Serialize};

use super::names::is_stand_in;
use super::observed::{Observed, Selection};
use super::results::{AttemptResults, CaseCounts, CaseResult, CaseStatus};
use super::retries::{Retry, failed_in_setup};
use crate::failure;
use crate::test_plan::part::Coverage;

/// Cases that an error names.
const NAMED_MAX: usize = 3;
const QUARANTINE_REMEDY: &str =
    "; quarantined cases ran too: leave them out with `$(escapement tests quarantined --for RUNNER)`";

/// What the cluster knows about an attempt's cases before it runs. All names are full names.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Expectations {
    /// The cases that are quarantined.
    pub quarantined: Vec<String>,
    /// The cases that ran in the last successful run or since. Empty if they are unknown.
    pub expected: Vec<String>,
    /// For a retry, the merged cases of the earlier attempts, also before a retry of the run. Empty if they are unknown.
    pub earlier: Vec<CaseResult>,
}

/// What is known about an attempt beyond the results of its cases.
#[derive(Debug, Default)]
pub(super) struct Evidence {
    pub(super) observed: Observed,
    pub(super) coverage: Coverage,
}

/// What ran the tests.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Engine {
    /// A program or a container.
    #[default]
    Program,
    /// The target of an HTTP call, or an external worker.
    Remote,
}

impl Engine {
    /// Whether it has run all of its cases before it failed in this way.
    fn has_finished(self, class: FailureClass) -> bool {
        match self {
            Self::Program => matches!(class, FailureClass::ExitCode(_)),
            Self::Remote => {
                !matches!(class, FailureClass::TimedOut | FailureClass::Signal(_) | FailureClass::Connection)
            }
        }
    }
}

/// What an attempt was asked to retry, and whether it chose the items of the next one itself.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct RetryItems<'a> {
    /// The JSON list in `ESCAPEMENT_RETRY_ITEMS`.
    pub(crate) given: Option<&'a str>,
    /// Whether the engine has named its failed items itself.
    pub(crate) are_named_by_engine: bool,
    pub(crate) engine: Engine,
}

/// Applies the results to an attempt's end, and passes the lines for its output to `note`.
pub(super) fn apply(
    results: &AttemptResults,
    end: AttemptEnd,
    items: RetryItems<'_>,
    expectations: &Expectations,
    evidence: &Evidence,
    note: &mut dyn FnMut(String),
) -> AttemptEnd {
    let counts: CaseCounts = results.cases.iter().map(|case| case.status).collect();
    for problem in results.problems.iter().chain(&results.warnings) {
        note(format!("junit: {problem}"));
    }
    if counts.total() > 0 || results.problems.is_empty() {
        note(format!("junit: {counts}"));
    }
    // An engine that was stopped has not run all of its cases, so its failures are not all that remains.
    match &end {
        AttemptEnd::Succeeded { .. } => {}
        AttemptEnd::Failed(ended) if items.engine.has_finished(ended.class) => {}
        _ => return end,
    }

    let quarantine: BTreeSet<&str> = expectations.quarantined.iter().map(String::as_str).collect();
    let selection = evidence.observed.selection;
    let mut failed =
        Vec::from_iter(results.cases.iter().filter(|case| case.status == CaseStatus::Failed).cloned());

    // A retry of a run starts its steps without items, and must still repeat their failed cases.
    let all = mark_as_cases("[]");
    let due = items.given.or((!expectations.earlier.is_empty()).then_some(all.as_str()));
    let mut unrepeated = unrepeated(results, due, &expectations.earlier);
    let has_own_skips = remove_own_skips(&mut unrepeated, results, &expectations.earlier);
    // The runner may have been told to leave out a case that was quarantined since.
    let given = names_in(items.given);
    unrepeated.retain(|case| {
        !quarantine.contains(case.full_name())
            || given.contains(&case.name) && selection != Some(Selection::WithoutQuarantined)
            || is_stand_in(&case.name, case.message.as_deref())
    });
    // A case whose quarantine has ended is back in the suite's own step.
    if selection == Some(Selection::OnlyQuarantined) {
        unrepeated.retain(|case| quarantine.contains(case.full_name()));
    }
    if !unrepeated.is_empty() {
        note(format!("junit: failed earlier and did not run again: {}", shown(&unrepeated)));
    }

    let finding = match results.problems.first() {
        _ if !failed.is_empty() => {
            // A retry that ran only the given cases says nothing about the size of the suite.
            let repeated = if is_narrowed(results, items.given) { "repeated " } else { "" };
            let has_quarantined = failed.iter().any(|case| quarantine.contains(case.full_name()));
            let remedy = if has_quarantined && selection.is_none() { QUARANTINE_REMEDY } else { "" };
            format!(
                "{} of {} {repeated}test cases failed: {}{remedy}",
                failed.len(),
                counts.total(),
                shown(&failed)
            )
        }
        Some(problem) => problem.clone(),
        None if !has_own_skips
            && (selection.is_none() || !unrepeated.is_empty())
            && is_empty_retry(results, items.given) =>
        {
            "the retry ran no test case".to_owned()
        }
        None if !unrepeated.is_empty() => {
            format!("failed test cases did not run again: {}", shown(&unrepeated))
        }
        None if selection.is_none() && leaves_out_unreached(results, items.given, &expectations.earlier) => {
            "the runner had stopped at a failure, and this retry ran only a part of the suite, so some cases may never have run"
                .to_owned()
        }
        None if let Some(problem) = &evidence.coverage.problem => problem.clone(),
        None if counts.total() == 0 && !may_be_empty(evidence) => "the report has no test case".to_owned(),
        None => return end,
    };
    let mut ended = match end {
        AttemptEnd::Succeeded { result } => {
            let success =
                if items.engine == Engine::Program { "exit code 0" } else { "reported as succeeded" };
            AttemptFailure { result, ..failure(FailureClass::Other, format!("{success}, but {finding}")) }
        }
        AttemptEnd::Failed(ended) => AttemptFailure {
            error: failure(ended.class, format!("{}; {finding}", ended.error)).error,
            ..ended
        },
        other => return other,
    };

    failed.append(&mut unrepeated);
    if !items.are_named_by_engine && results.problems.is_empty() && !failed.is_empty() {
        ended.failed_items = Some(next_items(&failed, evidence, note));
    }
    AttemptEnd::Failed(ended)
}

/// Whether the suite's cases are known to run elsewhere. A wrong filter leaves every shard without cases.
fn may_be_empty(Evidence { observed, coverage }: &Evidence) -> bool {
    observed.is_idle || observed.selection == Some(Selection::OnlyQuarantined) || coverage.has_other_cases
}

/// Removes the cases that have now got past their setup and skipped themselves. Returns whether there are any, in a suite
/// that has passed another case before.
fn remove_own_skips(
    unrepeated: &mut Vec<CaseResult>,
    results: &AttemptResults,
    earlier: &[CaseResult],
) -> bool {
    let count = unrepeated.len();
    unrepeated.retain(|case| {
        let position = results.cases.binary_search_by(|it| it.full_name().cmp(case.full_name()));
        !(failed_in_setup(case.message.as_deref())
            && position.is_ok_and(|at| results.cases[at].has_skipped_itself()))
    });
    unrepeated.len() < count && earlier.iter().any(|case| case.status == CaseStatus::Passed)
}

/// The items for the retry of these cases. The empty list repeats all cases, and still requires a report.
fn next_items(failed: &[CaseResult], evidence: &Evidence, note: &mut dyn FnMut(String)) -> String {
    if evidence.observed.has_stopped {
        note("junit: a retry repeats all cases, because the runner stops at a failure".into());
        return mark_as_cases("[]");
    }
    // A failed hook does not name the cases that it kept from running.
    if has_stand_in(failed) {
        note("junit: a retry repeats all cases, because a hook, file or suite failed".into());
        return mark_as_cases("[]");
    }

    let list = list_of(failed);
    if list.len() > FAILED_ITEMS_BYTES_MAX {
        note(format!(
            "junit: a retry repeats all cases, because the names of the failed ones \
             exceed {FAILED_ITEMS_BYTES_MAX} bytes"
        ));
        return mark_as_cases("[]");
    }
    list
}

fn has_stand_in(cases: &[CaseResult]) -> bool {
    cases.iter().any(|case| is_stand_in(&case.name, case.message.as_deref()))
}

fn list_of(cases: &[CaseResult]) -> String {
    let names = BTreeSet::from_iter(cases.iter().map(|case| case.name.as_str()));
    mark_as_cases(&serde_json::Value::from_iter(names).to_string())
}

/// Whether the attempt had to repeat all cases after an early stop, and has selected some of them itself.
fn leaves_out_unreached(results: &AttemptResults, given: Option<&str>, earlier: &[CaseResult]) -> bool {
    if given != Some(&mark_as_cases("[]")) {
        return false;
    }
    // `next_items` has two other reasons for the empty list.
    let failed = Vec::from_iter(earlier.iter().filter(|case| case.status == CaseStatus::Failed).cloned());
    let had_stopped =
        !failed.is_empty() && !has_stand_in(&failed) && list_of(&failed).len() <= FAILED_ITEMS_BYTES_MAX;
    let statuses = Vec::from_iter(earlier.iter().map(|case| (case.full_name(), case.status)));
    had_stopped && Retry::new(&statuses, &results.cases).is_partial()
}

/// Whether the attempt had something to repeat, but ran no case.
fn is_empty_retry(results: &AttemptResults, given: Option<&str>) -> bool {
    given.is_some_and(|list| list != "[]") && !results.cases.iter().any(CaseResult::may_have_run)
}

/// The cases that the attempt should have repeated but did not run.
fn unrepeated(results: &AttemptResults, given: Option<&str>, earlier: &[CaseResult]) -> Vec<CaseResult> {
    let Some(list) = given else { return Vec::new() };
    let mut names = names_in(given);
    // An engine may name its items in a notation of its own.
    if !names_cases(list) && !results.cases.iter().any(|case| names.contains(&case.name)) {
        return Vec::new();
    }

    let is_due = |case: &&CaseResult| {
        case.status == CaseStatus::Failed && (names.is_empty() || names.contains(&case.name))
    };
    let mut due: Vec<CaseResult> = earlier.iter().filter(is_due).cloned().collect();
    // Without the earlier results, the items are all that is known.
    for case in due.iter().chain(results.cases.iter().filter(|case| case.may_have_run())) {
        names.remove(&case.name);
    }
    for name in names {
        due.push(CaseResult {
            name,
            full_name: None,
            status: CaseStatus::Failed,
            duration_ms: None,
            message: None,
        });
    }

    let statuses: Vec<_> = earlier.iter().map(|case| (case.full_name(), case.status)).collect();
    let mut retry = Retry::new(&statuses, &results.cases);
    due.retain(|case| {
        !retry.repeats(&case.name, case.full_name())
            && !retry.supersedes(&case.name, case.full_name(), case.message.as_deref())
    });
    due
}

/// Whether the attempt had items to repeat, and ran no more cases than that.
fn is_narrowed(results: &AttemptResults, given: Option<&str>) -> bool {
    let items: Vec<serde_json::Value> =
        given.and_then(|list| serde_json::from_str(list).ok()).unwrap_or_default();
    let ran = results.cases.iter().filter(|case| case.status != CaseStatus::Skipped);
    ran.map(|case| &case.name).collect::<BTreeSet<_>>().len() <= items.len()
}

fn names_in(list: Option<&str>) -> BTreeSet<String> {
    list.and_then(|list| serde_json::from_str(list).ok()).unwrap_or_default()
}

fn shown(cases: &[CaseResult]) -> String {
    listed(&cases.iter().map(|case| case.full_name().to_owned()).collect::<Vec<_>>())
}

pub(crate) fn listed(names: &[String]) -> String {
    let first = names[..names.len().min(NAMED_MAX)].join(", ");
    match names.len().saturating_sub(NAMED_MAX) {
        0 => first,
        others => format!("{first} and {others} more"),
    }
}
