//! Tenant deletion: removes all of a tenant's data from the state.
//!
//! The tenant keeps its number, and its hash chain continues if it is recreated. Revoked tokens and disabled
//! users are kept, because a signed token is valid until it expires regardless of its tenant.
//!
//! Invariant: the work of one command is bounded. A tenant with too many tasks loses a batch of them per
//! command, and everything else with the last one.
//!
//! Does not contain: data on the nodes' disks, which they remove according to [`ClusterState::deletions`].

use std::collections::BTreeMap;
use std::sync::Arc;

use escapement_base::codec::Since;
use escapement_base::identifier::{ExecutionId, TaskId, TenantId};
use escapement_base::limits::TENANT_TASKS_PER_COMMAND_MAX;
use serde::{Deserialize, Serialize};

use crate::messages::event::Event;
use crate::messages::record::Record;
use crate::messages::response::{Accepted, Rejection};
use crate::state::apply::ApplyContext;
use crate::state::assertions::Asserted as _;
use crate::state::{CLUSTER_TENANT, ClusterState};
use crate::tenants::deletion::TenantEvent;

/// The latest deletion of a tenant.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Deletion {
    /// The sequence of the deletion record in the tenant's hash chain. Earlier bodies are erased.
    pub sequence: u64,
    /// The log index of that record.
    pub log_index: u64,
}

impl ClusterState {
    /// The tenants that were deleted, including those that were recreated since.
    #[must_use]
    pub fn deletions(&self) -> &BTreeMap<TenantId, Deletion> {
        &self.deletions
    }

    /// Whether a tenant was deleted, and nothing has happened in it since.
    #[must_use]
    pub fn is_gone(&self, tenant: TenantId) -> bool {
        let head = self.tenants.get(tenant.0 as usize).map(|tenant| tenant.head.sequence);
        self.deletions.get(&tenant).is_some_and(|deletion| Some(deletion.sequence) == head)
    }

    pub(crate) fn evolve_tenant(&mut self, record: &Record, event: &TenantEvent) {
        let tenant = record.header.tenant;
        match event {
            TenantEvent::Emptied { tasks, .. } => self.forget_tasks(tenant, *tasks as usize),
            TenantEvent::Deleted { .. } if record.ends_tenant() => {
                self.forget_tenant(tenant);
                let sequence = record.header.sequence;
                let log_index = record.header.log_index;
                self.deletions.insert(tenant, Deletion { sequence, log_index });
            }
            // The effects of erased events are no longer in the state.
            TenantEvent::Deleted { .. } | TenantEvent::Erased { .. } => {}
        }
    }

    /// Forgets the first tasks of a tenant.
    fn forget_tasks(&mut self, tenant: TenantId, most: usize) {
        let slots: Vec<u32> = self.index.after(tenant, None).take(most).collect();
        for slot in slots {
            let Some(task) = self.tasks.get(slot).asserted("the index lists only existing tasks") else {
                continue;
            };
            let id = task.id;
            let open: Vec<ExecutionId> = self.open_executions_of(task).copied().collect();
            open.into_iter().for_each(|execution| self.forget_execution(execution));
            self.forget_task(tenant, id, slot);
        }
    }

    /// Forgets a task; its executions stay.
    pub(crate) fn forget_task(&mut self, tenant: TenantId, task: TaskId, slot: u32) {
        self.index.remove(tenant, task);
        self.monitors.forget(tenant, Some(task));
        if let Some(gone) = self.tasks.take(slot) {
            self.name_index.remove(&gone);
            self.quotas.change(tenant, |used| {
                used.tasks = used.tasks.checked_sub(1).asserted("every task is counted").unwrap_or(0)
            });
            self.accounts.tasks.remove(tenant, gone.old_account_bytes());
            self.accounts.sources.set_task(&gone, false);
            self.listeners.remove(tenant, task, &gone.rules);
            self.unregister_rules(tenant, &gone.rules);
            self.named_hosts.release(tenant, &gone.named_hosts());
            self.callers.remove((tenant, task), &gone.rules);
            self.forget_loan(&gone);
        }
        self.forget_backfills(tenant, task);
        self.chains.link(tenant, task, None);
        self.forget_dates_of((tenant, task));
        self.deadlines.forget((tenant, task));
        self.timers.forget((tenant, task));
        self.holds.forget_task((tenant, task));
        self.call_authors.remove(&(tenant, task));
        self.backlogs.task_deleted((tenant, task));
    }

