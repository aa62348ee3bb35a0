//! Merges the results of attempts into those of an execution or a workflow run.

use std::collections::BTreeMap;
use std::sync::Arc;

use escapement_base::identifier::ExecutionId;
use escapement_base::timestamp::Timestamp;
use escapement_executor::junit::{
    CaseCounts, CaseResult, CaseStatus, Retry, failed_in_setup, numbered, undated,
};

/// The execution that ran a case.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CaseSource {
    /// The execution. In a workflow, it is that of the step or matrix item.
    pub execution: ExecutionId,
    /// The scheduled time of the execution, or of its run.
    pub scheduled_at: Timestamp,
    /// The step's name, in a workflow.
    pub step: Option<Arc<str>>,
    /// The matrix item as a JSON object.
    pub matrix: Option<Arc<str>>,
}

/// One test case of one execution, over all of its attempts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MergedCase {
    /// Its name.
    pub name: String,
    /// Its name after those of its suites, which identifies it in its step and matrix item.
    pub full_name: String,
    /// Where it ran.
    pub source: Arc<CaseSource>,
    /// Its status after the last attempt that ran it.
    pub status: CaseStatus,
    /// The number of attempts that ran it.
    pub attempts: u32,
    /// Its duration in the last attempt that ran it.
    pub duration_ms: Option<u64>,
    /// Its last failure, or why it was skipped.
    pub message: Option<String>,
}

impl MergedCase {
    /// The message is that of the last failure, so it says nothing about further attempts.
    pub(super) fn has_only_failed_in_setup(&self) -> bool {
        self.status == CaseStatus::Failed && self.attempts == 1 && failed_in_setup(self.message.as_deref())
    }
}

/// The test results of an execution. Those of a workflow run include all of its steps.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ExecutionTests {
    /// The cases: failed, flaky, passed and skipped ones, each by step and name.
    pub cases: Vec<MergedCase>,
    /// Why the results may be incomplete.
    pub problems: Vec<String>,
    /// Those of the problems that mean that results are missing.
    pub gaps: Vec<String>,
}

impl ExecutionTests {
    pub(super) fn sort(&mut self) {
        self.cases.sort_by_key(|case| case.status);
    }

    /// Counts the cases.
    #[must_use]
    pub fn counts(&self) -> CaseCounts {
        self.cases.iter().map(|case| case.status).collect()
    }
}

impl CaseSource {
    /// The step with its matrix item, such as `test (env=dev)`. Empty outside a workflow.
    #[must_use]
    pub fn label(&self) -> String {
        let step = self.step.as_deref().unwrap_or_default();
        let axes: Option<BTreeMap<String, serde_json::Value>> =
            self.matrix.as_ref().and_then(|item| serde_json::from_str(item).ok());
        let Some(axes) = axes else { return step.to_owned() };
        let axis = |(name, value): (&String, &serde_json::Value)| match value.as_str() {
            Some(text) => format!("{name}={text}"),
            None => format!("{name}={value}"),
        };
        format!("{step} ({})", axes.iter().map(axis).collect::<Vec<_>>().join(", "))
    }
}

/// The cases of one execution, step or matrix item, while its attempts are added in order. Each has
/// the round in which it last ran.
#[derive(Default)]
pub(super) struct Merger(BTreeMap<String, (MergedCase, usize)>);

