//! Reads the stored results of an execution's attempts, from any node, within a budget.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use escapement_actors::ports::ArtifactReadError;
use escapement_base::identifier::ExecutionId;
use escapement_boxed::boxed;
use escapement_domain::executions::state::Occurrence;
use escapement_domain::executions::test_history::has_results;
use escapement_domain::workflows::split::receipt;
use escapement_executor::junit::{AttemptResults, hidden_times_of, projects_of};
use futures::future::join_all;

use super::TestResultService;
use super::copies::RunKey;
use super::history::{RunDetails, RunSummary, add_projects, combination_of};
use super::merging::{CaseSource, ExecutionTests, MergedCase, Merger};
use super::recording::Extent;
use crate::context::error::ServiceError;
use crate::context::read_models::{ExecutionQuery, ExecutionRow};
use crate::runs::executions::artifacts::ArtifactView;

/// Bytes of stored results that one request reads.
const BYTES_MAX: u64 = 64 << 20;
/// Executions of steps that one request reads.
const STEPS_MAX: usize = 25_000;
/// Time after which one request reads no more results.
const TIME_MAX: Duration = Duration::from_secs(8);
/// The same for recording a run, which no client waits for.
const RECORDING_TIME_MAX: Duration = Duration::from_secs(120);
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
    /// Whether a file could not be read, and whether that may change.
    pub(super) has_missing: bool,
    pub(super) has_unreachable: bool,
}

impl Budget {
    /// One of `parts` equal shares of a request's budget, starting now.
    pub(super) fn share(now: Duration, parts: u32) -> Self {
        Self {
            bytes: BYTES_MAX / u64::from(parts),
            steps: STEPS_MAX / parts as usize,
            deadline: now + TIME_MAX / parts,
            is_exhausted: false,
            has_missing: false,
            has_unreachable: false,
        }
    }

    pub(super) fn for_recording(now: Duration) -> Self {
        Self { bytes: 2 * BYTES_MAX, deadline: now + RECORDING_TIME_MAX, ..Self::share(now, 1) }
    }

    /// Adds the problem that results were left out, if they were.
    pub(super) fn explain(&self, tests: &mut ExecutionTests) {
        for list in [&mut tests.problems, &mut tests.gaps].into_iter().filter(|_| self.is_exhausted) {
            list.push("there are more results than can be read at once; some are left out".into());
        }
    }

    pub(super) fn spend(&mut self, bytes: u64, now: Duration) -> bool {
        self.is_exhausted |= bytes > self.bytes || now > self.deadline;
        self.bytes = self.bytes.saturating_sub(bytes);
        !self.is_exhausted
    }
}

/// The stored results of one attempt.
pub(super) struct ResultFile {
    pub(super) run: RunKey,
    /// The position of the step or matrix item whose attempts are merged.
    group: usize,
    /// The number of manual retries before it.
    round: usize,
    /// The number of its attempt, or for a step that of its run's round.
    attempt_of_run: u32,
    source: Arc<CaseSource>,
    pub(super) view: ArtifactView,
}

impl ResultFile {
    pub(super) fn attempt(&self) -> (ExecutionId, u32) {
        (self.source.execution, self.view.attempt)
    }

    fn problem(&self, problem: &str) -> String {
        let label = self.source.label();
        let separator = if label.is_empty() { "" } else { ", " };
        let is_repeated_step = self.source.step.is_some() && self.attempt_of_run > 1;
        let round = if is_repeated_step { format!("round {}, ", self.attempt_of_run) } else { String::new() };
        format!("{label}{separator}{round}attempt {}: {problem}", self.view.attempt)
    }
}

/// The last record of a run.
pub(super) struct Recorded {
    summary: RunSummary,
    cases: Vec<MergedCase>,
}

/// The results of an execution, and what its record has besides.
pub(super) struct Loaded {
    pub(super) tests: ExecutionTests,
    pub(super) details: RunDetails,
}

/// Limits a list of problems.
pub(super) fn bounded(mut problems: Vec<String>) -> Vec<String> {
    let omitted = problems.len().saturating_sub(PROBLEMS_MAX);
    if omitted > 0 {
        problems.truncate(PROBLEMS_MAX);
        problems.push(format!("and {omitted} more"));
    }
    problems
}

