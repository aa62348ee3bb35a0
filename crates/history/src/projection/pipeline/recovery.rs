//! Brings the read models up to the end of the event log before the pipeline takes new records.

use super::super::executions::Flush;
use super::super::ledgers::Ledgers;
use super::super::models::Models;
use super::{FLUSH_NOW, FOLD_SLICE_RECORDS, Runner};
use crate::persistence::failure::Failure;
use crate::projection::compaction::{CompactionSnapshot, open_executions};

/// Records that ledgers read before the node serves. After a crash, they rarely lack more.
const LEDGER_START_RECORDS: usize = 16_384;

impl Runner {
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
            // Stored rows refer to events that the repair has replaced by a compaction snapshot.
            let has_lost_events = core.models.read().executions.has_unwritten_copies();
            self.replace_models(|| {
                if has_lost_events {
                    Models::reset(&*core.storage)?;
                }
                Ok((Models::load(&*core.storage)?, Ledgers::default()))
            })?;
        }
    }

    /// Replaces all models. No ledger reads the storage while `load` changes it.
    fn replace_models(
        &self,
        load: impl FnOnce() -> Result<(Models, Ledgers), Failure>,
    ) -> Result<(), Failure> {
        let mut models = self.core.models.write();
        let mut ledgers = self.core.ledgers.write();
        self.core.ledger_queue.clear();
        (*models, *ledgers) = load()?;
        Ok(())
    }

    /// Folds the records that the event log has and the models lack: a few after a crash, all after a reset.
    /// Returns `false` if it was stopped early; the next start resumes from there.
    async fn fold_stored(&mut self) -> Result<bool, Failure> {
        let core = self.core.clone();
        if !core.models.read().can_resume_from(&core.log) {
            self.replace_models(|| {
                let empty = Models::reset(&*core.storage)?;
                let Some(stored) = core.log.compaction_snapshot() else {
                    return Ok((empty, Ledgers::default()));
                };
                let snapshot = CompactionSnapshot::open(&stored)?;
                Ok((snapshot.models, snapshot.ledgers))
            })?;
        }
        core.models.write().replay_deferred(&core.log, &*core.storage, open_executions)?;
        core.resume_ledgers()?;
        let mut folded = 0;
        for tenant in core.log.heads().into_keys() {
            let from = core.models.read().folded(tenant).sequence + 1;
            let mut stored = core.log.walk_from(tenant, from);
            loop {
                let records = stored.by_ref().take(FOLD_SLICE_RECORDS).collect::<Result<Vec<_>, _>>()?;
                let Some(last) = records.last() else { break };
                self.recovered = self.recovered.max(last.header.log_index);
                folded += records.len();
                self.fold_appended(records)?;

                if core.models.read().unflushed >= FLUSH_NOW {
                    self.write_all(Flush::At(self.ticks)).await?;
                } else {
                    tokio::task::yield_now().await;
                }
                if core.stopping.is_cancelled() {
                    return Ok(false);
                }
            }
        }

        // The follower reads the rest, and waits for the repair of a damaged file that only ledgers need.
        match core.catch_up_ledgers(LEDGER_START_RECORDS) {
            Ok(true) => {}
            Ok(false) | Err(Failure::Damaged(_)) => core.ledger_queue.has_gap.notify_one(),
            Err(failure) => return Err(failure),
        }
        if folded > 0 {
            tracing::info!(folded, "caught up the read models from the event log");
        }
        if folded > 0 && self.seen >= self.recovered {
            self.write_all(Flush::At(self.ticks)).await?;
        }
        Ok(true)
    }
}
