//! The executions of one host.
//!
//! No index has hosts, so a request searches a bounded part of the tenant's history and returns where it stopped.

use escapement_base::timestamp::Timestamp;
use escapement_boxed::boxed;
use escapement_domain::executions::state::Status;
use escapement_security::Permission;

use super::AgentService;
use crate::context::caller::Caller;
use crate::context::error::ServiceError;
use crate::context::read_models::{AttemptWorker, ExecutionPage, ExecutionQuery, ExecutionRow};
use crate::tasks::listing::TaskFilter;

/// Scans of the history in one request. Each reads up to 20,000 executions.
const SCANS_MAX: usize = 5;

/// The time of an execution in a list. A step has the time at which its run reached it.
#[must_use]
pub fn listed_at(row: &ExecutionRow) -> Timestamp {
    row.fired_at.or(row.finished_at).filter(|_| row.id.is_step()).unwrap_or(row.scheduled_at)
}

impl<'a> AgentService<'a> {
    /// Lists the executions and steps that ran on a host, were meant for it, or ran on its behalf, newest first. If
    /// `statuses` has any, they have one of those. A page may be empty and still have a successor.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn history(
        self,
        caller: &Caller,
        host: &str,
        query: &ExecutionQuery,
        statuses: &[Status],
    ) -> Result<ExecutionPage, ServiceError> {
        caller.may_on_some_tasks(Permission::Read)?;
        self.await_history(caller.consistency).await?;
        let mut found = ExecutionPage::default();
        let Some(tenant) = self.tenant_number(caller.tenant()) else { return Ok(found) };

        // The row of a waiting or skipped execution names no host, so its task must. The tasks are ordered by id.
        let all = TaskFilter::default();
        let tasks = self.task_service().matching_tasks(caller, &all, Some(host), None, usize::MAX).await;
        let was_meant_for_it = |row: &ExecutionRow| {
            let Ok(position) = tasks.binary_search_by_key(&row.task, |(task, _)| task.id) else {
                return false;
            };
            let task = &tasks[position].0;
            task.version == row.task_version && task.rules.is_bound()
        };
        let node = host.strip_prefix("node-").and_then(|id| id.parse::<u64>().ok());
        let is_wanted = |row: &ExecutionRow| {
            let is_own = row.host() == Some(host)
                || row.options().rollout_host.as_deref() == Some(host)
                || was_meant_for_it(row)
                || row.attempts.iter().any(|attempt| match &attempt.worker {
                    AttemptWorker::Node(id) => Some(id.0) == node,
                    worker => worker.host() == Some(host),
                });
            is_own && (statuses.is_empty() || statuses.contains(&row.status))
        };

        let mut rest = *query;
        for _ in 0..SCANS_MAX {
            let mut page = self.deps.read_models.executions_where(tenant, &rest, &is_wanted)?;
            page.items.retain(|row| self.reaches_task(caller, row.task));
            rest.limit -= page.items.len();
            rest.before = page.next;
            // The ids of a run's steps are hashes, which say nothing about their order.
            for row in page.items {
                let position = found.items.partition_point(|other| listed_at(other) >= listed_at(&row));
                found.items.insert(position, row);
            }
            found.next = page.next;
            if rest.limit == 0 || found.next.is_none() {
                break;
            }
            tokio::task::yield_now().await;
        }
        Ok(found)
    }
}
