//! Queries on test results.

use escapement_boxed::boxed;
use escapement_domain::identifier::{ExecutionId, TaskId};
use escapement_domain::task::action::Action;
use escapement_security::Permission;

use super::TestResultService;
use super::flakiness::{FlakyCases, Ranking};
use super::loading::{Budget, bounded, is_results};
use super::merging::{ExecutionTests, MergedCase};
use crate::caller::{Caller, Consistency};
use crate::error::ServiceError;
use crate::read_models::{ExecutionQuery, ExecutionRow, TimeWindow};

/// The number of a task's latest executions that a query covers by default.
pub const EXECUTIONS_DEFAULT: usize = 30;
/// The most executions that a query can cover.
pub const EXECUTIONS_MAX: usize = 500;
/// Tasks of a report whose definitions are checked for `junit`.
const REPORT_CANDIDATES_MAX: usize = 10_000;
/// Tasks of a report whose results are read.
const REPORT_TASKS_MAX: usize = 20;
/// Cases that a report lists.
const REPORT_CASES_MAX: usize = 10;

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
pub fn has_junit(action: &Action) -> bool {
    action.leaves().any(|leaf| matches!(leaf, Action::Process(process) if process.junit.is_some()))
}

/// The executions that a query covered.
struct Coverage {
    executions: usize,
    problems: Vec<String>,
}

impl<'a> TestResultService<'a> {
    /// Whether an execution has test results, or is the run of a workflow that now has a step with `junit`.
    #[must_use]
    pub fn may_have_results(self, caller: &Caller, row: &ExecutionRow) -> bool {
        if row.workflow.is_none() {
            return row.attempts.iter().any(|attempt| attempt.artifacts.last().is_some_and(is_results));
        }
        let task = self.task_service().find_task(caller.tenant(), row.task);
        task.and_then(|task| task.definition.open_definition().ok()).is_some_and(|one| has_junit(&one.action))
    }

