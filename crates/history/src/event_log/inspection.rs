//! Opens the event files of a node that can repair them.
//!
//! Files that are still appended to are verified in full. A hash chain is truncated to its last intact frame,
//! and the pipeline refills it from the Raft log or from peers. Every file that loses bytes is copied into
//! the quarantine first, even after an ordinary crash: a torn write and a damaged last frame look the same.
//!
//! Invariant: truncation happens in memory only. The files change with the tenant's next write, so a node
//! that refuses to start leaves them for the operator.

use std::collections::BTreeMap;
use std::io;

use escapement_base::identifier::TenantId;

use super::block;
use super::compaction_file::StoredSnapshot;
use super::segment_set::{self, Listing, Segment, SegmentSet, Tail};
use crate::persistence::damage::{DamageList, DamagedFile, is_damage};
use crate::persistence::frames::{self, FrameHeader};
use crate::ports::Files;

/// The result of an inspection.
pub(super) struct Inspected {
    pub(super) segment_sets_by_tenant: BTreeMap<TenantId, SegmentSet>,
    /// The first truncated file of each tenant, whether by damage or by a torn write.
    pub(super) cut_at: BTreeMap<TenantId, DamagedFile>,
}

struct Inspection<'a> {
    files: &'a dyn Files,
    damage: &'a DamageList,
    cut_at: BTreeMap<TenantId, DamagedFile>,
}

/// Finds the intact part of each hash chain.
pub(super) fn inspect(
    files: &dyn Files,
    snapshot: Option<&StoredSnapshot>,
    damage: &DamageList,
) -> io::Result<Inspected> {
    let Listing { segment_sets: mut segment_sets_by_tenant, open, tails, erased, staged } =
        segment_set::list(files)?;
    let pruned = |tenant| snapshot.map_or(0, |snapshot| snapshot.header().chain(tenant).0.sequence);
    let mut inspection = Inspection { files, damage, cut_at: BTreeMap::new() };
    for name in staged {
        files.remove(&name)?;
    }
    for (tenant, first, length) in open {
        inspection.take_open(segment_sets_by_tenant.entry(tenant).or_default(), tenant, first, length)?;
    }
    for (tenant, first, length) in tails {
        let segment_set = segment_sets_by_tenant.entry(tenant).or_default();
        let next = segment_set.packed().map_or(first.min(pruned(tenant) + 1), |packed| packed + 1);
        if segment_set.tail.is_some() || first < next {
            segment_set.leftover.push(segment_set::tail(tenant, first));
        } else if first == next || (next == 1 && begins_arrival(files, tenant, first, length)?) {
            inspection.take_tail(segment_set, tenant, first, length)?;
        } else {
            inspection.drop_tail(segment_set, tenant, first, length, next)?;
        }
    }
    for (tenant, segment_set) in &mut segment_sets_by_tenant {
        inspection.check_last_finished(segment_set, *tenant)?;
    }
    for (tenant, deletion) in erased {
        // The peer that refills the chain may not have erased these events yet.
        if segment_sets_by_tenant.get(&tenant).and_then(SegmentSet::last).unwrap_or(0).max(pruned(tenant))
            < deletion
        {
            files.remove(&segment_set::erased(tenant, deletion))?;
        }
    }
    Ok(Inspected { segment_sets_by_tenant, cut_at: inspection.cut_at })
}

/// Whether a tail starts with the first record of a copied hash chain, so that nothing is missing before it.
fn begins_arrival(files: &dyn Files, tenant: TenantId, first: u64, length: u64) -> io::Result<bool> {
    let name = segment_set::tail(tenant, first);
    let (intact, _) = frames::intact_prefix(files, &name, length, first)?;
    let payload = intact.first().and_then(|frame| frames::payload(files, &name, frame).ok());
    Ok(payload.is_some_and(|bytes| block::arrival_begin(&bytes).is_some()))
}

