//! Queries on test results.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use escapement_base::identifier::{ExecutionId, TaskId};
use escapement_base::timestamp::Timestamp;
use escapement_boxed::boxed;
use escapement_domain::executions::test_history::has_results;
use escapement_domain::tasks::action::Action;
use escapement_security::Permission;

use super::TestResultService;
use super::flakiness::FlakyCases;
use super::history::{History, RunSummary};
use super::loading::{Budget, Loaded, bounded};
use super::merging::{ExecutionTests, MergedCase};
use super::recording::{Extent, first_round};
use super::remarks::{COMPARED_RUNS, annotate};
use super::search::{NAMES_MAX, best_matches};
use super::trend::{TestRun, TestTrend, Window};
use crate::context::caller::{Caller, Consistency};
use crate::context::error::ServiceError;
use crate::context::offloading::LargeRead;
use crate::context::read_models::{ExecutionQuery, ExecutionRow};

/// The number of a task's latest executions that a query covers by default.
pub const EXECUTIONS_DEFAULT: usize = 30;
/// The most executions that a query can cover.
pub const EXECUTIONS_MAX: usize = 500;

/// The results of one case in a task's latest executions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CaseHistory {
    /// Its results, newest first.
    pub results: Vec<MergedCase>,
    /// The number of executions with test results that were read.
    pub executions: usize,
    /// Why the results may be incomplete.
    pub problems: Vec<String>,
}

/// Whether an action, or one of its steps, has `junit`.
#[must_use]
pub(crate) fn has_junit(action: &Action) -> bool {
    action.leaves().any(|leaf| leaf.junit().is_some() || matches!(leaf, Action::Http(call) if call.junit))
}

impl<'a> TestResultService<'a> {
    /// Whether a task has `junit`, or has ever had results.
    #[must_use]
    pub fn has_results(self, caller: &Caller, task: TaskId) -> bool {
        self.find_task(caller.tenant(), task).is_some_and(|task| {
            task.activity.tests.is_some()
                || task.definition.open_definition().is_ok_and(|it| has_junit(&it.action))
        })
    }

    /// Whether an execution has test results, or is the run of a workflow whose task or called tasks have.
    #[must_use]
    pub fn may_have_results(self, caller: &Caller, row: &ExecutionRow) -> bool {
        match row.workflow {
            Some(_) => self.leads_to_results(caller, row.task, &mut BTreeSet::new()),
            None => row.attempts.iter().any(|attempt| has_results(&attempt.artifacts)),
        }
    }

