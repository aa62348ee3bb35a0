//! Stops the work of disabled users and revoked API keys.
//!
//! Invariant: no attempt starts while the owner of its task is disabled. An execution that is already open is
//! cancelled when its next attempt would start, so an API key that is replaced in time loses no work.
//! Attempts that are running are left to finish.

use std::sync::Arc;

use escapement_base::codec::Since;
use escapement_base::identifier::{ExecutionId, TaskId, TenantId};

use crate::encoding::capability::Capability;
use crate::executions::decide as execution_rules;
use crate::executions::state::CancelCause;
use crate::messages::event::Event;
use crate::messages::response::{Accepted, Rejection};
use crate::state::ClusterState;
use crate::state::apply::ApplyContext;
use crate::state::assertions::Asserted as _;
use crate::tasks::state::Task;

impl ApplyContext<'_> {
    /// Refuses a manual run, retry or backfill of a task whose owner is disabled.
    pub(crate) fn require_enabled_owner(&self, task: TaskId) -> Result<(), Rejection> {
        match self.replica.task(self.tenant, task) {
            Some(task) if self.replica.has_disabled_owner(task) => {
                Err(Rejection::OwnerDisabled { owner: task.owner.clone(), since: Since })
            }
            _ => Ok(()),
        }
    }

    /// The proposer has checked the new owner's rights against this version of the task.
    pub(crate) fn change_owner(
        &mut self,
        task: TaskId,
        owner: &Arc<str>,
        version: u32,
    ) -> Result<Accepted, Rejection> {
        let current = self.own_task(task)?;
        if current.version != version {
            return Err(Rejection::Outdated);
        }
        if self.replica.security.is_disabled(self.tenant, owner) {
            return Err(Rejection::OwnerDisabled { owner: owner.clone(), since: Since });
        }

        if current.owner != *owner {
            let changed =
                Event::OwnerChanged { task, from: current.owner.clone(), to: owner.clone(), since: Since };
            self.record(self.tenant, changed);
        }
        Ok(Accepted::Task { task, version })
    }

    /// Cancels a queued execution whose task is deleted or has a disabled owner, or sets aside one that must wait. Returns whether it did.
    pub(crate) fn dequeue_if_disallowed(&mut self, id: ExecutionId) -> bool {
        if self.park_if_held(id) || id.is_step() && self.defer_for_host(id) {
            return true;
        }
        // Called for every grant, and most clusters have no disabled user.
        if !self.replica.security.has_disabled_users() && !self.replica.backlogs.has_orphans() {
            return false;
        }
        let Some(open) = self.replica.executions.get(&id).cloned().asserted("a queued execution is open")
        else {
            return false;
        };
        let task = self.replica.tasks.get(open.slot).filter(|task| task.id == open.task);
        let cause = match task {
            Some(task) if self.replica.has_disabled_owner(task) => {
                CancelCause::OwnerDisabled { since: Since }
            }
            None if open.is_backlog() => CancelCause::TaskDeleted,
            Some(_) | None => return false,
        };
        let Some(event) = execution_rules::stop(&open, cause) else {
            return false;
        };
        self.as_scheduler(|step| step.record(open.tenant, event));
        self.continue_after(&open);
        true
    }
}

impl ClusterState {
    pub(crate) fn set_owner(&mut self, tenant: TenantId, task: TaskId, owner: &Arc<str>) {
        let owner = self.interned.owner(owner);
        if let Some(task) = self.index.get(tenant, task).and_then(|slot| self.tasks.get_mut(slot)) {
            task.owner = owner;
        }
    }

    pub(crate) fn has_disabled_owner(&self, task: &Task) -> bool {
        self.supports(Capability::OwnerEnforcement) && self.security.is_disabled(task.tenant, &task.owner)
    }
}
