//! Reconciles timers on a running node, from the parts of the event log that its index names.
//!
//! The replicated state's pending timers are not consulted, so the result is the same as on data at rest.

use std::collections::BTreeMap;

use escapement_audit::fires::{Range, ReconciledTimers, TimerLedger};
use escapement_base::identifier::{TaskId, TenantId};
use escapement_history::event_log::PruneGuard;
use parking_lot::Mutex;

use super::refused;
use crate::context::error::ServiceError;
use crate::tasks::schedules::ScheduleService;

/// Maximum timers per range, and in all cached ranges together. Each takes about 160 bytes.
pub(super) const TIMERS_MAX: usize = 2_000_000;

/// For each tenant, its last sequence in a compaction snapshot in which it has no task with timers. A
/// snapshot holds the whole state, so such a tenant should not decode it for every query.
pub(super) type SnapshotsWithoutTimers = Mutex<BTreeMap<TenantId, u64>>;

impl ScheduleService<'_> {
    /// Reconciles the timers of a tenant or one task that are due in a range.
    pub(in crate::tasks::schedules) async fn reconcile_timers(
        self,
        tenant: TenantId,
        only: Option<TaskId>,
        range: Range,
    ) -> Result<ReconciledTimers, ServiceError> {
        let head = self.deps.replica.read(|replica| {
            let only = only.and_then(|task| replica.task(tenant, task));
            let never_had_any = only.is_some_and(|task| task.version == 1 && !task.rules.has_timers);
            let head = replica.tenants().get(tenant.0 as usize)?.head.sequence;
            (!never_had_any).then_some(head)
        });
        let Some(head) = head else { return Ok(ReconciledTimers::default()) };
        let models = &self.deps.read_models;
        // Prevents pruning while the records are read.
        let hold = models.hold();
        let mut ledger = TimerLedger::new(range, only, TIMERS_MAX);
        let after = self.seed_timers(&mut ledger, tenant, &hold)?;
        let as_of = self.now();
        // Up to the given sequence, the index names only the records of timers.
        if !ledger.is_empty() || !models.bearing_on(tenant, head, (range.from, range.to))?.is_empty() {
            for records in self.relevant_records(tenant, after, range)? {
                self.read_between(tenant, records, |record| ledger.take(record).map_err(refused)).await?;
            }
        }
        Ok(ledger.close(as_of))
    }

    /// Seeds a ledger, if events were pruned. Returns the sequence after which its records follow.
    fn seed_timers(
        self,
        ledger: &mut TimerLedger,
        tenant: TenantId,
        hold: &PruneGuard,
    ) -> Result<u64, ServiceError> {
        let pruned_through = self.deps.read_models.begin(tenant).sequence;
        if pruned_through == 0 {
            return Ok(0);
        }
        let known = &self.reconciliations.snapshots_without_timers;
        if let Some(&sequence) = known.lock().get(&tenant)
            && sequence >= pruned_through
        {
            return Ok(sequence);
        }
        let Some(seed) = self.find_seed(tenant, hold)? else { return Ok(pruned_through) };
        if seed.state.tasks_of(seed.tenant, None).any(|task| task.rules.has_timers) {
            ledger.begin(seed.tenant, &seed.state).map_err(refused)?;
        } else {
            known.lock().insert(tenant, seed.after);
        }
        Ok(seed.after)
    }
}
