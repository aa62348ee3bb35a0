//! Retention of old events: they are archived if there is an archive, and otherwise replaced by a compaction
//! snapshot.
//!
//! Invariant: no removal of a tenant's files begins after this node has applied a legal hold or the start of a move.

use std::collections::BTreeMap;
use std::io;

use escapement_base::collecting::CollectTree as _;
use escapement_base::identifier::TenantId;
use escapement_base::timestamp::Timestamp;
use escapement_boxed::boxed;
use escapement_domain::messages::record::ChainHead;

use super::compaction::CompactionSnapshot;
use super::core::Core;
use super::handle::Projections;
use super::parameters::{self, Pass};
use super::repair::blocking;
use crate::event_log::ExpiredFiles;
use crate::persistence::failure::Failure;

/// Bytes of parameters after which a round of pruning ends, unless the compaction snapshot is larger. Their copies
/// take memory and disk space before the round frees any.
const ROUND_COPIED_BYTES: u64 = if cfg!(test) { 64 << 10 } else { 8 << 20 };
/// A round also ends after this many times as many bytes of events, which bounds the work that a failure wastes.
const ROUND_EVENTS_FACTOR: u64 = 128;
/// Copied parameters are in the store's journal and in its leaves for a while.
const COPY_SPACE_FACTOR: u64 = 2;
/// A compaction snapshot is measured before it is written, unless this many times the bytes that it replaces are free.
const AMPLE_SPACE_FACTOR: u64 = 16;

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
    /// than the compaction snapshot needs. A tenant that is under a legal hold or being moved keeps its events.
    ///
    /// Executions that ended before the cutoff may disappear with their events, unless their task has its own
    /// `keep_executions`.
    ///
    /// This rereads the events, which takes time and memory for a second copy of the state.
    ///
    /// # Errors
    /// [`Failure`] if events cannot be read, or files cannot be written or removed.
    #[boxed]
    pub async fn prune_events(&self, before: BTreeMap<TenantId, Timestamp>) -> Result<PrunedEvents, Failure> {
        let pruned = self.prune_in_rounds(before).await;
        *self.core().pruning_failure.lock() = pruned.as_ref().err().map(|failure| match failure {
            Failure::Files(error) => error.to_string(),
            other => other.to_string(),
        });
        pruned
    }

    /// What an operator must know about this node's history: damage, and why old events could not be pruned.
    #[must_use]
    pub fn warnings(&self) -> Vec<String> {
        let mut warnings = self.log().damage().warnings();
        let failure = self.core().pruning_failure.lock();
        warnings.extend(failure.iter().map(|reason| format!("cannot prune old events: {reason}")));
        warnings
    }

    async fn prune_in_rounds(
        &self,
        mut before: BTreeMap<TenantId, Timestamp>,
    ) -> Result<PrunedEvents, Failure> {
        let mut all = PrunedEvents::default();
        loop {
            before.retain(|tenant, _| may_prune(self.core(), *tenant));
            let cutoffs = before.clone();
            let Round { old, is_last } = self.behind(move |core| prepare_round(core, &cutoffs)).await?;
            if old.is_empty() {
                return Ok(all);
            }
            parameters::copies_synced(self.core()).await?;

            let pruned = self.behind(move |core| prune_events(core, &old)).await?;
            all.archived += pruned.archived;
            all.removed += pruned.removed;
            if is_last || pruned == PrunedEvents::default() {
                return Ok(all);
            }
        }
    }

    async fn behind<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Core) -> Result<T, Failure> + Send + 'static,
    ) -> Result<T, Failure> {
        blocking(self.core(), |core| Ok(work(core))).await.map_err(Failure::Files)?
    }
}

/// A task's events are stored among its tenant's, so a legal hold on it keeps them all.
fn may_prune(core: &Core, tenant: TenantId) -> bool {
    core.replica.read(|state| !state.legal_holds().has_any(tenant) && !state.is_moving(tenant))
}

/// The files that are pruned together.
struct Round {
    old: BTreeMap<TenantId, ExpiredFiles>,
    is_last: bool,
}

/// Selects expired files, and makes the rows independent of them.
fn prepare_round(core: &Core, before: &BTreeMap<TenantId, Timestamp>) -> Result<Round, Failure> {
    let budget =
        ROUND_COPIED_BYTES.max(core.log.compaction_snapshot().map_or(0, |snapshot| snapshot.bytes()));
    match prepare_within(core, before, budget) {
        // The round may have ended within a backlog that drained before the cutoff.
        Err(Failure::Files(error)) if error.kind() == io::ErrorKind::StorageFull => {
            prepare_within(core, before, u64::MAX)
        }
        outcome => outcome,
    }
}

