//! Queues for external workers, which pull executions themselves.
//!
//! A queue belongs to one tenant, so fair sharing does not apply: only priority, turn, concurrency limits and
//! admission conditions count. A priority that was overtaken too often in its queue goes next, as it does for
//! nodes.
//!
//! External workers come and go without notice, so a queue has a place in the wait lists of limits only while
//! it is known to have a worker: one holds a lease from it, or recently waited for executions that limits
//! block.

use std::sync::Arc;

use escapement_base::identifier::{ExecutionId, TenantId};
use escapement_base::timestamp::Timestamp;

use super::queue::Queue;
use super::shares::LEVELS;
use super::tenant_queue::{LaneKey, TenantQueue, level_of};
use crate::executions::state::Execution;
use crate::monitoring::monitor::QUEUE as PING_QUEUE;
use crate::state::assertions::Asserted as _;
use crate::tasks::scheduling_rules::Requirement;

impl Queue {
    /// The execution that a polling worker gets next; `None` if none is runnable.
    #[must_use]
    pub fn next_of(&self, tenant: TenantId, queue: &Arc<str>) -> Option<ExecutionId> {
        let tenant_queue = self.tenants.get(&tenant)?;
        let lanes = lanes(queue);
        let level = match tenant_queue.passed.get(queue) {
            Some(passed) => passed.level(|level| tenant_queue.is_runnable(&lanes[level])),
            None => lanes.iter().position(|lane| tenant_queue.is_runnable(lane)),
        };
        tenant_queue.first_of(&lanes[level?]).map(|(_, execution)| execution)
    }

    /// An upper bound on how many executions could be leased now; zero if none is runnable.
    #[must_use]
    pub fn waiting_in(&self, tenant: TenantId, queue: &Arc<str>) -> usize {
        let Some(tenant_queue) = self.tenants.get(&tenant) else { return 0 };
        lanes(queue).iter().map(|lane| tenant_queue.runnable_in(lane)).sum()
    }

    /// The queues with runnable executions, in order, once per priority that has any.
    pub fn runnable_queues(&self) -> impl ExactSizeIterator<Item = (TenantId, &Arc<str>)> {
        self.runnable.iter().map(|(tenant, queue, _)| (*tenant, queue))
    }

    /// The unattended queues with executions blocked by limits, in order, once per such priority.
    pub fn blocked_queues(&self) -> impl ExactSizeIterator<Item = (TenantId, &Arc<str>)> {
        self.blocked.iter().map(|(tenant, queue, _)| (*tenant, queue))
    }

    /// Whether a queue has executions blocked by limits and no waiting worker.
    #[must_use]
    pub fn is_unattended(&self, tenant: TenantId, queue: &Arc<str>) -> bool {
        self.blocked.range((tenant, queue.clone(), 0)..=(tenant, queue.clone(), u8::MAX)).next().is_some()
    }

    /// Whether a queue has executions that only limits block.
    #[must_use]
    pub fn is_blocked(&self, tenant: TenantId, queue: &Arc<str>) -> bool {
        let Some(tenant_queue) = self.tenants.get(&tenant) else { return false };
        lanes(queue).iter().any(|lane| tenant_queue.is_blocked(lane))
    }

    /// Whether a worker that waits until `until` must be recorded: limits block executions, and the queue's
    /// attendance ends earlier.
    #[must_use]
    pub fn wants_attendance(&self, tenant: TenantId, queue: &Arc<str>, until: Timestamp) -> bool {
        self.is_blocked(tenant, queue) && self.attendance(tenant, queue).is_none_or(|known| known < until)
    }

    /// Until when a queue counts as attended.
    #[must_use]
    pub fn attendance(&self, tenant: TenantId, queue: &Arc<str>) -> Option<Timestamp> {
        self.attended.get(&(tenant, queue.clone())).copied()
    }

    /// The queues that count as attended, and until when; those that end first come first.
    pub fn attended(&self) -> impl Iterator<Item = (TenantId, &Arc<str>, Timestamp)> {
        self.attendance_ends.iter().map(|(until, tenant, queue)| (*tenant, queue, *until))
    }

