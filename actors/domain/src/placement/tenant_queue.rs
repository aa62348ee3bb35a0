//! One tenant's part of the queue: its waiting executions, concurrency limits, breakers, paused queues and
//! fair shares.
//!
//! Invariant: the set of runnable executions is always current and depends only on the state. A change is
//! settled immediately by inspecting the tenant's few queue classes with demands, never the executions in
//! them.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use escapement_base::footprint;
use escapement_base::identifier::{ExecutionId, TaskId};
use escapement_base::limits::PRIORITY_MAX;

use super::breakers::{Breaker, BreakerState};
use super::classes::{AdmissionCondition, QueueClass, QueueClassKey, SubQueue};
use super::keys::{Key, Keys};
use super::limits::{ConcurrencyLimit, LimitState};
use super::rate_limit::StartRateLimit;
use super::rates::Rates;
use super::shares::{LEVELS, OvertakeCounts, Share};
use crate::executions::state::Execution;
use crate::state::assertions::Asserted as _;
use crate::state::footprint::Counted;
use crate::tasks::scheduling_rules::Requirement;

/// What a queue class counts for, with its lane, its first sub-queue and the metrics of its queue. Most of it is the first node of each map.
const CLASS_BYTES: usize = 3_200;
/// What a task's own limit or a breaker counts for while executions wait behind it, with their sub-queue.
const CONDITION_BYTES: usize = 1_900;

/// A lane of a tenant: a level and the capability that a worker needs.
pub(super) type LaneKey = (u8, Requirement);

/// One tenant's waiting and running executions.
#[derive(Clone, Debug, Default)]
pub(super) struct TenantQueue {
    pub(super) limits: Counted<ConcurrencyLimit, LimitState>,
    pub(super) breakers: Counted<Arc<str>, Breaker>,
    pub(super) paused: Counted<Arc<str>, ()>,
    /// The tenant's per-minute rate limit, if any.
    pub(super) rate_limit: Option<StartRateLimit>,
    pub(super) rates: Rates,
    pub(super) keys: Keys,
    /// Overtaking counts of its non-empty external queues.
    pub(super) passed: BTreeMap<Arc<str>, OvertakeCounts>,
    pub(super) shares: [Share; LEVELS],
    pub(super) waiting: [usize; LEVELS],
    pub(super) classes: BTreeMap<QueueClassKey, QueueClass>,
    /// Running executions per task.
    pub(super) running: BTreeMap<TaskId, u32>,
    /// Leased executions per queue. External workers are known only through their leases.
    pub(super) leased: BTreeMap<Arc<str>, u32>,
    /// The sub-queues that wait for each admission condition.
    behind: BTreeMap<AdmissionCondition, BTreeSet<(QueueClassKey, SubQueue)>>,
    /// The lanes in which it has runnable executions, with its fair share in each.
    pub(super) lane_shares: BTreeMap<LaneKey, Share>,
    /// How many queue classes have demands.
    demanding: usize,
    /// Lanes whose runnable state may have changed.
    pub(super) changed: BTreeSet<LaneKey>,
    unsettled: bool,
    /// Whether it was at its concurrency limit when it was last settled.
    was_full: bool,
    /// Whether nothing starts, because the tenant was imported and not resumed.
    pub(super) is_suspended: bool,
}

footprint! {
    TenantQueue, 1024 {
        heap: limits, breakers, paused, rates, keys;
        flat: rate_limit, shares, waiting, demanding, unsettled, was_full, is_suspended;
        estimated: classes = classes.len() * CLASS_BYTES, behind = behind.len() * CONDITION_BYTES;
        free:
            passed = "counted with the classes",
            running = "covered by the fixed cost of an execution",
            leased = "covered by the fixed cost of an execution",
            lane_shares = "counted with the classes",
            changed = "empty between changes";
    }
}

/// How far below the highest priority an execution is.
pub(super) fn level_of(execution: &Execution) -> u8 {
    PRIORITY_MAX.saturating_sub(execution.priority)
}