fn prepare_within(
    core: &Core,
    before: &BTreeMap<TenantId, Timestamp>,
    mut budget: u64,
) -> Result<Round, Failure> {
    let mut old = BTreeMap::<TenantId, ExpiredFiles>::new();
    if !*core.complete.borrow() || core.has_ledger_behind()? {
        return Ok(Round { old, is_last: true });
    }

    let mut is_last = true;
    let mut copies = Vec::new();
    let mut copied_bytes = 0;
    'tenants: for (tenant, instant) in before {
        for files in core.log.older_than(*tenant, *instant)? {
            if budget == 0 {
                is_last = false;
                break 'tenants;
            }
            let records = (files.first, files.last.sequence);
            let copied = parameters::copy_into_rows(core, *tenant, records, *instant, Pass::Measure)?;
            copies.extend((copied > 0).then_some((*tenant, records, *instant)));
            copied_bytes += copied;
            budget = budget.saturating_sub(copied + files.bytes / ROUND_EVENTS_FACTOR);
            let extend = |all: &mut ExpiredFiles| {
                *all = ExpiredFiles { first: all.first, bytes: all.bytes + files.bytes, ..files }
            };
            old.entry(*tenant).and_modify(extend).or_insert(files);
        }
    }

    check_space(core, &old, copied_bytes)?;
    for (tenant, records, instant) in copies {
        parameters::copy_into_rows(core, tenant, records, instant, Pass::Copy)?;
    }
    Ok(Round { old, is_last })
}

/// A round writes before it frees anything, and a node stops when its disk has no space left.
fn check_space(
    core: &Core,
    old: &BTreeMap<TenantId, ExpiredFiles>,
    copied_bytes: u64,
) -> Result<(), Failure> {
    let through = old.values().map(|old| old.log_index).max();
    let Some((free, through)) = core.files.free_bytes().zip(through) else { return Ok(()) };

    let mut written = COPY_SPACE_FACTOR * copied_bytes;
    let replaced = old.values().map(|old| old.bytes).sum::<u64>()
        + core.log.compaction_snapshot().map_or(0, |it| it.bytes());
    if !core.files.has_archive() && free < written + AMPLE_SPACE_FACTOR * replaced {
        written += CompactionSnapshot::through(&core.log, through)?
            .limit_ledgers(core)?
            .stored_bytes()
            .map_err(Failure::Files)?;
    }

    // Running work keeps writing meanwhile.
    let needed = written + written / 4;
    if needed <= free {
        return Ok(());
    }
    let reason = format!(
        "pruning needs {} MiB of free disk space to copy unfinished work, and {} MiB are free: remove other \
         files, enlarge the disk, or let queued jobs end",
        needed.div_ceil(1 << 20),
        free >> 20
    );
    Err(Failure::Files(io::Error::new(io::ErrorKind::StorageFull, reason)))
}

fn prune_events(core: &Core, old: &BTreeMap<TenantId, ExpiredFiles>) -> Result<PrunedEvents, Failure> {
    let log = &core.log;
    let mut prune_events = PrunedEvents::default();
    let bytes = old.values().map(|old| old.bytes).sum();
    let Some(through) = old.values().map(|old| old.log_index).max() else { return Ok(prune_events) };
    if !*core.complete.borrow() {
        return Ok(prune_events);
    }
    let mut is_archived = true;
    for (tenant, old) in old {
        is_archived &= log.archive(*tenant, old.last.sequence)?;
    }
    if is_archived {
        prune_events.archived = bytes;
        return Ok(prune_events);
    }
    if log.compaction_snapshot().is_some_and(|known| bytes < known.bytes()) {
        return Ok(prune_events);
    }

    // A legal hold or a move may begin while the compaction snapshot is built, and while it is written.
    let is_allowed = || old.keys().all(|tenant| may_prune(core, *tenant));
    let snapshot = CompactionSnapshot::through(log, through)?.limit_ledgers(core)?;
    if !is_allowed() {
        return Ok(prune_events);
    }
    let begin = |tenant: TenantId| old.get(&tenant).map_or_else(|| log.begin(tenant), |old| old.last);
    let begins: BTreeMap<TenantId, ChainHead> =
        log.heads().into_keys().map(|tenant| (tenant, begin(tenant))).collect_tree();
    let snapshot = snapshot.stage(core.files.clone(), &begins).map_err(Failure::Files)?;
    // Readers wait while it is published, so the long sync comes first.
    core.files.sync().map_err(Failure::Files)?;
    if log.prune(snapshot, is_allowed)? {
        core.files.sync().map_err(Failure::Files)?;
        prune_events.removed = bytes;
    }
    Ok(prune_events)
}
