//! Reads the stored results of an execution's attempts, from any node, within a budget.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use escapement_actors::ports::ArtifactReadError;
use escapement_domain::execution::artifact::Artifact;
use escapement_domain::execution::state::Occurrence;
use escapement_executor::junit::{AttemptResults, RESULTS_PATH};
use futures::future::join_all;

use super::TestResultService;
use super::merging::{CaseSource, ExecutionTests, Merger};
use crate::error::ServiceError;
use crate::executions::artifacts::ArtifactView;
use crate::read_models::{ExecutionQuery, ExecutionRow};

/// Bytes of stored results that one request reads.
const BYTES_MAX: u64 = 64 << 20;
/// Executions of steps that one request reads.
const STEPS_MAX: usize = 25_000;
/// Time after which one request reads no more results.
const TIME_MAX: Duration = Duration::from_secs(8);
/// Timeout for reading one file.
const READ_TIMEOUT: Duration = Duration::from_secs(5);
/// Files that are read concurrently.
const CONCURRENT_READS: usize = 16;
/// Problems that a response lists individually.
const PROBLEMS_MAX: usize = 10;

/// The work that a request may still do.
pub(super) struct Budget {
    bytes: u64,
    steps: usize,
    /// On the monotonic clock.
    deadline: Duration,
    /// Whether something was left out for lack of budget.
    pub(super) is_exhausted: bool,
}

impl Budget {
    /// One of `parts` equal shares of a request's budget, starting now.
    pub(super) fn share(now: Duration, parts: u32) -> Self {
        Self {
            bytes: BYTES_MAX / u64::from(parts),
            steps: STEPS_MAX / parts as usize,
            deadline: now + TIME_MAX / parts,
            is_exhausted: false,
        }
    }

    fn spend(&mut self, bytes: u64, now: Duration) -> bool {
        self.is_exhausted |= bytes > self.bytes || now > self.deadline;
        self.bytes = self.bytes.saturating_sub(bytes);
        !self.is_exhausted
    }
}

/// The stored results of one attempt.
struct ResultFile {
    /// The position of the step or matrix item whose attempts are merged.
    group: usize,
    source: Arc<CaseSource>,
    view: ArtifactView,
}

impl ResultFile {
    fn problem(&self, problem: &str) -> String {
        let label = self.source.label();
        let separator = if label.is_empty() { "" } else { ", " };
        format!("{label}{separator}attempt {}: {problem}", self.view.attempt)
    }
}

/// Whether an artifact is the file with an attempt's results.
pub(super) fn is_results(artifact: &Artifact) -> bool {
    artifact.junit && &*artifact.path == RESULTS_PATH
}

/// Limits a list of problems.
pub(super) fn bounded(mut problems: Vec<String>) -> Vec<String> {
    let omitted = problems.len().saturating_sub(PROBLEMS_MAX);
    if omitted > 0 {
        problems.truncate(PROBLEMS_MAX);
        problems.push(format!("and {omitted} more problems"));
    }
    problems
}

impl TestResultService<'_> {
    /// Merges the results of an execution. Returns `None` if no attempt has any.
    pub(super) async fn load(
        self,
        row: &Arc<ExecutionRow>,
        budget: &mut Budget,
    ) -> Result<Option<ExecutionTests>, ServiceError> {
        let groups =
            if row.workflow.is_some() { self.step_groups(row, budget)? } else { vec![vec![Arc::clone(row)]] };
        let files = files_of(row, &groups);
        if files.is_empty() {
            return Ok(None);
        }
        let mut mergers: BTreeMap<usize, Merger> = BTreeMap::new();
        let mut problems = Vec::new();
        for batch in files.chunks(CONCURRENT_READS) {
            let mut reads = Vec::new();
            for file in batch {
                if budget.spend(file.view.artifact.bytes, self.clock().monotonic()) {
                    reads.push(self.read(file));
                }
            }
            for (file, results) in batch.iter().zip(join_all(reads).await) {
                match results {
                    Ok(results) => {
                        problems.extend(results.problems.iter().map(|problem| file.problem(problem)));
                        mergers.entry(file.group).or_default().add(&file.source, results.cases);
                    }
                    Err(problem) => problems.push(file.problem(&problem)),
                }
                tokio::task::yield_now().await;
            }
        }
        let mut cases: Vec<_> = mergers.into_values().flat_map(Merger::finish).collect();
        cases.sort_by_key(|case| case.status);
        Ok(Some(ExecutionTests { cases, problems }))
    }

    async fn read(self, file: &ResultFile) -> Result<AttemptResults, String> {
        let reading = tokio::time::timeout(READ_TIMEOUT, self.execution_service().artifact_bytes(&file.view));
        let bytes = reading.await.unwrap_or(Err(ArtifactReadError::Unreachable(file.view.node)));
        let bytes = bytes.map_err(|error| format!("the file with its results is unavailable: {error}"))?;
        serde_json::from_slice(&bytes).map_err(|_| "its results have an unknown format".to_owned())
    }

    /// For each step and matrix item of a run, its executions in the order of the run's retries.
    fn step_groups(
        self,
        run: &ExecutionRow,
        budget: &mut Budget,
    ) -> Result<Vec<Vec<Arc<ExecutionRow>>>, ServiceError> {
        let mut rows = Vec::new();
        let mut query = ExecutionQuery { run: Some(run.id), ..ExecutionQuery::newest(1_000) };
        loop {
            let page = self.deps.read_models.executions(run.tenant, &query)?;
            budget.is_exhausted |= page.items.len() > budget.steps;
            budget.steps = budget.steps.saturating_sub(page.items.len());
            rows.extend(page.items);
            query.before = page.next;
            if query.before.is_none() || budget.is_exhausted {
                return Ok(grouped(run, rows));
            }
        }
    }
}

/// Groups the executions of a run's steps. An execution that a retry of the run replaced is merged only with
/// one of the same matrix item, because a matrix can change between the retries.
fn grouped(run: &ExecutionRow, rows: Vec<Arc<ExecutionRow>>) -> Vec<Vec<Arc<ExecutionRow>>> {
    let mut groups: BTreeMap<_, BTreeMap<u32, Arc<ExecutionRow>>> = BTreeMap::new();
    for row in rows {
        if let Occurrence::Step { run: id, round, step, item, .. } = row.occurrence
            && id == run.id
        {
            groups.entry((step, item)).or_default().insert(round, row);
        }
    }
    let same_item = |rounds: BTreeMap<u32, Arc<ExecutionRow>>| {
        let workflow = run.workflow.as_ref()?;
        let latest = Arc::clone(rounds.values().next_back().filter(|latest| workflow.counts(latest))?);
        Some(rounds.into_values().filter(|row| row.matrix_text() == latest.matrix_text()).collect())
    };
    groups.into_values().filter_map(same_item).collect()
}

fn files_of(root: &ExecutionRow, groups: &[Vec<Arc<ExecutionRow>>]) -> Vec<ResultFile> {
    let mut files = Vec::new();
    for (group, rows) in groups.iter().enumerate() {
        for row in rows {
            let source = Arc::new(CaseSource {
                execution: row.id,
                scheduled_at: root.scheduled_at,
                step: row.step_name().map(Arc::from),
                matrix: row.matrix_text().map(Arc::from),
            });
            for attempt in &row.attempts {
                // The results are the last artifact of an attempt.
                if let Some(view) =
                    ArtifactView::of_attempt(row, attempt).pop_if(|view| is_results(&view.artifact))
                {
                    files.push(ResultFile { group, source: Arc::clone(&source), view });
                }
            }
        }
    }
    files
}
