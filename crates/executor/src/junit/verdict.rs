//! The effect of test results on an attempt: its outcome, its error and the items of its retry.

use std::collections::BTreeSet;

use escapement_actors::ports::{AttemptEnd, AttemptFailure};
use escapement_domain::execution::failure::FailureClass;
use escapement_domain::limits::FAILED_ITEMS_BYTES_MAX;

use super::results::{AttemptResults, CaseCounts, CaseStatus};
use super::xml::SUITE_CASE;
use crate::failure;

/// Cases that an error names.
const NAMED_MAX: usize = 3;

/// What an attempt was asked to retry, and whether it chose the items of the next one itself.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct RetryItems<'a> {
    /// The JSON list in `ESCAPEMENT_RETRY_ITEMS`.
    pub(super) given: Option<&'a str>,
    /// Whether the program wrote its failed-items file, even an empty list.
    pub(super) are_named_by_program: bool,
}

/// Applies the results to an attempt's end, and passes the lines for its output to `note`.
pub(super) fn apply(
    results: &AttemptResults,
    end: AttemptEnd,
    items: RetryItems<'_>,
    note: &mut dyn FnMut(String),
) -> AttemptEnd {
    let counts: CaseCounts = results.cases.iter().map(|case| case.status).collect();
    for problem in &results.problems {
        note(format!("junit: {problem}"));
    }
    if counts.total() > 0 || results.problems.is_empty() {
        note(format!("junit: {counts}"));
    }
    let unrepeated = unrepeated(results, items.given);
    if !unrepeated.is_empty() {
        note(format!("junit: failed earlier and did not run again: {}", listed(&unrepeated)));
    }
    let failed = results.cases.iter().filter(|case| case.status == CaseStatus::Failed);
    let failed: Vec<String> = failed.map(|case| case.name.clone()).collect();
    let finding = match results.problems.first() {
        _ if !failed.is_empty() => {
            format!("{} of {} test cases failed: {}", failed.len(), counts.total(), listed(&failed))
        }
        Some(problem) => problem.clone(),
        None if is_empty_retry(results, items.given) => "the retry ran no test case".to_owned(),
        None => return end,
    };
    let mut ended = match end {
        AttemptEnd::Succeeded { result } => {
            AttemptFailure { result, ..failure(FailureClass::Other, format!("exit code 0, but {finding}")) }
        }
        AttemptEnd::Failed(ended) if matches!(ended.class, FailureClass::ExitCode(_)) => AttemptFailure {
            error: failure(ended.class, format!("{}; {finding}", ended.error)).error,
            ..ended
        },
        // A program that was stopped has not run all of its cases, so its failures are not all that remains.
        other => return other,
    };
    // A failed suite does not name the cases that it kept from running.
    let are_failures_named = !failed.is_empty() && !failed.iter().any(|name| name.ends_with(SUITE_CASE));
    if !items.are_named_by_program && results.problems.is_empty() && are_failures_named {
        let list = serde_json::Value::from([failed, unrepeated].concat()).to_string();
        if list.len() <= FAILED_ITEMS_BYTES_MAX {
            ended.failed_items = Some(list);
        } else {
            note(format!(
                "junit: a retry repeats all cases of this attempt, because the names of the failed ones \
                 exceed {FAILED_ITEMS_BYTES_MAX} bytes"
            ));
        }
    }
    AttemptEnd::Failed(ended)
}

/// Whether the attempt had items to repeat, but ran no case.
fn is_empty_retry(results: &AttemptResults, given: Option<&str>) -> bool {
    let given: Vec<serde_json::Value> =
        given.and_then(|list| serde_json::from_str(list).ok()).unwrap_or_default();
    !given.is_empty() && results.cases.iter().all(|case| case.status == CaseStatus::Skipped)
}

/// The cases that the attempt should have repeated but did not run.
fn unrepeated(results: &AttemptResults, given: Option<&str>) -> Vec<String> {
    let given: BTreeSet<String> = given.and_then(|list| serde_json::from_str(list).ok()).unwrap_or_default();
    let status = |name: &String| {
        let index = results.cases.binary_search_by(|case| case.name.cmp(name)).ok()?;
        Some(results.cases[index].status)
    };
    // If none is in the report, the items are in the program's own notation.
    if !given.iter().any(|name| status(name).is_some()) {
        return Vec::new();
    }
    given.into_iter().filter(|name| matches!(status(name), None | Some(CaseStatus::Skipped))).collect()
}

fn listed(names: &[String]) -> String {
    let first = names[..names.len().min(NAMED_MAX)].join(", ");
    match names.len().saturating_sub(NAMED_MAX) {
        0 => first,
        others => format!("{first} and {others} more"),
    }
}
