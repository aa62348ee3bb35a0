//! Combines the reports of one attempt into its results.
//!
//! Invariants: every text is masked before it is truncated. The results are bounded, and failures are the
//! last to be dropped.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Read;
use std::sync::Arc;

use escapement_domain::executions::cause::headline;
use escapement_domain::messages::record::Hash;

use super::results::{AttemptResults, CaseResult, CaseStatus, PROBABLY_TODO};
use super::suites::Runner;
use super::xml::{self, Entry, SUITE_CASE, TEXT_BYTES_MAX};
use crate::mask::{Ending, Mask};

/// Bytes of a case's name.
const NAME_BYTES_MAX: usize = 1_000;
/// Bytes of a case's message.
const MESSAGE_BYTES_MAX: usize = 2_000;
/// Bytes of all messages of an attempt.
const MESSAGES_BYTES_MAX: usize = 1 << 20;
/// Beyond that, failures keep the line by which they are grouped, for this many bytes more.
const HEADLINES_BYTES_MAX: usize = 2 << 20;
const HEADLINE_BYTES_MAX: usize = 400;
/// Bytes of the names of an attempt's cases, each with [`CASE_OVERHEAD_BYTES`].
const CASES_BYTES_MAX: usize = 24 << 20;
/// The part of [`CASES_BYTES_MAX`] that only failed and flaky cases may use.
const FAILURES_RESERVE_BYTES: usize = 4 << 20;
const CASE_OVERHEAD_BYTES: usize = 56;
/// Problems that are listed individually, and the bytes of each.
const PROBLEMS_MAX: usize = 10;
const PROBLEM_BYTES_MAX: usize = 500;
/// Bytes of the names of the other cases that may be a `todo`.
const RIVALS_BYTES_MAX: usize = 120;
/// Distinct files that cases may name.
const FILES_MAX: usize = 50_000;
/// Playwright projects whose order is stored.
const PROJECTS_MAX: usize = 100;

/// The results of an attempt while its reports are read.
#[derive(Default)]
pub(super) struct Collector {
    pub(super) projects: Vec<String>,
    /// The own time of each suite that has ended.
    pub(super) suite_times: Vec<Option<u64>>,
    files: BTreeSet<Arc<str>>,
    suite: OpenSuite,
    pub(super) mask: Mask,
    /// By full name.
    cases: BTreeMap<String, Case>,
    /// For a full name that several cases have: the number after that of the last.
    numbers: BTreeMap<String, usize>,
    /// The number of the current report.
    report: usize,
    reruns: usize,
    warnings: Vec<String>,
    case_bytes: usize,
    message_bytes: usize,
    omitted_cases: usize,
    problems: Vec<String>,
    omitted_problems: usize,
}

/// Where the cases of an attempt are, and how long their suites took.
pub(crate) struct Origins {
    /// For each case of the results: the position of its suite in `suite_times`, and its file.
    pub(crate) cases: Vec<(usize, Option<Arc<str>>)>,
    pub(crate) suite_times: Vec<Option<u64>>,
}

/// The cases of the current suite whose status depends on the total that it declares.
#[derive(Default)]
struct OpenSuite {
    /// The keys of those that may be Jest's `todo`, and the number of those that are marked as one.
    possible_todos: Vec<String>,
    marked_todos: usize,
    /// The keys of those that pytest lists again after what looks like a pass, and the number of such entries.
    repeated: BTreeSet<String>,
    repetitions: usize,
}

/// An entry, with those of its reruns.
#[derive(Default)]
struct Case {
    /// Its name, unless that is its full name.
    name: Option<String>,
    report: usize,
    /// See [`Origins::cases`].
    origin: (usize, Option<Arc<str>>),
    has_failed: bool,
    has_passed: bool,
    was_flaky: bool,
    duration_ms: Option<u64>,
    message: Option<String>,
}

impl Collector {
    pub(super) fn new(mask: Mask) -> Self {
        Self { mask, ..Self::default() }
    }

    /// Adds the cases of a report, as far as it is readable.
    pub(super) fn read(&mut self, path: &str, file: impl Read) {
        self.report += 1;
        self.suite = OpenSuite::default();
        match xml::read(file, self) {
            Err(error) => self.add_problem(format!("cannot read {path}: {error}")),
            Ok(Some(mismatch)) if self.warnings.len() < PROBLEMS_MAX => {
                self.warnings
                    .push(truncated(&self.mask.text(format!("{path}: {mismatch}")), PROBLEM_BYTES_MAX));
            }
            Ok(_) => {}
        }
    }

    /// Records why the results may be incomplete.
    pub(super) fn add_problem(&mut self, problem: String) {
        if self.problems.len() < PROBLEMS_MAX {
            self.problems.push(truncated(&self.mask.text(problem), PROBLEM_BYTES_MAX));
        } else {
            self.omitted_problems += 1;
        }
    }

