//! The queue: every tenant's part of it, and the tenant order for each kind of worker.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use escapement_base::codec::Since;
use escapement_base::identifier::{ExecutionId, TenantId};
use escapement_base::timestamp::Timestamp;
use serde::{Deserialize, Serialize};

use super::breakers::Breaker;
use super::hosts::HostLanes;
use super::limits::{ConcurrencyLimit, LimitSnapshot, LimitState};
use super::rate_limit::StartRateLimit;
use super::rates::KeyWindow;
use super::shares::{LEVELS, OvertakeCounts, Rounds, Share};
use super::tenant_queue::{TenantQueue, level_of, takes_a_slot};
use super::worker::{Condition, Workers};
use crate::executions::state::{Execution, Stage};
use crate::messages::command::WorkerCapabilities;
use crate::state::assertions::Asserted as _;
use crate::state::footprint::{Counted, account};
use crate::tasks::scheduling_rules::Requirement;

/// What the end of an attendance counts for in its index.
const ATTENDANCE_END_BYTES: usize = 56;

/// Executions that wait for a worker, and the conditions that block them.
#[derive(Clone, Debug, Default)]
pub struct Queue {
    pub(super) tenants: Counted<TenantId, TenantQueue>,
    lanes: BTreeMap<Requirement, Lane>,
    pub(super) hosts: HostLanes,
    rounds: Rounds,
    waiting: [usize; LEVELS],
    length: usize,
    /// The capabilities of the workers that accept new work.
    capabilities: Vec<WorkerCapabilities>,
    /// Queues at which external workers wait for executions that limits block, and when that expires.
    pub(super) attended: Counted<(TenantId, Arc<str>), Timestamp, ATTENDANCE_END_BYTES>,
    /// The same, by when that ends.
    pub(super) attendance_ends: BTreeSet<(Timestamp, TenantId, Arc<str>)>,
    /// External queues with runnable executions, and their level.
    pub(super) runnable: BTreeSet<(TenantId, Arc<str>, u8)>,
    /// The levels and tenants with a workflow that can start.
    startable: BTreeSet<(u8, TenantId)>,
    /// Unattended external queues with executions blocked by limits.
    pub(super) blocked: BTreeSet<(TenantId, Arc<str>, u8)>,
    /// Tenants that have exhausted their per-minute rate limit.
    pub(super) throttled: BTreeSet<TenantId>,
    /// External queues that were reported as unattended, and still are.
    pub(super) reported: BTreeSet<(TenantId, Arc<str>)>,
    /// The first renewal of a rate of each tenant.
    pub(super) renewals: BTreeSet<(Timestamp, TenantId)>,
    /// Whether [reservations](TenantQueue::reservations) leave room for the steps of running workflows.
    pub(super) spares_runs: bool,
    /// The [parked](super::parking) executions.
    pub(super) parked: BTreeSet<(TenantId, ExecutionId)>,
}

account! {
    Queue {
        counted: tenants, attended;
        flat: waiting, length, spares_runs;
        free:
            lanes = "counted with the classes",
            hosts = "counted with the classes and the agents",
            rounds = "a few numbers",
            capabilities = "those of the nodes",
            attendance_ends = "counted with `attended`",
            runnable = "counted with the classes",
            startable = "counted with the classes",
            blocked = "counted with the classes",
            throttled = "one number for each tenant",
            reported = "counted with the classes",
            renewals = "one entry for each tenant",
            parked = "covered by the fixed cost of an execution";
    }
}

/// The tenant order for one kind of worker.
#[derive(Clone, Debug, Default)]
struct Lane {
    /// The tenants with runnable executions, by level.
    levels: [BTreeSet<(Share, TenantId)>; LEVELS],
    length: usize,
    has_worker: bool,
}