impl Merger {
    /// `round` counts the manual retries before the attempt.
    pub(super) fn add(&mut self, source: &Arc<CaseSource>, round: usize, mut cases: Vec<CaseResult>) {
        for case in &mut cases {
            case.full_name = undated(case.full_name(), &case.name).or(case.full_name.take());
        }
        if self.0.values().any(|(case, _)| case.status == CaseStatus::Failed) {
            self.renumber(&mut cases);
            self.add_implied_passes(&mut cases);
            self.accept_own_skips(&cases);
        }

        for CaseResult { name, full_name, status, duration_ms, message } in cases {
            let key = full_name.unwrap_or_else(|| name.clone());
            let (case, last_round) = self.0.entry(key).or_insert_with(|| {
                (
                    MergedCase {
                        name,
                        full_name: String::new(),
                        source: Arc::clone(source),
                        status: CaseStatus::Skipped,
                        attempts: 0,
                        duration_ms: None,
                        message: None,
                    },
                    round,
                )
            });
            // Somebody may have fixed it before a manual retry, so that failure does not make it flaky.
            if status != CaseStatus::Skipped
                && std::mem::replace(last_round, round) < round
                && case.status == CaseStatus::Failed
            {
                case.status = CaseStatus::Skipped;
            }
            let before = case.status;
            case.status = before.followed_by(status);
            match status {
                CaseStatus::Skipped if before == CaseStatus::Skipped => case.message = message,
                CaseStatus::Skipped => {}
                CaseStatus::Passed | CaseStatus::Flaky | CaseStatus::Failed => {
                    // A flaky case keeps the message of the attempt in which it failed.
                    if status != CaseStatus::Passed || before == CaseStatus::Skipped {
                        case.message = message;
                    }
                    case.source = Arc::clone(source);
                    case.attempts += 1;
                    case.duration_ms = duration_ms;
                }
            }
        }
    }

    /// Cases that share a name are numbered in each report. If a retry has only as many of them as had failed, it has
    /// repeated those.
    fn renumber(&self, cases: &mut [CaseResult]) {
        let mut namesakes: BTreeMap<String, Vec<usize>> = BTreeMap::new();
        for (position, case) in cases.iter().enumerate() {
            let shared = numbered(case.full_name()).0;
            if self.0.get(&format!("{shared} (2)")).is_some_and(|(second, _)| second.name == case.name) {
                namesakes.entry(shared.to_owned()).or_default().push(position);
            }
        }

        for (shared, positions) in namesakes {
            let mut failed = Vec::new();
            let mut key = shared.clone();
            for next in 2.. {
                let Some((case, _)) = self.0.get(&key).filter(|(it, _)| it.name == cases[positions[0]].name)
                else {
                    break;
                };
                failed.extend((case.status == CaseStatus::Failed).then_some(key));
                key = format!("{shared} ({next})");
            }
            for position in positions.iter().filter(|_| positions.len() == failed.len()) {
                let case = &mut cases[*position];
                if let Some(key) = failed.get(numbered(case.full_name()).1 - 1) {
                    case.full_name = Some(key.clone());
                }
            }
        }
    }

    /// A skip replaces the only failure of a case if that was in its setup, before the case could skip itself.
    fn accept_own_skips(&mut self, cases: &[CaseResult]) {
        for skipped in cases {
            if skipped.has_skipped_itself()
                && let Some((case, _)) = self.0.get_mut(skipped.full_name())
                && case.has_only_failed_in_setup()
            {
                case.status = CaseStatus::Skipped;
            }
        }
    }

    /// Adds the passes that a retry's report does not state: runners list a hook only when it fails.
    fn add_implied_passes(&self, cases: &mut Vec<CaseResult>) {
        for case in cases.iter_mut().filter(|case| case.status == CaseStatus::Skipped && case.may_have_run())
        {
            // A case that has failed is no `todo`.
            if self.0.get(case.full_name()).is_some_and(|(it, _)| it.status == CaseStatus::Failed) {
                (case.status, case.message) = (CaseStatus::Passed, None);
            }
        }

        let earlier: Vec<_> = self.0.iter().map(|(key, (case, _))| (key.as_str(), case.status)).collect();
        let mut retry = Retry::new(&earlier, cases);
        let mut passes = Vec::new();
        for (key, (case, _)) in &self.0 {
            if case.status == CaseStatus::Failed && retry.supersedes(&case.name, key, case.message.as_deref())
            {
                passes.push(CaseResult {
                    name: case.name.clone(),
                    full_name: Some(key.clone()),
                    status: CaseStatus::Passed,
                    duration_ms: None,
                    message: None,
                });
            }
        }
        cases.append(&mut passes);
    }

    /// Starts from the cases as the history has them, before any attempt is added.
    pub(super) fn start_with(&mut self, case: MergedCase) {
        let key = undated(&case.full_name, &case.name).unwrap_or_else(|| case.full_name.clone());
        self.0.insert(key, (case, 0));
    }

    pub(super) fn finish(self) -> impl Iterator<Item = MergedCase> {
        self.0.into_iter().map(|(full_name, (case, _))| MergedCase { full_name, ..case })
    }
}