impl<'a> TestResultService<'a> {
    /// Merges the results of an execution. Returns `None` if no attempt has any. If a file is missing, the history
    /// stands in for all attempts that it has recorded.
    #[boxed('a)]
    pub(super) async fn load(
        self,
        tenant: &str,
        row: &Arc<ExecutionRow>,
        budget: &mut Budget,
    ) -> Result<Option<ExecutionTests>, ServiceError> {
        Ok(self.load_with_details(tenant, row, budget).await?.map(|loaded| loaded.tests))
    }

    #[boxed('a)]
    pub(super) async fn load_with_details(
        self,
        tenant: &str,
        row: &Arc<ExecutionRow>,
        budget: &mut Budget,
    ) -> Result<Option<Loaded>, ServiceError> {
        budget.has_missing = false;
        let tests = self.load_files(tenant, row, None, budget).await?;
        if !budget.has_missing {
            return Ok(tests);
        }
        let own = row.clone();
        let Some(recorded) = self.offload(tenant, move |it| it.test_result_service().recorded(&own)).await?
        else {
            return Ok(tests);
        };
        (budget.has_missing, budget.has_unreachable) = (false, false);
        self.load_files(tenant, row, Some(recorded), budget).await
    }

    pub(super) fn recorded(self, row: &ExecutionRow) -> Result<Option<Recorded>, ServiceError> {
        let run = run_of(row);
        let extent = Extent { runs: usize::MAX, since: row.fired_at.unwrap_or(row.scheduled_at) };
        let (history, _) = self.read_history(row.tenant, self.head(row.tenant, row.task).last, extent)?;
        Ok(history.runs.iter().rposition(|it| it.id == run).map(|record| Recorded {
            cases: history.cases.iter().filter_map(|case| history.result(case, record)).collect(),
            summary: history.runs[record].clone(),
        }))
    }

    /// Reads the files of the attempts that `recorded` does not cover.
    #[boxed('a)]
    pub(super) async fn load_files(
        self,
        tenant: &str,
        row: &Arc<ExecutionRow>,
        recorded: Option<Recorded>,
        budget: &mut Budget,
    ) -> Result<Option<Loaded>, ServiceError> {
        let groups = self.groups_of(tenant, row, budget).await?;
        let mut files = files_of(row, &groups);
        // The row may be that of an earlier round.
        files.retain(|file| row.id.is_step() || !row.status.is_final() || file.attempt_of_run <= row.attempt);
        if files.is_empty() {
            return Ok(None);
        }
        let unreported = unreported(&groups, &files);
        files.retain(|file| recorded.as_ref().is_none_or(|it| file.attempt_of_run > it.summary.attempts));
        let mut contents = Vec::new();
        for batch in files.chunks(CONCURRENT_READS) {
            let mut reads = Vec::new();
            for file in batch {
                if budget.spend(file.view.artifact.bytes, self.clock().monotonic()) {
                    reads.push(self.read(tenant, file));
                }
            }
            contents.extend(join_all(reads).await);
        }
        budget.has_missing |= contents.iter().any(Result::is_err);
        budget.has_unreachable |=
            contents.iter().any(|it| matches!(it, Err(ArtifactReadError::Unreachable(_))));

        let row = row.clone();
        let merge = move |service: &crate::Service| {
            let mut projects = Vec::new();
            for content in contents.iter().flatten() {
                add_projects(&mut projects, &projects_of(content));
            }
            // A retry may have run only some cases of a name.
            let mut longest = BTreeMap::new();
            for (file, content) in files.iter().zip(&contents) {
                for (name, millis) in content.as_deref().map(hidden_times_of).unwrap_or_default() {
                    let known = longest.entry((file.source.step.clone(), name)).or_insert(0);
                    *known = millis.max(*known);
                }
            }

            let tests = merged(&row, &groups, recorded, &files, contents, unreported);
            let mut details = service.test_result_service().details_of(&row, &groups, &tests, projects);
            details.hidden_times =
                longest.into_iter().map(|((step, name), millis)| (step, name, millis)).collect();
            Loaded { tests, details }
        };
        Ok(Some(self.offload(tenant, merge).await))
    }

