//! Verifies stored data in small steps. The caller paces the steps, and can continue a pass after a restart.
//!
//! Damage is reported to the [damage list](crate::persistence::damage), or by the storage itself for rows.
//! Archived files are left out: reading them again and again can cost money, and their store has its own
//! redundancy.

use std::io;

use escapement_base::collecting::SharedSort as _;
use escapement_base::identifier::TenantId;
use escapement_base::timestamp::Timestamp;
use escapement_boxed::boxed;
use serde::{Deserialize, Serialize};

use super::compaction::decode_snapshot;
use super::core::Core;
use super::handle::Projections;
use super::repair::blocking;
use crate::event_log::{Extent, ExtentKind};
use crate::persistence::damage::is_damage;
use crate::persistence::keys;
use crate::ports::Tree;

/// Rows that one step reads.
const ROWS_PER_STEP: usize = 1_024;

/// Where a pass continues.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum ScrubCursor {
    /// At the compaction snapshot, where a pass starts.
    #[default]
    Base,
    /// At an event file.
    Events {
        /// The tenant's number.
        tenant: u32,
        /// The first sequence that is not verified.
        from: u64,
    },
    /// At a file of captured output.
    Output {
        /// The lowest number of a file that is not verified.
        from: u64,
    },
    /// At a row of the read models.
    Rows {
        /// The tree's position in [`Tree::ALL`].
        tree: usize,
        /// The first key that is not verified.
        from: Vec<u8>,
    },
}

/// The result of one step of a pass.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ScrubStep {
    /// The bytes that were verified.
    pub bytes: u64,
    /// Where to continue; none at the end of the pass.
    pub next: Option<ScrubCursor>,
}

impl Projections {
    /// Verifies one file or a batch of rows. Output from before `output_expired` may have been pruned and is
    /// not reported as missing.
    ///
    /// # Errors
    /// If a read fails for a reason other than damage, or a row is damaged.
    #[boxed]
    pub async fn scrub(&self, cursor: ScrubCursor, output_expired: Timestamp) -> io::Result<ScrubStep> {
        blocking(self.core(), move |core| match cursor {
            ScrubCursor::Base => scrub_snapshot(core),
            ScrubCursor::Events { tenant, from } => scrub_events(core, TenantId(tenant), from),
            ScrubCursor::Output { from } => Ok(match core.output.scrub(from)? {
                Some((file, bytes)) => step(bytes, ScrubCursor::Output { from: file + 1 }),
                None => step(0, ScrubCursor::Rows { tree: 0, from: Vec::new() }),
            }),
            ScrubCursor::Rows { tree, from } => scrub_rows(core, tree, &from, output_expired),
        })
        .await
    }

    /// Verifies the checksums of the compaction snapshot and of the newest finished event files, up to about
    /// `bytes` of each. Blocking.
    ///
    /// # Errors
    /// If a read fails for a reason other than damage.
    pub fn verify_newest_files(&self, bytes: u64) -> io::Result<()> {
        let core = self.core();
        if core.log.compaction_snapshot().is_some_and(|snapshot| snapshot.bytes() <= bytes) {
            scrub_snapshot(core)?;
        }
        let newest_first = |tenant| core.log.extents(tenant).into_iter().rev().enumerate();
        let mut extents: Vec<(usize, Extent)> = core.log.heads().into_keys().flat_map(newest_first).collect();
        extents.retain(|(_, extent)| extent.kind == ExtentKind::Finished && !is_archived(core, extent));
        extents.shared_sort_by_key(|(age, _)| *age);
        let mut verified = 0;
        for (_, extent) in extents {
            if verified >= bytes {
                break;
            }
            core.log.verify_checksums(&extent)?;
            verified += extent.bytes;
        }
        Ok(())
    }
}

fn step(bytes: u64, next: ScrubCursor) -> ScrubStep {
    ScrubStep { bytes, next: Some(next) }
}

fn is_archived(core: &Core, extent: &Extent) -> bool {
    extent.kind == ExtentKind::Finished && core.files.is_archived(&extent.file)
}

/// Damage has been reported by the reader, and does not end the pass.
fn unless_damage(outcome: io::Result<()>) -> io::Result<()> {
    outcome.or_else(|error| if is_damage(&error) { Ok(()) } else { Err(error) })
}

fn scrub_snapshot(core: &Core) -> io::Result<ScrubStep> {
    core.log.report_missing_files();
    let snapshot = core.log.compaction_snapshot();
    unless_damage(snapshot.as_ref().map_or(Ok(()), |snapshot| snapshot.verify(decode_snapshot)))?;
    let bytes = snapshot.map_or(0, |snapshot| snapshot.bytes());
    Ok(step(bytes, ScrubCursor::Events { tenant: 0, from: 0 }))
}

fn scrub_events(core: &Core, tenant: TenantId, from: u64) -> io::Result<ScrubStep> {
    let tenants = core.log.heads().into_keys().filter(|other| *other >= tenant);
    let next = tenants.flat_map(|tenant| core.log.extents(tenant)).find(|extent| {
        (extent.tenant, extent.first) >= (tenant, from)
            && extent.kind != ExtentKind::Missing
            && !is_archived(core, extent)
    });
    let Some(extent) = next else { return Ok(step(0, ScrubCursor::Output { from: 0 })) };
    unless_damage(core.log.verify_file(&extent))?;
    Ok(step(extent.bytes, ScrubCursor::Events { tenant: extent.tenant.0, from: extent.first + 1 }))
}

fn scrub_rows(core: &Core, index: usize, from: &[u8], output_expired: Timestamp) -> io::Result<ScrubStep> {
    let Some(&tree) = Tree::ALL.get(index) else { return Ok(ScrubStep { bytes: 0, next: None }) };
    let rows = core.storage.scan(tree, from, &keys::end_of(Vec::new()), ROWS_PER_STEP, false)?;
    if tree == Tree::Output {
        core.output.find_lost(&rows, output_expired)?;
    }
    let bytes = rows.iter().map(|(key, value)| (key.len() + value.len()) as u64).sum();
    Ok(match rows.last().filter(|_| rows.len() == ROWS_PER_STEP) {
        Some((last, _)) => step(bytes, ScrubCursor::Rows { tree: index, from: [&last[..], &[0]].concat() }),
        None => step(bytes, ScrubCursor::Rows { tree: index + 1, from: Vec::new() }),
    })
}
