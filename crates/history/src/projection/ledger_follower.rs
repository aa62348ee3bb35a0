//! Folds the ledgers behind the other models, on a thread and under a lock of their own.
//!
//! The pipeline queues each record that it has folded. A ledger that lacks earlier records, as after a crash or an upgrade,
//! reads them from the event log instead. A reader first folds what is queued, so it never sees an older ledger than the other
//! models. Otherwise it would have to block for as long, and the simulator has no other thread.
//!
//! Invariants: the pipeline queues nothing while more than [`LAG_MAX`] records wait; no event is pruned while a ledger lacks it.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use escapement_actors::local_replica::weight_of;
use escapement_base::identifier::TenantId;
use escapement_domain::messages::record::Record;
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::compaction::CompactionSnapshot;
use super::core::{Core, FailOnDrop};
use super::executions::Flush;
use super::ledgers::Ledgers;
use crate::persistence::failure::Failure;
use crate::ports::Write;

/// The [weight](weight_of) of the queued records above which the pipeline folds the oldest itself.
pub(super) const LAG_MAX: usize = if cfg!(test) { 512 } else { 50_000 };
/// How long queued records wait for more, so that a steady load does not wake the thread for each entry.
const GATHER_DELAY: Duration = Duration::from_millis(20);
/// Records that are folded between two yields.
const SLICE_RECORDS: usize = 1_024;
/// How long a write of the other models waits for the ledgers' lock.
const LOCK_TIMEOUT: Duration = Duration::from_millis(20);
/// How long a ledger waits before it tries a damaged file again.
const RETRY_DELAY: Duration = Duration::from_secs(10);

/// The records that the other models have, and the ledgers have not seen yet.
#[derive(Debug, Default)]
pub(super) struct LedgerQueue {
    slices: Mutex<Slices>,
    /// Notified when a ledger may lack records that are not queued.
    pub(super) has_gap: Notify,
    has_work: Notify,
}

#[derive(Debug, Default)]
struct Slices {
    queued: VecDeque<Slice>,
    /// The weight of all slices that were ever queued, and of those that have left the queue.
    pushed: usize,
    taken: usize,
}

/// Some records of an entry. They are shared with the other subscribers.
#[derive(Debug)]
struct Slice {
    records: Arc<Vec<Record>>,
    range: Range<usize>,
    weight: usize,
}

impl LedgerQueue {
    /// Queues records that the models have just folded. Their lock must still be held, or a reader could miss the records.
    pub(super) fn push(&self, records: &Arc<Vec<Record>>, range: Range<usize>) {
        let weight = records[range.clone()].iter().map(weight_of).sum();
        if weight == 0 {
            return;
        }

        let mut slices = self.slices.lock();
        slices.pushed += weight;
        slices.queued.push_back(Slice { records: records.clone(), range, weight });
        if slices.queued.len() == 1 {
            self.has_work.notify_one();
        }
    }

    fn pop(&self) -> Option<Slice> {
        let mut slices = self.slices.lock();
        let slice = slices.queued.pop_front()?;
        slices.taken += slice.weight;
        Some(slice)
    }

    pub(super) fn clear(&self) {
        while self.pop().is_some() {}
    }

    /// The weight of the queued records.
    pub(super) fn lag(&self) -> usize {
        let slices = self.slices.lock();
        slices.pushed - slices.taken
    }
}

/// Keeps the ledgers current until the projections stop or fail.
pub(super) async fn follow(core: Arc<Core>) {
    let _guard = FailOnDrop(core.clone());
    let mut failed = core.failed.subscribe();
    let outcome = tokio::select! {
        biased;
        _ = failed.wait_for(Option::is_some) => Ok(()),
        outcome = drain_queue(&core) => outcome,
        outcome = close_gaps(&core) => outcome,
    };
    if let Err(failure) = outcome {
        tracing::error!(%failure, "the ledger failed");
        core.fail(failure);
    }
}

async fn drain_queue(core: &Core) -> Result<(), Failure> {
    loop {
        core.ledger_queue.has_work.notified().await;
        tokio::time::sleep(GATHER_DELAY).await;
        while core.ledger_queue.lag() > 0 {
            core.fold_queued(|lag| lag.min(SLICE_RECORDS))?;
            tokio::task::yield_now().await;
        }
    }
}

async fn close_gaps(core: &Core) -> Result<(), Failure> {
    loop {
        core.ledger_queue.has_gap.notified().await;
        loop {
            match core.catch_up_ledgers(SLICE_RECORDS) {
                Ok(true) => break,
                Ok(false) => tokio::task::yield_now().await,
                // The other models do not need these events, so the node goes on.
                Err(failure @ Failure::Damaged(_)) => {
                    tracing::warn!(%failure, "the ledger waits for the repair of the event log");
                    tokio::time::sleep(RETRY_DELAY).await;
                }
                Err(failure) => return Err(failure),
            }
        }
    }
}

