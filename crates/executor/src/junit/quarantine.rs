//! Infers whether the failures of quarantined cases are excused, for a runner that was not told to leave them out.
//!
//! It must gain no further knowledge of any runner: a false success is corrected by excusing less.
//!
//! Invariant: an attempt is excused only if those failures explain its exit status, and have not kept other cases from
//! running. In doubt it fails, and says why.

use std::collections::BTreeSet;
use std::sync::LazyLock;

use escapement_actors::ports::AttemptEnd;
use escapement_domain::execution::failure::FailureClass;
use regex::Regex;
use serde::{Deserialize, Serialize};

use super::names::group_of;
use super::results::{CaseResult, CaseStatus};
use super::shell::fail_fast_option_in;
use super::verdict::listed;
use crate::test_plan::part::Coverage;

/// The exit codes for failed tests: of most runners, `CTest` and cargo-nextest.
const FAILED_TESTS_CODES: [i32; 3] = [1, 8, 100];
/// `xargs` exits with this code for nearly any failure of its program.
const XARGS_CODE: i32 = 123;
/// pytest has found no test to run.
const NO_TESTS_CODE: i32 = 5;
/// Shells, `xargs` and `timeout` use the codes from here for a program that crashed, was stopped or did not start.
const ABNORMAL_CODE_MIN: i32 = 124;
/// What runners print when they stop before their last test.
const STOP_MARKS: [&str; 7] = [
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
];
/// What runners print about other errors that their reports leave out.
const INCOMPLETE_MARKS: [&str; 6] = [
    // pytest.
    " during collection !",
    // Playwright.
    " not a part of any test, see above",
    // Jest and Vitest.
    "Test suite failed to run",
    "Vitest caught ",
    // Limits on coverage.
    "FAIL Required test coverage",
    " threshold",
];

/// The line with which pytest, unittest, Jest and Mocha end a run that has failures.
static FAILED_SUMMARY: LazyLock<Option<Regex>> = LazyLock::new(|| {
    Regex::new(r"^(?:=* ?(?:[0-9]+ [a-z]+, )*[0-9]+ (?:failed|error).* in [0-9.]+s|FAILED \((?:failures|errors)=|Tests: +[0-9]+ failed|  [0-9]+ failing$)").ok()
});

/// The last line of a run of pytest that has filtered out cases.
static DESELECTED_SUMMARY: LazyLock<Option<Regex>> =
    LazyLock::new(|| Regex::new(r"^=* ?(?:[0-9]+ [a-z]+, )*([0-9]+) deselected.* in [0-9.]+s").ok());

/// Jest's count of files after a failure: those that it skipped, that it ran, and all.
static JEST_FILES_SUMMARY: LazyLock<Option<Regex>> = LazyLock::new(|| {
    Regex::new(
        r"^Test Suites: [0-9]+ failed, (?:([0-9]+) skipped, )?(?:[0-9]+ passed, )?([0-9]+) of ([0-9]+) total",
    )
    .ok()
});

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
    /// For a retry, the merged cases of the earlier attempts, also before a retry of the run. Empty if they are unknown.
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
    pub(super) is_jest: bool,
    /// Whether a report has a case that was begun, but has no result.
    pub(super) is_interrupted: bool,
    /// The number of reports that have a failure, and the number of the last.
    pub(super) failed_reports: usize,
    pub(super) last_failed_report: usize,
    pub(super) observed: Observed,
    pub(super) coverage: Coverage,
}

impl Evidence {
    /// Whether a failure has kept the runner from starting the remaining cases.
    pub(super) fn has_stopped_early(&self) -> bool {
        self.observed.has_stopped || self.observed.fail_fast.is_some() && self.ran_after_failure == 0
    }
}

/// The cases for which a program has asked `tests quarantined`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Selection {
    WithoutQuarantined,
    OnlyQuarantined,
}

/// What a program's output and script show about its test runner.
#[derive(Debug, Default)]
pub(crate) struct Observed {
    pub(crate) selection: Option<Selection>,
    /// Whether a build tool may have started the runner.
    pub(crate) has_build_file: bool,
    /// Why the reports do not explain the program's end.
    pub(crate) incomplete_reason: Option<String>,
    /// Whether the runner has said that it stopped early, or its command tells it to.
    pub(crate) has_stopped: bool,
    /// An option or setting elsewhere that may stop it at its first failure, with its place.
    pub(crate) fail_fast: Option<String>,
    /// The exit codes of the programs that have failed under `xargs`.
    pub(crate) xargs_codes: Vec<i32>,
    /// The number of cases that pytest has filtered out, which its report omits.
    pub(super) deselected: usize,
    failed_summaries: usize,
}

impl Observed {
    pub(crate) fn read_line(&mut self, line: &str) {
        self.has_stopped = self.has_stopped || shows_stop(line);
        if self.incomplete_reason.is_none()
            && (self.has_stopped || INCOMPLETE_MARKS.iter().any(|mark| line.contains(mark)))
        {
            self.incomplete_reason = Some(format!("the runner printed `{}`", line.trim_matches(['!', ' '])));
        }
        self.failed_summaries += usize::from(FAILED_SUMMARY.as_ref().is_some_and(|it| it.is_match(line)));
        if line.contains(" deselected")
            && let Some(summary) = DESELECTED_SUMMARY.as_ref().and_then(|it| it.captures(line))
        {
            self.deselected = self.deselected.saturating_add(summary[1].parse().unwrap_or(0));
        }
    }

