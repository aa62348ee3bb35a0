//! A task's results over its latest runs, with the cases that are newly failing, flaky or fixed.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use escapement_base::collecting::SharedSort as _;
use escapement_base::identifier::ExecutionId;
use escapement_base::timestamp::{Span, Timestamp};
use escapement_domain::executions::state::Status;
use escapement_domain::executions::test_exemption::Exemptions;
use escapement_executor::junit::{CaseCounts, CaseStatus};

use super::history::{Case, History};
use super::merging::MergedCase;
use super::remarks::QuarantinedCase;

/// A case that began to fail in this many of the latest runs is newly failing.
pub const NEW_FAILURE_RUNS: usize = 7;
/// A case is flaky if it changes between failing and passing this often, within this many consecutive results.
const FLIPS_MIN: usize = 3;
const FLIP_RESULTS: usize = 10;
/// Digits of an abbreviated commit.
const COMMIT_DIGITS: usize = 10;

/// What has become of a case that failed at least once.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum CaseGroup {
    /// It began to fail in the latest runs.
    NewlyFailing,
    /// It has failed for longer.
    StillFailing,
    /// It passed on a retry, or keeps changing between runs.
    Flaky,
    /// It passes again.
    Fixed,
}

impl CaseGroup {
    /// Every group, the most urgent first.
    pub const ALL: [Self; 4] = [Self::NewlyFailing, Self::StillFailing, Self::Flaky, Self::Fixed];

    /// The name that the API uses.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::NewlyFailing => "newly_failing",
            Self::StillFailing => "still_failing",
            Self::Flaky => "flaky",
            Self::Fixed => "fixed",
        }
    }
}

/// One run of a trend.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TestRun {
    /// Its execution.
    pub id: ExecutionId,
    /// Its number among the runs of its task.
    pub number: Option<u64>,
    /// Its title.
    pub title: Option<String>,
    /// Its scheduled time.
    pub scheduled_at: Timestamp,
    /// Its status.
    pub status: Status,
    /// How long it took.
    pub duration: Option<Span>,
    /// The numbers of its cases; `None` if it has no results.
    pub counts: Option<CaseCounts>,
    /// Whether some of its results are missing.
    pub is_incomplete: bool,
    /// Whether its execution still exists.
    pub is_retained: bool,
    /// The commit of its workspace.
    pub commit: Option<String>,
    /// The numbers of its cases before its first manual retry, if it has had one.
    pub first_counts: Option<CaseCounts>,
    /// How many cases usually run, if far fewer did here.
    pub usual_cases: Option<usize>,
    /// Why it is excluded from flakiness, if it is.
    pub exclusion: Option<String>,
    /// The full names of the cases that have failed in quarantine.
    pub quarantined: Vec<String>,
    /// How many of its failed cases have those names. Each step and matrix item counts separately, as in `counts`.
    pub quarantined_failures: usize,
}

/// One case in one step and matrix item.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CaseTrend {
    /// Its group.
    pub group: CaseGroup,
    /// Its status in each run; `None` if the run did not report it.
    pub results: Vec<Option<CaseStatus>>,
    /// The position of the run since which it fails or passes, or in which it was last flaky.
    pub since: usize,
    /// Its last failure, and the position of that run.
    pub failure: (MergedCase, usize),
    /// The positions of the runs in which it failed until a manual retry.
    pub retried: Vec<usize>,
    /// If it fails: the commit with which it last passed, and that with which it then failed.
    pub commits: Option<[String; 2]>,
    /// Whether it is quarantined now.
    pub is_quarantined: bool,
    /// Its results without those of excluded runs.
    pub(super) counted: Vec<Option<CaseStatus>>,
}

/// The results of a task's latest runs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TestTrend {
    /// The runs, from the oldest.
    pub runs: Vec<TestRun>,
    /// The cases that failed in any of them, by group.
    pub cases: Vec<CaseTrend>,
    /// The number of the latest run's other cases.
    pub others: usize,
    /// Why the results may be incomplete.
    pub problems: Vec<String>,
    /// The cases that are quarantined now.
    pub quarantined: Vec<QuarantinedCase>,
}

/// Some runs, each with its record in the history.
pub(super) struct Window {
    pub(super) history: History,
    pub(super) runs: Vec<(TestRun, Option<usize>)>,
    pub(super) problems: Vec<String>,
    /// Whether older runs are left out for their size.
    pub(super) is_cut: bool,
    pub(super) exemptions: Exemptions,
    /// The runs that are not regular.
    pub(super) extra: BTreeSet<ExecutionId>,
    /// Whether the task has neither a schedule nor predecessors.
    pub(super) is_on_demand: bool,
    pub(super) now: Timestamp,
}

