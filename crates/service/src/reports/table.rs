//! A report as CSV, with one line per task.

use escapement_boxed::boxed;
use escapement_domain::identifier::{TaskId, TenantId};
use escapement_domain::ledger::Verdict;
use escapement_formats::csv::{lines, optional_cell};

use super::statistics::{ExecutionAggregates, Statistics};
use super::verdicts::PeriodVerdicts;
use super::{Report, ReportService};
use crate::read_models::{ExecutionQuery, TimeWindow};
use crate::{Caller, LargeRead, Service, ServiceError};

const HEAD: &str = "task_id,task,runs,succeeded,failed,success_rate,retries,took_p50_ms,took_p90_ms,late_p99_ms,cpu_ms,peak_memory_bytes,start_delay_p99_ms";
const DETAILS_HEAD: &str = "step_retries,cases_passed,cases_failed,cases_flaky,cases_skipped";
const VERDICTS: [Verdict; 6] =
    [Verdict::Done, Verdict::Late, Verdict::Failed, Verdict::Missing, Verdict::Excused, Verdict::Resolved];
/// Tasks whose test cases are added up.
const TESTED_TASKS_MAX: usize = 100;
/// Executions that are read to count the retries of steps: of one task, and of all.
const TASK_ROWS_MAX: usize = 50_000;
const ROWS_MAX: usize = 250_000;
const PAGE: usize = 1_000;

impl Report {
    /// The report as CSV, without step retries and test cases.
    #[must_use]
    pub fn table(&self) -> String {
        table(&self.now)
    }

    /// Its statistics, for [`ReportService::csv`].
    #[must_use]
    pub fn statistics(&self) -> &Statistics {
        &self.now
    }

    /// Its verdicts.
    #[doc(hidden)]
    #[must_use]
    pub fn verdicts(&self) -> &PeriodVerdicts {
        &self.verdicts
    }
}

impl<'a> ReportService<'a> {
    /// As [`table`], with step retries, test cases and verdicts. A cell is empty if it does not apply, or cannot be counted in full.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn csv(self, caller: &Caller, found: &Statistics) -> Result<String, ServiceError> {
        let _turn = self.take_turn(caller, LargeRead::Report).await;
        let range = found.range;
        let mut rows = rows_of(found);
        let verdicts = self.verdicts(caller, range, None).await?;
        let mut tested = 0;
        let mut budget = ROWS_MAX;
        for (cells, (id, _, metrics)) in rows.iter_mut().zip(&found.tasks) {
            let mut retries = None;
            let mut cases = None;
            if let Some(task) = self.task_service().find_task(caller.tenant(), *id) {
                if task.activity.tests.is_some() && tested < TESTED_TASKS_MAX {
                    tested += 1;
                    cases = self.test_result_service().case_totals(caller, *id, range).await?;
                }
                if budget > 0
                    && task.definition.open_definition().is_ok_and(|it| !it.action.steps().is_empty())
                {
                    let rows_max = budget.min(TASK_ROWS_MAX);
                    let count = move |it: &Service| {
                        it.report_service().step_retries(task.tenant, task.id, range, rows_max)
                    };
                    let (counted, read) = self.offload(caller.tenant(), count).await?;
                    retries = (read <= rows_max).then_some(counted);
                    budget = budget.saturating_sub(read);
                }
            }

            cells.push(optional_cell(retries));
            let counts =
                cases.map(|it| [it.passed, it.failed, it.flaky, it.skipped].map(|count| count.to_string()));
            cells.extend(counts.unwrap_or_default());
            let due = verdicts.tasks.get(id).map(|(_, counts)| counts);
            cells.push(optional_cell(due.map(|counts| counts.due())));
            cells.extend(VERDICTS.map(|verdict| optional_cell(due.map(|counts| counts.of(verdict)))));
            cells.push(metrics.saved.to_string());
            tokio::task::coop::consume_budget().await;
        }
        let verdicts_head = VERDICTS.map(|verdict| format!("due_{}", verdict.name())).join(",");
        Ok(format!("{HEAD},{DETAILS_HEAD},due,{verdicts_head},cured_by_retries\r\n{}", lines(&rows)))
    }

    /// The automatic retries of the steps of a task's runs, and the executions that were read. Stops beyond `rows_max`.
    fn step_retries(
        self,
        tenant: TenantId,
        task: TaskId,
        (from, to): TimeWindow,
        rows_max: usize,
    ) -> Result<(u64, usize), ServiceError> {
        let newest = ExecutionQuery::newest(PAGE);
        let mut queries = vec![ExecutionQuery { task: Some(task), from: Some(from), to: Some(to), ..newest }];
        let mut retries = 0;
        let mut read = 0;
        while let Some(query) = queries.pop().filter(|_| read <= rows_max) {
            let page = self.deps.read_models.executions(tenant, &query)?;
            read += page.items.len();
            queries.extend(page.next.map(|next| ExecutionQuery { before: Some(next), ..query }));
            for row in page.items {
                match query.run {
                    None if row.workflow.is_some() => {
                        queries.push(ExecutionQuery { run: Some(row.id), ..newest })
                    }
                    Some(run) if row.id.is_step() && row.run() == run => retries += u64::from(row.retries()),
                    _ => {}
                }
            }
        }
        Ok((retries, read))
    }
}

/// The statistics of each task, as CSV.
#[must_use]
pub fn table(found: &Statistics) -> String {
    format!("{HEAD}\r\n{}", lines(&rows_of(found)))
}

fn rows_of(found: &Statistics) -> Vec<Vec<String>> {
    let row = |(task, name, metrics): &(TaskId, Option<String>, ExecutionAggregates)| {
        let duration = metrics.duration();
        let lateness = metrics.lateness();
        vec![
            task.to_string(),
            optional_cell(name.as_ref()),
            metrics.count().to_string(),
            metrics.succeeded().to_string(),
            metrics.failed().to_string(),
            optional_cell(metrics.success_rate().map(|rate| format!("{:.3}", rate as f64 / 1_000.0))),
            metrics.retries.to_string(),
            optional_cell(duration.map(|duration| duration.p50)),
            optional_cell(duration.map(|duration| duration.p90)),
            optional_cell(lateness.map(|lateness| lateness.p99)),
            optional_cell(metrics.usage.map(|used| used.cpu_ms)),
            optional_cell(metrics.usage.map(|used| used.peak_memory_bytes)),
            optional_cell(metrics.start_delay().map(|delay| delay.p99)),
        ]
    };
    found.tasks.iter().map(row).collect()
}
