//! The task that folds published records, writes them in batches, and fetches missing ones.
//!
//! It folds records as they arrive, independently of the disk. At most one write and one sync are in flight.
//! A write makes the event log durable before the models' checkpoints advance. A sync covers what was written
//! before it started.

mod fetching;
mod recovery;

use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use escapement_actors::local_replica::Applied;
use escapement_base::identifier::TenantId;
use escapement_base::planted::Bug;
use escapement_domain::encoding::capability::Capability;
use escapement_domain::messages::record::{ChainHead, Record};
use futures::future::BoxFuture;
use tokio::sync::watch;
use tokio::time::MissedTickBehavior;

use self::fetching::Fetched;
use super::catch_up::CatchUp;
use super::core::{Core, FailOnDrop, Load};
use super::executions::Flush;
use super::intake::Intake;
use super::models::{Models, ModelsFlush};
use super::writing::write;
use crate::event_log::{Appended, IncomingSnapshot, LogFlush};
use crate::persistence::failure::Failure;
use crate::ports::Files;

/// How often the pipeline checks for data to write.
const TICK: Duration = Duration::from_millis(250);
/// How often the pipeline checks whether the files have failed for another caller.
const FILES_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Number of records that triggers a write at the next tick. Fewer wait for [`TICKS_TO_FLUSH`], because each
/// write syncs.
const FLUSH_SOON: usize = 4_096;
/// Number of records that triggers an immediate write.
const FLUSH_NOW: usize = 8_192;
/// Number of unwritten records at which fetched ones wait.
const UNWRITTEN_FETCHED_MAX: usize = 4 * FLUSH_NOW;
/// Ticks after which everything is written.
const TICKS_TO_FLUSH: u64 = 2;
/// Ticks after which what was written is synced.
const TICKS_TO_SYNC: u64 = 4;
/// Ticks after startup for which writes wait for the log to be reapplied.
const TICKS_TO_REPLAY: u64 = 40;
/// Records folded before the pipeline yields.
const FOLD_SLICE_RECORDS: usize = 64;

type Batch = (LogFlush, ModelsFlush, u64);