impl Window {
    /// A case's status in each run; `None` in one that is excluded from flakiness. An extra run counts only if its
    /// task runs on demand, and even then cannot end a failure of the regular runs.
    pub(super) fn statuses(&self, case: &Case) -> Vec<Option<CaseStatus>> {
        let counted = |(run, record): &(TestRun, Option<usize>)| record.filter(|_| run.exclusion.is_none());
        let mut statuses = Vec::new();
        let mut fails_regularly = false;
        for run in &self.runs {
            let status = counted(run).and_then(|record| case.outcome(record)).map(|it| it.status);
            let has_failed = status == Some(CaseStatus::Failed);
            let is_extra = self.extra.contains(&run.0.id);
            if !is_extra && status.is_some() {
                fails_regularly = has_failed;
            }
            let counts = !is_extra || self.is_on_demand && (has_failed || !fails_regularly);
            statuses.push(if counts { status } else { None });
        }
        statuses
    }

    pub(super) fn records(&self) -> impl DoubleEndedIterator<Item = usize> {
        self.runs.iter().filter_map(|(_, record)| *record)
    }

    pub(super) fn result(&self, case: &Case, run: usize) -> Option<MergedCase> {
        self.history.result(case, self.runs.get(run)?.1?)
    }

    pub(super) fn trend(&self) -> TestTrend {
        let latest = self.records().next_back();
        let is_current = |case: &Case| latest.is_some_and(|record| case.outcome(record).is_some());
        let current = self.history.cases.iter().filter(|case| is_current(case));
        let (mut others, places) =
            (current.clone().count(), current.map(|case| case.place).collect::<BTreeSet<_>>());
        let is_earlier = |record: &usize| {
            let id = self.history.runs[*record].id;
            self.runs.first().is_some_and(|(first, _)| id < first.id)
                && self.exemptions.exclusion(id).is_none()
        };
        let before = self.history.latest_records().into_iter().rfind(is_earlier);
        let mut first_rounds = Vec::new();
        for (position, (run, _)) in self.runs.iter().enumerate().filter(|(_, it)| it.0.first_counts.is_some())
        {
            first_rounds.extend(self.history.first_record(run.id).map(|record| (position, record)));
        }

        // A case that its step no longer reports has been removed or renamed, unless its shard is running or has crashed.
        let is_whole = |run: &TestRun| run.counts.is_some() && run.status.is_final() && !run.is_incomplete;
        // An extra run may be of a commit that does not have the case.
        let regular = self.runs.iter().rposition(|(run, _)| is_whole(run) && !self.extra.contains(&run.id));
        let last_whole = regular.or_else(|| self.runs.iter().rposition(|(run, _)| is_whole(run)));
        let recent = &self.runs[last_whole.unwrap_or(0)..];
        let exists = |case: &&Case| {
            !places.contains(&case.place)
                || recent.iter().any(|(_, it)| it.and_then(|it| case.outcome(it)).is_some())
        };
        let mut cases = Vec::new();
        for case in self.history.cases.iter().filter(|case| case.has_ever_failed()).filter(exists) {
            if let Some(trend) = self.trend_of(case, before, &first_rounds) {
                others -= usize::from(is_current(case));
                cases.push(trend);
            }
        }

        cases.shared_sort_by_cached_key(|case| {
            let flakiness = if case.group == CaseGroup::Flaky { case.flaky_runs() } else { 0 };
            (case.group, Reverse((flakiness, case.since)))
        });
        let runs = self.runs.iter().map(|(run, _)| run.clone()).collect();
        TestTrend { runs, cases, others, problems: self.problems.clone(), quarantined: self.quarantined() }
    }

    /// `before` is the record before the window. `first_rounds` has the position and the first record of each retried run.
    fn trend_of(
        &self,
        case: &Case,
        before: Option<usize>,
        first_rounds: &[(usize, usize)],
    ) -> Option<CaseTrend> {
        let status = |record: Option<usize>| Some(case.outcome(record?)?.status);
        let results: Vec<_> = self.runs.iter().map(|(_, record)| status(*record)).collect();
        let counted = self.statuses(case);

        let last_failed = counted.iter().rposition(|it| it.is_some_and(CaseStatus::has_failed));
        let mut failure = last_failed.and_then(|run| Some((run, self.runs[run].1?)));
        let mut retried = Vec::new();
        for &(run, record) in first_rounds {
            if status(Some(record)) == Some(CaseStatus::Failed) && results[run] == Some(CaseStatus::Passed) {
                retried.push(run);
                failure = failure.max(counted[run].map(|_| (run, record)));
            }
        }
        let (failed_in, record) = failure?;

        let (mut group, since) = match group_of(&counted) {
            None | Some((CaseGroup::Fixed, _)) if retried.contains(&failed_in) => {
                (CaseGroup::Fixed, failed_in)
            }
            other => other?,
        };
        if (group, since) == (CaseGroup::NewlyFailing, 0) && status(before) == Some(CaseStatus::Failed) {
            group = CaseGroup::StillFailing;
        }

        // A flaky case can be broken too.
        let verdicts = verdicts(&counted);
        let commits = verdicts.get(until_last_pass(&verdicts).len()).and_then(|&(bad, _)| {
            let has_passed = |status| matches!(status, Some(CaseStatus::Passed | CaseStatus::Flaky));
            let good = match results[..bad].iter().rposition(|status| has_passed(*status)) {
                Some(run) => self.runs[run].1,
                None => before.filter(|_| has_passed(status(before))),
            };
            let commit = |record: Option<usize>| self.history.runs[record?].details.commit.clone();
            commit(good).zip(commit(self.runs[bad].1))
        });
        Some(CaseTrend {
            group,
            results,
            since,
            failure: (self.history.result(case, record)?, failed_in),
            retried,
            commits: commits.map(Into::into),
            is_quarantined: self.exemptions.quarantine(&case.full_name, self.now).is_some(),
            counted,
        })
    }
}

