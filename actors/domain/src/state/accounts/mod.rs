//! Counts the bytes that each tenant holds in the state.
//!
//! Every field of the replica is listed here: under a kind of usage, or as free, with the reason. Its parts do the same with `account!`,
//! and their items with `footprint!`. A new field therefore does not compile until somebody has decided what it costs.
//!
//! Invariant: the counts are a function of the state, so a replica that is restored from a snapshot has the same. Both they and the
//! counts of format 24 are kept in every format, so adopting a format counts nothing again.

mod sources;

use std::collections::BTreeMap;

pub(crate) use self::sources::bytes_of_rules;
pub(crate) use self::sources::{Body, Sources};
use escapement_base::footprint::require_flat;
use escapement_base::identifier::{TaskId, TenantId};

use super::ClusterState;
use crate::encoding::capability::Capability;
use crate::executions::state::Execution;
use crate::placement::rules::lease_matching::JobIndex;
use crate::placement::rules::queue_counts::QueueCounts;
use crate::state::footprint::{Account, Tally, account};
use crate::tasks::sealed::Sealed;
use crate::tenants::memory::MemoryUsage;

/// What a task counts for beside its own fields: its places in the indexes, its share of small rules, and its row in the read models.
pub(crate) const TASK_INDEX_BYTES: usize = 256;
/// What an execution counts for beside its own fields: its places in the queue and the indexes, and its row in the read models.
pub(crate) const EXECUTION_INDEX_BYTES: usize = 280;

// The fixed costs of the account of format 24. Decisions depend on them, so they never change.
pub(crate) const TASK_BYTES: usize = 400;
/// A run, each of its steps, a backfill, or a published event.
pub(crate) const RUN_BYTES: usize = 400;
/// A value in a list, such as a matrix.
pub(crate) const VALUE_BYTES: usize = 80;

pub(crate) fn size_of_value(value: Option<&Sealed>) -> usize {
    value.map_or(0, Sealed::size)
}

/// What the replica derives from its tasks and executions as they come and go.
#[derive(Clone, Debug, Default)]
pub(crate) struct Accounts {
    pub(crate) sources: Sources,
    // These four tallies and `definitions` belong to the account of format 24.
    pub(crate) tasks: Tally,
    pub(crate) bulks: Tally,
    pub(crate) backfills: Tally,
    pub(crate) executions: Tally,
    pub(crate) queues: QueueCounts,
    /// The number of jobs that were handed back, and are not in the queue again yet.
    pub(crate) returned: usize,
    pub(crate) job_index: JobIndex,
    /// How many executions share a definition, by its task, version and size. It outlives a change of its task.
    pub(crate) definitions: BTreeMap<(TenantId, TaskId, u32, usize), usize>,
}

account! {
    Accounts {
        counted: sources;
        flat: returned;
        free:
            tasks = "the account below format 25",
            bulks = "the account below format 25",
            backfills = "the account below format 25",
            executions = "the account below format 25",
            definitions = "the account below format 25",
            queues = "counted with the queue's classes. Their traffic differs between nodes",
            job_index = "covered by the fixed cost of an execution";
    }
}

impl Accounts {
    pub(crate) fn opened(&mut self, open: &Execution) {
        self.old_opened(open);
        self.job_index.add(open);
        self.returned += usize::from(open.options().is_returned);
    }

    pub(crate) fn closed(&mut self, open: &Execution) {
        self.old_closed(open);
        self.job_index.remove(open);
        self.returned -= usize::from(open.options().is_returned);
    }
}

/// Assigns each field of the replica to a kind of [`MemoryUsage`], or declares it flat or free as `account!` does.
macro_rules! kinds {
    ($($kind:ident = $($counted:ident),+;)+ @flat $($flat:ident),+; @free $($free:ident = $reason:literal),+;) => {
        impl ClusterState {
            fn complete_memory_usage(&self, tenant: Option<TenantId>) -> MemoryUsage {
                let Self { $($($counted,)+)+ $($flat,)+ $($free: _,)+ } = self;
                let _never_called = || { $(require_flat($flat);)+ };
                MemoryUsage { $($kind: 0 $(+ $counted.held(tenant))+,)+ }
            }

            /// The bytes in each counted collection.
            #[cfg(test)]
            pub(crate) fn collections(&self) -> BTreeMap<String, u64> {
                let mut collections = BTreeMap::new();
                $($(self.$counted.list(stringify!($counted), &mut collections);)+)+
                collections
            }
        }
    };
}

kinds! {
    tasks = tasks, bulks, pool_users, named_hosts, callers, call_authors, listeners, catch_ups, calendars, security,
        notifications, alerts, legal_holds, hooks, agents, monitors, deadlines, holds, quotas, restores,
        memory, shards;
    executions = executions, accounts, queue, backlogs;
    timers = timers;
    runs = workflows, chains, by_date, publications, backfills, bulk_operations;
    requests = window, reopened;
    @flat logged, format, corrections, node_lease, turns, revisions;
    @free
        index = "covered by the fixed cost of a task",
        name_index = "covered by the fixed cost of a task",
        bloom_index = "covered by the fixed cost of a task",
        leased = "covered by the fixed cost of an execution",
        interned = "a cache of a fixed number of entries",
        budget = "it lasts for one entry of the log",
        tenants = "one entry for each tenant",
        tenant_numbers = "one entry for each tenant",
        deletions = "one entry for each tenant",
        workers = "one entry for each node",
        gone = "one entry for each recent restart of a node",
        drained = "one entry for each node",
        settings = "one entry for each node",
        zone_data = "the name of a version";
}

impl ClusterState {
    /// The number of executions that wait for a worker, including those that one has handed back.
    #[must_use]
    pub fn queue_depth(&self) -> usize {
        self.queue.len() + self.accounts.returned
    }

    /// The memory that a tenant holds, or all tenants together.
    #[must_use]
    pub fn memory_usage(&self, tenant: Option<TenantId>) -> MemoryUsage {
        if self.supports(Capability::CompleteAccounts) {
            self.complete_memory_usage(tenant)
        } else {
            self.old_memory_usage(tenant)
        }
    }

    /// Counts a restored state.
    pub(crate) fn with_accounts(mut self) -> Self {
        let accounts = &mut self.accounts;
        for task in self.tasks.iter() {
            accounts.tasks.add(task.tenant, task.old_account_bytes());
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
