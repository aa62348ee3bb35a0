//! Copies one tenant's state from one replica into another.
//!
//! A tenant travels as a replica that contains nothing else, in the format of a snapshot. Values that are counted per
//! cluster (the tenant's number, slots, revisions and turns) are assigned again by each copy.
//!
//! Invariant: extracting a tenant right after installing it gives the same bytes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use escapement_base::collecting::SharedSort as _;
use escapement_base::identifier::TenantId;

use crate::executions::state::Execution;
use crate::messages::record::ChainHead;
use crate::starts::rules::backfills::Backfill;
use crate::state::ClusterState;
use crate::state::assertions::Asserted as _;
use crate::tasks::rules::bulk::Bulk;
use crate::tasks::sealed::Sealed;
use crate::tasks::state::Task;
use crate::tenants::shard::{Manifest, StateWriter};

/// The tenant's number in a replica from [`ClusterState::extract`].
pub const EXTRACTED: TenantId = TenantId(1);
/// The slot of an open execution whose task was deleted.
const NO_SLOT: u32 = u32::MAX;

/// The tenant's number in the replica that is read, and in the one that is written.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Transfer {
    pub(crate) from: TenantId,
    pub(crate) to: TenantId,
    /// The log entry that makes the copy.
    pub(crate) log_index: u64,
}

impl Transfer {
    /// The tenant's entries of a map, renumbered.
    pub(crate) fn entries<K: Clone, V: Clone>(
        self,
        map: &BTreeMap<(TenantId, K), V>,
    ) -> impl Iterator<Item = ((TenantId, K), V)> {
        let own = map.iter().filter(move |((tenant, _), _)| *tenant == self.from);
        own.map(move |((_, key), value)| ((self.to, key.clone()), value.clone()))
    }

    /// The tenant's members of a set, renumbered.
    pub(crate) fn members<K: Clone>(
        self,
        set: &BTreeSet<(TenantId, K)>,
    ) -> impl Iterator<Item = (TenantId, K)> {
        set.iter().filter(move |(tenant, _)| *tenant == self.from).map(move |(_, key)| (self.to, key.clone()))
    }
}

impl ClusterState {
    /// A replica with only this tenant, under the number [`EXTRACTED`]. It has no search index.
    #[must_use]
    pub fn extract(&self, tenant: TenantId) -> Self {
        let mut alone = Self {
            logged: self.logged,
            format: self.format,
            corrections: self.corrections,
            zone_data: self.zone_data.clone(),
            ..Self::default()
        };
        alone.add_tenant(EXTRACTED, &self.tenant_name(tenant).cloned().unwrap_or_default());
        let own = self.executions.values().filter(|open| open.tenant == tenant);
        alone.transfer(
            self,
            own.cloned().collect(),
            Transfer { from: tenant, to: EXTRACTED, log_index: 0 },
            0..,
        );
        alone
    }

    /// Encodes a replica from [`ClusterState::extract`], whose tenant's hash chain ended at `head`.
    #[must_use]
    pub fn to_parts(&self, head: ChainHead) -> (Manifest, Vec<Sealed>) {
        let mut writer = StateWriter::new();
        let written = self.freeze().write_to(&mut writer);
        debug_assert!(written.is_ok(), "writing to memory cannot fail");
        let (digest, parts) = writer.finish();
        let manifest = Manifest {
            head,
            digest,
            parts: u32::try_from(parts.len()).unwrap_or(u32::MAX),
            format: self.format,
            logged: self.logged,
            corrections: self.corrections,
        };
        (manifest, parts)
    }

