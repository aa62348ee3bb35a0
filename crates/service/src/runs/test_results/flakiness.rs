//! Ranks the test cases of a task by how often they were flaky.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

use escapement_base::collecting::SharedSort as _;
use escapement_executor::junit::CaseStatus;

use super::merging::CaseSource;
use super::trend::{Window, flaky_runs};

/// A case that was flaky at least once. Each step and matrix item that ran it counts as one result.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FlakyCase {
    /// Its name.
    pub name: String,
    /// Its name after those of its suites.
    pub full_name: String,
    /// Its results that are not skips.
    pub results: usize,
    /// How often it failed and then passed: on a retry, or in a later run if it keeps changing.
    pub flaky: usize,
    /// How often it failed in the end.
    pub failed: usize,
    /// Where it was last flaky.
    pub last: Arc<CaseSource>,
    /// Why it failed there.
    pub message: Option<String>,
}

/// The flaky cases of a task's latest executions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FlakyCases {
    /// The cases, the flakiest first.
    pub cases: Vec<FlakyCase>,
    /// The number of executions with test results that were read.
    pub executions: usize,
    /// Why the results may be incomplete.
    pub problems: Vec<String>,
}

impl FlakyCases {
    pub(super) fn of(window: &Window) -> Self {
        let mut found: BTreeMap<&str, FlakyCase> = BTreeMap::new();
        for case in window.history.cases.iter().filter(|case| case.has_ever_failed()) {
            let runs = flaky_runs(&window.statuses(case));
            let Some(last) = runs.last().and_then(|run| window.result(case, *run)) else { continue };
            let (name, full_name, message) = (last.name, last.full_name, last.message);
            let mut latest =
                FlakyCase { name, full_name, results: 0, flaky: 0, failed: 0, last: last.source, message };
            if let Some(known) = found.remove(&*case.full_name) {
                latest = if known.last.scheduled_at >= latest.last.scheduled_at {
                    known
                } else {
                    FlakyCase { flaky: known.flaky, ..latest }
                };
            }
            latest.flaky += runs.len();
            found.insert(&case.full_name, latest);
        }
        // Its results include those of the matrix items in which it never failed.
        for case in &window.history.cases {
            let Some(flaky) = found.get_mut(&*case.full_name) else { continue };
            for status in window.statuses(case).into_iter().flatten() {
                flaky.results += usize::from(status != CaseStatus::Skipped);
                flaky.failed += usize::from(status == CaseStatus::Failed);
            }
        }
        let mut cases: Vec<FlakyCase> = found.into_values().collect();
        cases.shared_sort_by_key(|case| (Reverse(case.flaky), Reverse(case.failed), case.results));
        let counted = window.runs.iter().filter(|(run, record)| record.is_some() && run.exclusion.is_none());
        Self { cases, executions: counted.count(), problems: window.problems.clone() }
    }
}
