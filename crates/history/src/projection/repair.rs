//! Repairs [damage](crate::persistence::damage) while the node runs: event files and the compaction snapshot
//! from memory or from a peer, and output by keeping what is intact.
//!
//! Invariant: a damaged file is copied into the quarantine before anything replaces it.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use escapement_base::identifier::TenantId;
use escapement_boxed::boxed;
use parking_lot::Mutex;

use super::compaction::{decode_snapshot, read_snapshot};
use super::core::Core;
use super::erasing::erase_in_snapshot;
use super::handle::Projections;
use super::parameters;
use crate::event_log::block::first_sequence;
use crate::event_log::{EventLog, Extent, ExtentKind, Replacement};
use crate::persistence::damage::{DamagedFile, DamagedPart, is_damage};
use crate::persistence::failure::Failure;
use crate::pieces::PieceReader;
use crate::ports::History;

/// How often one repair catches up with a file that grows meanwhile.
const ROUNDS_MAX: usize = 8;

/// How a repair ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Repaired {
    /// The file was replaced by a verified copy.
    Replaced,
    /// The file was damaged, and has since been superseded by an intact one.
    Superseded,
    /// There is nothing to record: the file is intact or no longer needed. Lost output is reported
    /// separately.
    Unneeded,
}

/// Runs blocking work on the files' thread and returns its result.
pub(super) async fn blocking<T: Send + 'static>(
    core: &Arc<Core>,
    work: impl FnOnce(&Arc<Core>) -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    let result = Arc::new(Mutex::new(None));
    let shared = core.clone();
    let slot = result.clone();
    let job = move || {
        let value = work(&shared)?;
        *slot.lock() = Some(value);
        Ok(())
    };
    core.files.behind(Box::new(job)).await?;
    let value = result.lock().take();
    value.ok_or_else(|| io::Error::other("the job did not run"))
}

impl Projections {
    /// The damage that is not repaired yet, in the order in which to repair it.
    #[must_use]
    pub fn open_damage(&self) -> Vec<(DamagedPart, DamagedFile)> {
        if let Some(damaged) = self.log().compaction_snapshot().and_then(|snapshot| snapshot.damage()) {
            self.log().damage().report(DamagedPart::CompactionSnapshot, damaged);
        }
        self.log().damage().open()
    }

    /// Whether the read models cannot be built until a damaged event file is repaired.
    #[must_use]
    pub fn waits_for_repair(&self) -> bool {
        *self.core().waits_for_repair.borrow()
    }

    /// The files that lack events which the replicated state knows of and the Raft log no longer holds. Only
    /// a peer has these.
    ///
    /// # Errors
    /// When the projections have failed.
    #[boxed]
    pub async fn missing_ends(&self) -> Result<Vec<DamagedFile>, Arc<Failure>> {
        let core = self.core();
        let (index, heads) = core.replica.read(|state| {
            let heads = (0..).map(TenantId).zip(state.tenants().iter().map(|tenant| tenant.head));
            (core.replica.applied(), heads.collect::<Vec<_>>())
        });
        if core.log.missing(heads.iter().copied()).is_empty() {
            return Ok(Vec::new());
        }
        // The events of reapplied entries have not arrived yet.
        core.expedite(index);
        tokio::select! {
            biased;
            seen = core.until(&core.load, |load| load.seen >= index) => seen?,
            _ = core.until(&core.waits_for_repair, |waits| *waits) => {
                return Ok(self.open_damage().into_iter().map(|(_, damaged)| damaged).collect());
            }
        }
        let missing = core.log.missing(heads).into_iter();
        Ok(missing.map(|gap| core.log.missing_end(gap.tenant, gap.replica.sequence)).collect())
    }

    /// Repairs damage from this node's memory or from `peer`.
    ///
    /// # Errors
    /// When there is no intact copy there, or the disk fails. The damage stays open; try another peer, or
    /// again later.
    #[boxed]
    pub async fn repair(&self, part: DamagedPart, peer: Option<&dyn History>) -> io::Result<Repaired> {
        let core = self.core();
        // The pipeline may be waiting for this repair, and not have seen the state yet.
        core.replica.read(|state| core.log.learn_arrivals(state));
        let repaired = match part {
            DamagedPart::Events { tenant, first } => repair_events(core, tenant, first, peer).await?,
            // Pruning has replaced the snapshot that a reader failed on.
            DamagedPart::CompactionSnapshot
                if core.log.compaction_snapshot().is_some_and(|snapshot| snapshot.damage().is_none()) =>
            {
                Repaired::Unneeded
            }
            DamagedPart::CompactionSnapshot => {
                if let Some(damaged) = core.log.compaction_snapshot().and_then(|snapshot| snapshot.damage()) {
                    blocking(core, move |core| {
                        core.log.damage().quarantine(&*core.files, part, &damaged.file)
                    })
                    .await?;
                }
                repair_snapshot(core, peer.ok_or_else(no_copy)?).await?
            }
            DamagedPart::Output { file } => {
                blocking(core, move |core| core.output.salvage(file)).await?;
                Repaired::Unneeded
            }
        };
        core.log.damage().close(part);
        Ok(repaired)
    }
}

fn no_copy() -> io::Error {
    io::Error::other("there is no intact copy")
}