    /// The executions of each step and matrix item of a run, or else the execution itself.
    pub(super) async fn groups_of(
        self,
        tenant: &str,
        row: &Arc<ExecutionRow>,
        budget: &mut Budget,
    ) -> Result<Vec<Vec<Arc<ExecutionRow>>>, ServiceError> {
        if row.workflow.is_none() {
            return Ok(vec![vec![Arc::clone(row)]]);
        }
        let (run, steps) = (row.clone(), budget.steps);
        let rows =
            self.offload(tenant, move |it| it.test_result_service().rows_of_steps(&run, steps)).await?;
        budget.is_exhausted |= rows.len() > steps;
        budget.steps = steps.saturating_sub(rows.len());
        Ok(grouped(row, rows))
    }

    pub(super) async fn read(self, tenant: &str, file: &ResultFile) -> Result<Vec<u8>, ArtifactReadError> {
        if let Some(content) = self.copy_of(tenant, file).await {
            return Ok(content);
        }
        let reading = tokio::time::timeout(READ_TIMEOUT, self.execution_service().artifact_bytes(&file.view));
        reading.await.unwrap_or(Err(ArtifactReadError::Unreachable(file.view.node)))
    }

    /// The executions of a run, until there are more than `count`.
    fn rows_of_steps(self, run: &ExecutionRow, count: usize) -> Result<Vec<Arc<ExecutionRow>>, ServiceError> {
        let mut rows = Vec::new();
        let mut query = ExecutionQuery { run: Some(run.id), ..ExecutionQuery::newest(1_000) };
        loop {
            let page = self.deps.read_models.executions(run.tenant, &query)?;
            rows.extend(page.items);
            query.before = page.next;
            if query.before.is_none() || rows.len() > count {
                return Ok(rows);
            }
        }
    }
}

fn run_of(row: &ExecutionRow) -> ExecutionId {
    if let Occurrence::Step { run, .. } = row.occurrence { run } else { row.id }
}

fn source_of(row: &ExecutionRow) -> CaseSource {
    let step = row.step_path().step;
    let matrix = row.matrix_text().map(Arc::from);
    CaseSource { execution: row.id, scheduled_at: row.scheduled_at, step, matrix }
}

/// The problems of matrix items that have failed without results, although others of their step have some.
fn unreported(groups: &[Vec<Arc<ExecutionRow>>], files: &[ResultFile]) -> Vec<String> {
    let (mut steps, mut reported) = (BTreeSet::new(), BTreeSet::new());
    for file in files {
        steps.insert(file.source.step.as_deref());
        reported.insert(file.group);
    }
    let rows = groups
        .iter()
        .enumerate()
        .filter(|(group, _)| !reported.contains(group))
        .filter_map(|(_, it)| it.last());
    let failed = rows.filter(|row| row.status.is_failure() && steps.contains(&row.step_name()));
    failed.map(|row| format!("{}: it has failed without a test report", source_of(row).label())).collect()
}

