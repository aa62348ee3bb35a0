//! Groups the failed and flaky cases of a run by the cause of their failure.

use std::collections::BTreeMap;

use escapement_domain::executions::cause::{Cause, pattern_of};

use super::{CaseStatus, ExecutionTests, MergedCase};

/// The causes of a run that are listed.
const CAUSES_MAX: usize = 50;

/// The cases whose messages differ only in numbers and ids.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CaseCause {
    /// The cause.
    pub cause: Cause,
    /// The main line of the messages; empty for cases without one.
    pub pattern: String,
    /// The cases that failed in the end.
    pub failed: usize,
    /// The cases that passed on a retry.
    pub flaky: usize,
    /// The full name of the first case.
    pub example: String,
}

impl MergedCase {
    /// The cause of its last failure, if it has failed.
    #[must_use]
    pub fn cause(&self) -> Option<Cause> {
        self.status.has_failed().then(|| Cause::of(self.error()))
    }

    /// Its message without the lines in which Go only names the case, and the place that it puts before an error.
    fn error(&self) -> &str {
        let message = self.message.as_deref().unwrap_or_default();
        let is_marker = |line: &str| ["=== ", "--- FAIL"].iter().any(|it| line.starts_with(it));
        let line = message.lines().map(str::trim).find(|line| !is_marker(line)).unwrap_or_default();
        match line.split_once(": ") {
            Some((place, error)) if place.contains("_test.go:") && !place.contains(' ') => error,
            _ if is_marker(message) => line,
            _ => message,
        }
    }
}

impl ExecutionTests {
    /// The 50 most frequent causes of its failures, in descending order.
    #[must_use]
    pub fn causes(&self) -> Vec<CaseCause> {
        let mut by_pattern: BTreeMap<String, Vec<usize>> = BTreeMap::new();
        for (position, case) in self.cases.iter().enumerate().filter(|(_, case)| case.status.has_failed()) {
            by_pattern.entry(pattern_of(case.error())).or_default().push(position);
        }

        let mut causes: Vec<CaseCause> = Vec::new();
        for (pattern, positions) in by_pattern {
            let first = &self.cases[positions[0]];
            let failed = positions.iter().filter(|at| self.cases[**at].status == CaseStatus::Failed).count();
            let rank = causes.partition_point(|it| it.failed + it.flaky >= positions.len());
            let cause = Cause::of(first.error());
            let example = first.full_name.clone();
            causes
                .insert(rank, CaseCause { cause, pattern, failed, flaky: positions.len() - failed, example });
            causes.truncate(CAUSES_MAX);
        }
        causes
    }
}
