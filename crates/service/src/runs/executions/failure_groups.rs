//! The failed executions of a task, grouped by the cause of their errors.

use std::sync::Arc;

use escapement_base::identifier::TaskId;
use escapement_base::timestamp::{Span, Timestamp};
use escapement_boxed::boxed;
use escapement_domain::executions::cause::{Cause, pattern_of};
use escapement_domain::executions::filter::ExecutionFilter;
use escapement_history::projection::CauseCount;
use escapement_security::Permission;

use super::ExecutionService;
use super::causes::OutputTail;
use crate::context::caller::Caller;
use crate::context::error::ServiceError;
use crate::context::read_models::ExecutionRow;
use crate::context::scope::ScopedNames;

/// The last lines of an example's output that are shown.
const TRACEBACK_LINES: usize = 40;

/// The executions of a task that are failed, timed out or lost.
#[derive(Clone, Debug)]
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
pub struct FailureGroup {
    /// Selects them in a filter.
    pub cause: Cause,
    /// What their errors share, followed by their last line on standard error if that can be read.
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
        self.require_readable(caller, task)?;
        let tenant = self.tenant_number(caller.tenant()).ok_or(ServiceError::NoSuchTask)?;

        let mut filter = ExecutionFilter::failures_of(task);
        filter.from = from;
        filter.to = to;
        let counted = filter.clone();
        let counts = self
            .offload(caller.tenant(), move |it| it.deps.read_models.count_causes(tenant, &counted))
            .await?;
        if counts.total == 0 && self.find_task(caller.tenant(), task).is_none() {
            return Err(ServiceError::NoSuchTask);
        }

        let mut groups = Vec::new();
        let mut other = counts.total;
        for CauseCount { cause, count, first_at, last_at, buckets, example, .. } in counts.groups {
            filter.cause = Some(cause);
            let example = match self.deps.read_models.execution(tenant, example)? {
                Some(row) if row.status.is_failure() && row.cause() == cause => Some(row),
                // It was retried or pruned just now.
                _ => self.search(caller, &filter, None, 1).await?.items.pop(),
            };
            let Some(example) = example else { continue };
            other -= count;
            groups.push(FailureGroup {
                cause,
                pattern: String::new(),
                count,
                first_at,
                last_at,
                buckets,
                error: self.names_for(caller).error(&example.filtered_error()),
                example,
                traceback: None,
            });
        }

        let examples: Vec<_> = groups.iter().map(|group| group.example.clone()).collect();
        for (group, tail) in groups.iter_mut().zip(self.tails_of_failures(caller, &examples).await?) {
            group.pattern = pattern_with_line(self.names_for(caller), &group.example, &tail);
            group.traceback = (!tail.lines.is_empty()).then(|| tail.lines.join("\n"));
        }

        let chart_from = counts.chart_from.unwrap_or_else(|| self.now());
        Ok(FailureGroups { total: counts.total, other, chart_from, bucket: counts.bucket, groups })
    }

    /// The [pattern](FailureGroup::pattern) of the cause of a failed execution that the caller may read.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn cause_pattern(
        self,
        caller: &Caller,
        row: &Arc<ExecutionRow>,
    ) -> Result<String, ServiceError> {
        let mut tail = None;
        if row.line_of_cause().is_some() {
            tail = self.tails_of_failures(caller, std::slice::from_ref(row)).await?.pop();
        }
        Ok(pattern_with_line(self.names_for(caller), row, &tail.unwrap_or_default()))
    }

    /// Reads the end of the output of each failed execution, and records those reads.
    async fn tails_of_failures(
        self,
        caller: &Caller,
        failed: &[Arc<ExecutionRow>],
    ) -> Result<Vec<OutputTail>, ServiceError> {
        let mut rows = Vec::new();
        for row in failed {
            // A run has no output of its own, so it shows that of the step that failed first. Several may fail in one instant.
            let failures = self.failures_in(caller, row.clone()).await?;
            let first = failures.iter().find(|it| it.row.error_line == row.error_line).or(failures.first());
            rows.push(first.map_or(row, |first| &first.row).clone());
        }

        let tails = self.output_tails(caller, &rows, TRACEBACK_LINES).await;
        for (row, tail) in rows.iter().zip(&tails) {
            if !tail.lines.is_empty() {
                self.note_execution_read(caller, row, false);
            }
        }
        Ok(tails)
    }
}

/// The row has only the digest of the line, so a caller gets the text only from output that it may read.
fn pattern_with_line(names: ScopedNames<'_>, row: &ExecutionRow, tail: &OutputTail) -> String {
    let pattern = pattern_of(&names.error(&row.filtered_error()));
    match row.line_of_cause() {
        Some(line) if tail.error_line.digest() == Some(line) => {
            format!("{pattern}: {}", tail.error_line.pattern())
        }
        _ => pattern,
    }
}