    /// Whether a queue has work for a worker, and no worker is known to serve it.
    #[must_use]
    pub fn lacks_worker(&self, tenant: TenantId, queue: &Arc<str>) -> bool {
        **queue != *PING_QUEUE
            && self.attendance(tenant, queue).is_none()
            && !self.needs_no_worker(tenant, queue)
            && (self.waiting_in(tenant, queue) > 0 || self.is_blocked(tenant, queue))
    }

    /// Whether a queue is empty or paused, or a worker holds a lease from it.
    #[must_use]
    pub fn needs_no_worker(&self, tenant: TenantId, queue: &Arc<str>) -> bool {
        self.tenants.get(&tenant).is_none_or(|tenant_queue| {
            tenant_queue.paused.contains_key(queue)
                || tenant_queue.leased.contains_key(queue)
                || lanes(queue).iter().all(|lane| tenant_queue.waiting_in(lane) == 0)
        })
    }

    /// The queues with a `QueueUnattended` that no `QueueAttended` has followed yet.
    pub fn reported(&self) -> impl Iterator<Item = &(TenantId, Arc<str>)> {
        self.reported.iter()
    }

    /// Whether a queue is one of the [reported](Self::reported) ones.
    #[must_use]
    pub fn is_reported(&self, tenant: TenantId, queue: &Arc<str>) -> bool {
        self.reported.contains(&(tenant, queue.clone()))
    }

    /// Returns whether that changed anything.
    pub(crate) fn set_reported(&mut self, tenant: TenantId, queue: &Arc<str>, reported: bool) -> bool {
        let key = (tenant, queue.clone());
        if reported { self.reported.insert(key) } else { self.reported.remove(&key) }
    }

    pub(crate) fn attend(&mut self, tenant: TenantId, queue: &Arc<str>, until: Timestamp) {
        let before = self.attended.insert((tenant, queue.clone()), until);
        if let Some(before) = before {
            self.attendance_ends.remove(&(before, tenant, queue.clone()));
        }
        self.attendance_ends.insert((until, tenant, queue.clone()));
        if before.is_none() {
            self.change(tenant, |tenant_queue| tenant_queue.touch_queue(queue));
        }
    }

    pub(crate) fn leave(&mut self, tenant: TenantId, queue: &Arc<str>) {
        if let Some(until) = self.attended.remove(&(tenant, queue.clone())) {
            self.attendance_ends
                .remove(&(until, tenant, queue.clone()))
                .asserted("every attendance has an end");
            self.change(tenant, |tenant_queue| tenant_queue.touch_queue(queue));
        }
    }
}

impl TenantQueue {
    /// Records that an external worker leased an execution, which overtakes lower priorities in its queue.
    pub(super) fn taken(&mut self, execution: &Execution) {
        let Requirement::Queue(queue) = &execution.rules.requirement else { return };
        let waiting = lanes(queue).map(|lane| self.waiting_in(&lane));
        let mut passed = self.passed.remove(queue).unwrap_or_default();
        passed.granted(level_of(execution), &waiting);
        if !passed.is_zero() {
            self.passed.insert(queue.clone(), passed);
        }
    }

    /// Marks a queue's lanes for re-evaluation.
    fn touch_queue(&mut self, queue: &Arc<str>) {
        self.unsettle();
        self.changed.extend(lanes(queue));
    }

    /// Resets the overtaking counts of an empty queue.
    pub(super) fn forget_if_empty(&mut self, requirement: &Requirement) {
        let Requirement::Queue(queue) = requirement else { return };
        if self.passed.contains_key(queue) && lanes(queue).iter().all(|lane| self.waiting_in(lane) == 0) {
            self.passed.remove(queue);
        }
    }
}

/// The lanes of a queue, the highest priority first.
pub(super) fn lanes(queue: &Arc<str>) -> [LaneKey; LEVELS] {
    let requirement = Requirement::Queue(queue.clone());
    std::array::from_fn(|level| (u8::try_from(level).unwrap_or(u8::MAX), requirement.clone()))
}
