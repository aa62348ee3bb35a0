//! Recent activity: statistics, failing tasks and open executions.

use std::collections::BTreeSet;
use std::sync::Arc;

use escapement_base::collecting::SharedSort as _;
use escapement_base::timestamp::Timestamp;
use escapement_boxed::boxed;
use escapement_domain::executions::state::Status;
use escapement_security::Permission;

use super::ExecutionService;
use crate::context::caller::Caller;
use crate::context::error::ServiceError;
use crate::context::read_models::{
    ExecutionAggregates, ExecutionPage, ExecutionQuery, ExecutionRow, TimeWindow,
};

/// How many of the newest failures are searched for tasks that are still failing.
const FAILURES_MAX: usize = 2_000;

impl<'a> ExecutionService<'a> {
    /// Returns execution statistics for each quarter of an hour that overlaps the range, with its start time.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn quarter_hour_aggregates(
        self,
        caller: &Caller,
        range: TimeWindow,
    ) -> Result<Vec<(Timestamp, ExecutionAggregates)>, ServiceError> {
        caller.may(Permission::Read)?;
        self.await_history(caller.consistency).await?;
        let Some(tenant) = self.tenant_number(caller.tenant()) else { return Ok(Vec::new()) };
        Ok(self.deps.read_models.quarter_hour_aggregates(tenant, range)?)
    }

    /// Returns the latest failure in the range of each task that has not succeeded since, newest first.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn failing(
        self,
        caller: &Caller,
        range: TimeWindow,
        limit: usize,
    ) -> Result<Vec<Arc<ExecutionRow>>, ServiceError> {
        caller.may_on_some_tasks(Permission::Read)?;
        self.await_history(caller.consistency).await?;
        let Some(tenant) = self.tenant_number(caller.tenant()) else { return Ok(Vec::new()) };
        let mut seen = BTreeSet::new();
        let mut found = Vec::new();
        for (execution, task) in self.deps.read_models.failures(tenant, range, FAILURES_MAX)? {
            if found.len() == limit {
                break;
            }
            let fails = |task| self.find_task(caller.tenant(), task).is_some_and(|task| task.is_failing());
            if seen.insert(task) && self.reaches_task(caller, task) && fails(task) {
                found.extend(self.deps.read_models.execution(tenant, execution)?);
            }
        }
        Ok(found)
    }

    /// One page of the executions with any of these statuses, newest first; no statuses means all. The scan is
    /// bounded, so a page may be empty and still have a successor.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn executions_by_status(
        self,
        caller: &Caller,
        query: &ExecutionQuery,
        statuses: &[Status],
    ) -> Result<ExecutionPage, ServiceError> {
        caller.may_on_some_tasks(Permission::Read)?;
        self.await_history(caller.consistency).await?;
        let mut merged = ExecutionPage::default();
        let Some(tenant) = self.tenant_number(caller.tenant()) else { return Ok(merged) };
        for status in statuses.iter().copied().map(Some).chain(statuses.is_empty().then_some(None)) {
            let page = self.deps.read_models.executions(tenant, &ExecutionQuery { status, ..*query })?;
            merged.items.extend(page.items);
            merged.next = merged.next.max(page.next);
        }
        // Beyond the newest cursor, one of the statuses has not been read.
        merged.items.retain(|row| Some(row.id) >= merged.next && self.reaches_task(caller, row.task));
        merged.items.shared_sort_by_key(|row| std::cmp::Reverse(row.id));
        merged.items.dedup_by_key(|row| row.id);
        if merged.items.len() > query.limit {
            merged.items.truncate(query.limit);
            merged.next = merged.items.last().map(|row| row.id);
        }
        Ok(merged)
    }

    /// The newest executions that have not ended, newest first.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn open_executions(
        self,
        caller: &Caller,
        limit: usize,
    ) -> Result<Vec<Arc<ExecutionRow>>, ServiceError> {
        let mut found = Vec::new();
        for status in Status::ALL.into_iter().filter(|status| !status.is_final()) {
            let query = ExecutionQuery { status: Some(status), ..ExecutionQuery::newest(limit) };
            found.extend(self.executions(caller, &query).await?.items);
        }
        found.shared_sort_by_key(|row| std::cmp::Reverse(row.id));
        found.truncate(limit);
        Ok(found)
    }
}