/// The part of the queue that a snapshot stores. The rest is derived from the executions.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct QueueSnapshot {
    rounds: Rounds,
    /// By tenant and level: the place in the round.
    since: Vec<((TenantId, u8), u64)>,
    limits: Vec<((TenantId, ConcurrencyLimit), LimitSnapshot)>,
    breakers: Vec<((TenantId, Arc<str>), Breaker)>,
    paused: Vec<(TenantId, Arc<str>)>,
    /// By tenant and external queue.
    passed: Vec<((TenantId, Arc<str>), OvertakeCounts)>,
    attended: Vec<((TenantId, Arc<str>), Timestamp)>,
    #[serde(with = "Since::<13>")]
    rate_limits: BTreeMap<TenantId, StartRateLimit>,
    #[serde(with = "Since::<17>")]
    reported: BTreeSet<(TenantId, Arc<str>)>,
    #[serde(with = "Since::<21>")]
    pub(crate) key_window_count: u64,
    /// Each follows as a part of its own, because their number is unbounded.
    #[serde(skip)]
    pub(crate) key_windows: Vec<KeyWindow>,
    #[serde(with = "Since::<22>")]
    suspended: Vec<TenantId>,
    #[serde(with = "Since::<24>")]
    parked: BTreeSet<(TenantId, ExecutionId)>,
}

impl Queue {
    /// Enqueues an execution, unless it is parked.
    pub(crate) fn push(&mut self, execution: &Execution) {
        if self.is_parked(execution) {
            return;
        }
        let tenant = execution.tenant;
        let level = level_of(execution);
        let tenant_queue = self.tenants.entry(tenant).or_default();
        if tenant_queue.push(execution) {
            tenant_queue.shares[usize::from(level)].since = self.rounds.last();
        }
        self.length += 1;
        self.waiting[usize::from(level)] += 1;
        // External queues are read only from their tenant's part.
        if takes_a_slot(execution) {
            let lane = match self.lanes.get_mut(&execution.rules.requirement) {
                Some(lane) => lane,
                None => {
                    let has_worker =
                        self.capabilities.iter().any(|offers| offers.satisfies(&execution.rules.requirement));
                    let lane = Lane { has_worker, ..Lane::default() };
                    self.lanes.entry(execution.rules.requirement.clone()).or_insert(lane)
                }
            };
            lane.length += 1;
        }
        self.position(tenant);
    }

    /// Removes an execution if it is queued.
    pub(crate) fn remove(&mut self, execution: &Execution) {
        let tenant = execution.tenant;
        if !self.tenants.get_mut(&tenant).is_some_and(|tenant_queue| tenant_queue.remove(execution)) {
            return;
        }
        self.length -= 1;
        self.waiting[usize::from(level_of(execution))] -= 1;
        self.position(tenant);
        if let Some(lane) = self.lanes.get_mut(&execution.rules.requirement) {
            lane.length -= 1;
            if lane.length == 0 {
                self.lanes.remove(&execution.rules.requirement);
            }
        }
    }

    /// Registers a running execution that was restored from a snapshot.
    pub(super) fn hold(&mut self, execution: &Execution) {
        self.tenants.entry(execution.tenant).or_default().hold(execution);
    }

    /// Records a grant.
    pub(crate) fn grant(&mut self, execution: &Execution, at: Timestamp) {
        let tenant = execution.tenant;
        let level = level_of(execution);
        let tenant_queue = self.tenants.entry(tenant).or_default();
        tenant_queue.hold(execution);
        tenant_queue.granted(execution);
        tenant_queue.begin(execution);
        tenant_queue.count_start(execution, at);
        if takes_a_slot(execution) {
            self.rounds.passed.granted(level, &self.waiting);
            tenant_queue.shares[usize::from(level)].since = self.rounds.last();
        } else {
            tenant_queue.taken(execution);
        }
        self.reposition(tenant, level);
        self.position(tenant);
        self.update_throttling(tenant);
    }

    /// Releases the resources of an execution that stopped running.
    pub(crate) fn release(&mut self, execution: &Execution) {
        let tenant = execution.tenant;
        let Some(tenant_queue) = self.tenants.get_mut(&tenant) else { return };
        tenant_queue.release(execution);
        self.reposition(tenant, level_of(execution));
        self.position(tenant);
    }

