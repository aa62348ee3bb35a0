//! A report as CSV, with one line per task.

use escapement_base::identifier::TaskId;
use escapement_boxed::boxed;
use escapement_domain::monitoring::ledger::Verdict;
use escapement_formats::csv::{lines, optional_cell};
use escapement_security::Permission;

use super::statistics::{ExecutionAggregates, Statistics};
use super::{Report, ReportQuery, ReportService};
use crate::{Caller, LargeRead, Service, ServiceError};

const HEAD: &str = "task_id,task,runs,succeeded,failed,success_rate,retries,took_p50_ms,took_p90_ms,late_p99_ms,cpu_ms,peak_memory_bytes,start_delay_p99_ms";
const DETAILS_HEAD: &str = "step_retries,cases_passed,cases_failed,cases_flaky,cases_skipped";
const VERDICTS: [Verdict; 6] =
    [Verdict::Done, Verdict::Late, Verdict::Failed, Verdict::Missing, Verdict::Excused, Verdict::Resolved];
/// Tasks whose test cases are added up.
const TESTED_TASKS_MAX: usize = 100;

impl Report {
    /// The report as CSV, without step retries and test cases.
    #[must_use]
    pub fn table(&self) -> String {
        table(&self.now)
    }

    /// Builds only a report's CSV, which has no previous period and no sections.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed]
    pub async fn csv(service: &Service, caller: &Caller, query: ReportQuery) -> Result<String, ServiceError> {
        if query.compliance {
            caller.may(Permission::Audit)?;
        }

        // The turn ends before `ReportService::csv` takes its own.
        let found = {
            let _turn = service.take_turn(caller, LargeRead::Report).await;
            query.current_statistics(service, caller).await?
        };
        service.report_service().csv(caller, found, query.label).await
    }
}

impl<'a> ReportService<'a> {
    /// As [`table`], with step retries, test cases and verdicts. A cell is empty if it does not apply, or cannot be counted in full.
    /// `label` is the label by which the statistics were selected.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn csv(
        self,
        caller: &Caller,
        found: Statistics,
        label: Option<(String, Option<String>)>,
    ) -> Result<String, ServiceError> {
        let _turn = self.take_turn(caller, LargeRead::Report).await;
        let range = found.range;
        let verdicts = self.verdicts(caller, range, label).await?;
        let found = verdicts.complete(found);

        let mut rows = rows_of(&found);
        let mut tested = 0;
        let step_retries = self.step_retries(caller, &found).await?;
        for (cells, (id, _, metrics)) in rows.iter_mut().zip(&found.tasks) {
            let mut cases = None;
            let task = self.find_task(caller.tenant(), *id);
            if task.is_some_and(|task| task.activity.tests.is_some()) && tested < TESTED_TASKS_MAX {
                tested += 1;
                cases = self.test_result_service().case_totals(caller, *id, range).await?;
            }

            let of_steps = step_retries.get(id).copied();
            cells.push(optional_cell(of_steps.flatten().map(|retries| retries.count)));
            let counts =
                cases.map(|it| [it.passed, it.failed, it.flaky, it.skipped].map(|count| count.to_string()));
            cells.extend(counts.unwrap_or_default());
            let due = verdicts.tasks.get(id).map(|(_, counts)| counts);
            cells.push(optional_cell(due.map(|counts| counts.due())));
            cells.extend(VERDICTS.map(|verdict| optional_cell(due.map(|counts| counts.of(verdict)))));
            let cured_by_steps = of_steps.map_or(Some(0), |counted| counted.map(|it| it.cured_runs));
            cells.push(optional_cell(cured_by_steps.map(|runs| runs + metrics.saved)));
            tokio::task::coop::consume_budget().await;
        }
        let verdicts_head = VERDICTS.map(|verdict| format!("due_{}", verdict.name())).join(",");
        Ok(format!("{HEAD},{DETAILS_HEAD},due,{verdicts_head},cured_by_retries\r\n{}", lines(&rows)))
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
