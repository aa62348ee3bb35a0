//! What a reader must know besides the counts of a run: a manual retry, missing cases, an exclusion and quarantines.

use escapement_base::identifier::ExecutionId;
use escapement_base::timestamp::Timestamp;
use escapement_boxed::boxed;
use escapement_domain::executions::test_exemption::Exemptions;

use super::history::{Case, History};
use super::trend::{TestRun, Window};
use super::{CaseStatus, TestResultService};
use crate::context::caller::Caller;
use crate::context::error::ServiceError;
use crate::context::read_models::{ExecutionQuery, ExecutionRow};

/// The earlier runs that define the usual number of cases. A case that has passed in as many is stable.
pub(super) const COMPARED_RUNS: usize = 10;
/// A run with less than this share of the usual cases has far fewer. The loss of one of four shards must count.
const USUAL_CASES_PERCENT_MIN: usize = 80;
/// Cases that one sentence names.
pub(super) const NAMED_CASES_MAX: usize = 5;

/// A case that is quarantined now.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QuarantinedCase {
    /// Its full name.
    pub full_name: String,
    /// The end of the quarantine.
    pub until: Timestamp,
    /// The reason for it.
    pub reason: String,
    /// The runs in which it has passed since it last failed in any step, item or attempt.
    pub passed_runs: usize,
}

/// A run in the context of its task's history.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RunRemarks {
    /// The run, if it has results of its own.
    pub run: Option<TestRun>,
    /// The cases of its task that are quarantined now.
    pub quarantined: Vec<QuarantinedCase>,
}

impl QuarantinedCase {
    /// Whether its quarantine seems no longer needed.
    #[must_use]
    pub fn is_stable(&self) -> bool {
        self.passed_runs >= COMPARED_RUNS
    }

    /// The suggestion to end the quarantine, if the case is stable.
    #[must_use]
    pub fn advice(&self) -> Option<String> {
        let runs = self.passed_runs;
        self.is_stable().then(|| format!("passed in its last {runs} runs: consider ending the quarantine"))
    }
}

impl TestRun {
    pub(super) fn has_quarantined(&self, full_name: &str) -> bool {
        self.quarantined.iter().any(|name| name == full_name)
    }

    /// Says that far fewer cases ran than usual, if so.
    #[must_use]
    pub fn shortfall(&self) -> Option<String> {
        let (counts, usual) = self.counts.zip(self.usual_cases)?;
        Some(format!(
            "far fewer test cases ran than usual: {} instead of {usual}",
            counts.passed + counts.failed
        ))
    }

    /// What its counts do not show, apart from quarantines.
    #[must_use]
    pub fn notes(&self) -> Vec<String> {
        let mut notes = Vec::from_iter(self.shortfall());
        notes.extend(self.first_counts.map(|counts| format!("before the manual retry: {counts}")));
        notes.extend(self.exclusion.as_ref().map(|reason| format!("excluded from flakiness: {reason}")));
        notes
    }
}

impl RunRemarks {
    /// The remarks as sentences.
    #[must_use]
    pub fn notes(&self) -> Vec<String> {
        let Some(run) = &self.run else { return Vec::new() };
        let mut stable = Vec::new();
        let mut others = Vec::new();
        for case in &self.quarantined {
            if case.is_stable() {
                stable.push(case.full_name.clone());
            } else if !run.quarantined.contains(&case.full_name) {
                others.push(case.full_name.clone());
            }
        }

        let mut notes = run.notes();
        for (lead, names) in [
            ("failed in quarantine", &run.quarantined),
            ("quarantined now", &others),
            ("stable again, so consider ending the quarantine", &stable),
        ] {
            notes.extend((!names.is_empty()).then(|| format!("{lead}: {}", listed(names))));
        }
        notes
    }
}

/// The first names, and the number of the others.
pub(super) fn listed(names: &[String]) -> String {
    crate::context::wording::listed(names.iter(), NAMED_CASES_MAX)
}