    /// Changes a tenant's part and updates its lanes.
    pub(super) fn change<T>(&mut self, tenant: TenantId, change: impl FnOnce(&mut TenantQueue) -> T) -> T {
        let changed = change(self.tenants.entry(tenant).or_default());
        self.position(tenant);
        changed
    }

    /// Repositions a tenant at a level after its running count changed.
    fn reposition(&mut self, tenant: TenantId, level: u8) {
        let Some(tenant_queue) = self.tenants.get_mut(&tenant) else { return };
        let share = tenant_queue.share(level);
        for (requirement, position) in tenant_queue.lane_shares_at(level) {
            if let Some(lane) = self.lanes.get_mut(requirement) {
                let level = &mut lane.levels[usize::from(level)];
                level.remove(&(*position, tenant)).asserted("a tenant is listed at its position");
                level.insert((share, tenant));
            }
            *position = share;
        }
    }

    /// Lists a tenant in exactly the lanes in which it has runnable executions.
    fn position(&mut self, tenant: TenantId) {
        let Some(tenant_queue) = self.tenants.get_mut(&tenant) else { return };
        let lanes = &mut self.lanes;
        let attended = &self.attended;
        let hosts = &mut self.hosts;
        tenant_queue.settle(self.spares_runs, |requirement| match requirement {
            Requirement::Queue(queue) => attended.contains_key(&(tenant, queue.clone())),
            Requirement::Workflow { .. } => true,
            Requirement::Host(needs, _) => hosts.matching(tenant, needs).next().is_some(),
            other => lanes.get(other).is_some_and(|lane| lane.has_worker),
        });
        while let Some(key) = tenant_queue.changed.pop_first() {
            if let Requirement::Queue(queue) = &key.1 {
                let unattended = !attended.contains_key(&(tenant, queue.clone()));
                let place = (tenant, queue.clone(), key.0);
                keep(&mut self.runnable, &place, tenant_queue.is_runnable(&key));
                keep(&mut self.blocked, &place, unattended && tenant_queue.is_blocked(&key));
                continue;
            }
            if matches!(key.1, Requirement::Workflow { .. }) {
                keep(&mut self.startable, &(key.0, tenant), tenant_queue.is_runnable(&key));
                continue;
            }
            if key.1.host().is_some() {
                let is_runnable = tenant_queue.is_runnable(&key);
                hosts.set_runnable(tenant, key, is_runnable);
                continue;
            }
            let share = tenant_queue.is_runnable(&key).then(|| tenant_queue.share(key.0));
            let position = tenant_queue.lane_shares.get(&key).copied();
            if share == position {
                continue;
            }
            if let Some(lane) = lanes.get_mut(&key.1) {
                let level = &mut lane.levels[usize::from(key.0)];
                if let Some(position) = position {
                    level.remove(&(position, tenant)).asserted("a tenant is listed at its position");
                }
                if let Some(share) = share {
                    level.insert((share, tenant));
                }
            }
            match share {
                Some(share) => drop(tenant_queue.lane_shares.insert(key, share)),
                None => drop(tenant_queue.lane_shares.remove(&key)),
            }
        }
        tenant_queue.rates.list_in(&mut self.renewals, tenant);
        if tenant_queue.is_idle() {
            self.tenants.remove(&tenant);
        }
    }

    /// Updates the available capabilities from the current workers.
    pub(crate) fn update_capabilities(&mut self, workers: &Workers) {
        let ready = workers.values().filter(|worker| worker.condition == Condition::Ready);
        self.capabilities = ready.map(|worker| worker.offers.clone()).collect();
        for (requirement, lane) in &mut self.lanes {
            lane.has_worker = self.capabilities.iter().any(|offers| offers.satisfies(requirement));
        }
        let tenants: Vec<TenantId> = self.tenants.keys().copied().collect();
        for tenant in tenants {
            self.change(tenant, TenantQueue::touch_all);
        }
    }