/// The runs in which a case ran, and whether it failed there in the end.
fn verdicts(results: &[Option<CaseStatus>]) -> Vec<(usize, bool)> {
    let ran = results.iter().enumerate().filter(|(_, it)| !matches!(it, None | Some(CaseStatus::Skipped)));
    ran.map(|(run, status)| (run, *status == Some(CaseStatus::Failed))).collect()
}

fn until_last_pass(verdicts: &[(usize, bool)]) -> &[(usize, bool)] {
    &verdicts[..verdicts.iter().rposition(|(_, has_failed)| !has_failed).map_or(0, |last| last + 1)]
}

/// For a case that keeps changing between runs: the runs after whose failure it passed again.
fn unstable_runs(verdicts: &[(usize, bool)]) -> Vec<usize> {
    // A failure that lasts may be a regression, so it is no evidence of chance.
    let verdicts = until_last_pass(verdicts);
    let flips: Vec<usize> = (1..verdicts.len()).filter(|at| verdicts[*at].1 != verdicts[at - 1].1).collect();
    let close = flips.windows(FLIPS_MIN).filter(|flips| flips[FLIPS_MIN - 1] - flips[0] + 2 <= FLIP_RESULTS);
    let failures = close.flatten().map(|at| verdicts[at - 1]).filter(|(_, has_failed)| *has_failed);
    failures.map(|(run, _)| run).collect()
}

/// The runs in which a case failed by chance, as far as its results show.
pub(super) fn flaky_runs(results: &[Option<CaseStatus>]) -> BTreeSet<usize> {
    let retried = (0..results.len()).filter(|run| results[*run] == Some(CaseStatus::Flaky));
    retried.chain(unstable_runs(&verdicts(results))).collect()
}

/// The group of a case and the run since which it is there; `None` if it has not failed, or no longer runs.
pub(super) fn group_of(results: &[Option<CaseStatus>]) -> Option<(CaseGroup, usize)> {
    let verdicts = verdicts(results);
    let &(last, is_failing) = verdicts.last()?;
    let streak = verdicts.iter().rev().take_while(|(_, has_failed)| *has_failed == is_failing).count();
    let since = verdicts[verdicts.len() - streak].0;
    let is_recent = |run: usize| results.len() - run <= NEW_FAILURE_RUNS;
    let is_disabled = results.iter().flatten().next_back() == Some(&CaseStatus::Skipped);
    if is_failing && (is_disabled || !is_recent(last)) {
        return None;
    }
    // A flaky case that fails several times in a row is broken.
    let is_unstable = streak < FLIPS_MIN
        && !unstable_runs(&verdicts[verdicts.len().saturating_sub(FLIP_RESULTS)..]).is_empty();
    if is_failing && !is_unstable {
        return Some((
            if is_recent(since) { CaseGroup::NewlyFailing } else { CaseGroup::StillFailing },
            since,
        ));
    }
    match flaky_runs(results).last() {
        Some(flaky) => Some((CaseGroup::Flaky, if is_failing { last } else { *flaky })),
        None => (streak < verdicts.len()).then_some((CaseGroup::Fixed, since)),
    }
}

/// Abbreviates a commit.
#[must_use]
pub fn short_commit(commit: &str) -> &str {
    commit.get(..COMMIT_DIGITS).unwrap_or(commit)
}

impl CaseTrend {
    /// Its [commits](Self::commits) in words.
    #[must_use]
    pub fn commits_text(&self) -> Option<String> {
        let [good, bad] = self.commits.as_ref()?.each_ref().map(|commit| short_commit(commit));
        Some(match good == bad {
            true => format!("passed before with the same commit {bad}"),
            false => format!("last good commit {good}, first bad commit {bad}"),
        })
    }

    /// The number of runs in which it failed by chance.
    #[must_use]
    pub fn flaky_runs(&self) -> usize {
        flaky_runs(&self.counted).len()
    }

    /// The number of runs in which it was not skipped.
    #[must_use]
    pub fn runs(&self) -> usize {
        verdicts(&self.counted).len()
    }
}