impl Inspection<'_> {
    fn note(&mut self, tenant: TenantId, damaged: DamagedFile, is_certain: bool) {
        let first = self.cut_at.entry(tenant).or_insert(damaged);
        if is_certain {
            self.damage.report_cut(first.clone());
        }
    }

    /// The intact frames at the beginning of a file. A file with more than these is quarantined.
    fn intact(
        &mut self,
        tenant: TenantId,
        name: &str,
        first: u64,
        length: u64,
    ) -> io::Result<Vec<FrameHeader>> {
        let (intact, error) = frames::intact_prefix(self.files, name, length, first)?;
        if let Some(error) = error {
            self.files.quarantine(name)?;
            let may_be_torn =
                frames::whole(self.files, name, length, first).is_ok_and(|(whole, _)| whole == intact);
            self.note(tenant, DamagedFile::new(name, &error), !may_be_torn);
        }
        Ok(intact)
    }

    fn take_open(
        &mut self,
        segment_set: &mut SegmentSet,
        tenant: TenantId,
        first: u64,
        length: u64,
    ) -> io::Result<()> {
        let name = segment_set::unfinished(tenant, first);
        if segment_set.segments.contains_key(&first) {
            // An older copy of a segment that is finished by now.
            segment_set.leftover.push(name);
            return Ok(());
        }
        if let Some(block) = self.intact(tenant, &name, first, length)?.last() {
            segment_set
                .segments
                .insert(first, Segment { last: block.last, length: block.end(), finished: false });
        } else {
            segment_set.empty = Some(first);
            segment_set.leftover.push(name);
        }
        Ok(())
    }

    fn take_tail(
        &mut self,
        segment_set: &mut SegmentSet,
        tenant: TenantId,
        first: u64,
        length: u64,
    ) -> io::Result<()> {
        let name = segment_set::tail(tenant, first);
        match self.intact(tenant, &name, first, length)?.last() {
            Some(frame) => segment_set.tail = Some(Tail { first, last: frame.last, length: frame.end() }),
            None => segment_set.leftover.push(name),
        }
        Ok(())
    }

    /// Discards a tail that starts after `next`, the first event that the segments lack.
    fn drop_tail(
        &mut self,
        segment_set: &mut SegmentSet,
        tenant: TenantId,
        first: u64,
        length: u64,
        next: u64,
    ) -> io::Result<()> {
        let name = segment_set::tail(tenant, first);
        self.files.quarantine(&name)?;
        let open = segment_set.segments.last_key_value().filter(|(_, segment)| !segment.finished);
        let segment = segment_set::unfinished(tenant, open.map_or(next, |(first, _)| *first));
        if !self.cut_at.contains_key(&tenant) {
            self.files.quarantine(&segment)?;
        }
        // A crash can leave a tail without the blocks of the same write, but not one that was appended to
        // afterwards.
        let is_certain = frames::intact_prefix(self.files, &name, length, first)?.0.len() > 1;
        self.note(tenant, DamagedFile::new(&segment, &missing(next, first - 1)), is_certain);
        segment_set.leftover.push(name);
        Ok(())
    }

    /// The end of a hash chain must be readable, so a damaged finished segment at the very end is discarded
    /// whole.
    fn check_last_finished(&mut self, segment_set: &mut SegmentSet, tenant: TenantId) -> io::Result<()> {
        while let Some((&first, &segment)) = segment_set.segments.last_key_value() {
            let name = segment_set::segment(tenant, first, &segment);
            if segment_set.tail.is_some() || !segment.finished || self.files.is_archived(&name) {
                break;
            }
            let error = match frames::intact_prefix(self.files, &name, segment.length, first) {
                Ok((frames, None)) if frames.last().is_some_and(|frame| frame.last == segment.last) => break,
                Ok((_, Some(error))) => error.to_string(),
                Ok((frames, None)) => {
                    missing(frames.last().map_or(first, |last| last.last + 1), segment.last)
                }
                Err(error) if is_damage(&error) => error.to_string(),
                Err(error) => return Err(error),
            };
            self.files.quarantine(&name)?;
            self.damage.report_cut(DamagedFile::new(&name, &error));
            segment_set.segments.remove(&first);
            segment_set.empty = None;
            segment_set.leftover.push(name);
        }
        Ok(())
    }
}

/// The reason for a file that lacks a range of events.
pub(super) fn missing(first: u64, last: u64) -> String {
    format!(
        "events {first} to {last} are missing: the file was deleted, truncated or replaced by an older copy"
    )
}
