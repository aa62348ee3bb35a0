//! Prunes the start of the log by whole files, oldest first, once a compaction snapshot covers them.
//!
//! Invariants: no file is removed before the snapshot that replaces it is durable, or while the log is held.

use std::sync::Arc;

use escapement_base::identifier::TenantId;
use escapement_base::timestamp::Timestamp;
use escapement_domain::messages::record::ChainHead;
use escapement_domain::tenants::shard::ShardFact;
use parking_lot::Mutex;

use super::chain::Chain;
use super::compaction_file::{NewSnapshot, StoredSnapshot};
use super::stored::BlockStore;
use super::{EventLog, Segments};
use crate::persistence::failure::Failure;

/// Prevents pruning while it is held.
#[derive(Debug)]
pub struct PruneGuard {
    holds: Arc<Mutex<usize>>,
    snapshot: Option<Arc<StoredSnapshot>>,
}

impl PruneGuard {
    /// Returns the compaction snapshot, or `None` if nothing was pruned.
    #[must_use]
    pub fn compaction_snapshot(&self) -> Option<&StoredSnapshot> {
        self.snapshot.as_deref()
    }
}

impl Drop for PruneGuard {
    fn drop(&mut self) {
        *self.holds.lock() -= 1;
    }
}

/// Consecutive files of a hash chain whose records have all expired.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ExpiredFiles {
    /// The sequence of the first record.
    pub(crate) first: u64,
    /// The last of the records.
    pub(crate) last: ChainHead,
    /// The log entry that produced it.
    pub(crate) log_index: u64,
    /// Total size of the files.
    pub(crate) bytes: u64,
}

impl EventLog {
    /// Prevents pruning until the guard is dropped. Appends continue.
    #[must_use]
    pub fn hold(&self) -> PruneGuard {
        *self.holds.lock() += 1;
        PruneGuard { holds: self.holds.clone(), snapshot: self.compaction_snapshot() }
    }

    pub(super) fn segments(&self) -> Option<&Arc<Segments>> {
        match &self.stored {
            BlockStore::Segments(segments) => Some(segments),
            BlockStore::Rows(_) => None,
        }
    }

    /// Finds a tenant's files whose records all predate `instant`, in the smallest groups that can be pruned, oldest
    /// first. The newest file is always kept.
    pub(crate) fn older_than(
        &self,
        tenant: TenantId,
        instant: Timestamp,
    ) -> Result<Vec<ExpiredFiles>, Failure> {
        let mut old = Vec::new();
        let mut group_begin = None;
        let mut bytes = 0;
        for (first, segment) in self.segments().into_iter().flat_map(|segments| segments.finished(tenant)) {
            let Some(record) = self.record(tenant, segment.last)?.filter(|record| record.header.at < instant)
            else {
                break;
            };
            bytes += segment.length;
            let first = *group_begin.get_or_insert(first);
            // Until the compaction snapshot covers a takeover, audits need all parts of the state that arrived.
            if matches!(record.event.shard_fact(), Some(ShardFact::StateReceived(_))) {
                continue;
            }
            let last = ChainHead { sequence: segment.last, hash: record.hash };
            old.push(ExpiredFiles { first, last, log_index: record.header.log_index, bytes });
            group_begin = None;
            bytes = 0;
        }
        Ok(old)
    }

    /// The time of the last record and the length of a tenant's oldest prunable files, until they have `bytes`.
    pub(crate) fn oldest_files(
        &self,
        tenant: TenantId,
        mut bytes: u64,
    ) -> Result<Vec<(Timestamp, u64)>, Failure> {
        let mut files = Vec::new();
        for (_, segment) in self.segments().into_iter().flat_map(|segments| segments.finished(tenant)) {
            if bytes == 0 {
                break;
            }
            let Some(record) = self.record(tenant, segment.last)? else { break };
            files.push((record.header.at, segment.length));
            bytes = bytes.saturating_sub(segment.length);
        }
        Ok(files)
    }

    /// Archives the files of a tenant up to a record. Returns whether there is an archive.
    pub(crate) fn archive(&self, tenant: TenantId, last: u64) -> Result<bool, Failure> {
        let Some(segments) = self.segments() else { return Ok(false) };
        for (first, segment) in segments.finished(tenant) {
            if segment.last > last {
                break;
            }
            if !segments.archive(tenant, first, &segment).map_err(Failure::Files)? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Publishes a new compaction snapshot, and prunes the files that it covers. Returns `false` while the log is
    /// held, or unless `is_allowed`. No hold is granted between that check and the removal.
    pub(crate) fn prune(
        &self,
        snapshot: NewSnapshot,
        is_allowed: impl FnOnce() -> bool,
    ) -> Result<bool, Failure> {
        // New holds wait until this is done.
        let holds = self.holds.lock();
        let Some(segments) = self.segments().filter(|_| *holds == 0 && is_allowed()) else {
            // Backups and peers would skip the events that it covers.
            return snapshot.discard().map(|()| false).map_err(Failure::Files);
        };

        let snapshot = snapshot.publish().map_err(Failure::Files)?;
        let begins: Vec<_> =
            (0..).map(TenantId).zip(snapshot.header().chains.iter().map(|c| c.begin)).collect();
        *self.snapshot.write() = Some(Arc::new(snapshot));
        for (tenant, begin) in begins {
            // New readers start after the pruned records.
            if let Some(chain) = self.chains.write().by_tenant.get_mut(&tenant)
                && chain.begin.sequence < begin.sequence
            {
                chain.begin = begin;
            }
            segments.remove_up_to(tenant, begin.sequence).map_err(Failure::Files)?;
        }
        Ok(true)
    }

    /// Adopts another node's compaction snapshot. Hash chains that end before it restart after it. Call only
    /// while no write is in progress.
    pub(crate) fn adopt(&self, snapshot: StoredSnapshot) {
        if let Some(segments) = self.segments() {
            segments.restart_after(&snapshot);
        }
        let mut chains = self.chains.write();
        for (tenant, known) in (0..).map(TenantId).zip(&snapshot.header().chains) {
            let begin = known.begin;
            let chain = chains.by_tenant.entry(tenant).or_default();
            if begin.sequence > 0 && chain.head.sequence <= begin.sequence {
                *chain = Chain::between(begin, begin);
            }
        }
        drop(chains);
        *self.snapshot.write() = Some(Arc::new(snapshot));
    }
}