    /// The key of an entry's case. It is that of an earlier entry only if the runner has repeated the case.
    fn key_of(&mut self, entry: &Entry) -> String {
        let full_name = bounded_name(self.mask.text(entry.full_name.clone()));
        let Some(first) = self.cases.get(&full_name) else { return full_name };
        let is_rerun = match entry.runner {
            Runner::Pytest | Runner::UniqueNames => first.has_failed || first.report == self.report,
            Runner::Gradle => first.has_failed && !first.has_passed,
            // pytest under another suite name, which reports a failed teardown as a second entry.
            Runner::Other => first.report == self.report && entry.summary.starts_with("failed on teardown"),
        };
        if is_rerun {
            self.reruns += usize::from(!entry.name.ends_with(SUITE_CASE));
            return full_name;
        }
        let number = self.numbers.entry(full_name.clone()).or_insert(2);
        loop {
            let key = format!("{full_name} ({number})");
            *number += 1;
            if !self.cases.contains_key(&key) {
                return key;
            }
        }
    }

    pub(super) fn add(&mut self, entry: Entry) {
        let key = self.key_of(&entry);
        let status = entry.status;
        let name = Some(bounded_name(self.mask.text(entry.name.clone()))).filter(|name| *name != key);
        let is_failure = status.has_failed();
        if !self.cases.contains_key(&key) {
            let bytes =
                self.case_bytes + key.len() + name.as_ref().map_or(0, String::len) + CASE_OVERHEAD_BYTES;
            if bytes + if is_failure { 0 } else { FAILURES_RESERVE_BYTES } > CASES_BYTES_MAX {
                self.omitted_cases += 1;
                return;
            }
            self.case_bytes = bytes;
        }
        self.observe(&key, &entry);

        let Entry { duration_ms, summary, text, file, .. } = entry;
        if let Some(file) =
            file.as_deref().filter(|file| self.files.len() < FILES_MAX && !self.files.contains(*file))
        {
            self.files.insert(file.into());
        }
        let origin = (self.suite_times.len(), file.and_then(|file| self.files.get(&*file).cloned()));
        let case = self.cases.entry(key).or_insert_with(|| Case {
            name,
            report: self.report,
            origin,
            ..Case::default()
        });
        let is_first_cause = status != CaseStatus::Passed && !case.has_failed && !case.was_flaky;
        // Thousands of skipped cases must not use up the space for the messages of failures.
        if is_first_cause && self.message_bytes < MESSAGES_BYTES_MAX / if is_failure { 1 } else { 4 } {
            case.message = message(&self.mask, summary, text, is_failure);
            self.message_bytes += case.message.as_ref().map_or(0, String::len);
        } else if is_first_cause
            && is_failure
            && self.message_bytes < MESSAGES_BYTES_MAX + HEADLINES_BYTES_MAX
        {
            case.message = message(&self.mask, summary, text, true)
                .map(|text| truncated(headline(&text), HEADLINE_BYTES_MAX));
            self.message_bytes += case.message.as_ref().map_or(0, String::len);
        }
        case.has_failed |= status == CaseStatus::Failed;
        case.has_passed |= matches!(status, CaseStatus::Passed | CaseStatus::Flaky);
        case.was_flaky |= status == CaseStatus::Flaky;
        case.duration_ms = case.duration_ms.max(duration_ms);
    }

    /// Notes what an entry shows about its suite and its runner, before it is added to its case.
    fn observe(&mut self, key: &str, entry: &Entry) {
        match entry.status {
            CaseStatus::Failed => {}
            CaseStatus::Skipped => {
                self.suite.marked_todos += usize::from(entry.may_be_todo && entry.summary == "todo")
            }
            CaseStatus::Passed | CaseStatus::Flaky => {
                if entry.may_be_todo && !self.cases.contains_key(key) {
                    self.suite.possible_todos.push(key.to_owned());
                }
            }
        }

        if entry.runner == Runner::Pytest
            && let Some(case) = self.cases.get_mut(key).filter(|case| case.has_passed && !case.has_failed)
        {
            // Only the last entry says how it ended.
            case.has_passed = false;
            self.suite.repeated.insert(key.to_owned());
            self.suite.repetitions += 1;
        }
        if let Some(project) = entry.project.clone().map(|project| self.mask.text(project))
            && self.projects.len() < PROJECTS_MAX
            && !self.projects.contains(&project)
        {
            self.projects.push(project);
        }
    }

