//! Applies the [memory limits](crate::tenants::memory) to the tenants' [accounts](crate::state::accounts).
//!
//! A full account refuses new work, and skips occurrences. Work that was accepted goes on, although it may grow: a timer becomes an
//! execution, and a run opens its steps. Once that has overdrawn the account, it proceeds only as fast as earlier work ends.
//!
//! Invariants: new work exceeds a limit by at most one command. Every `MemoryHigh` of a tenant is followed by a `MemoryRecovered`
//! before the next one.

use std::collections::{BTreeMap, BTreeSet};

use escapement_base::codec::{self, Since};
use escapement_base::identifier::{NodeId, TaskId, TenantId};
use escapement_base::planted::Bug;
use escapement_base::timestamp::{Span, Timestamp};
use serde::{Deserialize, Serialize};

use crate::encoding::capability::Capability;
use crate::messages::command::{Request, TaskChange};
use crate::messages::event::Event;
use crate::messages::response::{Accepted, Rejection};
use crate::starts::StartRequest;
use crate::starts::hook::HookRequest;
use crate::state::ClusterState;
use crate::state::apply::ApplyContext;
use crate::state::footprint::account;
use crate::tasks::sealed::Sealed;
use crate::tenants::memory::{MemoryEvent, MemoryLimits, MemoryPressure, MemoryRequest, MemorySettings};
use crate::timers::TimerRequest;
use crate::workflows::WorkflowRequest;

/// The state's share of the smallest node's memory. A node holds a second state while it installs a snapshot or prunes events.
const CLUSTER_PERCENT: u64 = 30;
/// One tenant's share of the cluster's limit, so that it cannot stop the others.
const TENANT_PERCENT: u64 = 75;
const RECOVERED_PERCENT: u64 = 70;
const HIGH_PERCENT: u64 = 80;
const FULL_PERCENT: u64 = 100;
const OVERDRAWN_PERCENT: u64 = 125;
/// The open executions of a task up to which its timers fire while the account is overdrawn.
pub(crate) const OVERDRAWN_OPEN_MAX: usize = 100;
/// The longest rejection that a full account remembers.
pub(crate) const KEPT_REJECTION_BYTES_MAX: usize = 512;
/// Accounts whose change one command records.
const REVIEWS_PER_COMMAND_MAX: usize = 256;
/// A cluster with an older task is not a new one.
const NEW_CLUSTER_AGE_MAX: Span = Span::hours(1);

/// The stored part of the memory limits.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct MemoryState {
    settings: MemorySettings,
    limits: MemoryLimits,
    nodes: BTreeMap<NodeId, u64>,
    /// The tenants with a `MemoryHigh` that no `MemoryRecovered` has followed.
    pub(crate) high: BTreeSet<TenantId>,
}

account! {
    MemoryState {
        flat: settings, limits;
        free: nodes = "one entry for each node", high = "one entry for each tenant";
    }
}

impl MemoryState {
    pub(crate) fn evolve(&mut self, tenant: TenantId, event: &MemoryEvent) {
        match *event {
            MemoryEvent::LimitsSet { settings, limits, node } => {
                self.settings = settings;
                self.limits = limits;
                match node {
                    Some((node, Some(bytes))) => drop(self.nodes.insert(node, bytes)),
                    Some((node, None)) => drop(self.nodes.remove(&node)),
                    None => {}
                }
            }
            MemoryEvent::High(_) => drop(self.high.insert(tenant)),
            MemoryEvent::Recovered => drop(self.high.remove(&tenant)),
        }
    }
}

fn share(bytes: u64, percent: u64) -> u64 {
    bytes.saturating_mul(percent) / 100
}

impl ClusterState {
    /// The memory settings that an operator has chosen.
    #[must_use]
    pub fn memory_settings(&self) -> MemorySettings {
        self.memory.settings
    }

    /// The memory limits in effect.
    #[must_use]
    pub fn memory_limits(&self) -> MemoryLimits {
        self.memory.limits
    }

    /// The bytes of memory that each node has reported.
    #[must_use]
    pub fn node_memory(&self) -> &BTreeMap<NodeId, u64> {
        &self.memory.nodes
    }

    /// Enforces the limits in a new cluster. An upgraded one may already hold more, so it only warns.
    pub(crate) fn adopt_memory_limits(&mut self, version: u8, at: Timestamp) {
        if self.format == codec::OLDEST && Capability::MemoryLimits.is_in(version) {
            self.memory.settings.is_enforced =
                self.tasks.iter().all(|task| at.since(task.created_at) < NEW_CLUSTER_AGE_MAX);
        }
    }

