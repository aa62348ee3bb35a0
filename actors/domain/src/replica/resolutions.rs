//! Records that an operator has closed an occurrence or a failed run. Verdicts are not in the state, so the [ledger](crate::ledger) applies it.

use std::sync::Arc;

use super::ClusterState;
use super::apply::{ApplyContext, check_limit};
use crate::capability::Capability;
use crate::codec::Since;
use crate::event::Event;
use crate::execution::state::Occurrence;
use crate::identifier::{ExecutionId, TaskId, TenantId};
use crate::ledger::REASON_BYTES_MAX;
use crate::response::{Accepted, Rejection};
use crate::timestamp::Timestamp;

impl ApplyContext<'_> {
    pub(super) fn resolve_occurrence(
        &mut self,
        task: TaskId,
        at: Timestamp,
        reason: &Arc<str>,
    ) -> Result<Accepted, Rejection> {
        check_limit("bytes in a reason", reason.len(), REASON_BYTES_MAX)?;
        self.record(self.tenant, Event::Resolved { task, at, reason: reason.clone(), since: Since });
        Ok(Accepted::Done)
    }
}

impl ClusterState {
    /// Ends a task's series of failures if its last run is resolved and was not scheduled. Such a run may have no verdict.
    pub(super) fn acknowledge_failures(&mut self, tenant: TenantId, id: TaskId, at: Timestamp) {
        let Some(task) = self.task(tenant, id) else { return };
        let slot = task.slot;
        let is_resolved = task.activity.last_execution.is_some_and(|last| {
            last.status.is_failure()
                && last.scheduled_at == at
                && last.id != ExecutionId::of(id, Occurrence::Scheduled(at), at)
        });

        if is_resolved
            && self.supports(Capability::ResolvedRuns)
            && let Some(task) = self.tasks.get_mut(slot)
        {
            task.failures = 0;
        }
    }
}
