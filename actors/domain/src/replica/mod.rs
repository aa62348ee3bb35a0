//! The replicated state: every tenant, task, open execution and worker, and the only way to change it.
//!
//! [`ClusterState::apply`] turns a committed command into records. It decides step by step on the current state;
//! each event is hash-chained and applied immediately, so later decisions see it. After every command, all
//! possible attempts are granted.
//!
//! Invariants: state changes only through records, so a fold over all tenants' records in (log index,
//! ordinal) order gives the same state. The work of one entry is [bounded](budget), and [`ClusterState::left_over`]
//! reports a remainder.
//!
//! Does not contain: side effects. Nothing is started, sent or stored here.
//!
//! | modules | purpose |
//! | --- | --- |
//! | `apply`, `evolve` | applying a command (deduplicate, decide, record, grant), and applying a record, which cannot fail |
//! | `placement/`, `limits`, `pool_members`, `breakers`, `leases` | which execution runs next and where: fair shares, queue classes, pools, limits, rates, limits per key, circuit breakers, external workers |
//! | `agents/` | the registry of agents, their instances, grants and loans to hosts, and the results and silences of their attempts. Heartbeats are not in the state |
//! | `slots`, `index`, `name_index`, `names`, `interning` | tasks in shared chunks, their indexes by ID and by name, the rule of unique names, and deduplication of values that many tasks share |
//! | `window`, `responses` | cached responses for repeated commands |
//! | `accounts`, `memory_limits`, `quotas` | what each tenant holds, and the limits on it |
//! | `queue_counts` | the depth, age and traffic of each external queue |
//! | `starts/` | whether an execution opens, waits, is skipped or is refused, for every way to start it |
//! | `changing` | atomic changes of several tasks |
//! | `chains/`, `listeners`, `publications`, `causes`, `parameters` | dependencies and runs of chains and workflows, event subscriptions, published events in progress, and the source of an execution's inputs and parameters |
//! | `by_date/`, `business_dates` | joins, waits and reruns by date, and the date of a run |
//! | `calendars`, `backfills`, `backlog`, `bulk_operations`, `alerts`, `incidents`, `monitors`, `deadlines`, `unattended` | the state of these features |
//! | `shards/` | where each tenant lives; the `source` and `target` of a move; `transfer`, which copies one tenant between replicas and must cover all of its state |
//! | `snapshot`, `restoring`, `fencing`, `tenants` | snapshots, settling a state that was restored from a backup, its fencing tokens, and deleting a tenant |

mod accounts;
pub mod agents;
pub mod alerts;
pub mod api_keys;
mod apply;
pub mod backfills;
pub mod backlog;
pub mod bloom_index;
mod breakers;
pub mod budget;
mod bulk;
mod bulk_operations;
mod business_dates;
mod by_date;
pub mod calendars;
mod calls;
pub mod causes;
pub mod chains;
mod changes;
mod changing;
pub mod corrections;
mod counting;
pub mod deadlines;
mod evolve;
mod executions;
mod expiry;
pub mod fencing;
pub mod hooks;
mod incidents;
mod index;
mod interning;
mod intervals;
mod key_holders;
mod lease_matching;
mod leases;
pub mod legal_holds;
mod limits;
mod listeners;
mod memory_limits;
pub mod monitors;
mod name_index;
mod names;
pub mod notifications;
mod opening;
mod owners;
mod parameters;
mod pauses;
pub mod placement;
pub mod pool_members;
mod publications;
pub mod queue_counts;
mod quotas;
mod redefinition;
mod reencryption;
mod requesters;
mod resolutions;
mod responses;
mod restoring;
mod run_references;
pub mod schedule_index;
pub mod security;
pub mod shards;
mod sign_outs;
pub mod slots;
pub mod snapshot;
mod snapshot_executions;
mod snapshot_hash;
mod snapshot_parts;
mod snapshot_timers;
mod stages;
mod starts;
mod tasks;
mod tenants;
mod test_exemptions;
mod test_histories;
mod timers;
pub mod unattended;
mod users;
mod wait_notes;
mod watermarks;
pub mod window;
mod workers;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