    /// Returns the test results of an execution, merged across its attempts. For a workflow run, these are
    /// the results of all steps and matrix items.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn execution_tests(
        self,
        caller: &Caller,
        id: ExecutionId,
    ) -> Result<ExecutionTests, ServiceError> {
        let row = self.execution_service().execution(caller, id).await?;
        let mut budget = self.budget(1);
        let mut tests = self.load(&row, &mut budget).await?.unwrap_or_default();
        if self.may_have_results(caller, &row) {
            self.audit_service().note_execution_read(caller, &row, true);
        }
        tests.problems = bounded(tests.problems);
        if budget.is_exhausted {
            tests.problems.push("there are more results than one request can read; some are left out".into());
        }
        Ok(tests)
    }

    /// Returns the results of a case in a task's latest executions.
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
        let query = self.latest(caller, task, executions).await?;
        let mut results = Vec::new();
        let mut visit =
            |cases: Vec<MergedCase>| results.extend(cases.into_iter().filter(|case| case.name == name));
        let Coverage { executions, problems } = self.scan(caller, query, self.budget(1), &mut visit).await?;
        Ok(CaseHistory { results, executions, problems })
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
        self.rank(caller, query, self.budget(1)).await
    }

    /// The lines of a report on the flakiest cases of these tasks. Empty if none has test results.
    pub(crate) async fn report_lines(
        self,
        caller: &Caller,
        tasks: &[TaskId],
        (from, to): TimeWindow,
    ) -> Result<Vec<String>, ServiceError> {
        let mut tested = Vec::new();
        for task in tasks.iter().take(REPORT_CANDIDATES_MAX) {
            let found = self.task_service().find_task(caller.tenant(), *task);
            let definition = found.and_then(|found| found.definition.open_definition().ok());
            tested.extend(definition.filter(|one| has_junit(&one.action)).map(|one| (*task, one.name)));
            tokio::task::coop::consume_budget().await;
        }
        let mut notes = Vec::new();
        if tested.len() > REPORT_TASKS_MAX || (tasks.len() > REPORT_CANDIDATES_MAX && !tested.is_empty()) {
            tested.truncate(REPORT_TASKS_MAX);
            notes.push(format!("this covers only {} tasks; select others by label", tested.len()));
        }
        let parts = u32::try_from(tested.len()).unwrap_or(u32::MAX);
        let (mut cases, mut executions) = (Vec::new(), 0);
        for (task, name) in &tested {
            let newest = ExecutionQuery::newest(EXECUTIONS_MAX);
            let query = ExecutionQuery { task: Some(*task), from: Some(from), to: Some(to), ..newest };
            let found = self.rank(caller, query, self.budget(parts)).await?;
            executions += found.executions;
            if !found.problems.is_empty() || found.executions == EXECUTIONS_MAX {
                notes.push(format!(
                    "{name}: the results are incomplete; {} executions were read",
                    found.executions
                ));
            }
            cases.extend(found.cases.into_iter().take(REPORT_CASES_MAX).map(|case| (name, case)));
        }
        cases.sort_by_key(|(_, case)| std::cmp::Reverse((case.flaky, case.failed)));
        let mut lines = Vec::new();
        for (task, case) in cases.iter().take(REPORT_CASES_MAX) {
            let name = case.name.replace(char::is_control, " ");
            let (flaky, results, failed) = (case.flaky, case.results, case.failed);
            lines.push(format!("{task}: {name}: flaky in {flaky} of {results} results, failed in {failed}"));
        }
        if lines.is_empty() && executions > 0 {
            lines.push("no test case was flaky".into());
        }
        Ok([lines, notes].concat())
    }

    fn budget(self, parts: u32) -> Budget {
        Budget::share(self.clock().monotonic(), parts)
    }

    /// The query for the latest executions of a task, which must exist.
    async fn latest(
        self,
        caller: &Caller,
        task: TaskId,
        executions: usize,
    ) -> Result<ExecutionQuery, ServiceError> {
        caller.may_on_some_tasks(Permission::Read)?;
        self.await_history(caller.consistency).await?;
        self.access_service().require_readable(caller, task)?;
        self.task_service().find_task(caller.tenant(), task).ok_or(ServiceError::NoSuchTask)?;
        Ok(ExecutionQuery { task: Some(task), ..ExecutionQuery::newest(executions.min(EXECUTIONS_MAX)) })
    }

    async fn rank(
        self,
        caller: &Caller,
        query: ExecutionQuery,
        budget: Budget,
    ) -> Result<FlakyCases, ServiceError> {
        let mut ranking = Ranking::default();
        let Coverage { executions, problems } =
            self.scan(caller, query, budget, &mut |cases| ranking.add(cases)).await?;
        Ok(FlakyCases { cases: ranking.finish(), executions, problems })
    }

    /// Visits the cases of each execution of a query, newest first.
    async fn scan(
        self,
        caller: &Caller,
        query: ExecutionQuery,
        mut budget: Budget,
        visit: &mut (dyn FnMut(Vec<MergedCase>) + Send),
    ) -> Result<Coverage, ServiceError> {
        // The callers have already caught up with the leader.
        let caller = &Caller { consistency: Consistency::Local, ..caller.clone() };
        let rows = self.execution_service().latest_executions(caller, query, query.limit).await?;
        let (mut executions, mut problems) = (0, Vec::new());
        for row in rows.iter().take(query.limit) {
            let tests = self.load(row, &mut budget).await?;
            // Without its later attempts, a flaky case would count as failed.
            if budget.is_exhausted {
                break;
            }
            let Some(tests) = tests else { continue };
            executions += 1;
            problems.extend(tests.problems.iter().map(|problem| format!("execution {}: {problem}", row.id)));
            visit(tests.cases);
        }
        let mut problems = bounded(problems);
        if budget.is_exhausted {
            problems.push("there are more results than one request can read; older ones are left out".into());
        }
        Ok(Coverage { executions, problems })
    }
}