/// Adds to each run what its other records, the runs before it and the exemptions say about it.
pub(super) fn annotate(runs: &mut [(TestRun, Option<usize>)], history: &History, exemptions: &Exemptions) {
    let ran = |record: usize| {
        let counts = history.runs[record].counts();
        counts.passed + counts.failed
    };
    let mut whole = history.latest_records();
    whole.retain(|record| {
        let run = &history.runs[*record];
        run.status.is_final() && run.gaps.is_empty() && exemptions.exclusion(run.id).is_none()
    });

    let mut failed: Vec<&Case> = history.cases.iter().collect();
    failed.retain(|case| case.has_ever_failed());

    for (run, record) in runs {
        run.exclusion = exemptions.exclusion(run.id).map(|it| it.reason.to_string());
        let Some(record) = *record else { continue };
        let summary = &history.runs[record];
        run.commit.clone_from(&summary.details.commit);
        run.quarantined.clone_from(&summary.details.quarantined);
        for case in failed.iter().take_while(|_| !summary.details.quarantined.is_empty()) {
            let counts = case.fails_in(record) && run.has_quarantined(&case.full_name);
            run.quarantined_failures += usize::from(counts);
        }
        let first = &history.runs[history.first_record(run.id).unwrap_or(record)];
        run.first_counts = (first.attempts < summary.attempts).then(|| first.counts());

        let end = whole.partition_point(|earlier| history.runs[*earlier].id < run.id);
        let mut sizes = Vec::new();
        for &earlier in &whole[end.saturating_sub(COMPARED_RUNS)..end] {
            // Records from before format 24 count reruns and todos as cases that ran.
            if history.runs[earlier].details.joins_shards == summary.details.joins_shards {
                sizes.push(ran(earlier));
            }
        }
        sizes.sort_unstable();
        let is_far_more = |usual: &usize| is_far_fewer(ran(record), *usual);
        run.usual_cases =
            sizes.get(sizes.len() / 2).copied().filter(|it| run.status.is_final() && is_far_more(it));
    }
}

pub(super) fn is_far_fewer(cases: usize, usual: usize) -> bool {
    cases * 100 < usual * USUAL_CASES_PERCENT_MIN
}

impl Window {
    pub(super) fn quarantined(&self) -> Vec<QuarantinedCase> {
        let mut cases: Vec<&Case> = self.history.cases.iter().collect();
        cases.retain(|case| self.exemptions.quarantine(&case.full_name, self.now).is_some());

        let mut quarantined = Vec::new();
        for (full_name, quarantine) in self.exemptions.quarantined(self.now) {
            let mut own = cases.clone();
            own.retain(|case| *case.full_name == *full_name);
            quarantined.push(QuarantinedCase {
                full_name: full_name.into(),
                until: quarantine.until.unwrap_or(self.now),
                reason: quarantine.reason.to_string(),
                passed_runs: self.passed_runs(&own),
            });
        }
        quarantined
    }

    /// The runs in which these namesakes have passed since the last failure of any.
    fn passed_runs(&self, cases: &[&Case]) -> usize {
        let mut passed = Vec::new();
        for (record, run) in self.history.runs.iter().enumerate().rev() {
            if self.exemptions.exclusion(run.id).is_some() {
                continue;
            }
            match cases.iter().filter_map(|case| Some(case.outcome(record)?.status)).min() {
                Some(CaseStatus::Failed | CaseStatus::Flaky) => {
                    return passed.iter().filter(|id| **id != run.id).count();
                }
                Some(CaseStatus::Passed) if run.status.is_final() && !passed.contains(&run.id) => {
                    passed.push(run.id)
                }
                _ => {}
            }
        }
        passed.len()
    }
}

/// The query for a run and those before it.
pub(super) fn up_to(row: &ExecutionRow, runs: usize) -> ExecutionQuery {
    let run = if row.id.is_step() { row.run() } else { row.id };
    ExecutionQuery {
        task: Some(row.task),
        before: Some(ExecutionId(run.0 + 1)),
        ..ExecutionQuery::newest(runs)
    }
}

impl<'a> TestResultService<'a> {
    /// Returns the remarks on an execution that the caller has read. Those of a step are those of its run.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn remarks(self, caller: &Caller, row: &ExecutionRow) -> Result<RunRemarks, ServiceError> {
        if !self.may_have_results(caller, row) || !self.has_results(caller, row.task) {
            return Ok(RunRemarks::default());
        }
        let id = if row.id.is_step() { row.run() } else { row.id };
        let remarks = move |mut window: Window| RunRemarks {
            run: window.runs.pop().map(|(run, _)| run).filter(|run| run.id == id && run.counts.is_some()),
            quarantined: window.quarantined(),
        };
        self.over_window(caller, up_to(row, COMPARED_RUNS), 1, remarks).await
    }
}
