//! The effect of test results on an attempt: its outcome, its error and the items of its retry.

use std::collections::BTreeSet;

use escapement_actors::ports::{AttemptEnd, AttemptFailure};
use escapement_domain::execution::failure::FailureClass;
use escapement_domain::limits::FAILED_ITEMS_BYTES_MAX;
use escapement_domain::test_history::{mark_as_cases, names_cases};

use super::results::{AttemptResults, CaseCounts, CaseStatus};
use super::xml::SUITE_CASE;
use crate::failure;

/// Cases that an error names.
const NAMED_MAX: usize = 3;
/// The ends of such names in Surefire, Gradle, Go, Jest and Node.js. See [`is_placeholder`].
const PLACEHOLDER_ENDINGS: [&str; 11] = [
    "(unnamed)",
    "::initializationError",
    "::executionError",
    "::classMethod",
    "TestMain",
    "Test suite failed to run",
    ".js",
    ".mjs",
    ".cjs",
    ".ts",
    ".tsx",
];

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
    note: &mut dyn FnMut(String),
) -> AttemptEnd {
    let counts: CaseCounts = results.cases.iter().map(|case| case.status).collect();
    for problem in results.problems.iter().chain(&results.warnings) {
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
    let shown: Vec<String> = failed.clone().map(|case| case.full_name().to_owned()).collect();
    let mut failed: Vec<String> = failed.map(|case| case.name.clone()).collect();
    let finding = match results.problems.first() {
        _ if !failed.is_empty() => {
            // A retry that ran only the given cases says nothing about the size of the suite.
            let repeated = if is_narrowed(results, items.given) { "repeated " } else { "" };
            format!("{} of {} {repeated}test cases failed: {}", failed.len(), counts.total(), listed(&shown))
        }
        Some(problem) => problem.clone(),
        None if is_empty_retry(results, items.given) => "the retry ran no test case".to_owned(),
        None if !unrepeated.is_empty() => {
            format!("failed test cases did not run again: {}", listed(&unrepeated))
        }
        None => return end,
    };
    let mut ended = match end {
        AttemptEnd::Succeeded { result } => {
            let success =
                if items.engine == Engine::Program { "exit code 0" } else { "reported as succeeded" };
            AttemptFailure { result, ..failure(FailureClass::Other, format!("{success}, but {finding}")) }
        }
        AttemptEnd::Failed(ended) if items.engine.has_finished(ended.class) => AttemptFailure {
            error: failure(ended.class, format!("{}; {finding}", ended.error)).error,
            ..ended
        },
        // An engine that was stopped has not run all of its cases, so its failures are not all that remains.
        other => return other,
    };
    // A failed suite does not name the cases that it kept from running.
    let has_names = failed.len() + unrepeated.len() > 0;
    let are_failures_named = has_names && !failed.iter().any(|name| name.ends_with(SUITE_CASE));
    if !items.are_named_by_engine && results.problems.is_empty() && are_failures_named {
        failed.sort_unstable();
        failed.dedup();
        let list = mark_as_cases(&serde_json::Value::from([failed, unrepeated].concat()).to_string());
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
    let (are_cases, mut given) = (given.is_some_and(names_cases), names_in(given));
    // An engine may name its items in a notation of its own.
    if !are_cases && !results.cases.iter().any(|case| given.contains(&case.name)) {
        return Vec::new();
    }
    for case in results.cases.iter().filter(|case| case.status != CaseStatus::Skipped) {
        given.remove(&case.name);
        // pytest names an error in collecting a module after that module.
        case.name.match_indices(['.', ':']).for_each(|(end, _)| _ = given.remove(&case.name[..end]));
    }
    given.into_iter().filter(|name| !is_placeholder(name)).collect()
}

/// Whether a runner gives this name to a class, package or file that could not run. No later report has it.
fn is_placeholder(name: &str) -> bool {
    PLACEHOLDER_ENDINGS.iter().any(|ending| name.ends_with(ending))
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

fn listed(names: &[String]) -> String {
    let first = names[..names.len().min(NAMED_MAX)].join(", ");
    match names.len().saturating_sub(NAMED_MAX) {
        0 => first,
        others => format!("{first} and {others} more"),
    }
}