    /// The next execution, and the worker that `free` returns for it.
    pub(super) fn next<W: Copy>(&self, free: impl Fn(&Requirement) -> Option<W>) -> Option<(ExecutionId, W)> {
        let occupied =
            self.lanes.iter().filter(|(_, lane)| lane.levels.iter().any(|level| !level.is_empty()));
        let open: Vec<(&Requirement, &Lane, W)> = occupied
            .filter_map(|(requirement, lane)| Some((requirement, lane, free(requirement)?)))
            .collect();
        let level = self
            .rounds
            .passed
            .level(|level| open.iter().any(|(_, lane, _)| !lane.levels[level].is_empty()))?;
        let firsts = || {
            open.iter().filter_map(|(requirement, lane, worker)| {
                lane.levels[level].first().map(|(share, tenant)| (*share, *tenant, *requirement, *worker))
            })
        };
        let (_, tenant, ..) = firsts().min_by_key(|(share, tenant, ..)| (*share, *tenant))?;
        let tenant_queue = self.tenants.get(&tenant)?;
        let below_highest = u8::try_from(level).ok()?;
        firsts()
            .filter(|(_, other, ..)| *other == tenant)
            .filter_map(|(_, _, requirement, worker)| {
                let (turn, execution) = tenant_queue.first_of(&(below_highest, requirement.clone()))?;
                Some((turn, execution, worker))
            })
            .min_by_key(|(turn, ..)| *turn)
            .map(|(_, execution, worker)| (execution, worker))
    }

    /// The next workflow that can start. It needs no worker.
    pub(crate) fn next_workflow(&self) -> Option<ExecutionId> {
        self.next_workflow_of(self.startable.first()?.1)
    }

    pub(crate) fn next_workflow_of(&self, tenant: TenantId) -> Option<ExecutionId> {
        let (level, _) = self.startable.iter().find(|(_, owner)| *owner == tenant)?;
        let lane = (*level, Requirement::Workflow { since: Since });
        self.tenants.get(&tenant)?.first_of(&lane).map(|(_, execution)| execution)
    }

    /// The tenants that have a workflow that can start.
    pub(crate) fn tenants_with_workflows(&self) -> Vec<TenantId> {
        let mut tenants: Vec<TenantId> = self.startable.iter().map(|(_, tenant)| *tenant).collect();
        tenants.sort_unstable();
        tenants.dedup();
        tenants
    }

    /// Removes a tenant that has no waiting or running executions.
    pub(crate) fn forget(&mut self, tenant: TenantId) {
        self.tenants.remove(&tenant);
        self.attended.retain(|(owner, _), _| *owner != tenant);
        self.attendance_ends.retain(|(_, owner, _)| *owner != tenant);
        self.runnable.retain(|(owner, ..)| *owner != tenant);
        self.blocked.retain(|(owner, ..)| *owner != tenant);
        self.startable.retain(|(_, owner)| *owner != tenant);
        self.hosts.forget(tenant);
        self.throttled.remove(&tenant);
        self.renewals.retain(|(_, owner)| *owner != tenant);
        self.reported.retain(|(owner, _)| *owner != tenant);
    }

    /// The number of waiting executions.
    #[must_use]
    pub fn len(&self) -> usize {
        self.length
    }

