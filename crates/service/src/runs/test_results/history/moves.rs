//! Follows a case between the items of a matrix that divides a suite without `split`, such as `group: [1, 2, 3]`.
//!
//! A case has moved if it appears in one item and is gone from another that differs in one axis. That item must still have
//! cases, or have lost the axis. Otherwise the runs have tested different things, as with `env: "{{parameters.envs}}"`.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use super::{Case, History};

type Axes = BTreeMap<String, Value>;

impl History {
    /// Gives each case that has ever failed the outcomes from its former places. No record can be added afterwards.
    pub(in crate::runs::test_results) fn follow_moves(&mut self) {
        if self.places.len() < 2 {
            return;
        }
        let mut axes: Vec<Axes> = Vec::new();
        for (_, item) in &self.places {
            axes.push(serde_json::from_str(item.as_deref().unwrap_or_default()).unwrap_or_default());
        }
        let occupied = self.occupied_places();

        for namesakes in self.failed_namesakes().into_values() {
            for (record, to) in self.arrivals(&namesakes) {
                if self.cases[to].has_run_before(record) {
                    continue;
                }
                let place = self.cases[to].place;
                let has_moved = |case: &Case| {
                    let loses_axis = || axes[case.place].len() > axes[place].len();
                    case.has_run_before(record)
                        && case.outcome(record).is_none()
                        && self.places[case.place].0 == self.places[place].0
                        && differ_in_one_axis(&axes[case.place], &axes[place])
                        && (occupied[case.place][record] || loses_axis())
                };
                if let Some(&from) = namesakes.iter().find(|at| has_moved(&self.cases[**at])) {
                    self.move_past(from, to, record);
                }
            }
        }
    }

    /// The positions of the cases of each name that has failed anywhere.
    fn failed_namesakes(&self) -> BTreeMap<String, Vec<usize>> {
        let mut namesakes = BTreeMap::new();
        for case in self.cases.iter().filter(|case| case.has_ever_failed()) {
            namesakes.insert(case.full_name.to_string(), Vec::new());
        }
        for (position, case) in self.cases.iter().enumerate() {
            if let Some(positions) = namesakes.get_mut(&*case.full_name) {
                positions.push(position);
            }
        }
        namesakes
    }

    /// Whether a place has cases, by place and record.
    fn occupied_places(&self) -> Vec<Vec<bool>> {
        let mut occupied = vec![vec![false; self.runs.len()]; self.places.len()];
        for case in &self.cases {
            let mut end = self.runs.len();
            for (start, outcome) in case.changes.iter().rev() {
                if outcome.is_some() {
                    occupied[case.place][*start..end].fill(true);
                }
                end = *start;
            }
        }
        occupied
    }

    /// The records in which these cases appear after an absence, each with the position of the case.
    fn arrivals(&self, positions: &[usize]) -> BTreeSet<(usize, usize)> {
        let mut arrivals = BTreeSet::new();
        for position in positions {
            let case = &self.cases[*position];
            for (record, outcome) in &case.changes {
                if *record > 0 && outcome.is_some() && case.outcome(record - 1).is_none() {
                    arrivals.insert((*record, *position));
                }
            }
        }
        arrivals
    }

    fn move_past(&mut self, from: usize, to: usize, record: usize) {
        let source = &mut self.cases[from];
        let mut changes = source.changes.clone();
        changes.retain(|(at, _)| *at < record);
        source.changes.retain(|(at, _)| *at >= record);
        let mut former_places = std::mem::take(&mut source.former_places);
        former_places.push((record, source.place));

        let target = &mut self.cases[to];
        target.changes.retain(|(at, _)| *at >= record);
        changes.append(&mut target.changes);
        target.changes = changes;
        target.former_places = former_places;
    }
}

impl Case {
    fn has_run_before(&self, record: usize) -> bool {
        self.changes.iter().any(|(at, outcome)| *at < record && outcome.is_some())
    }
}

fn differ_in_one_axis(old: &Axes, new: &Axes) -> bool {
    let same = old.iter().filter(|(name, value)| new.get(*name) == Some(*value)).count();
    same + 1 == old.len() && new.len() <= old.len()
}
