//! Brings the read models up to the end of the event log before the pipeline takes new records.

use super::super::executions::Flush;
use super::super::models::Models;
use super::{FLUSH_NOW, Runner};
use crate::persistence::failure::Failure;
use crate::projection::compaction::{CompactionSnapshot, open_executions};

/// Records folded between yields during a rebuild.
const REBUILD_SLICE_RECORDS: usize = 1_024;
/// Records that ledgers read before the node serves. After a crash, they rarely lack more.
const LEDGER_START_RECORDS: usize = 16_384;
/// Ticks after which a ledger tries a damaged file again.
const TICKS_TO_RETRY: u64 = 40;

impl Runner {
    /// Folds some of the records that only ledgers lack.
    pub(super) fn catch_up_ledgers(&mut self, limit: usize) -> Result<(), Failure> {
        self.ledgers_due_at = match self.core.catch_up_ledgers(limit) {
            Ok(is_current) => (!is_current).then_some(self.ticks),
            // The other models do not need these events, so the node goes on.
            Err(failure @ Failure::Damaged(_)) => {
                tracing::warn!(%failure, "the ledger waits for the repair of the event log");
                Some(self.ticks + TICKS_TO_RETRY)
            }
            Err(failure) => return Err(failure),
        };
        Ok(())
    }

    /// Folds the stored records, waiting for the repair of any damaged file. Returns `false` if it was
    /// stopped.
    pub(super) async fn recover(&mut self) -> Result<bool, Failure> {
        let core = self.core.clone();
        loop {
            let mut repaired = core.log.damage().watch_closed();
            let failure = match self.fold_stored().await {
                Err(failure) if core.log.is_repairable() && failure.is_damage() => failure,
                outcome => return outcome,
            };
            let is_reported = !core.log.damage().open().is_empty()
                || core.log.compaction_snapshot().is_some_and(|snapshot| snapshot.damage().is_some())
                || repaired.has_changed().unwrap_or(false);
            if !is_reported {
                return Err(failure);
            }
            tracing::warn!(%failure, "the read models wait for the repair of the event log");
            core.waits_for_repair.send_replace(true);
            tokio::select! {
                () = core.stopping.cancelled() => return Ok(false),
                _ = repaired.changed() => {}
            }
            core.waits_for_repair.send_replace(false);
            if core.models.read().executions.has_unwritten_copies() {
                // Stored rows refer to events that the repair has replaced by a compaction snapshot.
                Models::reset(&*core.storage)?;
            }
            *core.models.write() = Models::load(&*core.storage)?;
        }
    }

    /// Folds the records that the event log has and the models lack: a few after a crash, all after a reset.
    /// Returns `false` if it was stopped early; the next start resumes from there.
    async fn fold_stored(&mut self) -> Result<bool, Failure> {
        let core = self.core.clone();
        if !core.models.read().can_resume_from(&core.log) {
            let empty = Models::reset(&*core.storage)?;
            *core.models.write() = core.log.compaction_snapshot().map_or(Ok(empty), |snapshot| {
                Ok::<_, Failure>(CompactionSnapshot::open(&snapshot)?.models)
            })?;
        }
        core.models.write().replay_deferred(&core.log, &*core.storage, open_executions)?;
        core.resume_ledgers()?;
        let mut folded = 0;
        for tenant in core.log.heads().into_keys() {
            let from = core.models.read().folded(tenant).sequence + 1;
            for record in core.log.walk_from(tenant, from) {
                let record = record?;
                core.models.write().fold(&record, &*core.storage)?;
                self.recovered = self.recovered.max(record.header.log_index);
                folded += 1;
                if core.models.read().unflushed >= FLUSH_NOW {
                    self.write_all(Flush::At(self.ticks)).await?;
                } else if folded % REBUILD_SLICE_RECORDS == 0 {
                    tokio::task::yield_now().await;
                }
                if core.stopping.is_cancelled() {
                    return Ok(false);
                }
            }
        }
        self.catch_up_ledgers(LEDGER_START_RECORDS)?;
        if folded > 0 {
            tracing::info!(folded, "caught up the read models from the event log");
        }
        if folded > 0 && self.seen >= self.recovered {
            self.write_all(Flush::At(self.ticks)).await?;
        }
        Ok(true)
    }
}