impl TenantQueue {
    /// Whether the tenant has no state here.
    pub(super) fn is_idle(&self) -> bool {
        self.classes.is_empty()
            && self.limits.is_empty()
            && self.breakers.is_empty()
            && self.paused.is_empty()
            && self.rate_limit.is_none()
            && self.rates.of_keys.is_empty()
            && self.running.is_empty()
            && !self.is_suspended
    }

    /// The existing limits that apply to an execution, in order.
    pub(super) fn demands(&self, execution: &Execution) -> Vec<(ConcurrencyLimit, u32)> {
        if self.limits.is_empty() {
            return Vec::new();
        }
        let mut demands = Vec::new();
        if let Some(claims) = &execution.rules.claims {
            let pools =
                claims.resources.iter().map(|(name, share)| (ConcurrencyLimit::Pool(name.clone()), *share));
            let labels = claims.labels.iter().map(|label| (ConcurrencyLimit::Label(label.clone()), 1));
            demands.extend(pools.chain(labels));
        }
        if let Requirement::Queue(queue) = &execution.rules.requirement {
            demands.push((ConcurrencyLimit::Queue(queue.clone()), 1));
        }
        demands.retain(|(gate, _)| self.limits.contains_key(gate));
        demands
    }

    pub(super) fn place_of(&self, execution: &Execution) -> (QueueClassKey, SubQueue) {
        let requirement = execution.rules.requirement.clone();
        let key = QueueClassKey { level: level_of(execution), requirement, demands: self.demands(execution) };
        let sub_queue = execution.rules.claims.as_ref().map_or_else(SubQueue::default, |claims| SubQueue {
            task: claims.max_concurrent.map(|most| (execution.task, most)),
            target: claims.guard.as_ref().map(|guard| guard.target.clone()),
        });
        (key, sub_queue)
    }

    /// Enqueues an execution. Returns whether it is the tenant's only one at its level.
    pub(super) fn push(&mut self, execution: &Execution) -> bool {
        let (key, sub_queue) = self.place_of(execution);
        let level = usize::from(key.level);
        self.waiting[level] += 1;
        if !self.classes.get(&key).is_some_and(|class| class.has_sub_queue(&sub_queue)) {
            self.add(&key, &sub_queue);
        }
        if let Some((own_key, limits)) = Key::of(execution)
            && let Some(class) = self.classes.get_mut(&key).asserted("the class was added")
        {
            class.push_parked(&sub_queue, execution.turn, execution.id);
            self.push_keyed(execution, own_key, limits);
        } else if let Some(class) = self.classes.get_mut(&key).asserted("the class was added") {
            let was_runnable = class.is_runnable();
            let another = class.push(&sub_queue, execution.turn, execution.id);
            // A new head of an already runnable class matters only if the class waits at a limit.
            if another && (!was_runnable || !key.demands.is_empty()) {
                self.touch(key);
            }
        }
        self.waiting[level] == 1 && self.shares[level].running == 0
    }

    fn add(&mut self, key: &QueueClassKey, sub_queue: &SubQueue) {
        let admitted = self.admits(sub_queue);
        for condition in sub_queue.conditions() {
            self.behind.entry(condition).or_default().insert((key.clone(), sub_queue.clone()));
        }
        if !self.classes.contains_key(key) && !key.demands.is_empty() {
            self.demanding += 1;
        }
        self.classes.entry(key.clone()).or_default().add(sub_queue.clone(), admitted);
    }

    /// Removes an execution. Returns whether it was queued.
    pub(super) fn remove(&mut self, execution: &Execution) -> bool {
        let (key, sub_queue) = self.place_of(execution);
        let Some(class) = self.classes.get_mut(&key) else { return false };
        let before = class.head();
        let Some(side_ended) = class.remove(&sub_queue, execution.turn) else { return false };
        let another = class.head() != before;
        let track_ended = class.length == 0;
        let another = another && (!class.is_runnable() || !key.demands.is_empty());
        self.waiting[usize::from(key.level)] -= 1;
        if track_ended {
            self.classes.remove(&key);
            self.demanding -= usize::from(!key.demands.is_empty());
        }
        if side_ended {
            for condition in sub_queue.conditions() {
                if let Some(behind) = self.behind.get_mut(&condition) {
                    behind.remove(&(key.clone(), sub_queue.clone()));
                    if behind.is_empty() {
                        self.behind.remove(&condition);
                    }
                }
            }
        }
        if track_ended {
            self.forget_if_empty(&key.requirement);
        }
        if another {
            self.touch(key);
        }
        self.remove_keyed(execution);
        true
    }

