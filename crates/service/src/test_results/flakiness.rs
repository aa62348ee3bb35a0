//! Ranks the test cases of a task by how often they were flaky.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

use escapement_executor::junit::CaseStatus;

use super::merging::{CaseSource, MergedCase};

/// A case that was flaky at least once. Each step and matrix item that ran it counts as one result.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FlakyCase {
    /// Its name.
    pub name: String,
    /// Its results that are not skips.
    pub results: usize,
    /// How often it failed and then passed.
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

/// Counts results by case. Executions are added newest first.
#[derive(Default)]
pub(super) struct Ranking(BTreeMap<String, Tally>);

#[derive(Default)]
struct Tally {
    results: usize,
    flaky: usize,
    failed: usize,
    last: Option<(Arc<CaseSource>, Option<String>)>,
}

impl Ranking {
    pub(super) fn add(&mut self, cases: Vec<MergedCase>) {
        for case in cases.into_iter().filter(|case| case.status != CaseStatus::Skipped) {
            let tally = self.0.entry(case.name).or_default();
            tally.results += 1;
            tally.failed += usize::from(case.status == CaseStatus::Failed);
            if case.status == CaseStatus::Flaky {
                tally.flaky += 1;
                tally.last.get_or_insert((case.source, case.message));
            }
        }
    }

    pub(super) fn finish(self) -> Vec<FlakyCase> {
        let flaky = self.0.into_iter().filter_map(|(name, Tally { results, flaky, failed, last })| {
            last.map(|(last, message)| FlakyCase { name, results, flaky, failed, last, message })
        });
        let mut cases: Vec<FlakyCase> = flaky.collect();
        cases.sort_by_key(|case| (Reverse(case.flaky), Reverse(case.failed), case.results));
        cases
    }
}
