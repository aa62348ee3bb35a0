//! State shared by the pipeline and its readers.

use std::fmt;
use std::sync::{Arc, OnceLock};

use escapement_actors::local_replica::LocalReplica;
use parking_lot::{Mutex, RwLock};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use super::ledger_follower::LedgerQueue;
use super::ledgers::Ledgers;
use super::models::{Models, checkpoints};
use crate::event_log::EventLog;
use crate::output::CapturedOutput;
use crate::persistence::failure::Failure;
use crate::ports::{Files, History, Storage};

/// State shared by the pipeline and its readers.
pub(super) struct Core {
    pub(super) replica: Arc<LocalReplica>,
    pub(super) storage: Arc<dyn Storage>,
    pub(super) files: Arc<dyn Files>,
    pub(super) log: EventLog,
    pub(super) models: RwLock<Models>,
    /// Taken after `models`.
    pub(super) ledgers: RwLock<Ledgers>,
    pub(super) ledger_queue: LedgerQueue,
    /// Held while cached rollups and event digests are read or written. Taken before `models`.
    pub(super) cache: Mutex<()>,
    pub(super) output: Arc<CapturedOutput>,
    pub(super) history: OnceLock<Arc<dyn History>>,
    /// The log index up to which everything is in the models, without a gap.
    pub(super) folded: watch::Sender<u64>,
    /// The log index that a reader is waiting to see in the models.
    pub(super) awaited: watch::Sender<u64>,
    /// The log index up to which everything is durable.
    pub(super) synced: watch::Sender<u64>,
    /// The log index up to which a sync was requested.
    pub(super) wanted: watch::Sender<u64>,
    pub(super) load: watch::Sender<Load>,
    /// Whether the event log has everything that this node knows to exist.
    pub(super) complete: watch::Sender<bool>,
    /// Whether the pipeline cannot build the models until a damaged file is repaired.
    pub(super) waits_for_repair: watch::Sender<bool>,
    /// Why the last attempt to prune events failed.
    pub(super) pruning_failure: Mutex<Option<String>>,
    pub(super) failed: watch::Sender<Option<Arc<Failure>>>,
    pub(super) stopping: CancellationToken,
}

/// Ends the projections with the task that holds it, even if that panics. This wakes all waiters.
pub(super) struct FailOnDrop(pub(super) Arc<Core>);

impl Drop for FailOnDrop {
    fn drop(&mut self) {
        self.0.fail(Failure::Stopped);
    }
}

/// The pipeline's backlog.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Load {
    /// The log index of the last entry processed, even beyond a gap.
    pub(super) seen: u64,
    /// The weight of the published records received.
    pub(super) received: u64,
    /// The weight of the records that are folded and not written.
    pub(super) unflushed: usize,
}

/// Maximum unfolded records before backpressure is applied to the log. Records are large.
const UNFOLDED_MAX: u64 = 50_000;
/// Maximum unwritten records before backpressure is applied to the log. They are written in one batch, and
/// large batches clear a burst sooner.
const UNWRITTEN_MAX: u64 = 200_000;
/// Maximum unfolded log entries before backpressure is applied to the log.
const BACKLOG_ENTRIES_MAX: u64 = 8_192;

impl Load {
    /// Whether the backlog allows another entry, given the totals of applied entries and published records.
    /// Both are bounded, because waiting records use memory and one entry can produce thousands.
    pub(super) fn has_capacity(&self, applied: u64, recorded: u64) -> bool {
        (self.unflushed as u64) < UNWRITTEN_MAX
            && recorded.saturating_sub(self.received) < UNFOLDED_MAX
            && applied.saturating_sub(self.seen) < BACKLOG_ENTRIES_MAX
    }
}

impl fmt::Debug for Core {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Projections").field("load", &*self.load.borrow()).finish_non_exhaustive()
    }
}

