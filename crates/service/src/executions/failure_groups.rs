//! The failed executions of a task, grouped by the cause of their errors.

use std::sync::Arc;

use escapement_actors::projection::CauseCount;
use escapement_boxed::boxed;
use escapement_domain::execution::cause::{Cause, pattern_of};
use escapement_domain::execution::filter::ExecutionFilter;
use escapement_domain::identifier::TaskId;
use escapement_domain::timestamp::{Span, Timestamp};
use escapement_security::Permission;

use super::ExecutionService;
use crate::caller::Caller;
use crate::error::ServiceError;
use crate::read_models::ExecutionRow;

/// The last lines of an example's output that are shown.
const TRACEBACK_LINES: usize = 40;

/// The executions of a task that are failed, timed out or lost.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct FailureGroups {
    /// Their number.
    pub total: u64,
    /// How many are in none of the groups.
    pub other: u64,
    /// The start of every group's first bucket.
    pub chart_from: Timestamp,
    /// The length of a bucket.
    pub bucket: Span,
    /// The largest groups, in descending order.
    pub groups: Vec<FailureGroup>,
}

/// The failures with one cause.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct FailureGroup {
    /// Selects them in a filter.
    pub cause: Cause,
    /// What their errors share.
    pub pattern: String,
    /// Their number.
    pub count: u64,
    /// When the first one ended.
    pub first_at: Timestamp,
    /// When the last one ended.
    pub last_at: Timestamp,
    /// How many ended in each bucket.
    pub buckets: Vec<u64>,
    /// The last one.
    pub example: Arc<ExecutionRow>,
    /// The example's error.
    pub error: String,
    /// The end of the example's output, where workers and programs write the traceback.
    pub traceback: Option<String>,
}

impl<'a> ExecutionService<'a> {
    /// Groups the failures of a task that were scheduled in a period.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn failure_groups(
        self,
        caller: &Caller,
        task: TaskId,
        from: Option<Timestamp>,
        to: Option<Timestamp>,
    ) -> Result<FailureGroups, ServiceError> {
        caller.may_on_some_tasks(Permission::Read)?;
        self.await_history(caller.consistency).await?;
        self.access_service().require_readable(caller, task)?;
        let tenant = self.tenant_number(caller.tenant()).ok_or(ServiceError::NoSuchTask)?;

        let mut filter = ExecutionFilter::failures_of(task);
        filter.from = from;
        filter.to = to;
        let counted = filter.clone();
        let counts = self
            .offload(caller.tenant(), move |it| it.deps.read_models.count_causes(tenant, &counted))
            .await?;
        if counts.total == 0 && self.task_service().find_task(caller.tenant(), task).is_none() {
            return Err(ServiceError::NoSuchTask);
        }

        let mut groups = Vec::new();
        let mut other = counts.total;
        for CauseCount { cause, count, first_at, last_at, buckets, example, .. } in counts.groups {
            filter.cause = Some(cause);
            let example = match self.deps.read_models.execution(tenant, example)? {
                Some(row) if row.status.is_failure() && filter.matches_error(&row.error_text()) => Some(row),
                // It was retried or pruned just now.
                _ => self.search(caller, &filter, None, 1).await?.items.pop(),
            };
            let Some(example) = example else { continue };
            let error = example.error_text().into_owned();
            let pattern = pattern_of(&error);
            other -= count;
            groups.push(FailureGroup {
                cause,
                pattern,
                count,
                first_at,
                last_at,
                buckets,
                example,
                error,
                traceback: None,
            });
        }

        self.add_tracebacks(caller, &mut groups).await?;
        let chart_from = counts.chart_from.unwrap_or_else(|| self.now());
        Ok(FailureGroups { total: counts.total, other, chart_from, bucket: counts.bucket, groups })
    }

    async fn add_tracebacks(self, caller: &Caller, groups: &mut [FailureGroup]) -> Result<(), ServiceError> {
        let mut rows = Vec::new();
        for group in &*groups {
            // A run has no output of its own, so it shows that of the step that failed first.
            let failures = self.failures_in(caller, group.example.clone()).await?;
            rows.push(failures.first().map_or(&group.example, |first| &first.row).clone());
        }

        for (position, lines) in self.output_tails(caller, &rows, TRACEBACK_LINES).await.iter().enumerate() {
            if !lines.is_empty() {
                self.audit_service().note_execution_read(caller, &rows[position], false);
                groups[position].traceback = Some(lines.join("\n"));
            }
        }
        Ok(())
    }
}
