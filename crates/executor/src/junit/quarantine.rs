//! Decides whether the failures of quarantined cases are excused.
//!
//! Invariant: an attempt is excused only if those failures explain its exit status, and have not kept other cases from
//! running. In doubt it fails, and says why.

use std::collections::BTreeSet;

use escapement_actors::ports::AttemptEnd;
use escapement_domain::execution::failure::FailureClass;
use serde::{Deserialize, Serialize};

use super::names::group_of;
use super::results::{CaseResult, CaseStatus};
use super::verdict::listed;

/// The exit codes for failed tests: of most runners, `CTest`, cargo-nextest, and any runner under `xargs`.
const FAILED_TESTS_CODES: [i32; 4] = [1, 8, 100, 123];
/// Shells, `xargs` and `timeout` use the codes from here for a program that crashed, was stopped or did not start.
const ABNORMAL_CODE_MIN: i32 = 124;
/// What runners print about the tests or errors that their reports leave out.
const INCOMPLETE_MARKS: [&str; 13] = [
    // pytest and pytest-xdist.
    "! stopping after ",
    "Interrupted: stopping after ",
    "! KeyboardInterrupt !",
    "! _pytest.outcomes.Exit",
    "INTERNALERROR> ",
    // cargo-nextest.
    " not run due to ",
    // Playwright.
    "Testing stopped early after ",
    " not a part of any test, see above",
    // Jest and Vitest.
    "Test suite failed to run",
    "Vitest caught ",
    // The coverage thresholds of pytest-cov, Jest and Istanbul.
    "FAIL Required test coverage",
    " coverage threshold for ",
    " does not meet global threshold",
];

/// What the cluster knows about an attempt's cases before it runs. All names are full names.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Expectations {
    /// The cases that are quarantined.
    pub quarantined: Vec<String>,
    /// The cases that ran in the latest recorded run; for a shard, those of its part. Empty if they are unknown.
    pub expected: Vec<String>,
    /// The other cases that ran in the last successful run or since. They were removed, or the latest run stopped early.
    pub formerly: Vec<String>,
    /// For a retry, the merged cases of the earlier attempts. Empty if they are unknown.
    pub earlier: Vec<CaseResult>,
}

/// What an attempt's reports and output show beyond the results of its cases.
#[derive(Debug, Default)]
pub(super) struct Evidence {
    /// The full names of the cases that crashed, or failed in a hook.
    pub(super) abnormal: BTreeSet<String>,
    /// The full name of the last failed case in the order of the reports, and the number of cases that ran after it.
    pub(super) last_failure: String,
    pub(super) ran_after_failure: usize,
    /// Whether a suite declares more cases than it lists.
    pub(super) has_unlisted: bool,
    pub(super) is_pytest: bool,
    /// Why the program's output or script shows that the reports do not explain its end.
    pub(super) incomplete_reason: Option<String>,
}

/// Whether a line of a runner's output says that its report does not tell everything.
pub(crate) fn shows_incomplete_run(line: &str) -> bool {
    INCOMPLETE_MARKS.iter().any(|mark| line.contains(mark))
}

/// Whether a shell script that has stopped in this line, counted from 1, has commands in later lines.
pub(crate) fn has_later_commands(script: &str, line: usize) -> bool {
    let lines = script.lines().skip(line.saturating_sub(1)).map(str::trim);
    let mut later = lines.skip_while(|line| line.ends_with(['|', '\\'])).skip(1);
    later.any(|line| !line.starts_with('#') && !["", "fi", "esac", ";;", ")"].contains(&line))
}

/// Why an attempt whose failed cases are all quarantined must still fail.
pub(super) fn objection(
    cases: &[CaseResult],
    end: &AttemptEnd,
    expectations: &Expectations,
    evidence: &Evidence,
) -> Option<String> {
    if let AttemptEnd::Failed(ended) = end {
        let failures = cases.iter().filter(|case| case.status == CaseStatus::Failed).count();
        if !means_failed_tests(ended.class, failures, evidence) {
            return Some("this status does not mean failed tests".into());
        }
    }
    if let Some(reason) = &evidence.incomplete_reason {
        return Some(reason.clone());
    }

    // Playwright and Surefire list the cases that they never reached as skipped, without a reason.
    let mut reported = BTreeSet::new();
    let mut visited_groups = BTreeSet::new();
    for case in cases.iter().chain(&expectations.earlier) {
        if case.status != CaseStatus::Skipped || case.message.is_some() {
            reported.insert(case.full_name());
            visited_groups.insert(group_of(case.full_name()));
        }
    }
    let unreported = |names: &[String]| -> Vec<String> {
        names.iter().filter(|name| !reported.contains(name.as_str())).cloned().collect()
    };
    let mut missing = unreported(&expectations.expected);
    if missing.is_empty() {
        // A case that is absent for the second time was removed, if the runner has evidently got past it. A parallel
        // runner that stops still finishes a few cases.
        visited_groups.remove(group_of(&evidence.last_failure));
        missing = unreported(&expectations.formerly);
        missing.retain(|name| !visited_groups.contains(group_of(name)));
        if missing.len() <= evidence.ran_after_failure {
            missing.clear();
        }
    }
    if !missing.is_empty() {
        return Some(format!("expected test cases were not reported: {}", listed(&missing)));
    }

    if evidence.ran_after_failure > 0
        || !expectations.earlier.is_empty() && cases.len() < expectations.earlier.len()
    {
        None
    } else if evidence.has_unlisted {
        Some("the report ends with a failure, and declares more test cases than it lists".into())
    } else {
        expectations.expected.is_empty().then(|| {
            "the report ends with a failure, and no recorded run shows which test cases to expect".into()
        })
    }
}

fn means_failed_tests(class: FailureClass, failures: usize, evidence: &Evidence) -> bool {
    match class {
        // Mocha exits with the number of failures. pytest uses the small numbers for its own errors.
        FailureClass::ExitCode(code) => {
            let is_count = code < ABNORMAL_CODE_MIN && usize::try_from(code) == Ok(failures);
            FAILED_TESTS_CODES.contains(&code) || is_count && !evidence.is_pytest
        }
        FailureClass::HttpStatus(_) | FailureClass::Other => true,
        _ => false,
    }
}