pub use self::wait_notes::WAIT_NOTES_PER_COMMAND_MAX;
pub(crate) use accounts::bytes_of_rules;
use alerts::Alerts;
use backfills::{Backfill, CatchUps};
use bloom_index::{BloomIndex, BloomQuery};
use budget::Budget;
use bulk::Bulk;
use calendars::Calendars;
use chains::{Chains, Workflows};
use corrections::Corrections;
use deadlines::Deadlines;
use index::Index;
use interning::Interned;
use legal_holds::LegalHolds;
use listeners::Listeners;
use monitors::Monitors;
use name_index::NameIndex;
use notifications::Notifications;
use placement::{Condition, Queue, Workers};
use publications::Publications;
pub use quotas::QuotaUsage;
use quotas::Quotas;
use security::Security;
use serde::{Deserialize, Serialize};
use slots::Slots;
pub use tenants::Deletion;
use users::UsageCounts;
use window::Window;

use crate::bulk_operation::BulkOperation;
use crate::capability::Capability;
use crate::codec;
use crate::configuration::Settings;
use crate::execution::state::Execution;
use crate::footprint::{Counted, Recounted};
use crate::identifier::{CommandId, ExecutionId, Incarnation, NodeId, TaskId, TenantId};
use crate::record::ChainHead;
use crate::task::state::Task;
use crate::timestamp::{Span, Timestamp};

/// The name of the tenant to which the cluster's own events belong; no client can carry it.
pub const CLUSTER_TENANT: &str = "$cluster";

/// The cost of inspecting one task, in units of skipping one.
const INSPECTION_COST: usize = 32;
/// Up to this many candidates are collected and sorted instead of scanning the ID index.
const SORTED_CANDIDATES_MAX: usize = 32_768;

/// The replicated state.
#[derive(Clone, Debug)]
pub struct ClusterState {
    logged: Timestamp,
    tenants: Vec<Tenant>,
    tenant_numbers: BTreeMap<Arc<str>, TenantId>,
    tasks: Slots,
    index: Index,
    name_index: NameIndex,
    bloom_index: BloomIndex,
    executions: Counted<ExecutionId, Arc<Execution>, { accounts::EXECUTION_INDEX_BYTES }>,
    reopened: Counted<ExecutionId, (u64, Timestamp)>,
    queue: Queue,
    /// Values shared between tasks; not part of a snapshot.
    interned: Interned,
    pool_users: UsageCounts,
    /// The hosts that tasks select by name.
    named_hosts: UsageCounts,
    callers: calls::Callers,
    workers: Workers,
    /// Executions leased to external workers.
    leased: BTreeSet<ExecutionId>,
    /// Lost worker incarnations and when each was lost, kept for the deduplication window.
    gone: BTreeMap<(NodeId, Incarnation), Timestamp>,
    /// Drained nodes.
    drained: BTreeSet<NodeId>,
    window: Window,
    bulks: Counted<CommandId, Bulk>,
    backfills: Counted<CommandId, Backfill>,
    catch_ups: CatchUps,
    bulk_operations: Recounted<(TenantId, Arc<BulkOperation>)>,
    /// Which tasks listen to which events.
    listeners: Listeners,
    publications: Publications,
    calendars: Calendars,
    chains: Chains,
    by_date: by_date::ByDate,
    workflows: Workflows,
    /// The version of the zone data by which every task is planned; empty if none was adopted.
    zone_data: Arc<str>,
    /// The newest version of the formats that every member reads.
    format: u8,
    /// How often logged time went back.
    corrections: Corrections,
    security: Security,
    notifications: Notifications,
    legal_holds: LegalHolds,
    hooks: hooks::Hooks,
    timers: timers::Timers,
    backlogs: backlog::Backlogs,
    holds: starts::Holds,
    call_authors: calls::CallAuthors,
    agents: agents::Agents,
    restores: fencing::Restores,
    alerts: Alerts,
    monitors: Monitors,
    /// The configuration that each node reported.
    settings: BTreeMap<NodeId, Settings>,
    /// See [`ClusterState::node_lease`]; `None` until it is first changed.
    node_lease: Option<Span>,
    quotas: Quotas,
    accounts: accounts::Accounts,
    memory: memory_limits::MemoryState,
    deletions: BTreeMap<TenantId, Deletion>,
    deadlines: Deadlines,
    shards: shards::Shards,
    turns: u64,
    revisions: u64,
    budget: Budget,
}

/// A tenant and the head of its hash chain.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tenant {
    /// Its name.
    pub name: Arc<str>,
    /// The head of its hash chain.
    pub head: ChainHead,
}