    pub(crate) fn enforces_memory_limits(&self) -> bool {
        self.memory.settings.is_enforced && self.memory.limits.tenant_bytes.is_some()
    }

    /// The account that has reached a share of its limit: the tenant's own, or else the sum.
    fn pressure(&self, tenant: Option<TenantId>, percent: u64) -> Option<MemoryPressure> {
        let MemoryLimits { cluster_bytes, tenant_bytes } = self.memory.limits;
        let reached = |is_cluster, used_bytes, limit_bytes| {
            (used_bytes >= share(limit_bytes, percent)).then_some(MemoryPressure {
                is_cluster,
                used_bytes,
                limit_bytes,
            })
        };

        // The sum needs no lookups, and is usually below even one tenant's limit.
        let tenant_bytes = tenant_bytes?;
        let total = self.memory_usage(None).total();
        reached(false, total, tenant_bytes)?;

        let own = tenant.and_then(|_| reached(false, self.memory_usage(tenant).total(), tenant_bytes));
        own.or_else(|| reached(true, total, cluster_bytes?))
    }

    fn enforced_pressure(&self, tenant: Option<TenantId>, percent: u64) -> Option<MemoryPressure> {
        let is_enforced = self.memory.settings.is_enforced && !Bug::IgnoredMemoryLimit.is_planted();
        if is_enforced { self.pressure(tenant, percent) } else { None }
    }

    /// The account that makes a tenant refuse new work. Without a tenant, only the sum is checked.
    #[must_use]
    pub fn full_account(&self, tenant: Option<TenantId>) -> Option<MemoryPressure> {
        self.enforced_pressure(tenant, FULL_PERCENT)
    }

    /// As [`ClusterState::full_account`], from 80 % of a limit, whether or not that is enforced.
    #[must_use]
    pub fn high_account(&self, tenant: Option<TenantId>) -> Option<MemoryPressure> {
        self.pressure(tenant, HIGH_PERCENT)
    }

    /// As [`ClusterState::high_account`], and until a reported account has recovered.
    #[must_use]
    pub fn reported_pressure(&self, tenant: TenantId) -> Option<MemoryPressure> {
        let is_reported = self.memory.high.contains(&tenant);
        self.pressure(Some(tenant), if is_reported { RECOVERED_PERCENT } else { HIGH_PERCENT })
    }

    /// Whether an arriving tenant fits beside the others.
    pub(crate) fn has_memory_for(&self, arriving: &Self) -> bool {
        let total = self.memory_usage(None).total() + arriving.memory_usage(None).total();
        !self.memory.settings.is_enforced
            || self.memory.limits.cluster_bytes.is_none_or(|limit| total < limit)
    }

    pub(crate) fn is_overdrawn(&self, tenant: TenantId) -> bool {
        self.enforced_pressure(Some(tenant), OVERDRAWN_PERCENT).is_some()
    }

    /// Rejects a client's request that would add to a full account.
    ///
    /// # Errors
    /// [`Rejection::MemoryFull`].
    pub fn check_memory(&self, tenant: TenantId, request: &Request) -> Result<(), Rejection> {
        match self.full_account(Some(tenant)) {
            Some(pressure) if self.adds_work(tenant, request) => Err(Rejection::MemoryFull(pressure, Since)),
            _ => Ok(()),
        }
    }