    fn forget_execution(&mut self, id: ExecutionId) {
        let steps: Vec<ExecutionId> =
            self.workflow_run(id).into_iter().flat_map(|run| run.open_steps()).collect();
        steps.into_iter().for_each(|step| self.forget_execution(step));
        self.workflows.forget(id);
        self.detach_execution(id, None);
        self.reopened.remove(&id);
        if let Some(open) = self.executions.remove(&id) {
            self.accounts.queues.remove(&open, &self.queue);
            self.queue.forget_parked(&open);
            self.timers.closed(&open);
            self.backlogs.closed(&open);
            self.quotas.closed(&open);
            self.accounts.closed(&open);
            self.accounts.sources.closed(&open);
        }
    }

    /// Removes everything of a tenant except the head of its hash chain.
    pub fn forget_tenant(&mut self, tenant: TenantId) {
        self.forget_tasks(tenant, usize::MAX);
        // Executions of previously deleted tasks that are still running.
        let open = self.executions.values().filter(|open| open.tenant == tenant);
        for id in open.map(|open| open.id).collect::<Vec<_>>() {
            self.forget_execution(id);
        }
        self.queue.forget(tenant);
        self.window.forget(tenant);
        self.bulks.retain(|_, bulk| bulk.tenant != tenant);
        self.accounts.bulks.forget(tenant);
        self.accounts.queues.forget(tenant);
        self.memory.high.remove(&tenant);
        self.publications.forget(tenant);
        self.calendars.forget(tenant);
        self.holds.forget(tenant);
        self.chains.forget(tenant);
        self.by_date.forget(tenant);
        self.workflows.forget_tenant(tenant);
        self.security.forget(tenant);
        self.notifications.forget(tenant);
        self.alerts.forget(tenant);
        self.bulk_operations.retain(|(owner, _)| *owner != tenant);
        self.hooks.forget(tenant);
        self.agents.forget(tenant);
        self.monitors.forget(tenant, None);
        self.quotas.set.remove(&tenant);
        self.shards.forget(tenant);
    }
}

impl ApplyContext<'_> {
    pub(crate) fn delete_tenant(&mut self, name: &Arc<str>) -> Result<Accepted, Rejection> {
        let since = Since;
        let copies = self.replica.deletable_copies(name)?;
        let number = self.replica.tenant_number(name).filter(|number| !self.replica.is_gone(*number));
        let Some(tenant) = number.filter(|_| **name != *CLUSTER_TENANT) else {
            if copies.is_empty() {
                return Err(Rejection::NoSuchTenant { tenant: name.clone(), since });
            }
            copies.into_iter().for_each(|copy| self.record_deletion(copy));
            return Ok(Accepted::Done);
        };
        if let Some((hold, _)) = self.replica.legal_holds.of(tenant).next() {
            return Err(Rejection::TenantHeld { hold: hold.clone(), since });
        }
        let used = self.replica.used(tenant);
        let left = used.tasks.saturating_sub(TENANT_TASKS_PER_COMMAND_MAX as u64);
        if left > 0 {
            let tasks = u32::try_from(TENANT_TASKS_PER_COMMAND_MAX).unwrap_or(u32::MAX);
            self.record(tenant, Event::Tenant(TenantEvent::Emptied { tasks, since }));
            return Ok(Accepted::TenantEmptied { left, since });
        }
        copies.into_iter().chain([tenant]).for_each(|number| self.record_deletion(number));
        Ok(Accepted::Done)
    }

    pub(crate) fn record_deletion(&mut self, tenant: TenantId) {
        let name = self
            .replica
            .tenant_name(tenant)
            .cloned()
            .asserted("the tenant is registered")
            .unwrap_or_default();
        let used = self.replica.used(tenant);
        let tasks = used.tasks;
        let executions = used.open_executions;
        let deleted = TenantEvent::Deleted { tenant: name, tasks, executions, since: Since };
        self.record(TenantId::CLUSTER, Event::Tenant(deleted.clone()));
        self.record(tenant, Event::Tenant(deleted));
    }
}
