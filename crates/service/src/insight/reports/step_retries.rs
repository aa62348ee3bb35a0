//! Counts the retries of steps for a report. The statistics know only whole runs, so this reads the executions.

use std::collections::{BTreeMap, BTreeSet};

use escapement_base::identifier::{TaskId, TenantId};
use escapement_domain::executions::state::Status;

use super::ReportService;
use super::statistics::Statistics;
use crate::context::read_models::{ExecutionQuery, TimeWindow};
use crate::{Caller, Service, ServiceError};

/// Executions that are read: of one task, and of all.
const TASK_ROWS_MAX: usize = 50_000;
const ROWS_MAX: usize = 250_000;
const PAGE: usize = 1_000;

/// The automatic retries of the steps of one task's runs.
#[derive(Clone, Copy, Debug)]
pub(super) struct StepRetries {
    pub(super) count: u64,
    /// The runs that succeeded in their first round, with a step that succeeded only after a retry.
    pub(super) cured_runs: u64,
}

/// For each workflow its retries, or `None` if it has too many executions.
pub(super) type StepRetriesByTask = BTreeMap<TaskId, Option<StepRetries>>;

impl ReportService<'_> {
    pub(super) async fn step_retries(
        self,
        caller: &Caller,
        found: &Statistics,
    ) -> Result<StepRetriesByTask, ServiceError> {
        let range = found.range;
        let mut by_task = BTreeMap::new();
        let mut budget = ROWS_MAX;
        for (id, ..) in &found.tasks {
            tokio::task::coop::consume_budget().await;
            let task = self.find_task(caller.tenant(), *id);
            let Some(task) = task.filter(|task| task.rules.is_workflow()) else { continue };
            if budget == 0 {
                by_task.insert(*id, None);
                continue;
            }

            let rows_max = budget.min(TASK_ROWS_MAX);
            let count =
                move |it: &Service| it.report_service().count_retries(task.tenant, task.id, range, rows_max);
            let (retries, read) = self.offload(caller.tenant(), count).await?;
            by_task.insert(*id, (read <= rows_max).then_some(retries));
            budget = budget.saturating_sub(read);
        }
        Ok(by_task)
    }

    /// Also returns the number of executions that were read. Stops beyond `rows_max`.
    fn count_retries(
        self,
        tenant: TenantId,
        task: TaskId,
        (from, to): TimeWindow,
        rows_max: usize,
    ) -> Result<(StepRetries, usize), ServiceError> {
        let newest = ExecutionQuery::newest(PAGE);
        let mut queries = vec![ExecutionQuery { task: Some(task), from: Some(from), to: Some(to), ..newest }];
        // The statistics already count a run that was retried as a whole.
        let mut succeeded_at_once = BTreeSet::new();
        let mut retries = StepRetries { count: 0, cured_runs: 0 };
        let mut read = 0;
        while let Some(query) = queries.pop().filter(|_| read <= rows_max) {
            let page = self.deps.read_models.executions(tenant, &query)?;
            read += page.items.len();
            queries.extend(page.next.map(|next| ExecutionQuery { before: Some(next), ..query }));
            for row in page.items {
                let has_succeeded = row.status == Status::Succeeded;
                match query.run {
                    None if row.workflow.is_some() => {
                        succeeded_at_once.extend((has_succeeded && row.retries() == 0).then_some(row.id));
                        queries.push(ExecutionQuery { run: Some(row.id), ..newest });
                    }
                    Some(run) if row.id.is_step() && row.run() == run && row.retries() > 0 => {
                        retries.count += u64::from(row.retries());
                        retries.cured_runs += u64::from(has_succeeded && succeeded_at_once.remove(&run));
                    }
                    _ => {}
                }
            }
        }
        Ok((retries, read))
    }
}