impl Default for ClusterState {
    fn default() -> Self {
        let cluster = Tenant { name: CLUSTER_TENANT.into(), head: ChainHead::default() };
        Self {
            logged: Timestamp::MIN,
            tenant_numbers: BTreeMap::from([(cluster.name.clone(), TenantId::CLUSTER)]),
            tenants: vec![cluster],
            tasks: Slots::default(),
            index: Index::default(),
            name_index: NameIndex::default(),
            bloom_index: BloomIndex::default(),
            executions: Counted::default(),
            reopened: Counted::default(),
            queue: Queue::default(),
            interned: Interned::default(),
            pool_users: UsageCounts::default(),
            named_hosts: UsageCounts::default(),
            callers: calls::Callers::default(),
            workers: Workers::new(),
            leased: BTreeSet::new(),
            gone: BTreeMap::new(),
            drained: BTreeSet::new(),
            window: Window::default(),
            bulks: Counted::default(),
            backfills: Counted::default(),
            catch_ups: CatchUps::default(),
            bulk_operations: Vec::new().into(),
            listeners: Listeners::default(),
            publications: Publications::default(),
            calendars: Calendars::default(),
            chains: Chains::default(),
            by_date: by_date::ByDate::default(),
            workflows: Workflows::default(),
            zone_data: Arc::default(),
            // Every release replays a log starting from this version.
            format: codec::OLDEST,
            corrections: Corrections::default(),
            security: Security::default(),
            notifications: Notifications::default(),
            legal_holds: LegalHolds::default(),
            hooks: hooks::Hooks::default(),
            timers: timers::Timers::default(),
            backlogs: backlog::Backlogs::default(),
            holds: starts::Holds::default(),
            call_authors: calls::CallAuthors::default(),
            agents: agents::Agents::default(),
            restores: fencing::Restores::default(),
            alerts: Alerts::default(),
            monitors: Monitors::default(),
            settings: BTreeMap::new(),
            node_lease: None,
            quotas: Quotas::default(),
            accounts: accounts::Accounts::default(),
            memory: memory_limits::MemoryState::default(),
            deletions: BTreeMap::new(),
            deadlines: Deadlines::default(),
            shards: shards::Shards::default(),
            turns: 0,
            revisions: 0,
            budget: Budget::default(),
        }
    }
}

impl ClusterState {
    /// A copy. `clone` is compiled again in every crate that calls it, together with that of about 120 kinds of maps.
    #[inline(never)]
    #[must_use]
    pub fn fork(&self) -> Self {
        self.clone()
    }

    /// The latest timestamp that a leader logged. It decreases only when a clock that ran ahead is corrected.
    #[must_use]
    pub fn logged(&self) -> Timestamp {
        self.logged
    }

    /// The tenants, by number.
    #[must_use]
    pub fn tenants(&self) -> &[Tenant] {
        &self.tenants
    }

    /// The number of a known tenant.
    #[must_use]
    pub fn tenant_number(&self, name: &str) -> Option<TenantId> {
        self.tenant_numbers.get(name).copied()
    }

    /// The name of a tenant.
    #[must_use]
    pub fn tenant_name(&self, number: TenantId) -> Option<&Arc<str>> {
        self.tenants.get(number.0 as usize).map(|tenant| &tenant.name)
    }

    /// A task of a tenant.
    #[must_use]
    pub fn task(&self, tenant: TenantId, task: TaskId) -> Option<&Task> {
        self.tasks.get(self.index.get(tenant, task)?)
    }

    /// The tasks of a tenant in order of their identifiers, after one of them.
    pub fn tasks_of(&self, tenant: TenantId, after: Option<TaskId>) -> impl Iterator<Item = &Task> {
        self.index.after(tenant, after).filter_map(|slot| self.tasks.get(slot))
    }