    /// Whether a program has failed only because its runner found no test.
    pub(super) fn found_no_tests(&self, end: &AttemptEnd) -> bool {
        let AttemptEnd::Failed(ended) = end else { return false };
        match ended.class {
            FailureClass::ExitCode(XARGS_CODE) => self.xargs_codes == [NO_TESTS_CODE],
            class => class == FailureClass::ExitCode(NO_TESTS_CODE),
        }
    }
}

fn shows_stop(line: &str) -> bool {
    if let Some(summary) = JEST_FILES_SUMMARY.as_ref().and_then(|it| it.captures(line)) {
        let count = |group| summary.get(group).and_then(|it| it.as_str().parse::<u64>().ok()).unwrap_or(0);
        return count(1).saturating_add(count(2)) < count(3);
    }

    // npm, pnpm and Yarn print the command of a package's script. pytest indents the source line after its `>`.
    let command = line.strip_prefix("> ").or_else(|| line.strip_prefix("$ "));
    command.is_some_and(|command| !command.starts_with(' ') && fail_fast_option_in(command).is_some())
        || STOP_MARKS.iter().any(|mark| line.contains(mark))
}

/// Why the failed cases do not explain how the program has ended.
fn unexplained_end(failures: usize, end: &AttemptEnd, evidence: &Evidence) -> Option<String> {
    let Observed { incomplete_reason, xargs_codes, failed_summaries, has_build_file, .. } =
        &evidence.observed;
    if let AttemptEnd::Failed(ended) = end {
        if *failed_summaries == 0 && matches!(ended.class, FailureClass::ExitCode(_)) {
            if *has_build_file {
                return Some(
                    "a build stops at a failed test, and leaves out its later modules and phases".into(),
                );
            }
            if evidence.is_jest {
                return Some("only the runner's own summary would show a file that did not load, and the output lacks it".into());
            }
        }
        if ended.class != FailureClass::ExitCode(XARGS_CODE) {
            if !means_failed_tests(ended.class, failures, evidence) {
                return Some("this status does not mean failed tests".into());
            }
        } else if xargs_codes.is_empty() {
            return Some(
                "`xargs` hides the runner's exit code; call the runner directly, or plain `xargs` in a `script` \
                 without an interpreter of its own"
                    .into(),
            );
        }
    }
    if incomplete_reason.is_some() {
        return incomplete_reason.clone();
    }
    for code in xargs_codes {
        if !means_failed_tests(FailureClass::ExitCode(*code), failures, evidence) {
            return Some(format!(
                "a program under `xargs` exited with {code}, which does not mean failed tests; see its output"
            ));
        }
    }

    let starts = xargs_codes.len().max(*failed_summaries);
    if starts > evidence.failed_reports {
        return Some(format!(
            "the runner failed {starts} times, and a report was overwritten or not written; start it once, or give each \
             start its own report"
        ));
    }
    evidence.is_interrupted.then(|| "the runner was interrupted".into())
}

/// Why an attempt whose failed cases are all quarantined must still fail. It need not repeat the `earlier` cases.
pub(super) fn objection(
    cases: &[CaseResult],
    earlier: &[CaseResult],
    end: &AttemptEnd,
    expectations: &Expectations,
    evidence: &Evidence,
) -> Option<String> {
    let failures = cases.iter().filter(|case| case.status == CaseStatus::Failed).count();
    if let Some(reason) = unexplained_end(failures, end, evidence) {
        return Some(reason);
    }

    // Playwright and Surefire list the cases that they never reached as skipped, without a reason.
    let mut reported = BTreeSet::new();
    let mut visited_groups = BTreeSet::new();
    for case in cases.iter().chain(earlier) {
        if case.status != CaseStatus::Skipped || case.message.is_some() {
            reported.insert(case.full_name());
            visited_groups.insert(group_of(case.full_name()));
        }
    }
    let unreported = |names: &[String]| -> Vec<String> {
        names.iter().filter(|name| !reported.contains(name.as_str())).cloned().collect()
    };
    let mut missing = unreported(&expectations.expected);
    let mut remedy = "start a new run, which is compared with this one";

    // pytest would have announced an early stop before its summary.
    let has_finished = evidence.is_pytest && evidence.observed.failed_summaries > 0;
    if has_finished {
        // The id of a parameter set can differ in every run.
        let functions: BTreeSet<&str> = reported.iter().filter_map(|name| function_of(name)).collect();
        missing.retain(|name| function_of(name).is_none_or(|function| !functions.contains(function)));
    } else if missing.is_empty() {
        remedy = "skip the quarantined case for one run: they are expected until a run succeeds";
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
        return Some(format!(
            "expected test cases were not reported: {}; if they were renamed or removed, {remedy}",
            listed(&missing)
        ));
    }

    if has_finished || evidence.ran_after_failure > 0 {
        None
    } else if let Some(setting) = &evidence.observed.fail_fast {
        Some(format!(
            "the report ends with a failure, and {setting} may have stopped the runner there; remove that, or give \
             Mocha `--no-bail`"
        ))
    } else if cases.len() < earlier.len() {
        None
    } else if evidence.has_unlisted {
        Some("the report ends with a failure, and declares more test cases than it lists".into())
    } else {
        expectations.expected.is_empty().then(|| {
            "the report ends with a failure, and no recorded run shows which test cases to expect".into()
        })
    }
}

/// The name of a parametrized case of pytest, without its parameters.
fn function_of(name: &str) -> Option<&str> {
    name.split_once('[').map(|(function, _)| function)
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