/// Ends the projections if its thread panics while it exists.
struct FailOnPanic<'a>(&'a Core);

impl Drop for FailOnPanic<'_> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.0.fail(Failure::Stopped);
        }
    }
}

impl Core {
    /// As [`Ledgers::fold`]. A reader's thread survives a panic, which may leave a part of the record in the rows.
    fn fold_into(&self, ledgers: &mut Ledgers, record: &Record) -> Result<bool, Failure> {
        let _guard = FailOnPanic(self);
        ledgers.fold(record, &*self.storage)
    }

    /// Folds queued records until the oldest `weight` of them have left the queue. Other threads may take part.
    fn fold_queued(&self, weight: impl FnOnce(usize) -> usize) -> Result<(), Failure> {
        let queue = &self.ledger_queue;
        let end = {
            let slices = queue.slices.lock();
            slices.taken + weight(slices.pushed - slices.taken)
        };

        while queue.slices.lock().taken < end {
            // A slice leaves the queue under this lock, so slices are folded in order, and before anybody reads.
            let mut ledgers = self.ledgers.write();
            let Some(slice) = queue.pop() else { break };
            for record in &slice.records[slice.range.clone()] {
                let outcome = self.fold_into(&mut ledgers, record);
                // The follower must also learn of a failure that a reader has met.
                if !matches!(outcome, Ok(true)) {
                    queue.has_gap.notify_one();
                }
                outcome?;
            }
        }
        Ok(())
    }

    /// Returns when the ledgers have seen everything that is queued now.
    pub(super) fn await_ledgers(&self) -> Result<(), Failure> {
        self.fold_queued(|lag| lag)
    }

    /// Folds the queued records beyond [`LAG_MAX`], which slows the pipeline and then the Raft log.
    pub(super) fn limit_ledger_lag(&self) -> Result<(), Failure> {
        self.fold_queued(|lag| lag.saturating_sub(LAG_MAX))
    }

    /// Adds the ledgers' changes to a batch. They have positions of their own, so busy ledgers are left to a later write,
    /// unless `is_required`.
    pub(super) fn flush_ledgers(&self, flush: Flush, is_required: bool, batch: &mut Vec<Write>) {
        let ledgers =
            if is_required { Some(self.ledgers.write()) } else { self.ledgers.try_write_for(LOCK_TIMEOUT) };
        // A fold that has panicked reports it before it releases the lock.
        if let Some(mut ledgers) = ledgers
            && self.failure().is_none()
        {
            ledgers.flush_into(flush, batch);
        }
    }

    /// Frees the written rows. They equal those in the storage, so busy ledgers may keep them until a later write.
    pub(super) fn ledgers_flushed(&self) {
        if let Some(mut ledgers) = self.ledgers.try_write_for(LOCK_TIMEOUT) {
            ledgers.flushed();
        }
    }

    /// The sequences of a tenant that the other models have, and its ledger lacks.
    pub(super) fn missing_in_ledger(&self, tenant: TenantId) -> Result<Range<u64>, Failure> {
        let last = self.models.read().folded(tenant).sequence;
        self.await_ledgers()?;
        Ok(self.ledgers.read().folded(&*self.storage, tenant)? + 1..last + 1)
    }

    pub(super) fn has_ledger_behind(&self) -> Result<bool, Failure> {
        for tenant in self.log.heads().into_keys() {
            if !self.missing_in_ledger(tenant)?.is_empty() {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Takes the ledgers whose next events are pruned from the compaction snapshot.
    pub(super) fn resume_ledgers(&self) -> Result<(), Failure> {
        let Some(stored) = self.log.compaction_snapshot() else { return Ok(()) };
        let mut snapshot = None;
        for tenant in self.log.heads().into_keys() {
            let is_pruned = self.missing_in_ledger(tenant)?.start <= self.log.begin(tenant).sequence;
            if is_pruned && stored.header().chain(tenant).1.sequence > 0 {
                let snapshot = match &mut snapshot {
                    Some(snapshot) => snapshot,
                    unread => unread.insert(CompactionSnapshot::open(&stored)?),
                };
                self.ledgers.write().adopt(tenant, &snapshot.ledgers, &*self.storage)?;
            }
        }
        Ok(())
    }

    /// Reads up to `limit` records that ledgers lack from the event log. Returns whether those were all.
    pub(super) fn catch_up_ledgers(&self, mut limit: usize) -> Result<bool, Failure> {
        for tenant in self.log.heads().into_keys() {
            let missing = self.missing_in_ledger(tenant)?;
            if missing.is_empty() {
                continue;
            }

            for record in self.log.walk_from(tenant, missing.start) {
                let record = record?;
                if record.header.sequence >= missing.end {
                    break;
                }
                if limit == 0 {
                    return Ok(false);
                }
                self.fold_into(&mut self.ledgers.write(), &record)?;
                limit -= 1;
            }
        }
        Ok(true)
    }
}