    /// Registers a running execution.
    pub(super) fn hold(&mut self, execution: &Execution) {
        if takes_a_slot(execution) {
            self.shares[usize::from(level_of(execution))].running += 1;
        }
        self.change_running(execution, 1);
        self.take(execution);
    }

    fn take(&mut self, execution: &Execution) {
        for (gate, amount) in self.held_by(execution) {
            if let Some(limit_state) = self.limits.get_mut(&gate) {
                limit_state.take(execution, amount);
                self.unsettled = true;
            }
        }
    }

    /// Records that an execution stopped running, and releases its shares.
    pub(super) fn release(&mut self, execution: &Execution) {
        if takes_a_slot(execution) {
            let share = &mut self.shares[usize::from(level_of(execution))];
            share.running =
                share.running.checked_sub(1).asserted("a running execution is counted").unwrap_or(0);
        }
        self.change_running(execution, -1);
        for (gate, _) in self.held_by(execution) {
            if let Some(limit_state) = self.limits.get_mut(&gate) {
                limit_state.release(execution);
                self.unsettled = true;
            }
        }
        let Some(target) = target_of(execution) else { return };
        if let Some(breaker) = self.breakers.get_mut(&target)
            && breaker.state == (BreakerState::HalfOpen { probe: Some(execution.id) })
        {
            breaker.state = BreakerState::HalfOpen { probe: None };
            self.recheck_condition(&AdmissionCondition::Target(target));
        }
    }

    /// Everything that an execution takes up while it runs.
    pub(super) fn held_by(&self, execution: &Execution) -> Vec<(ConcurrencyLimit, u32)> {
        let mut held = self.demands(execution);
        // A workflow that counted against its tenant could leave no room for its own steps.
        if self.limits.contains_key(&ConcurrencyLimit::Tenant) && !execution.rules.is_workflow() {
            held.push((ConcurrencyLimit::Tenant, 1));
        }
        held
    }

    fn change_running(&mut self, execution: &Execution, by: i32) {
        self.change_running_of_key(execution, by);
        if !execution.id.is_step() {
            count(&mut self.running, &execution.task, by);
            self.recheck_condition(&AdmissionCondition::Task(execution.task));
        }
        if let Requirement::Queue(queue) = &execution.rules.requirement {
            let before = self.leased.contains_key(queue);
            count(&mut self.leased, queue, by);
            self.unsettled |= self.leased.contains_key(queue) != before;
        }
    }

    /// Updates overtaking counts and the breaker's probe after a grant.
    pub(super) fn granted(&mut self, execution: &Execution) {
        for (gate, _) in self.demands(execution) {
            let is_waiting = |(key, class): &(&QueueClassKey, &QueueClass)| {
                class.in_wait_lists && key.demands.iter().any(|(other, _)| *other == gate)
            };
            let oldest = self.classes.iter().filter(is_waiting).filter_map(|(_, class)| class.head()).min();
            if let Some(limit_state) = self.limits.get_mut(&gate) {
                let overtook = oldest.is_some_and(|oldest| oldest < execution.turn);
                limit_state.passed =
                    if overtook { (limit_state.passed + 1).min(super::OVERTAKES_MAX) } else { 0 };
            }
        }
        let Some(target) = target_of(execution) else { return };
        if let Some(breaker) = self.breakers.get_mut(&target)
            && breaker.state == (BreakerState::HalfOpen { probe: None })
        {
            breaker.state = BreakerState::HalfOpen { probe: Some(execution.id) };
            self.recheck_condition(&AdmissionCondition::Target(target));
        }
    }

    fn admits(&self, sub_queue: &SubQueue) -> bool {
        sub_queue.task.is_none_or(|(task, most)| self.running.get(&task).copied().unwrap_or(0) < most)
            && sub_queue.target.as_ref().is_none_or(|target| self.target_admits(target))
    }

    pub(super) fn target_admits(&self, target: &Arc<str>) -> bool {
        self.breakers.get(target).is_none_or(Breaker::admits)
    }