impl Core {
    pub(super) fn open(
        replica: Arc<LocalReplica>,
        storage: Arc<dyn Storage>,
        files: Arc<dyn Files>,
    ) -> Result<Self, Failure> {
        let log = EventLog::open_and_migrate(&storage, &files)?;
        if log.is_repairable() {
            log.report_missing_files();
            report_missing_ends(&log, &*storage)?;
            log.load_open_blocks()?;
        }
        let models = RwLock::new(Models::load(&*storage)?);
        let output = CapturedOutput::reporting_to(log.damage.clone(), storage.clone(), files.clone());
        Ok(Self {
            log,
            models,
            ledgers: RwLock::default(),
            ledger_queue: LedgerQueue::default(),
            cache: Mutex::new(()),
            output: output.map_err(Failure::Files)?,
            waits_for_repair: watch::Sender::new(false),
            pruning_failure: Mutex::default(),
            history: OnceLock::new(),
            folded: watch::Sender::new(0),
            awaited: watch::Sender::new(0),
            synced: watch::Sender::new(0),
            wanted: watch::Sender::new(0),
            load: watch::Sender::default(),
            complete: watch::Sender::new(false),
            failed: watch::Sender::default(),
            stopping: CancellationToken::new(),
            replica,
            storage,
            files,
        })
    }

    /// Requests that entries up to `index` are folded as soon as they arrive.
    pub(super) fn expedite(&self, index: u64) {
        if index > *self.folded.borrow() {
            self.awaited.send_if_modified(|awaited| index > std::mem::replace(awaited, index.max(*awaited)));
        }
    }

    /// Remembers the first failure.
    pub(super) fn fail(&self, failure: Failure) {
        self.failed.send_if_modified(|failed| {
            let first = failed.is_none();
            if first {
                *failed = Some(Arc::new(failure));
            }
            first
        });
    }

    pub(super) fn failure(&self) -> Option<Arc<Failure>> {
        self.failed.borrow().clone()
    }

    /// Resolves when a watched value satisfies the predicate, or with the failure that prevents it.
    pub(super) async fn until<T>(
        &self,
        watched: &watch::Sender<T>,
        wanted: impl FnMut(&T) -> bool,
    ) -> Result<(), Arc<Failure>> {
        let mut value = watched.subscribe();
        let mut failed = self.failed.subscribe();
        tokio::select! {
            biased;
            reached = value.wait_for(wanted) => {
                // The sender lives in `self`, so it cannot be gone.
                debug_assert!(reached.is_ok());
                Ok(())
            }
            failure = failed.wait_for(Option::is_some) => {
                Err(failure.ok().and_then(|failure| failure.clone()).unwrap_or_else(|| Arc::new(Failure::Stopped)))
            }
        }
    }
}

/// Checkpoints are written after the events that they cover were synced. A chain that ends before its
/// checkpoint has therefore lost events through damage, and not through a crash.
fn report_missing_ends(log: &EventLog, storage: &dyn Storage) -> Result<(), Failure> {
    let snapshot = log.compaction_snapshot();
    for (tenant, reached) in checkpoints(storage)?.into_iter().flatten() {
        let in_snapshot = snapshot.as_ref().map_or(0, |snapshot| snapshot.header().chain(tenant).1.sequence);
        if reached.sequence > log.head(tenant).sequence.max(in_snapshot) {
            let damaged = log.missing_end(tenant, reached.sequence);
            log.quarantine_cut(&damaged).map_err(Failure::Files)?;
            log.damage().report_cut(damaged);
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A burst has few but large entries, so a bound on entries alone would let gigabytes of records queue.
    #[test]
    fn the_log_waits_for_few_large_entries_as_for_many_small_ones() {
        let load = Load { seen: 1_000, received: 5_000_000, unflushed: 0 };
        assert!(load.has_capacity(1_010, 5_020_000));
        assert!(!load.has_capacity(1_100, 5_200_000), "a hundred entries of two thousand records");
        assert!(!load.has_capacity(10_000, 5_009_000), "nine thousand entries of one record");
        assert!(!Load { unflushed: 200_000, ..load }.has_capacity(1_000, 5_000_000), "nothing is written");
    }
}
