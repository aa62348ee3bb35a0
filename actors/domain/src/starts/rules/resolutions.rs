//! Records that an operator has closed an occurrence or a failed run. Verdicts are not in the state, so the [ledger](crate::monitoring::ledger) applies it.

use std::sync::Arc;

use escapement_base::codec::Since;
use escapement_base::identifier::{TaskId, TenantId};
use escapement_base::timestamp::Timestamp;

use crate::encoding::capability::Capability;
use crate::executions::state::Occurrence;
use crate::messages::event::Event;
use crate::messages::response::{Accepted, Rejection};
use crate::monitoring::ledger::REASON_BYTES_MAX;
use crate::state::ClusterState;
use crate::state::apply::{ApplyContext, check_limit};

impl ApplyContext<'_> {
    pub(crate) fn resolve_occurrence(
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
    /// Ends a task's series of failures if its last failed run is resolved and was not scheduled. Such a run may have no verdict.
    pub(crate) fn acknowledge_failures(&mut self, tenant: TenantId, id: TaskId, at: Timestamp) {
        let Some(task) = self.task(tenant, id) else { return };
        let slot = task.slot;
        let is_resolved = task.last_failure().is_some_and(|last| {
            last.scheduled_at == at && last.id != Occurrence::Scheduled(at).execution_id(id, at)
        });

        if is_resolved
            && self.supports(Capability::ResolvedRuns)
            && let Some(task) = self.tasks.get_mut(slot)
        {
            task.forget_failures();
        }
    }
}