    pub(super) fn transfer(
        &mut self,
        source: &Self,
        executions: Vec<Arc<Execution>>,
        transfer: Transfer,
        slots: impl Iterator<Item = u32>,
    ) {
        // There is no `..`, so that a new field does not compile until it is copied or listed as not needing it.
        let Self {
            window,
            bulks,
            backfills,
            catch_ups,
            bulk_operations,
            publications,
            calendars,
            chains,
            by_date,
            workflows,
            security,
            notifications,
            legal_holds,
            hooks,
            timers,
            backlogs: _,
            alerts,
            monitors,
            quotas,
            deadlines,
            restores,
            memory,
            holds,
            call_authors,
            // Copied by the functions below.
            tasks: _,
            executions: _,
            reopened: _,
            queue: _,
            agents: _,
            // Derived.
            accounts: _,
            index: _,
            bloom_index: _,
            name_index: _,
            interned: _,
            pool_users: _,
            named_hosts: _,
            callers: _,
            leased: _,
            listeners: _,
            // The cluster's own.
            logged: _,
            tenants: _,
            tenant_numbers: _,
            workers: _,
            gone: _,
            drained: _,
            zone_data: _,
            format: _,
            corrections: _,
            settings: _,
            node_lease: _,
            deletions: _,
            shards: _,
            turns: _,
            revisions: _,
            budget: _,
        } = source;
        let tenant = transfer.to;
        self.transfer_tasks(source, transfer, slots);
        self.transfer_agents(source, transfer);
        self.transfer_executions(source, executions, transfer);
        for (id, bulk) in bulks.iter().filter(|(_, bulk)| bulk.tenant == transfer.from) {
            self.accounts.bulks.add(tenant, bulk.bytes());
            self.bulks.insert(*id, Bulk { tenant, ..bulk.clone() });
        }
        for (id, backfill) in backfills.iter().filter(|(_, backfill)| backfill.tenant == transfer.from) {
            let slot = self
                .index
                .get(tenant, backfill.task)
                .asserted("a backfill ends with its task")
                .unwrap_or(NO_SLOT);
            self.insert_backfill(*id, Backfill { tenant, slot, ..backfill.clone() });
        }
        let operations = bulk_operations.iter().filter(|(owner, _)| *owner == transfer.from);
        self.bulk_operations.extend(operations.map(|(_, operation)| (tenant, operation.clone())));
        self.quotas.set.extend(quotas.set.get(&transfer.from).map(|quota| (tenant, *quota)));
        self.memory.high.extend(memory.high.get(&transfer.from).map(|_| tenant));
        self.window.transfer(window, transfer);
        self.publications.transfer(publications, transfer);
        self.calendars.transfer(calendars, transfer);
        self.chains.transfer(chains, transfer);
        self.by_date.transfer(by_date, transfer);
        self.workflows.transfer(workflows, transfer);
        self.security.transfer(security, transfer);
        let cluster_head = self.head(TenantId::CLUSTER).sequence;
        self.notifications.transfer(notifications, transfer, cluster_head);
        self.legal_holds.transfer(legal_holds, transfer);
        self.hooks.transfer(hooks, transfer);
        self.holds.transfer(holds, transfer);
        self.catch_ups.transfer(catch_ups, transfer);
        self.call_authors.extend(transfer.entries(call_authors));
        self.timers.transfer(timers, transfer);
        self.alerts.transfer(alerts, transfer);
        self.monitors.transfer(monitors, transfer);
        self.deadlines.transfer(deadlines, transfer);
        self.restores.transfer(restores, transfer);
    }

    fn transfer_tasks(&mut self, source: &Self, transfer: Transfer, slots: impl Iterator<Item = u32>) {
        for (task, slot) in source.tasks_of(transfer.from, None).zip(slots) {
            self.revisions += 1;
            self.register_interned_rules(transfer.to, &task.rules);
            self.insert_unsearchable_task(Task {
                tenant: transfer.to,
                slot,
                revision: self.revisions,
                ..task.clone()
            });
        }
    }

    /// An attempt keeps its holder. Incarnations are unique, so no worker of another cluster mistakes it for its own.
    fn transfer_executions(
        &mut self,
        source: &Self,
        mut executions: Vec<Arc<Execution>>,
        transfer: Transfer,
    ) {
        executions.shared_sort_by_key(|open| open.turn);
        for open in executions.iter_mut().map(Arc::make_mut) {
            self.turns += 1;
            open.turn = self.turns;
            open.tenant = transfer.to;
            open.slot = self.index.get(transfer.to, open.task).unwrap_or(NO_SLOT);
            self.accounts.sources.opened(open, &self.tasks, &self.index);
        }
        self.queue.transfer(&source.queue, transfer, &executions);
        for open in executions {
            if let Some((_, at)) = source.reopened.get(&open.id) {
                self.reopened.insert(open.id, (transfer.log_index, *at));
            }
            if open.grant().is_some_and(|grant| grant.is_leased()) {
                self.leased.insert(open.id);
            }
            self.timers.opened(&open);
            self.backlogs.opened(&open, open.slot != NO_SLOT);
            self.quotas.opened(&open);
            self.accounts.opened(&open);
            self.accounts.queues.add(&open, &self.queue);
            self.executions.insert(open.id, open);
        }
    }
}
