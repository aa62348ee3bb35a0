//! How many jobs of an external queue could start at once if it had enough workers. Autoscalers read this.
//!
//! It visits sub-queues and a bounded number of keys, never jobs. Queues that share a limit each count all of its free capacity.

use std::collections::BTreeMap;
use std::sync::Arc;

use escapement_base::identifier::{TaskId, TenantId};
use escapement_base::timestamp::Timestamp;

use super::breakers::BreakerState;
use super::external::lanes;
use super::limits::ConcurrencyLimit;
use super::queue::Queue;
use super::tenant_queue::TenantQueue;

/// Each further key of a tenant counts with at most one job.
const KEYS_INSPECTED_MAX: usize = 10_000;

/// One tenant's limits at one time.
pub(crate) struct Readiness<'a> {
    tenant: &'a TenantQueue,
    now: Timestamp,
    /// See [`TenantQueue::key_corrections`].
    corrections: BTreeMap<u64, i64>,
}

impl Queue {
    pub(crate) fn readiness(&self, tenant: TenantId, now: Timestamp) -> Option<Readiness<'_>> {
        let tenant = self.tenants.get(&tenant)?;
        Some(Readiness { tenant, now, corrections: tenant.key_corrections(KEYS_INSPECTED_MAX, now) })
    }
}

impl Readiness<'_> {
    pub(crate) fn of(&self, queue: &Arc<str>) -> usize {
        let Self { tenant, now, .. } = *self;
        if tenant.is_suspended || tenant.paused.contains_key(queue) {
            return 0;
        }

        // Classes share limits and tasks, so each gets only what the earlier ones have left.
        let mut taken: Vec<(&ConcurrencyLimit, u64)> = Vec::new();
        let mut of_tasks = BTreeMap::<TaskId, u32>::new();
        let mut is_probed = false;
        let mut ready = 0;
        let lanes = lanes(queue);
        for (key, class) in lanes.iter().flat_map(|lane| tenant.classes_of(lane)) {
            let mut capacity = u64::from(u32::MAX);
            for (gate, amount) in &key.demands {
                let used = taken.iter().find(|(other, _)| *other == gate).map_or(0, |(_, used)| *used);
                capacity = capacity.min(self.free(gate).saturating_sub(used) / u64::from(*amount).max(1));
            }

            let mut of_class = 0;
            for (first_turn, sub_queue, length) in class.admitted() {
                let correction = self.corrections.get(&first_turn).copied().unwrap_or(0);
                let mut count = (length as u64).saturating_add_signed(correction).min(capacity - of_class);
                let breaker = sub_queue.target.as_ref().and_then(|target| tenant.breakers.get(target));
                if count > 0 && breaker.is_some_and(|breaker| breaker.state != BreakerState::Closed) {
                    count = u64::from(!is_probed);
                    is_probed = true;
                }
                if let Some((task, most)) = sub_queue.task {
                    let running =
                        of_tasks.entry(task).or_insert(tenant.running.get(&task).copied().unwrap_or(0));
                    let starting =
                        most.saturating_sub(*running).min(u32::try_from(count).unwrap_or(u32::MAX));
                    *running += starting;
                    count = starting.into();
                }
                of_class += count;
            }

            for (gate, amount) in &key.demands {
                let amount = of_class * u64::from(*amount);
                match taken.iter_mut().find(|(other, _)| *other == gate) {
                    Some((_, used)) => *used += amount,
                    None => taken.push((gate, amount)),
                }
            }
            ready += of_class;
        }

        let quota = tenant.rate_limit.map_or(u64::MAX, |limit| limit.left(now).into());
        usize::try_from(ready.min(quota).min(self.free(&ConcurrencyLimit::Tenant))).unwrap_or(usize::MAX)
    }

    /// The amount that is available under both the capacity and the rate of a limit.
    fn free(&self, gate: &ConcurrencyLimit) -> u64 {
        let Some(limit) = self.tenant.limits.get(gate) else { return u64::MAX };
        let starts = limit
            .rate()
            .map_or(u64::MAX, |rate| u64::from(rate.count).saturating_sub(limit.started(self.now)));
        u64::from(limit.capacity).saturating_sub(limit.held()).min(starts)
    }
}