    /// Settles the cases of a suite by its totals. Returns the number of entries that its runner does not count.
    pub(super) fn end_suite(&mut self, declared: Option<usize>, listed: usize) -> usize {
        let OpenSuite { possible_todos, marked_todos, repeated, repetitions } =
            std::mem::take(&mut self.suite);
        let surplus = listed.saturating_sub(declared.unwrap_or(listed));

        // pytest counts a case that it was asked to run twice, but not a failure that it repeats.
        for key in &repeated {
            let Some(case) = self.cases.get_mut(key).filter(|case| !case.has_failed) else { continue };
            if declared == Some(listed) {
                case.has_passed = true;
            } else if case.has_passed {
                case.was_flaky = true;
                case.message = Some("passed in a rerun".into());
            }
        }
        if repetitions > 0 {
            return repetitions.min(surplus);
        }

        // jest-junit leaves a `todo` out of the total. If more cases took no time, the last ones are the best guess.
        let Some(passed) = possible_todos.len().checked_sub(surplus.saturating_sub(marked_todos)) else {
            return 0;
        };
        for key in &possible_todos[passed..] {
            let Some(case) = self.cases.get_mut(key) else { continue };
            case.has_passed = false;
            case.message = Some(if passed == 0 {
                "todo".into()
            } else {
                let others = truncated(&super::listed(&possible_todos[..passed]), RIVALS_BYTES_MAX);
                format!(
                    "{PROBABLY_TODO}, so it may be {others} instead. A junitTestCaseProperties.js makes it exact"
                )
            });
        }
        surplus
    }

    pub(super) fn origins(&mut self) -> Origins {
        Origins {
            cases: self.cases.values().map(|case| case.origin.clone()).collect(),
            suite_times: std::mem::take(&mut self.suite_times),
        }
    }

    pub(super) fn finish(mut self, has_program_succeeded: bool) -> AttemptResults {
        if self.omitted_problems > 0 {
            let noun = if self.omitted_problems == 1 { "report" } else { "reports" };
            self.problems.push(format!("{} more {noun} cannot be read", self.omitted_problems));
        }
        if self.omitted_cases > 0 {
            let (stored, omitted) = (self.cases.len(), self.omitted_cases);
            self.problems.push(format!("too many test cases: {stored} are stored, and {omitted} are not"));
        }
        if self.reruns > 0 {
            let (cases, entries) = (self.cases.len(), self.cases.len() + self.reruns);
            let noun = if cases == 1 { "case" } else { "cases" };
            self.warnings.push(format!(
                "{entries} entries count as {cases} test {noun}: reruns and failed teardowns repeat a case"
            ));
        }
        let result = |(key, case): (String, Case)| {
            let status = match (case.has_failed, case.has_passed) {
                // The runner has repeated it, and its exit code says whether the failure counts.
                (true, true) if has_program_succeeded => CaseStatus::Flaky,
                (true, _) => CaseStatus::Failed,
                (false, true) if case.was_flaky => CaseStatus::Flaky,
                (false, true) => CaseStatus::Passed,
                (false, false) => CaseStatus::Skipped,
            };
            let message = case.message.filter(|_| status != CaseStatus::Passed);
            let (name, full_name) = match case.name {
                Some(name) => (name, Some(key)),
                None => (key, None),
            };
            CaseResult { name, full_name, status, duration_ms: case.duration_ms, message }
        };
        AttemptResults {
            cases: self.cases.into_iter().map(result).collect(),
            problems: self.problems,
            warnings: self.warnings,
        }
    }
}

/// Combines the `message` attribute with the element's text. Runners put the useful part in either.
fn message(mask: &Mask, summary: String, text: String, is_failure: bool) -> Option<String> {
    let ending = if text.len() < TEXT_BYTES_MAX { Ending::Complete } else { Ending::Truncated };
    let text = mask.bytes(text.into_bytes(), ending);
    let (summary, text) = (mask.text(summary), String::from_utf8_lossy(&text));
    let message = match (summary.trim(), text.trim()) {
        ("", "") => return None,
        // Python's bare `assert` has no message.
        ("", text) if text.starts_with("Traceback (") => {
            let statement = text.lines().rev().map(str::trim).find(|line| line.starts_with("assert "));
            match (headline(text), statement) {
                (error @ "AssertionError", Some(statement)) => format!("{error}: {statement}\n\n{text}"),
                (error, _) => format!("{error}\n\n{text}"),
            }
        }
        // The Go runners write `Failed` for every failure.
        ("" | "Failed", text) if !text.is_empty() => text.to_owned(),
        (summary, text) if text.is_empty() || !is_failure => summary.to_owned(),
        (summary, text)
            if text.lines().next().is_some_and(|line| line.contains(summary) && !line.starts_with('>')) =>
        {
            text.to_owned()
        }
        (summary, text) => format!("{summary}\n\n{text}"),
    };
    Some(truncated(&message, MESSAGE_BYTES_MAX))
}

/// Truncates a long name. A digest keeps it distinct from names with the same start.
fn bounded_name(name: String) -> String {
    if name.len() <= NAME_BYTES_MAX {
        return name;
    }
    let digest = Hash::of(name.as_bytes()).to_string();
    format!("{}{}", truncated(&name, NAME_BYTES_MAX - 16), &digest[..16])
}

fn truncated(text: &str, bytes_max: usize) -> String {
    if text.len() <= bytes_max {
        return text.to_owned();
    }
    format!("{}…", &text[..text.floor_char_boundary(bytes_max - '…'.len_utf8())])
}