    /// Returns the test results of an execution, merged across its attempts. For a workflow run, these are
    /// the results of all steps and matrix items, and of the called tasks that the caller may read. For an approval that
    /// waits, they are those of its ancestors.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn execution_tests(
        self,
        caller: &Caller,
        id: ExecutionId,
    ) -> Result<ExecutionTests, ServiceError> {
        let executions = self.execution_service();
        let mut row = executions.execution(caller, id).await?;
        let approval = self.deps.replica.read(|state| {
            let (_, run, planned) = state.step_of(state.execution(id)?)?;
            planned.step.approval().map(|_| (run.plan().clone(), planned.ancestors.clone()))
        });
        if approval.is_some() {
            row = executions.find_execution(caller, row.run())?;
        }

        let _turn = self.take_turn(caller, LargeRead::Tests).await;
        let mut budget = self.budget(1);
        let mut tests = self.load(caller.tenant(), &row, &mut budget).await?.unwrap_or_default();
        let tree = if let Some((plan, ancestors)) = approval {
            let is_ancestor = |position| ancestors.contains(&position);
            tests.cases.retain(|case| {
                plan.position(case.source.step.as_deref().unwrap_or_default()).is_some_and(is_ancestor)
            });
            executions.tree_of_steps(row.tenant, row.id, &is_ancestor, Some(caller)).await?
        } else {
            executions.tree_of(&row, caller).await?
        };
        self.add_calls(caller, &tree, &mut tests, &mut budget).await?;

        if self.may_have_results(caller, &row) {
            self.note_execution_read(caller, &row, true);
        }
        budget.explain(&mut tests);
        Ok(tests)
    }

    /// Returns the results of the cases with this name or full name in a task's latest executions.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn case_history(
        self,
        caller: &Caller,
        task: TaskId,
        name: &str,
        executions: usize,
    ) -> Result<CaseHistory, ServiceError> {
        self.history_of(caller, task, name, true, executions).await
    }

    /// As [`Self::case_history`], for the cases that match a part of a name, or the id that their runner prints.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn search_history(
        self,
        caller: &Caller,
        task: TaskId,
        search: &str,
        executions: usize,
    ) -> Result<CaseHistory, ServiceError> {
        self.history_of(caller, task, search, false, executions).await
    }

    #[boxed('a)]
    async fn history_of(
        self,
        caller: &Caller,
        task: TaskId,
        name: &str,
        is_exact: bool,
        executions: usize,
    ) -> Result<CaseHistory, ServiceError> {
        let (query, name) = (self.latest(caller, task, executions).await?, name.to_owned());
        let find = move |window: Window| {
            let names = window.history.cases.iter().map(|case| (case.name(), &*case.full_name));
            let matches =
                best_matches(&name, names.filter(|(own, full)| !is_exact || *own == name || *full == name));
            let mut problems = window.problems.clone();
            if matches.len() > NAMES_MAX {
                problems.push(format!("{} cases match, and only {NAMES_MAX} are shown", matches.len()));
            }
            let names: BTreeSet<String> = matches.into_iter().take(NAMES_MAX).map(str::to_owned).collect();
            let cases: Vec<_> =
                window.history.cases.iter().filter(|case| names.contains(&*case.full_name)).collect();
            let results =
                |record| cases.iter().filter_map(|case| window.history.result(case, record)).collect();
            let runs: Vec<(ExecutionId, Vec<MergedCase>)> = window
                .records()
                .rev()
                .map(|record| (window.history.runs[record].id, results(record)))
                .collect();
            (names, runs, problems)
        };
        let (names, mut runs, problems) = self.over_window(caller, query, 1, find).await?;
        let _turn = self.take_turn(caller, LargeRead::Tests).await;
        // The history has approximate durations, so the files are used as far as they are at hand.
        let mut budget = self.budget(4);
        for (run, results) in runs.iter_mut().filter(|(_, results)| !results.is_empty()) {
            let Ok(row) = self.find_execution(caller, *run) else { break };
            let tests = self.load_files(caller.tenant(), &row, None, &mut budget).await?;
            let Some(Loaded { tests, .. }) = tests.filter(|_| !budget.has_missing && !budget.is_exhausted)
            else {
                break;
            };
            let mut exact = tests.cases;
            exact.retain(|case| names.contains(&case.full_name));
            // An old file may have a case under its former name.
            if exact.len() >= results.len() {
                *results = exact;
            }
        }
        let executions = runs.len();
        Ok(CaseHistory {
            results: runs.into_iter().flat_map(|(_, results)| results).collect(),
            executions,
            problems,
        })
    }

    /// Returns the cases that were flaky in a task's latest executions.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn flaky_cases(
        self,
        caller: &Caller,
        task: TaskId,
        executions: usize,
    ) -> Result<FlakyCases, ServiceError> {
        let query = self.latest(caller, task, executions).await?;
        self.over_window(caller, query, 1, |window| FlakyCases::of(&window)).await
    }

    /// Returns the totals of a task's latest executions, and the cases that failed in any of them.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn trend(
        self,
        caller: &Caller,
        task: TaskId,
        executions: usize,
    ) -> Result<TestTrend, ServiceError> {
        let query = self.latest(caller, task, executions).await?;
        self.over_window(caller, query, 1, |window| window.trend()).await
    }

    pub(super) fn budget(self, parts: u32) -> Budget {
        Budget::share(self.clock().monotonic(), parts)
    }

    /// The query for the latest executions of a task, which must exist.
    pub(super) async fn latest(
        self,
        caller: &Caller,
        task: TaskId,
        executions: usize,
    ) -> Result<ExecutionQuery, ServiceError> {
        caller.may_on_some_tasks(Permission::Read)?;
        self.await_history(caller.consistency).await?;
        self.require_readable(caller, task)?;
        Ok(ExecutionQuery { task: Some(task), ..ExecutionQuery::newest(executions.min(EXECUTIONS_MAX)) })
    }

    /// Computes something from the runs of a query, on another thread. `parts` share one request's budget.
    pub(super) async fn over_window<T: Send + 'static>(
        self,
        caller: &Caller,
        query: ExecutionQuery,
        parts: u32,
        compute: impl FnOnce(Window) -> T + Send + 'static,
    ) -> Result<T, ServiceError> {
        let _turn = self.take_turn(caller, LargeRead::Tests).await;
        let window = self.window(caller, query, self.budget(parts)).await?;
        Ok(self.compute(caller, move || compute(window)).await)
    }

    /// The history of a query's runs. Those that it lacks are added from their files.
    #[boxed('a)]
    pub(super) async fn window(
        self,
        caller: &Caller,
        query: ExecutionQuery,
        mut budget: Budget,
    ) -> Result<Window, ServiceError> {
        let task = query.task.and_then(|task| self.find_task(caller.tenant(), task));
        let task = task.ok_or(ServiceError::NoSuchTask)?;
        let (tenant, head) = (task.tenant, self.head(task.tenant, task.id));
        // The callers have already caught up with the leader.
        let caller = &Caller { consistency: Consistency::Local, ..caller.clone() };
        self.await_applied_history().await?;
        // A run is judged by those before it, which may not be recorded yet either.
        let limit = query.limit.max(COMPARED_RUNS);
        let mut rows = self
            .execution_service()
            .latest_executions(caller, ExecutionQuery { limit, ..query }, limit)
            .await?;
        rows.truncate(limit);
        let mut earlier = rows.split_off(query.limit.min(rows.len()));
        earlier.retain(|row| head.unrecorded.contains_key(&row.id));
        let (mut unrecorded, mut problems) = (Vec::new(), Vec::new());
        // Runs without a number ran before there was a history.
        for row in rows
            .iter()
            .chain(&earlier)
            .filter(|row| row.attempt > 0 && (row.number.is_none() || head.unrecorded.contains_key(&row.id)))
        {
            let mut rounds = Vec::new();
            for round in [Some(row.clone()), first_round(row)].into_iter().flatten() {
                let loaded = self.load_with_details(caller.tenant(), &round, &mut budget).await?;
                if let Some(Loaded { tests, details }) = loaded {
                    let summary = RunSummary { details, ..RunSummary::of(&round, &tests, self.now()) };
                    rounds.push((summary, tests.cases));
                }
            }
            // Without its later attempts, a flaky case would count as failed.
            if budget.is_exhausted {
                problems
                    .push("there are more results than one request can read; older ones are left out".into());
                break;
            }
            unrecorded.append(&mut rounds);
        }

        // The history is read from its end, and a run is judged by those before it.
        let mut runs = query.limit.max(COMPARED_RUNS) + 1;
        if query.before.is_some() {
            let latest =
                self.deps.read_models.executions(tenant, &ExecutionQuery { before: None, ..query })?;
            let number =
                |rows: &[Arc<ExecutionRow>]| rows.iter().find_map(|row| row.number).map_or(0, u64::from);
            runs += usize::try_from(number(&latest.items).saturating_sub(number(&rows))).unwrap_or(0);
        }
        let extent = Extent { runs, since: query.from.unwrap_or(Timestamp::MIN) };
        let exemptions = task.activity.carryover.exemptions.clone();
        let now = self.now();
        let is_exhausted = budget.is_exhausted;
        let fold = move |service: &crate::Service| {
            let (mut history, is_cut) =
                service.test_result_service().read_history(tenant, head.last, extent)?;
            problems.extend(
                is_cut.then(|| "the history is too large for one request; older runs are left out".into()),
            );
            for (summary, cases) in unrecorded.into_iter().rev() {
                history.apply(history.next_record(summary, &cases));
            }
            history.continue_renamed();
            history.follow_moves();

            let mut runs = runs_of(&history, &rows, query, now);
            annotate(&mut runs, &history, &exemptions);
            for run in runs.iter().rev().filter_map(|(_, record)| history.runs.get((*record)?)) {
                problems
                    .extend(run.problems.iter().map(|problem| format!("execution {}: {problem}", run.id)));
            }
            let is_cut = is_cut || is_exhausted;
            let extra = rows.iter().filter(|row| !row.role().is_regular()).map(|row| row.id).collect();
            let is_on_demand = task.rules.is_on_demand();
            let problems = bounded(problems);
            Ok(Window { history, runs, problems, is_cut, exemptions, extra, is_on_demand, now })
        };
        self.offload(caller.tenant(), fold).await
    }
}