/// The pipeline's state. It is not authoritative: a new pipeline resumes from the storage.
pub(super) struct Runner {
    core: Arc<Core>,
    intake: Intake,
    wanted: watch::Receiver<u64>,
    catch_up: CatchUp,
    seen: u64,
    /// The weight of the published records received.
    received: u64,
    /// The last entry of which records were recovered from the event log.
    recovered: u64,
    ticks: u64,
    writing: Option<(BoxFuture<'static, Result<(), Failure>>, Batch)>,
    /// The log index up to which everything was written.
    written: u64,
    unsynced: bool,
    syncing: Option<(BoxFuture<'static, io::Result<()>>, u64)>,
    fetching: Option<(BoxFuture<'static, Fetched>, TenantId)>,
    /// A peer's compaction snapshot being received, when that peer's log starts after the end of this one.
    snapshot: Option<IncomingSnapshot>,
    fetching_snapshot: Option<(BoxFuture<'static, io::Result<Option<Bytes>>>, ())>,
    fetch_at: u64,
    flush_due: bool,
    sync_due: bool,
    /// Whether a tenant was deleted since the last write.
    has_ended_tenant: bool,
    _guard: FailOnDrop,
}

impl Runner {
    pub(super) fn new(core: Arc<Core>) -> Self {
        let ((seen, received, heads), entries) = core.replica.subscribe(|state, index| {
            core.log.learn_arrivals(state);
            let heads = (0..).map(TenantId).zip(state.tenants().iter().map(|tenant| tenant.head));
            (index, core.replica.weight(), heads.collect::<Vec<_>>())
        });
        let mut catch_up = CatchUp::default();
        catch_up.expect(seen, heads);
        Self {
            wanted: core.wanted.subscribe(),
            intake: Intake::new(entries, core.awaited.subscribe()),
            catch_up,
            seen,
            received,
            recovered: 0,
            ticks: 0,
            writing: None,
            written: 0,
            unsynced: false,
            syncing: None,
            fetching: None,
            snapshot: None,
            fetching_snapshot: None,
            fetch_at: 0,
            flush_due: false,
            sync_due: false,
            has_ended_tenant: false,
            _guard: FailOnDrop(core.clone()),
            core,
        }
    }

    pub(super) async fn run(mut self) {
        let files = self.core.files.clone();
        let mut failed = self.core.failed.subscribe();
        let outcome = tokio::select! {
            biased;
            // Another thread has failed, such as the ledger's.
            _ = failed.wait_for(Option::is_some) => Ok(()),
            outcome = self.run_loop() => outcome,
            error = fatal_error(&*files) => Err(Failure::Files(error)),
        };
        if let Err(failure) = outcome {
            tracing::error!(%failure, "the projections failed");
            self.core.fail(failure);
        }
    }

    async fn run_loop(&mut self) -> Result<(), Failure> {
        if !self.recover().await? {
            return Ok(());
        }
        self.catch_up.check(self.seen, &self.core.log)?;
        self.publish();
        let core = self.core.clone();
        let mut tick = tokio::time::interval(TICK);
        tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            let takes_fetched = core.models.read().unflushed < UNWRITTEN_FETCHED_MAX;
            tokio::select! {
                biased;
                () = core.stopping.cancelled() => return self.finish().await,
                outcome = completed(&mut self.writing) => self.end_write(outcome)?,
                outcome = completed(&mut self.syncing) => self.end_sync(outcome)?,
                _ = tick.tick() => self.tick(),
                _ = self.wanted.changed() => {}
                () = core.output.flush_requested() => self.flush_due = true,
                (outcome, ()) = completed(&mut self.fetching_snapshot) => self.take_piece(outcome).await?,
                entries = self.intake.next() => {
                    let Some(entries) = entries else { return self.finish().await };
                    self.fold_in_slices(entries).await?;
                    self.publish();
                }
                outcome = completed(&mut self.fetching), if takes_fetched => self.end_fetch(outcome).await?,
            }
            self.start_due_work();
        }
    }

    /// Releases the lock of the models regularly, and yields to any actors that share the thread.
    async fn fold_in_slices(&mut self, entries: Vec<Applied>) -> Result<(), Failure> {
        let mut folded = FOLD_SLICE_RECORDS;
        for applied in entries {
            for records in [&applied.copied, &applied.records] {
                for start in (0..records.len()).step_by(FOLD_SLICE_RECORDS) {
                    if folded >= FOLD_SLICE_RECORDS {
                        tokio::task::yield_now().await;
                        folded = 0;
                    }
                    let end = records.len().min(start + FOLD_SLICE_RECORDS);
                    self.fold(records, start..end)?;
                    folded += end - start;
                }
            }
            self.end_entry(&applied)?;
        }
        Ok(())
    }

    /// Appends records to the event log, and folds the new ones.
    fn fold(&mut self, records: &Arc<Vec<Record>>, range: Range<usize>) -> Result<(), Failure> {
        let core = self.core.clone();
        let mut models = core.models.write();
        let mut first_new = range.start;
        for position in range.clone() {
            if !self.take(&records[position], &mut models)? {
                core.ledger_queue.push(records, first_new..position);
                first_new = position + 1;
            }
        }
        core.ledger_queue.push(records, first_new..range.end);
        drop(models);

        self.pace_ledgers(&records[range])
    }

    /// Folds records that the event log already has.
    fn fold_appended(&mut self, records: Vec<Record>) -> Result<(), Failure> {
        let core = &self.core;
        let records = Arc::new(records);
        let mut models = core.models.write();
        records.iter().try_for_each(|record| models.fold(record, &*core.storage))?;
        core.ledger_queue.push(&records, 0..records.len());
        drop(models);

        self.pace_ledgers(&records)
    }

    /// Bounds the lag of the ledgers after these records were queued.
    fn pace_ledgers(&mut self, records: &[Record]) -> Result<(), Failure> {
        // The rows of a deleted tenant must be removed by the write that covers its deletion.
        if records.iter().any(Record::ends_tenant) {
            self.core.await_ledgers()?;
            self.has_ended_tenant = true;
        }
        self.core.limit_ledger_lag()
    }

    /// Marks an entry as folded. A snapshot restore has no records.
    fn end_entry(&mut self, applied: &Applied) -> Result<(), Failure> {
        let core = self.core.clone();
        if applied.restored {
            let (index, heads) = core.replica.read(|state| {
                core.log.learn_arrivals(state);
                let heads = (0..).map(TenantId).zip(state.tenants().iter().map(|tenant| tenant.head));
                (core.replica.applied(), heads.collect::<Vec<(TenantId, ChainHead)>>())
            });
            self.catch_up.expect(index, heads);
        }
        self.seen = applied.index;
        self.received += applied.weight();
        self.catch_up.check(self.seen, &core.log)
    }

    /// Returns whether the record is new.
    fn take(&mut self, record: &Record, models: &mut Models) -> Result<bool, Failure> {
        match self.core.log.append(record)? {
            Appended::New => {
                models.fold(record, &*self.core.storage)?;
                self.catch_up.close(record.header.tenant, &self.core.log)?;
                Ok(true)
            }
            Appended::Known => Ok(false),
            Appended::Beyond => {
                self.catch_up.buffer(record);
                Ok(false)
            }
        }
    }

    /// Publishes the models' progress.
    fn publish(&self) {
        let complete = self.catch_up.is_complete();
        self.core.complete.send_if_modified(|published| std::mem::replace(published, complete) != complete);
        if complete {
            let seen = self.seen;
            self.core.folded.send_if_modified(|folded| std::mem::replace(folded, seen) != seen);
        }
        let load =
            Load { seen: self.seen, received: self.received, unflushed: self.core.models.read().unflushed };
        self.core.load.send_if_modified(|published| std::mem::replace(published, load) != load);
    }

    fn tick(&mut self) {
        self.ticks += 1;
        let unflushed = self.core.models.read().unflushed;
        self.flush_due |= unflushed >= FLUSH_SOON || self.ticks.is_multiple_of(TICKS_TO_FLUSH);
        self.sync_due |= self.ticks.is_multiple_of(TICKS_TO_SYNC);
    }

    fn start_due_work(&mut self) {
        let wanted = *self.core.wanted.borrow();
        let folded = *self.core.folded.borrow();
        // Unfolded entries cannot be written yet, so the request waits until they arrive.
        let wanted = (*self.core.synced.borrow() < wanted && wanted <= folded).then_some(wanted);
        let unflushed = self.core.models.read().unflushed;
        let write_wanted = wanted.is_some_and(|index| self.written < index);
        // A crash may have left only some records of the last entries. Checkpoints must not present those to
        // an audit as complete.
        let is_due = self.flush_due && (self.seen >= self.recovered || self.ticks >= TICKS_TO_REPLAY);
        if self.writing.is_none() && (unflushed >= FLUSH_NOW || is_due || write_wanted) {
            self.begin_write(Flush::At(self.ticks));
        }
        let sync_wanted = wanted.is_some_and(|index| self.written >= index);
        if self.syncing.is_none() && (self.sync_due || sync_wanted) {
            self.begin_sync();
        }
        if self.fetching.is_none() {
            self.begin_fetch();
        }
    }

    fn begin_write(&mut self, flush: Flush) {
        self.flush_due = false;
        let core = &self.core;
        let index = *core.folded.borrow();
        let mut batch = Vec::new();
        let output = core.output.flush();
        let format = core.replica.read(|state| state.format());
        core.log.adopt_format(format);
        core.models.write().executions.indexes_parameters = Capability::IndexedParameters.is_in(format);
        let (log, mut records) = core.log.flush();
        let models = core.models.write().flush_into(flush, &mut batch);
        let needs_ledgers = std::mem::take(&mut self.has_ended_tenant) || matches!(flush, Flush::Everything);
        core.flush_ledgers(flush, needs_ledgers, &mut batch);
        if Bug::LostBlocks.is_planted() && *core.synced.borrow() < *core.wanted.borrow() {
            records = None;
        }
        if batch.is_empty() && output.is_none() && records.is_none() {
            self.written = index;
            return;
        }
        let writing = write(core.files.clone(), core.storage.clone(), records, output, batch);
        self.writing = Some((Box::pin(writing), (log, models, index)));
        self.publish();
    }

    fn end_write(
        &mut self,
        (outcome, (log, models, index)): (Result<(), Failure>, Batch),
    ) -> Result<(), Failure> {
        outcome?;
        self.core.output.flushed();
        self.core.log.flushed(&log);
        self.core.models.write().flushed(&models);
        self.core.ledgers_flushed();
        self.unsynced = true;
        self.written = index;
        Ok(())
    }

    fn begin_sync(&mut self) {
        self.sync_due = false;
        if self.unsynced {
            self.unsynced = false;
            self.syncing = Some((self.core.storage.sync(), self.written));
        } else {
            self.note_synced(self.written);
        }
    }

    fn end_sync(&mut self, (outcome, covered): (io::Result<()>, u64)) -> Result<(), Failure> {
        outcome?;
        self.note_synced(covered);
        Ok(())
    }

    fn note_synced(&self, index: u64) {
        self.core.synced.send_if_modified(|synced| index > std::mem::replace(synced, index.max(*synced)));
    }

    async fn write_all(&mut self, flush: Flush) -> Result<(), Failure> {
        if let Some((writing, batch)) = self.writing.take() {
            let outcome = writing.await;
            self.end_write((outcome, batch))?;
        }
        self.begin_write(flush);
        if let Some((writing, batch)) = self.writing.take() {
            let outcome = writing.await;
            self.end_write((outcome, batch))?;
        }
        Ok(())
    }

    /// Folds all received entries, then writes and syncs everything.
    async fn finish(&mut self) -> Result<(), Failure> {
        for applied in self.intake.take_all() {
            self.fold(&applied.copied, 0..applied.copied.len())?;
            self.fold(&applied.records, 0..applied.records.len())?;
            self.end_entry(&applied)?;
        }
        self.core.await_ledgers()?;
        self.publish();
        self.write_all(Flush::Everything).await?;
        self.core.storage.sync().await?;
        self.note_synced(self.written);
        Ok(())
    }
}

/// Resolves when the files have failed. Pruning and repairs only retry, and the pipeline may have nothing to write.
async fn fatal_error(files: &dyn Files) -> io::Error {
    loop {
        tokio::time::sleep(FILES_CHECK_INTERVAL).await;
        if let Some(error) = files.fatal_error() {
            return error;
        }
    }
}

/// Awaits an optional future, clears it when done, and returns its output with the attached value.
async fn completed<T, M>(pending: &mut Option<(BoxFuture<'static, T>, M)>) -> (T, M) {
    let Some((future, _)) = pending else { return std::future::pending().await };
    let outcome = future.await;
    match pending.take() {
        Some((_, attached)) => (outcome, attached),
        None => std::future::pending().await,
    }
}
