//! Compares the cases that a shard reports with the names that it was given.

use std::collections::BTreeMap;

use super::owners::Owners;
use crate::junit::{CaseResult, Expectations, Origins, listed};

/// A name of the divided list.
struct Name {
    text: String,
    is_own: bool,
    has_recorded_cases: bool,
    was_reported_earlier: bool,
}

/// The divided list, as one shard sees it.
pub(crate) struct Part {
    owners: Owners,
    names: Vec<Name>,
    knows_earlier: bool,
}

/// How the reports of a shard fit its part.
#[derive(Debug, Default)]
pub(crate) struct Coverage {
    /// Why the shard must fail.
    pub(crate) problem: Option<String>,
    /// Whether the names of other shards have recorded cases.
    pub(crate) has_other_cases: bool,
}

impl Part {
    /// `expectations` are those of the whole suite.
    pub(super) fn new(
        owners: Owners,
        list: &[&str],
        is_own: &dyn Fn(usize) -> bool,
        expectations: &Expectations,
    ) -> Self {
        let mut names = Vec::new();
        for text in list {
            names.push(Name {
                text: (*text).to_owned(),
                is_own: is_own(names.len()),
                has_recorded_cases: false,
                was_reported_earlier: false,
            });
        }
        // The runner may have been told to leave out a quarantined case.
        for case in expectations.expected.iter().filter(|case| !expectations.quarantined.contains(case)) {
            if let Some(name) = owners.of(case) {
                names[name].has_recorded_cases = true;
            }
        }
        for case in &expectations.earlier {
            if let Some(name) = owners.of(case.full_name()) {
                names[name].was_reported_earlier = true;
            }
        }
        Self { owners, names, knows_earlier: !expectations.earlier.is_empty() }
    }

    /// The milliseconds of its names that the durations of their cases do not show: the rest of a suite's own time, which
    /// its fixtures take, and the cases that only a report's `file` connects with a name.
    pub(crate) fn hidden_times(&self, cases: &[CaseResult], origins: &Origins) -> Vec<(String, u64)> {
        let mut hidden = BTreeMap::<usize, u64>::new();
        // For each suite: the name that has all of its cases, and their time.
        let mut suites = BTreeMap::<usize, (Option<usize>, u64)>::new();
        for (case, (suite, file)) in cases.iter().zip(&origins.cases) {
            let millis = case.duration_ms.unwrap_or(0);
            let by_name = self.owners.of(case.full_name());
            let owner = by_name.or_else(|| self.owners.of(file.as_ref()?));
            if let Some(name) = owner.filter(|_| by_name.is_none()) {
                let sum = hidden.entry(name).or_default();
                *sum = sum.saturating_add(millis.max(1));
            }
            let (common, sum) = suites.entry(*suite).or_insert((owner, 0));
            *common = common.filter(|_| *common == owner);
            *sum = sum.saturating_add(millis);
        }

        for (suite, (owner, sum)) in suites {
            if let Some((name, whole)) = owner.zip(origins.suite_times.get(suite).copied().flatten()) {
                let total = hidden.entry(name).or_default();
                *total = total.saturating_add(whole.saturating_sub(sum));
            }
        }
        hidden
            .into_iter()
            .filter(|(_, millis)| *millis > 0)
            .map(|(name, millis)| (self.names[name].text.clone(), millis))
            .collect()
    }

    /// An attempt that `has_items` need not repeat what earlier ones have reported. Each of the `deselected` cases may
    /// have been the last one of its name.
    pub(crate) fn coverage(self, cases: &[CaseResult], has_items: bool, deselected: usize) -> Coverage {
        let mut is_reported = vec![false; self.names.len()];
        for case in cases {
            if let Some(name) = self.owners.of(case.full_name()) {
                // Some runners list the cases that they filter out as skipped.
                is_reported[name] |= self.names[name].is_own || case.may_have_run();
            }
        }
        let has_run = cases.iter().any(CaseResult::may_have_run);
        // The runner may have begun to name its cases in another way.
        let is_comparable = (!has_run || is_reported.contains(&true)) && (!has_items || self.knows_earlier);

        let mut coverage = Coverage::default();
        let mut others = 0;
        let mut foreign = Vec::new();
        let mut missing = Vec::new();
        for (position, name) in self.names.iter().enumerate() {
            if !name.is_own {
                others += 1;
                coverage.has_other_cases |= name.has_recorded_cases;
                foreign.extend(is_reported[position].then(|| name.text.clone()));
            } else if name.has_recorded_cases
                && !(is_reported[position] || has_items && name.was_reported_earlier)
            {
                missing.push(name.text.clone());
            }
        }

        coverage.problem = if has_run && others == self.names.len() {
            Some("this shard got no tests, and ran some: a runner without names runs everything, so use `xargs -r`".into())
        } else if 2 * foreign.len() > others {
            // A few are normal: a file can import the tests of another, or depend on them.
            Some(format!(
                "this shard ran the tests of other shards: {}; give the runner only the names that `tests split` prints",
                listed(&foreign)
            ))
        } else if is_comparable && missing.len() > deselected {
            Some(format!(
                "this shard reported no test case of {}, unlike earlier runs; pass the whole part to one start of the \
                 runner, and do not list names that have no cases left",
                listed(&missing)
            ))
        } else {
            None
        };
        coverage
    }
}