    /// Correcting a task and postponing a timer are not new work, unless they enlarge an overdrawn account.
    fn adds_work(&self, tenant: TenantId, request: &Request) -> bool {
        let is_overdrawn = self.is_overdrawn(tenant);
        let enlarges = |task: &TaskId, definition: &Sealed| {
            is_overdrawn
                && self.task(tenant, *task).is_some_and(|task| definition.size() > task.definition.size())
        };
        match request {
            Request::CreateTasks(_)
            | Request::StageTasks { .. }
            | Request::RunTask { .. }
            | Request::Workflow(WorkflowRequest::Run { .. } | WorkflowRequest::RunMany { .. }, _)
            | Request::RetryExecution(_)
            | Request::RetryRun(_)
            | Request::Backfill { .. }
            | Request::PublishEvent { .. }
            | Request::Hook(HookRequest::Deliver { .. }, _) => true,
            Request::Start(request, _) => matches!(
                **request,
                StartRequest::Run { .. }
                    | StartRequest::Retry { .. }
                    | StartRequest::RetryRun { .. }
                    | StartRequest::CatchUp { .. }
                    | StartRequest::MakeUp { .. }
                    | StartRequest::Backfill { .. }
            ),
            Request::Date(request, _) => {
                matches!(**request, crate::dependencies::by_date::DateRequest::Rerun(_))
            }
            Request::Exemption { change, .. } => is_overdrawn && change.exemption().is_some(),
            Request::UpdateTask { task, definition, .. } => enlarges(task, definition),
            Request::ChangeTasks(changes) => changes.items.iter().any(|(_, change)| match change {
                TaskChange::Create(_) | TaskChange::Restore { .. } => true,
                TaskChange::Update { task, definition, .. } => enlarges(task, definition),
                TaskChange::Delete { .. } => false,
            }),
            Request::Timer(TimerRequest::Change { .. }, _) => is_overdrawn,
            Request::Timer(TimerRequest::Set { task, timers }, _) => {
                let pending = self.pending_timers(tenant, *task);
                is_overdrawn
                    || timers.iter().any(|timer| pending.is_none_or(|all| all.get(&timer.key).is_none()))
            }
            _ => false,
        }
    }

    /// Whether a [`MemoryRequest::Review`] would record anything.
    #[must_use]
    pub fn needs_memory_review(&self) -> bool {
        !self.memory_changes().is_empty()
    }

    /// A high sum concerns every tenant, but is recorded only for those that have notifications.
    fn memory_changes(&self) -> Vec<(TenantId, MemoryEvent)> {
        let recovered =
            self.memory.high.iter().filter(|it| self.pressure(Some(**it), RECOVERED_PERCENT).is_none());
        let mut changes: Vec<_> = recovered.map(|tenant| (*tenant, MemoryEvent::Recovered)).collect();

        for (tenant, known) in (0..).map(TenantId).zip(&self.tenants) {
            let Some(pressure) = self.high_account(Some(tenant)) else { continue };
            let is_concerned = !pressure.is_cluster
                || tenant == TenantId::CLUSTER
                || self.notifications.of(tenant).next().is_some();
            // A record would recreate a deleted tenant, or extend a hash chain that is moving.
            let is_active = !self.is_gone(tenant) && self.check_resident(&known.name).is_ok();
            if is_concerned && is_active && !self.memory.high.contains(&tenant) {
                changes.push((tenant, MemoryEvent::High(pressure)));
            }
        }
        changes.truncate(REVIEWS_PER_COMMAND_MAX);
        changes
    }
}

impl ApplyContext<'_> {
    pub(crate) fn memory(&mut self, request: MemoryRequest) -> Accepted {
        let MemoryState { settings, ref nodes, .. } = self.replica.memory;
        match request {
            MemoryRequest::Configure(wanted) if wanted != settings => self.set_memory_limits(wanted, None),
            MemoryRequest::Report { node, bytes } if nodes.get(&node) != bytes.as_ref() => {
                self.set_memory_limits(settings, Some((node, bytes)));
            }
            MemoryRequest::Configure(_) | MemoryRequest::Report { .. } | MemoryRequest::Review => {}
        }

        for (tenant, event) in self.replica.memory_changes() {
            self.as_scheduler(|step| step.record(tenant, Event::Memory(Box::new(event), Since)));
        }
        Accepted::Done
    }

    fn set_memory_limits(&mut self, settings: MemorySettings, node: Option<(NodeId, Option<u64>)>) {
        let (changed, bytes) = node.unzip();
        let others = self.replica.memory.nodes.iter().filter(|(other, _)| Some(**other) != changed);
        let smallest = others.map(|(_, bytes)| *bytes).chain(bytes.flatten()).min();

        let cluster_bytes = settings.cluster_bytes.or(smallest.map(|bytes| share(bytes, CLUSTER_PERCENT)));
        let tenant_bytes = match settings.tenant_bytes {
            Some(bytes) => Some(bytes.min(cluster_bytes.unwrap_or(bytes))),
            None => cluster_bytes.map(|bytes| share(bytes, TENANT_PERCENT)),
        };
        let event =
            MemoryEvent::LimitsSet { settings, limits: MemoryLimits { cluster_bytes, tenant_bytes }, node };
        self.record(TenantId::CLUSTER, Event::Memory(Box::new(event), Since));
    }
}