    pub(super) fn task_admits(&self, task: TaskId, most: u32) -> bool {
        self.running.get(&task).copied().unwrap_or(0) < most
    }

    /// Re-evaluates the sub-queues that wait for an admission condition.
    pub(super) fn recheck_condition(&mut self, condition: &AdmissionCondition) {
        let Some(behind) = self.behind.get(condition) else { return };
        for (key, sub_queue) in behind.clone() {
            let admitted = self.admits(&sub_queue);
            if self.classes.get_mut(&key).is_some_and(|class| class.admit(&sub_queue, admitted)) {
                self.touch(key);
            }
        }
    }

    /// Records that a queue class has a new head.
    pub(super) fn touch(&mut self, key: QueueClassKey) {
        self.unsettled |= !key.demands.is_empty();
        self.changed.insert((key.level, key.requirement));
    }

    /// Marks the wait lists of all limits for rebuilding.
    pub(super) fn unsettle(&mut self) {
        self.unsettled = true;
    }

    /// Marks every lane for re-evaluation.
    pub(super) fn touch_all(&mut self) {
        self.unsettled = true;
        let lanes = self.classes.keys().map(|key| (key.level, key.requirement.clone()));
        self.changed.extend(lanes);
        self.changed.extend(self.lane_shares.keys().cloned());
    }

    /// The tenant's lanes at a level, with its fair share in each.
    pub(super) fn lane_shares_at(&mut self, level: u8) -> impl Iterator<Item = (&Requirement, &mut Share)> {
        let lane_shares = self.lane_shares.range_mut((level, Requirement::Builtin)..);
        lane_shares.take_while(move |((other, _), _)| *other == level).map(|((_, lane), share)| (lane, share))
    }

    /// Determines which queue classes may pass their limits. `has_worker` says whether a node could run such
    /// an attempt or an external worker is waiting for it. A class without a worker is in no wait list,
    /// unless an external worker holds a lease from its queue.
    pub(super) fn settle(&mut self, spares_runs: bool, has_worker: impl Fn(&Requirement) -> bool) {
        if !std::mem::take(&mut self.unsettled) {
            return;
        }
        if self.is_full() != self.was_full {
            self.was_full = !self.was_full;
            self.touch_all();
            self.unsettled = false;
        }
        if self.demanding == 0 {
            return;
        }
        self.update_wait_lists(has_worker);
        let firsts = self.reservations(spares_runs);
        let blocked: Vec<Option<ConcurrencyLimit>> = self
            .classes
            .iter()
            .map(|(key, class)| {
                let closed = |(gate, amount): &&(ConcurrencyLimit, u32)| {
                    let first = firsts.get(gate).filter(|first| Some(first.turn) != class.head());
                    let kept = first.map_or(0, |first| u64::from(first.amount));
                    !self
                        .limits
                        .get(gate)
                        .is_some_and(|limit_state| limit_state.has(u64::from(*amount) + kept))
                };
                key.demands.iter().find(closed).map(|(gate, _)| gate.clone())
            })
            .collect();
        for ((key, class), blocked) in self.classes.iter_mut().zip(blocked) {
            if class.blocked != blocked {
                class.blocked = blocked;
                self.changed.insert((key.level, key.requirement.clone()));
            }
        }
    }

    /// Determines which queue classes with demands have a place in the wait lists of their limits.
    fn update_wait_lists(&mut self, has_worker: impl Fn(&Requirement) -> bool) {
        let leased = &self.leased;
        let paused = &self.paused;
        let limits = &self.limits;
        for (key, class) in self.classes.iter_mut().filter(|(key, _)| !key.demands.is_empty()) {
            let is_served = match &key.requirement {
                Requirement::Queue(queue) if paused.contains_key(queue) => false,
                Requirement::Queue(queue) if leased.contains_key(queue) => true,
                requirement => has_worker(requirement),
            };
            let possible = |(gate, amount): &(ConcurrencyLimit, u32)| {
                limits.get(gate).is_none_or(|limit_state| *amount <= limit_state.capacity)
            };
            class.in_wait_lists = is_served && key.demands.iter().all(possible);
        }
    }