async fn repair_events(
    core: &Arc<Core>,
    tenant: TenantId,
    first: u64,
    peer: Option<&dyn History>,
) -> io::Result<Repaired> {
    let part = DamagedPart::Events { tenant, first };
    let damaged = blocking(core, move |core| {
        let Some(extent) = core.log.extent(tenant, first) else { return Ok(None) };
        if extent.kind != ExtentKind::Missing {
            match core.log.verify_file(&extent) {
                Ok(()) => return Ok(None),
                Err(error) if !is_damage(&error) => return Err(error),
                Err(_) => core.log.damage().quarantine(&*core.files, part, &extent.file)?,
            }
        }
        Ok(Some(extent))
    });
    let Some(extent) = damaged.await? else {
        return Ok(if core.log.damage().is_quarantined(part) {
            Repaired::Superseded
        } else {
            Repaired::Unneeded
        });
    };
    let staged = EventLog::staged_name(&extent);
    let replaced = replace(core, extent, peer).await;
    blocking(core, move |core| core.files.remove(&staged)).await?;
    replaced
}

/// The sequence before which a tenant's events must be stored erased.
fn erased_before(core: &Core, tenant: TenantId) -> io::Result<u64> {
    // The state may still be catching up with what the files already know.
    let in_state =
        core.replica.read(|state| state.deletions().get(&tenant).map(|deletion| deletion.sequence));
    Ok(EventLog::erased_before(&*core.files, tenant)?.max(in_state.unwrap_or(0)))
}

async fn replace(core: &Arc<Core>, mut extent: Extent, peer: Option<&dyn History>) -> io::Result<Repaired> {
    let tenant = extent.tenant;
    let erased = blocking(core, move |core| erased_before(core, tenant)).await?;
    let mut copy = Replacement::begin(core.files.clone(), &extent, erased);
    for _ in 0..ROUNDS_MAX {
        while copy.next <= extent.last {
            let next = copy.next;
            let blocks = match core.log.block_in_memory(tenant, next) {
                Some(block) => vec![block],
                None => peer.ok_or_else(no_copy)?.fetch(tenant, next - 1).await?,
            };
            let begins = blocks.first().and_then(|block| first_sequence(block)).ok_or_else(no_copy)?;
            if begins > next {
                // The peer has pruned these events, so its compaction snapshot replaces them.
                repair_snapshot(core, peer.ok_or_else(no_copy)?).await?;
                let is_covered = core.log.begin(tenant).sequence >= next;
                let is_left = core.log.extent(tenant, extent.first).is_some();
                return if is_covered && !is_left { Ok(Repaired::Replaced) } else { Err(no_copy()) };
            }
            let range = extent.clone();
            let add = move |_: &Arc<Core>| {
                blocks.iter().try_for_each(|block| copy.add(&range, block))?;
                Ok(copy)
            };
            copy = blocking(core, add).await?;
            if copy.next == next {
                return Err(no_copy());
            }
        }
        let range = extent.clone();
        let install = move |core: &Arc<Core>| {
            let is_current = || erased_before(core, tenant).is_ok_and(|now| now == copy.erased_before);
            let is_installed = core.log.install(&range, &copy, is_current)?;
            Ok((copy, is_installed))
        };
        let is_installed;
        (copy, is_installed) = blocking(core, install).await?;
        if is_installed {
            return Ok(Repaired::Replaced);
        }
        let Some(now) = core.log.extent(tenant, extent.first) else { return Ok(Repaired::Superseded) };
        // A segment grows by whole blocks, which can be added. A tail is one block.
        if extent.kind == ExtentKind::Tail {
            copy = Replacement::begin(core.files.clone(), &now, erased);
        }
        extent = now;
    }
    Err(io::Error::other("the file kept changing during the repair"))
}

/// The peer may have pruned events to which this node's rows still refer.
async fn keep_parameters(core: &Arc<Core>, pieces: Vec<Bytes>) -> io::Result<()> {
    blocking(core, move |core| {
        let mut rest = pieces.iter();
        read_snapshot(&mut PieceReader::new(move || Ok(rest.next().map(|piece| piece.to_vec()))))
            .and_then(|(header, state)| parameters::copy_before_repair(core, &header, &state))
            .map_err(|failure| failure.to_io())
    })
    .await?;

    // A pipeline that waits for this repair writes nothing. It rebuilds the rows instead.
    let mut waits = core.waits_for_repair.subscribe();
    tokio::select! {
        biased;
        synced = parameters::copies_synced(core) => synced.map_err(|failure| failure.to_io()),
        _ = waits.wait_for(|waits| *waits) => Ok(()),
    }
}

async fn repair_snapshot(core: &Arc<Core>, peer: &dyn History) -> io::Result<Repaired> {
    let mut pieces: Vec<Bytes> = Vec::new();
    while let Some(piece) = peer.fetch_snapshot(pieces.len() as u64).await? {
        pieces.push(piece);
    }
    if !pieces.is_empty() {
        keep_parameters(core, pieces.clone()).await?;
    }

    blocking(core, move |core| {
        core.log.install_snapshot(&core.files, &pieces, decode_snapshot)?;
        // The peer may not have erased deleted tenants from its snapshot yet.
        for (tenant, deletion) in core.replica.read(|state| state.deletions().clone()) {
            if !erase_in_snapshot(core, tenant, deletion).map_err(|failure| failure.to_io())? {
                return Err(io::Error::other("a backup or an audit is reading the event log"));
            }
        }
        Ok(Repaired::Replaced)
    })
    .await
}