    /// Passes a tenant's candidate tasks to `take`, in ID order after `after`, until it returns `false`.
    /// `pass` is the scan budget: a skipped task costs one unit and a candidate more. Returns the cursor to
    /// continue from, or `None` when done.
    pub fn scan_candidates(
        &self,
        tenant: TenantId,
        after: Option<TaskId>,
        query: &BloomQuery,
        mut pass: usize,
        mut take: impl FnMut(&Task) -> bool,
    ) -> Option<TaskId> {
        if let Some(few) = self.bloom_index.candidates(query, SORTED_CANDIDATES_MAX) {
            let tasks = few.into_iter().filter_map(|slot| self.tasks.get(slot));
            let is_next = |task: &&Task| task.tenant == tenant && after.is_none_or(|after| task.id > after);
            let mut found: Vec<&Task> = tasks.filter(is_next).collect();
            found.sort_unstable_by_key(|task| task.id);
            for task in found {
                if !take(task) {
                    return None;
                }
                pass = pass.saturating_sub(INSPECTION_COST);
                if pass == 0 {
                    return Some(task.id);
                }
            }
            return None;
        }
        for (id, slot) in self.index.named_after(tenant, after) {
            let mut cost = 1;
            if query.may_have_id(id)
                && self.bloom_index.may_match(slot, query)
                && let Some(task) = self.tasks.get(slot)
            {
                if !take(task) {
                    return None;
                }
                cost = INSPECTION_COST;
            }
            pass = pass.saturating_sub(cost);
            if pass == 0 {
                return Some(id);
            }
        }
        None
    }

    /// Every task by slot. A clone of it shares the tasks, and costs a pointer for each chunk.
    #[must_use]
    pub fn tasks(&self) -> &Slots {
        &self.tasks
    }

    /// The number of revisions so far, over all tasks.
    #[must_use]
    pub fn revisions(&self) -> u64 {
        self.revisions
    }

    /// An open execution.
    #[must_use]
    pub fn execution(&self, execution: ExecutionId) -> Option<&Arc<Execution>> {
        self.executions.get(&execution)
    }

    /// Every open execution.
    #[must_use]
    pub fn executions(&self) -> &BTreeMap<ExecutionId, Arc<Execution>> {
        &self.executions
    }

    /// The executions that wait for a worker.
    #[must_use]
    pub fn queue(&self) -> &Queue {
        &self.queue
    }

    /// The workers.
    #[must_use]
    pub fn workers(&self) -> &Workers {
        &self.workers
    }

    /// The configuration that a node last reported.
    #[must_use]
    pub fn settings_of(&self, node: NodeId) -> Option<&Settings> {
        self.settings.get(&node)
    }

    /// The drained nodes. They receive no new work, whether or not they are connected.
    #[must_use]
    pub fn drained(&self) -> &BTreeSet<NodeId> {
        &self.drained
    }

    /// Executions leased to external workers, in ID order.
    pub fn leased(&self) -> impl Iterator<Item = &Arc<Execution>> {
        self.leased.iter().filter_map(|id| self.executions.get(id))
    }

    /// The deduplication window.
    #[must_use]
    pub fn window(&self) -> &Window {
        &self.window
    }

    /// The version of the zone data by which every task is planned; empty if none was adopted yet.
    #[must_use]
    pub fn zone_data(&self) -> &Arc<str> {
        &self.zone_data
    }

    /// The newest version of the [formats](crate::codec) that every member reads: nothing newer is proposed.
    #[must_use]
    pub fn format(&self) -> u8 {
        self.format
    }

    /// Whether the cluster's format has a capability.
    #[must_use]
    pub fn supports(&self, capability: Capability) -> bool {
        capability.is_in(self.format)
    }

    /// Bulks whose parts are staged and that are not committed, with the instant of their first part.
    pub fn staged(&self) -> impl Iterator<Item = (CommandId, Timestamp)> {
        self.bulks.iter().filter(|(_, bulk)| !bulk.committed()).map(|(id, bulk)| (*id, bulk.staged_at()))
    }

    /// Whether a bulk is staged, or committed and not created in full.
    #[must_use]
    pub fn has_bulk(&self, bulk: CommandId) -> bool {
        self.bulks.contains_key(&bulk)
    }

    /// Whether a command left work over; the leader proposes
    /// [`Request::Continue`](crate::command::Request::Continue) until it is not.
    #[must_use]
    pub fn left_over(&self) -> bool {
        self.bulks.values().any(Bulk::committed)
            || self.chains.left_over()
            || self.by_date.left_over()
            || self.holds.has_reviews()
            || self.ready_backfills().next().is_some()
            || self.has_due_runs()
            || self.queue.next_workflow().is_some()
            || self.has_host_work()
            || self.publications.left_over()
            || self.orphans().next().is_some()
            || self.monitors.is_migrating()
            || self.workers.values().any(|worker| worker.condition == Condition::Lost)
            || placement::next_grant(&self.queue, &self.workers).is_some()
    }
}

#[cfg(test)]
mod tests;