    pub(super) fn is_paused(&self, requirement: &Requirement) -> bool {
        matches!(requirement, Requirement::Queue(queue) if self.paused.contains_key(queue))
    }

    /// Whether a demand exceeds the limit's capacity.
    pub(super) fn is_impossible(&self, (gate, amount): &(ConcurrencyLimit, u32)) -> bool {
        self.limits.get(gate).is_some_and(|limit_state| *amount > limit_state.capacity)
    }

    /// Whether the tenant is at the concurrency or the rate of its limit.
    pub(super) fn is_full(&self) -> bool {
        self.limits.get(&ConcurrencyLimit::Tenant).is_some_and(|limit_state| !limit_state.has(1))
    }

    /// Whether a lane has a runnable execution.
    pub(super) fn is_runnable(&self, lane: &LaneKey) -> bool {
        self.is_below_rate_limit()
            && !self.is_suspended
            && !self.is_full()
            && !self.is_paused(&lane.1)
            && self.classes_of(lane).any(|(_, class)| class.is_runnable())
    }

    /// Whether a lane has executions blocked only by limits that can eventually admit them.
    pub(super) fn is_blocked(&self, lane: &LaneKey) -> bool {
        let blocked = |(key, class): (&QueueClassKey, &QueueClass)| {
            let impossible = key.demands.iter().any(|demand| self.is_impossible(demand));
            class.blocked.is_some() && class.head().is_some() && !impossible
        };
        !self.is_paused(&lane.1) && self.classes_of(lane).any(blocked)
    }

    /// The first runnable execution of a lane, with its turn.
    pub(super) fn first_of(&self, lane: &LaneKey) -> Option<(u64, ExecutionId)> {
        let runnable = self.classes_of(lane).filter(|(_, class)| class.is_runnable());
        let (_, first) = runnable.min_by_key(|(_, class)| class.head())?;
        Some((first.head()?, first.first()?))
    }

    /// How many executions of a lane are in runnable queue classes.
    pub(super) fn runnable_in(&self, lane: &LaneKey) -> usize {
        if !self.is_runnable(lane) {
            return 0;
        }
        self.classes_of(lane).filter(|(_, class)| class.is_runnable()).map(|(_, class)| class.length).sum()
    }

    /// How many executions of a lane wait, runnable or not.
    pub(super) fn waiting_in(&self, lane: &LaneKey) -> usize {
        self.classes_of(lane).map(|(_, class)| class.length).sum()
    }

    pub(super) fn classes_of<'a>(
        &'a self,
        lane: &'a LaneKey,
    ) -> impl Iterator<Item = (&'a QueueClassKey, &'a QueueClass)> {
        let from = QueueClassKey { level: lane.0, requirement: lane.1.clone(), demands: Vec::new() };
        self.classes.range(from..).take_while(|(key, _)| key.level == lane.0 && key.requirement == lane.1)
    }

    /// The tenant's fair share at a level.
    pub(super) fn share(&self, level: u8) -> Share {
        self.shares[usize::from(level)]
    }
}

/// Adjusts a count, and removes the entry at zero.
pub(super) fn count<K: Clone + Ord>(counts: &mut BTreeMap<K, u32>, of: &K, by: i32) {
    let mut entry = match counts.entry(of.clone()) {
        Entry::Occupied(entry) => entry,
        Entry::Vacant(entry) => entry.insert_entry(0),
    };
    let now = entry.get().checked_add_signed(by).asserted("only what was counted is removed").unwrap_or(0);
    if now == 0 {
        entry.remove();
    } else {
        entry.insert(now);
    }
}

/// Whether an execution occupies a node's slot while it runs. Those of workflows, external workers and hosts do not.
pub(super) fn takes_a_slot(execution: &Execution) -> bool {
    !matches!(
        execution.rules.requirement,
        Requirement::Queue(_) | Requirement::Workflow { .. } | Requirement::Host(..)
    )
}

/// The target of an execution that has a breaker.
pub(super) fn target_of(execution: &Execution) -> Option<Arc<str>> {
    let guard = execution.rules.claims.as_ref()?.guard.as_ref()?;
    Some(guard.target.clone())
}