    /// Whether the queue is empty.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.length == 0
    }

    pub(super) fn has_capable_worker(&self, requirement: &Requirement) -> bool {
        self.lanes.get(requirement).is_some_and(|lane| lane.has_worker)
    }

    /// The part of the queue that a snapshot stores.
    pub(crate) fn keep(&self) -> QueueSnapshot {
        let key_windows = self.key_windows();
        let mut kept = QueueSnapshot {
            rounds: self.rounds.clone(),
            since: Vec::new(),
            limits: Vec::new(),
            breakers: Vec::new(),
            paused: Vec::new(),
            passed: Vec::new(),
            attended: self.attended.iter().map(|(queue, until)| (queue.clone(), *until)).collect(),
            rate_limits: self.rate_limits(),
            reported: self.reported.clone(),
            parked: self.parked.clone(),
            suspended: self.tenants.keys().copied().filter(|tenant| self.is_suspended(*tenant)).collect(),
            key_window_count: key_windows.len() as u64,
            key_windows,
        };
        for (tenant, tenant_queue) in &self.tenants {
            for (level, (share, waiting)) in
                (0_u8..).zip(tenant_queue.shares.iter().zip(tenant_queue.waiting))
            {
                if share.running > 0 || waiting > 0 {
                    kept.since.push(((*tenant, level), share.since));
                }
            }
            let limits = tenant_queue
                .limits
                .iter()
                .map(|(gate, limit_state)| ((*tenant, gate.clone()), limit_state.to_snapshot()));
            kept.limits.extend(limits);
            let breakers = tenant_queue
                .breakers
                .iter()
                .map(|(target, known)| ((*tenant, target.clone()), known.clone()));
            kept.breakers.extend(breakers);
            kept.paused.extend(tenant_queue.paused.keys().map(|queue| (*tenant, queue.clone())));
            let passed =
                tenant_queue.passed.iter().map(|(queue, passed)| ((*tenant, queue.clone()), passed.clone()));
            kept.passed.extend(passed);
        }
        kept
    }

    /// Rebuilds the queue from a snapshot.
    pub(crate) fn restore<'a>(
        kept: QueueSnapshot,
        workers: &Workers,
        executions: impl Iterator<Item = &'a Execution>,
    ) -> Self {
        let ends = kept.attended.iter().map(|((tenant, queue), until)| (*until, *tenant, queue.clone()));
        let attendance_ends = ends.collect();
        let attended = kept.attended.into_iter().collect();
        let mut queue = Self {
            attended,
            attendance_ends,
            reported: kept.reported,
            parked: kept.parked,
            ..Self::default()
        };
        queue.update_capabilities(workers);
        for ((tenant, gate), stored) in &kept.limits {
            let tenant_queue = queue.tenants.entry(*tenant).or_default();
            tenant_queue.limits.insert(gate.clone(), LimitState::restore(stored));
        }
        for ((tenant, target), breaker) in kept.breakers {
            queue.tenants.entry(tenant).or_default().breakers.insert(target, breaker);
        }
        for (tenant, paused) in kept.paused {
            queue.tenants.entry(tenant).or_default().paused.insert(paused, ());
        }
        for execution in executions {
            match execution.stage {
                Stage::Queued => queue.push(execution),
                Stage::Running(_) | Stage::RunningSteps { .. } => queue.hold(execution),
                _ => {}
            }
        }
        queue.rounds = kept.rounds;
        for ((tenant, level), since) in kept.since {
            let tenant_queue = queue.tenants.get_mut(&tenant);
            if let Some(share) =
                tenant_queue.and_then(|tenant_queue| tenant_queue.shares.get_mut(usize::from(level)))
            {
                share.since = since;
            }
        }
        for ((tenant, name), passed) in kept.passed {
            queue.tenants.entry(tenant).or_default().passed.insert(name, passed);
        }
        kept.suspended
            .into_iter()
            .for_each(|tenant| queue.tenants.entry(tenant).or_default().is_suspended = true);
        queue.restore_rate_limits(kept.rate_limits);
        queue.restore_windows(kept.key_windows);
        let tenants: Vec<TenantId> = queue.tenants.keys().copied().collect();
        for tenant in tenants {
            queue.change(tenant, TenantQueue::touch_all);
        }
        queue
    }
}

/// Inserts an item into a set or removes it.
fn keep<T: Clone + Ord>(set: &mut BTreeSet<T>, item: &T, kept: bool) {
    if !kept {
        set.remove(item);
    } else if !set.contains(item) {
        set.insert(item.clone());
    }
}