/// The latest runs of a query: those with results, and those that ended without any.
pub(super) fn runs_of(
    history: &History,
    rows: &[Arc<ExecutionRow>],
    query: ExecutionQuery,
    now: Timestamp,
) -> Vec<(TestRun, Option<usize>)> {
    let run = |it: &RunSummary, counts, is_retained| {
        let RunSummary { id, number, scheduled_at, status, duration, .. } = *it;
        TestRun {
            id,
            number,
            title: it.title.clone(),
            scheduled_at,
            status,
            duration,
            counts,
            is_incomplete: !it.gaps.is_empty(),
            is_retained,
            commit: None,
            first_counts: None,
            usual_cases: None,
            exclusion: None,
            quarantined: Vec::new(),
            quarantined_failures: 0,
        }
    };
    let mut runs = BTreeMap::new();
    for record in history.latest_records() {
        let it = &history.runs[record];
        let range = query.from.unwrap_or(Timestamp::MIN)..query.to.unwrap_or(Timestamp(i64::MAX));
        if range.contains(&it.scheduled_at) && query.before.is_none_or(|before| it.id < before) {
            runs.insert(it.id, (run(it, Some(it.counts()), false), Some(record)));
        }
    }
    for row in rows.iter().filter(|row| row.attempt > 0) {
        let own = RunSummary::of(row, &ExecutionTests::default(), now);
        match runs.get_mut(&row.id) {
            Some((known, _)) => {
                *known = TestRun { is_incomplete: known.is_incomplete, ..run(&own, known.counts, true) }
            }
            None if row.status.is_final() => drop(runs.insert(row.id, (run(&own, None, true), None))),
            None => {}
        }
    }
    let skipped = runs.len().saturating_sub(query.limit);
    runs.into_values().skip(skipped).collect()
}
