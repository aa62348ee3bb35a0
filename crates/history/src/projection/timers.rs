//! Finds the executions of timers by task and key. The replicated state forgets a timer when it fires.

use escapement_base::identifier::{ExecutionId, TaskId, TenantId};
use escapement_domain::executions::state::Occurrence;

use super::execution::ExecutionRow;
use super::handle::Projections;
use crate::persistence::failure::Failure;
use crate::persistence::keys;
use crate::ports::Tree;

impl ExecutionRow {
    /// The key of the timer that started it.
    #[must_use]
    pub fn timer_key(&self) -> Option<&str> {
        Some(&self.binding.as_ref()?.timer.as_ref()?.key)
    }
}

/// The index key of an execution, if a timer started it.
pub(super) fn index_key(row: &ExecutionRow) -> Option<Vec<u8>> {
    let Occurrence::Timer { sequence, .. } = row.occurrence else { return None };
    Some(keys::with_execution(keys::timer(row.tenant, row.task, row.timer_key()?, sequence), row.id))
}

impl Projections {
    /// The execution of the last timer with a key that fired, among those set up to the tenant's record `as_of`.
    ///
    /// # Errors
    /// [`Failure`] if the storage fails.
    pub fn fired_timer(
        &self,
        tenant: TenantId,
        task: TaskId,
        key: &str,
        as_of: u64,
    ) -> Result<Option<ExecutionId>, Failure> {
        let range =
            keys::timer(tenant, task, key, 0)..keys::timer(tenant, task, key, as_of.saturating_add(1));
        // Memory first: a key leaves it only once it is in the storage.
        let unwritten = self.core().models.read().executions.timers.range(range.clone()).next_back().cloned();
        let stored = self.core().storage.scan(Tree::RunExecutions, &range.start, &range.end, 1, true)?.pop();
        Ok(unwritten.max(stored.map(|(key, _)| key)).and_then(|key| keys::last_execution(&key)))
    }
}
