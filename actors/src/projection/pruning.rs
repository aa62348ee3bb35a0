//! Retention of old events: they are archived if there is an archive, and otherwise replaced by a compaction
//! snapshot.

use std::collections::BTreeMap;
use std::sync::Arc;

use escapement_boxed::boxed;
use escapement_domain::identifier::TenantId;
use escapement_domain::record::ChainHead;
use escapement_domain::timestamp::Timestamp;
use parking_lot::Mutex;

use super::base::Base;
use super::core::Core;
use super::handle::Projections;
use crate::event_log::ExpiredFiles;
use crate::persistence::failure::Failure;

/// The result of pruning old events.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PrunedEvents {
    /// The bytes of files that were archived.
    pub archived: u64,
    /// The bytes of files that were removed.
    pub removed: u64,
}

impl Projections {
    /// Returns the earliest cutoff that frees `bytes`, or as many as possible, in files of these tenants' events and
    /// optionally of output. `None` if no file can be pruned. Blocks on the disk.
    ///
    /// # Errors
    /// [`Failure`] if events cannot be read.
    pub fn cutoff_to_free(
        &self,
        bytes: u64,
        tenants: &[TenantId],
        with_output: bool,
    ) -> Result<Option<Timestamp>, Failure> {
        let mut files = if with_output { self.output().finished_files() } else { Vec::new() };
        for tenant in tenants {
            files.extend(self.log().oldest_files(*tenant, bytes)?);
        }
        files.sort_unstable();

        let mut freed = 0;
        let sufficient = files.iter().find(|(_, length)| {
            freed += length;
            freed >= bytes
        });
        Ok(sufficient.or(files.last()).map(|(at, _)| Timestamp(at.0.saturating_add(1))))
    }

    /// Prunes whole files of events older than each tenant's cutoff. Nothing is pruned while the history is
    /// incomplete, while the log is [held](crate::event_log::EventLog::hold), or if it would free less space
    /// than the compaction snapshot needs.
    ///
    /// This rereads the events, which takes time and memory for a second copy of the state.
    ///
    /// # Errors
    /// [`Failure`] if events cannot be read, or files cannot be written or removed.
    #[boxed]
    pub async fn prune_events(&self, before: BTreeMap<TenantId, Timestamp>) -> Result<PrunedEvents, Failure> {
        let outcome = Arc::new(Mutex::new(Ok(PrunedEvents::default())));
        let core = self.core().clone();
        let slot = outcome.clone();
        let job = move || {
            *slot.lock() = prune_events(&core, &before);
            Ok(())
        };
        self.core().files.behind(Box::new(job)).await.map_err(Failure::Files)?;
        std::mem::replace(&mut *outcome.lock(), Ok(PrunedEvents::default()))
    }
}

fn prune_events(core: &Core, before: &BTreeMap<TenantId, Timestamp>) -> Result<PrunedEvents, Failure> {
    let log = &core.log;
    let mut prune_events = PrunedEvents::default();
    let mut old = BTreeMap::<TenantId, ExpiredFiles>::new();
    for (tenant, instant) in before {
        old.extend(log.older_than(*tenant, *instant)?.map(|old| (*tenant, old)));
    }
    let bytes = old.values().map(|old| old.bytes).sum();
    let Some(through) = old.values().map(|old| old.log_index).max() else { return Ok(prune_events) };
    if !*core.complete.borrow() {
        return Ok(prune_events);
    }
    let mut is_archived = true;
    for (tenant, old) in &old {
        is_archived &= log.archive(*tenant, old.last.sequence)?;
    }
    if is_archived {
        prune_events.archived = bytes;
        return Ok(prune_events);
    }
    let known = log.base();
    if known.as_ref().is_some_and(|known| bytes < known.bytes()) {
        return Ok(prune_events);
    }
    let mut base = known.map_or_else(|| Ok(Base::default()), |known| Base::open(&known))?;
    base.advance(log, through)?;
    let begin = |tenant: TenantId| old.get(&tenant).map_or_else(|| log.begin(tenant), |old| old.last);
    let begins: BTreeMap<TenantId, ChainHead> =
        log.heads().into_keys().map(|tenant| (tenant, begin(tenant))).collect();
    let base = base.store(core.files.clone(), &begins).map_err(Failure::Files)?;
    if log.prune(base)? {
        core.files.sync().map_err(Failure::Files)?;
        prune_events.removed = bytes;
    }
    Ok(prune_events)
}
