//! Counts the bytes that each tenant holds in the state.
//!
//! Each collection keeps a [`Tally`] of its items. An item counts with a fixed cost, which covers its indexes and its row in the read
//! models, and with the bytes that users chose. Decisions depend on these costs, so changing one needs a new format.
//!
//! Invariant: the counts are a function of the state, so a replica that is restored from a snapshot has the same.
//!
//! Does not contain: settings such as secrets, calendars and hooks, which have fixed limits for each tenant.

use std::collections::BTreeMap;

use super::Replica;
use super::lease_matching::MarkedJobs;
use super::queue_counts::QueueCounts;
use crate::execution::state::Execution;
use crate::identifier::{TaskId, TenantId};
use crate::memory::MemoryUsage;
use crate::planted::Defect;
use crate::task::sealed::Sealed;
use crate::task::state::Task;

pub(super) const TASK_BYTES: usize = 400;
const EXECUTION_BYTES: usize = 1_000;
/// A run, each of its steps, a backfill, or a published event.
pub(super) const RUN_BYTES: usize = 400;
/// A value in a list, such as a matrix.
pub(super) const VALUE_BYTES: usize = 80;
/// A shorter definition is covered by the fixed cost of its executions.
const COUNTED_DEFINITION_BYTES_MIN: usize = 512;

/// Bytes by tenant.
#[derive(Clone, Debug, Default)]
pub(super) struct Tally {
    by_tenant: BTreeMap<TenantId, u64>,
    total: u64,
}

impl Tally {
    pub(super) fn add(&mut self, tenant: TenantId, bytes: usize) {
        self.replace(tenant, 0, bytes);
    }

    pub(super) fn remove(&mut self, tenant: TenantId, bytes: usize) {
        self.replace(tenant, bytes, 0);
    }

    pub(super) fn replace(&mut self, tenant: TenantId, before: usize, after: usize) {
        let held = self.by_tenant.entry(tenant).or_default();
        debug_assert!(*held >= before as u64, "only what was counted is removed");
        let removed = (before as u64).min(*held);
        *held = *held - removed + after as u64;
        self.total = self.total - removed + after as u64;
    }

    pub(super) fn forget(&mut self, tenant: TenantId) {
        self.total -= self.by_tenant.remove(&tenant).unwrap_or(0);
    }

    /// The bytes of one tenant, or of all.
    pub(super) fn of(&self, tenant: Option<TenantId>) -> u64 {
        match tenant {
            Some(tenant) => self.by_tenant.get(&tenant).copied().unwrap_or(0),
            None => self.total,
        }
    }
}

/// The tallies of the collections that the replica itself holds.
#[derive(Clone, Debug, Default)]
pub(super) struct Accounts {
    pub(super) tasks: Tally,
    pub(super) bulks: Tally,
    pub(super) backfills: Tally,
    pub(super) executions: Tally,
    pub(super) queues: QueueCounts,
    /// The number of jobs that were handed back, and are not in the queue again yet.
    pub(super) returned: usize,
    pub(super) marked: MarkedJobs,
    /// How many executions share a definition, by its task, version and size. It outlives a change of its task.
    definitions: BTreeMap<(TenantId, TaskId, u32, usize), usize>,
}

pub(super) fn size_of_value(value: Option<&Sealed>) -> usize {
    value.map_or(0, Sealed::size)
}

pub(super) fn bytes_of_task(task: &Task) -> usize {
    let state = &task.activity.extension;
    let state_bytes = size_of_value(state.watermarks.as_ref()) + state.exemptions.memory_bytes();
    TASK_BYTES + task.definition.size() + state_bytes
}

fn bytes_of(open: &Execution) -> usize {
    let bound = open.binding.as_ref().map_or(0, |binding| {
        let options = &binding.extension;
        let of_key = options
            .key
            .as_ref()
            .map_or(0, |key| RUN_BYTES + key.len() + VALUE_BYTES * binding.requesters.len());
        let reason = options.override_reason.as_ref().map_or(0, |reason| reason.len());
        let for_workers = options.headers.as_ref().map_or(0, |headers| RUN_BYTES + headers.size())
            + options.given_defaults.as_ref().map_or(0, |names| RUN_BYTES + VALUE_BYTES * names.len())
            + options.hand_backs.as_ref().map_or(0, |all| RUN_BYTES + all.worker_bytes());
        size_of_value(binding.parameters.as_ref())
            + size_of_value(binding.matrix.as_ref())
            + of_key
            + reason
            + for_workers
    });
    EXECUTION_BYTES + bound + size_of_value(open.cause.as_ref()) + size_of_value(open.retry_items.as_ref())
}

impl Accounts {
    pub(super) fn opened(&mut self, open: &Execution) {
        self.executions.add(open.tenant, bytes_of(open));
        self.marked.add(open);
        self.returned += usize::from(open.options().is_returned);

        let size = open.definition.size();
        if size >= COUNTED_DEFINITION_BYTES_MIN {
            let users =
                self.definitions.entry((open.tenant, open.task, open.task_version, size)).or_default();
            *users += 1;
            if *users == 1 {
                self.executions.add(open.tenant, size);
            }
        }
    }

    pub(super) fn closed(&mut self, open: &Execution) {
        self.marked.remove(open);
        self.returned -= usize::from(open.options().is_returned);
        if !Defect::LeakedAccount.is_planted() {
            self.executions.remove(open.tenant, bytes_of(open));
        }

        let size = open.definition.size();
        let key = (open.tenant, open.task, open.task_version, size);
        let Some(users) = self.definitions.get_mut(&key) else { return };
        *users -= 1;
        if *users == 0 {
            self.definitions.remove(&key);
            self.executions.remove(open.tenant, size);
        }
    }
}

impl Replica {
    /// The number of executions that wait for a worker, including those that one has handed back.
    #[must_use]
    pub fn queue_depth(&self) -> usize {
        self.queue.len() + self.accounts.returned
    }

    /// The memory that a tenant holds, or all tenants together.
    #[must_use]
    pub fn memory_usage(&self, tenant: Option<TenantId>) -> MemoryUsage {
        let Accounts { tasks, bulks, backfills, executions, .. } = &self.accounts;
        MemoryUsage {
            tasks: tasks.of(tenant) + bulks.of(tenant),
            executions: executions.of(tenant),
            timers: self.timers.held.of(tenant),
            runs: self.workflows.held.of(tenant)
                + self.chains.held.of(tenant)
                + self.publications.held.of(tenant)
                + backfills.of(tenant),
            requests: self.window.held(tenant),
        }
    }

    /// Counts a restored state.
    pub(super) fn with_accounts(mut self) -> Self {
        let accounts = &mut self.accounts;
        for task in self.tasks.iter() {
            accounts.tasks.add(task.tenant, bytes_of_task(task));
        }
        self.executions.values().for_each(|open| accounts.opened(open));
        self.bulks.values().for_each(|bulk| accounts.bulks.add(bulk.tenant, bulk.bytes()));
        self.backfills
            .values()
            .for_each(|backfill| accounts.backfills.add(backfill.tenant, backfill.bytes()));
        self.recount_queues(self.logged);
        self
    }
}