fn merged(
    root: &ExecutionRow,
    groups: &[Vec<Arc<ExecutionRow>>],
    recorded: Option<Recorded>,
    files: &[ResultFile],
    contents: Vec<Result<Vec<u8>, ArtifactReadError>>,
    mut gaps: Vec<String>,
) -> ExecutionTests {
    let mut mergers: BTreeMap<usize, Merger> = BTreeMap::new();
    let (mut warnings, mut last_problems) = (Vec::new(), BTreeMap::new());
    // By combination, the recorded cases whose shard is unknown.
    let mut unplaced = Vec::new();
    if let Some(Recorded { summary, cases }) = recorded {
        let mut positions = BTreeMap::new();
        positions.extend(
            groups
                .iter()
                .filter_map(|rows| rows.last())
                .map(|it| (it.step_path().step, it.matrix_text()))
                .zip(0..),
        );
        for source in groups.iter().filter_map(|rows| rows.last()).map(|row| source_of(row)) {
            let place = combination_of(&source);
            if place.1 != source.matrix && unplaced.last().is_none_or(|(last, _)| *last != place) {
                unplaced.push((place, BTreeMap::new()));
            }
        }
        for case in cases {
            if let Some(group) =
                positions.get(&(case.source.step.clone(), case.source.matrix.as_deref())).copied()
            {
                mergers.entry(group).or_default().start_with(case);
            } else if let Some((_, cases)) =
                unplaced.iter_mut().find(|(it, _)| it.0 == case.source.step && it.1 == case.source.matrix)
            {
                cases.insert(case.full_name.clone(), case);
            }
        }
        // A later attempt may have made up for a gap in its step and item.
        warnings = summary.problems.into_iter().filter(|it| !summary.gaps.contains(it)).collect();
        gaps.extend(
            summary
                .gaps
                .into_iter()
                .filter(|gap| !files.iter().any(|it| gap.starts_with(&it.source.label()))),
        );
    }
    for (file, content) in files.iter().zip(contents) {
        match content.map(|bytes| serde_json::from_slice::<AttemptResults>(&bytes)) {
            Ok(Ok(results)) => {
                warnings.extend(results.warnings.iter().map(|it| file.problem(it)));
                // The attempt after an incomplete one repeats all of its cases.
                last_problems.insert(
                    file.group,
                    results.problems.iter().map(|it| file.problem(it)).collect::<Vec<_>>(),
                );
                let merger = mergers.entry(file.group).or_default();
                let place = combination_of(&file.source);
                if let Some((_, cases)) = unplaced.iter_mut().find(|(it, _)| *it == place) {
                    for case in results.cases.iter().filter_map(|it| cases.remove(it.full_name())) {
                        merger.start_with(case);
                    }
                }
                merger.add(&file.source, file.round, results.cases);
            }
            Ok(Err(_)) => gaps.push(file.problem("its results have an unknown format")),
            Err(error) => {
                gaps.push(file.problem(&format!("the file with its results is unavailable: {error}")))
            }
        }
    }
    gaps.extend(last_problems.into_values().flatten());
    gaps.sort_unstable();
    gaps.dedup();

    let mut cases: Vec<_> = mergers.into_values().flat_map(Merger::finish).collect();
    for (_, rest) in unplaced {
        if !root.id.is_step() {
            cases.extend(rest.into_values());
        } else if !rest.is_empty() {
            warnings.push("the files of this shard are unavailable: its passed and skipped cases are listed only with its run".into());
        }
    }
    let mut tests =
        ExecutionTests { cases, problems: bounded([&gaps[..], &warnings].concat()), gaps: bounded(gaps) };
    tests.sort();
    tests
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
        // A shard of another list had cases that now belong to other shards.
        let list_of = |row: &ExecutionRow| {
            row.binding.as_ref()?.options.shard.as_ref()?;
            row.attempts.iter().rev().find_map(|attempt| receipt(&attempt.artifacts))
        };
        let list = rounds.values().rev().find_map(|row| list_of(row));
        let is_same = |row: &Arc<ExecutionRow>| {
            row.matrix_text() == latest.matrix_text() && list_of(row).or(list) == list
        };
        Some(rounds.into_values().filter(is_same).collect())
    };
    groups.into_values().filter_map(same_item).collect()
}

pub(super) fn files_of(root: &ExecutionRow, groups: &[Vec<Arc<ExecutionRow>>]) -> Vec<ResultFile> {
    let mut files = Vec::new();
    for (group, rows) in groups.iter().enumerate() {
        // Round 0 is that of the history.
        let mut round = 1;
        for row in rows {
            let source = Arc::new(CaseSource { scheduled_at: root.scheduled_at, ..source_of(row) });
            for attempt in &row.attempts {
                // The results are the last artifact of an attempt.
                if has_results(&attempt.artifacts)
                    && let Some(view) = ArtifactView::of_attempt(row, attempt).pop()
                {
                    let attempt_of_run = if let Occurrence::Step { round, .. } = row.occurrence {
                        round
                    } else {
                        attempt.number
                    };
                    files.push(ResultFile {
                        run: (row.tenant, row.task, run_of(row)),
                        group,
                        round,
                        attempt_of_run,
                        source: Arc::clone(&source),
                        view,
                    });
                }
                round += usize::from(attempt.precedes_manual_retry);
            }
            round += 1;
        }
    }
    files
}
