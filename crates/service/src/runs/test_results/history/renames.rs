//! Continues the cases that release 0.3.0 has recorded under their corrected names.
//!
//! The records never change, and a new one refers to the cases as they were recorded. So only readers rename them,
//! after the last record is folded.

use std::collections::BTreeMap;
use std::sync::Arc;

use escapement_executor::junit::{CaseStatus, undated};

use super::{CaseOutcome, History};

impl History {
    /// Joins each case with those that had its former names. No record can be added afterwards.
    pub(in crate::runs::test_results) fn continue_renamed(&mut self) {
        // By the position of a case, the positions of those that it continues.
        let mut predecessors = self.numbered_projects();
        let mut renamed = Vec::new();
        for (position, case) in self.cases.iter().enumerate() {
            let Some(full_name) = undated(&case.full_name, case.name()).map(Arc::<str>::from) else {
                continue;
            };
            let heir = *self.case_positions.entry((case.place, full_name.clone())).or_insert(position);
            if heir == position {
                renamed.push((position, full_name));
            } else {
                predecessors.entry(heir).or_default().push(position);
            }
        }

        for (heir, mut positions) in predecessors {
            // Each attempt had its own name, and their times put them in order.
            positions.push(heir);
            let by_name: BTreeMap<String, usize> =
                positions.iter().map(|at| (self.cases[*at].full_name.to_string(), *at)).collect();
            self.cases[heir].changes = self.take_changes(&by_name.into_values().collect::<Vec<_>>());
        }
        for (position, full_name) in renamed {
            self.cases[position].full_name = full_name;
        }
        self.cases.retain(|case| !case.changes.is_empty());
        self.case_positions.clear();
    }

    /// Pairs the cases of Playwright's projects with those that were numbered in the order of the report.
    fn numbered_projects(&self) -> BTreeMap<usize, Vec<usize>> {
        let mut pairs = BTreeMap::new();
        if self.projects.is_empty() {
            return pairs;
        }
        for (position, first) in
            self.cases.iter().enumerate().filter(|(_, it)| !it.full_name.starts_with('['))
        {
            let find = |name: String| self.case_positions.get(&(first.place, name.into())).copied();
            let name = &*first.full_name;
            let mut heirs: Vec<usize> =
                self.projects.iter().filter_map(|project| find(format!("[{project}] > {name}"))).collect();
            let start = |at: &usize| self.cases[*at].changes.first().map(|(record, _)| *record);
            let Some(since) = heirs.iter().filter_map(start).min() else { continue };
            let Some(before) = (0..since).rfind(|record| first.outcome(*record).is_some()) else { continue };
            heirs.retain(|at| start(at) == Some(since));

            let mut former = vec![position];
            while let Some(next) = find(format!("{name} ({})", former.len() + 1))
                && self.cases[next].outcome(before).is_some()
            {
                former.push(next);
            }
            // If the projects have changed at the same time, the numbers say nothing.
            if former.len() == heirs.len() {
                pairs.extend(heirs.into_iter().zip(former).map(|(heir, it)| (heir, vec![it])));
            }
        }
        pairs
    }

    /// Removes the changes of these cases, and combines them. Outcomes in the same record are consecutive attempts.
    fn take_changes(&mut self, positions: &[usize]) -> Vec<(usize, Option<CaseOutcome>)> {
        let mut outcomes: Vec<Option<CaseOutcome>> = vec![None; self.runs.len()];
        for position in positions {
            let mut end = outcomes.len();
            for (start, outcome) in std::mem::take(&mut self.cases[*position].changes).into_iter().rev() {
                if let Some(later) = outcome {
                    for (slot, run) in outcomes[start..end].iter_mut().zip(&mut self.runs[start..end]) {
                        let joined = followed_by(slot.clone(), later.clone());
                        if let Some(earlier) = slot {
                            recount(&mut run.counts, [earlier.status, later.status], joined.status);
                        }
                        *slot = Some(joined);
                    }
                }
                end = start;
            }
        }

        let mut changes: Vec<_> =
            outcomes.into_iter().enumerate().skip_while(|(_, it)| it.is_none()).collect();
        changes.dedup_by(|(_, later), (_, earlier)| later == earlier);
        changes
    }
}

/// Corrects the totals of a run, which have counted two attempts of one case as two cases.
fn recount(counts: &mut [usize; 4], attempts: [CaseStatus; 2], joined: CaseStatus) {
    let share = |status| match status {
        CaseStatus::Passed => [1, 0, 0, 0],
        CaseStatus::Failed => [0, 1, 0, 0],
        CaseStatus::Skipped => [0, 0, 1, 0],
        CaseStatus::Flaky => [1, 0, 0, 1],
    };
    for (at, count) in counts.iter_mut().enumerate() {
        let counted: usize = share(attempts[0])[at] + share(attempts[1])[at];
        *count = (*count + share(joined)[at]).saturating_sub(counted);
    }
}

fn followed_by(earlier: Option<CaseOutcome>, later: CaseOutcome) -> CaseOutcome {
    match earlier {
        Some(earlier) if later.status == CaseStatus::Skipped => earlier,
        Some(earlier) if earlier.status.has_failed() => CaseOutcome {
            status: earlier.status.followed_by(later.status),
            attempts: earlier.attempts + later.attempts.max(1),
            message: later.message.or(earlier.message),
            ..later
        },
        _ => later,
    }
}
