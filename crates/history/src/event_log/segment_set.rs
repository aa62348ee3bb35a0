//! A tenant's event files. Their names encode the group, tenant, and first and last record.
//!
//! A *segment* holds full, packed blocks. At its size limit it is finished: its last record is added to its
//! name and it becomes immutable. The *tail* holds the unpacked records after the segments. When its block is
//! full, the block moves to the segment and a new tail starts.

use std::collections::BTreeMap;
use std::io;

use escapement_base::identifier::TenantId;

use crate::persistence::frames;
use crate::persistence::keys::GROUP;
use crate::ports::Files;

const FOLDER: &str = "events";

/// A tenant's segments and tail.
#[derive(Debug, Default)]
pub(super) struct SegmentSet {
    /// Its segments by their first record. Only the last ones may be unfinished.
    pub(super) segments: BTreeMap<u64, Segment>,
    /// The first record of a segment that was created but is empty.
    pub(super) empty: Option<u64>,
    pub(super) tail: Option<Tail>,
    /// Obsolete files and leftovers of a crash.
    pub(super) leftover: Vec<String>,
}

/// A segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Segment {
    pub(super) last: u64,
    /// Length of the valid data.
    pub(super) length: u64,
    pub(super) finished: bool,
}

/// A tail.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Tail {
    pub(super) first: u64,
    pub(super) last: u64,
    /// Length of the valid data.
    pub(super) length: u64,
}

/// The name of a segment.
pub(super) fn segment(tenant: TenantId, first: u64, segment: &Segment) -> String {
    if segment.finished { finished(tenant, first, segment.last) } else { unfinished(tenant, first) }
}

/// The name of a finished segment.
pub(super) fn finished(tenant: TenantId, first: u64, last: u64) -> String {
    format!("{FOLDER}/{}-{}-{first:020}-{last:020}.events", GROUP.0, tenant.0)
}

/// The name of a segment that is appended to.
pub(super) fn unfinished(tenant: TenantId, first: u64) -> String {
    format!("{FOLDER}/{}-{}-{first:020}.open", GROUP.0, tenant.0)
}

/// The name of a tail.
pub(super) fn tail(tenant: TenantId, first: u64) -> String {
    format!("{FOLDER}/{}-{}-{first:020}.tail", GROUP.0, tenant.0)
}

/// The name of the marker file which says that a tenant's records before its deletion are erased.
pub(super) fn erased(tenant: TenantId, deletion: u64) -> String {
    format!("{FOLDER}/{}-{}-{deletion:020}.erased", GROUP.0, tenant.0)
}

/// The name under which the replacement for a damaged file is written.
pub(super) fn staged(tenant: TenantId, first: u64) -> String {
    format!("{FOLDER}/{}-{}-{first:020}.repair", GROUP.0, tenant.0)
}

/// Parses the tenant and the following numbers from a file name. Returns `None` for unrelated names.
fn numbers(name: &str) -> Option<(TenantId, Vec<u64>)> {
    let mut numbers = name.split('-').map(|number| number.parse::<u64>().ok());
    let group = numbers.next()??;
    let tenant = TenantId(u32::try_from(numbers.next()??).ok()?);
    let rest = numbers.collect::<Option<Vec<u64>>>()?;
    (group == u64::from(GROUP.0)).then_some((tenant, rest))
}

/// Returns the tenant that owns an event file, or `None` if the name is not an event file's.
pub(crate) fn owner_of(name: &str) -> Option<TenantId> {
    let (stem, kind) = name.rsplit_once('.')?;
    let (tenant, _) = numbers(stem).filter(|_| ["events", "open", "tail"].contains(&kind))?;
    Some(tenant)
}

/// The event files by kind, as their names describe them.
#[derive(Debug, Default)]
pub(super) struct Listing {
    /// With the finished segments only.
    pub(super) segment_sets: BTreeMap<TenantId, SegmentSet>,
    /// Unfinished segments: tenant, first record and length.
    pub(super) open: Vec<(TenantId, u64, u64)>,
    /// Tails, in the same form.
    pub(super) tails: Vec<(TenantId, u64, u64)>,
    /// Deletions of tenants that have been erased, by sequence.
    pub(super) erased: Vec<(TenantId, u64)>,
    /// Replacements that were not completed.
    pub(super) staged: Vec<String>,
}

/// Lists the event files without reading them.
pub(super) fn list(files: &dyn Files) -> io::Result<Listing> {
    let mut listing = Listing::default();
    let Listing { segment_sets, open, tails, erased, staged } = &mut listing;
    for (name, length) in files.list(FOLDER)? {
        let Some((stem, kind)) = name.rsplit_once('.') else { continue };
        if kind == "repair" {
            staged.push(format!("{FOLDER}/{name}"));
        }
        let Some((tenant, numbers)) = numbers(stem) else { continue };
        match (kind, &numbers[..]) {
            ("events", [first, last]) => {
                let segment = Segment { last: *last, length, finished: true };
                segment_sets.entry(tenant).or_default().segments.insert(*first, segment);
            }
            ("open", [first]) => open.push((tenant, *first, length)),
            ("tail", [first]) => tails.push((tenant, *first, length)),
            ("erased", [deletion]) => erased.push((tenant, *deletion)),
            _ => {}
        }
    }
    Ok(listing)
}

/// Finds every tenant's files without changing them.
///
/// # Errors
/// Any disk error, or damage in an unfinished file, with the file and record.
pub(super) fn segment_sets(files: &dyn Files) -> io::Result<BTreeMap<TenantId, SegmentSet>> {
    let Listing { mut segment_sets, open, tails, .. } = list(files)?;
    for (tenant, first, length) in open {
        let name = unfinished(tenant, first);
        let (blocks, length) = frames::whole(files, &name, length, first)?;
        let segment_set = segment_sets.entry(tenant).or_default();
        match blocks.last() {
            Some(block) => {
                segment_set.segments.insert(first, Segment { last: block.last, length, finished: false });
            }
            None => {
                segment_set.empty = Some(first);
                segment_set.leftover.push(name);
            }
        }
    }
    for (tenant, first, length) in tails {
        segment_sets.entry(tenant).or_default().take_tail(files, tenant, first, length)?;
    }
    Ok(segment_sets)
}

impl SegmentSet {
    /// The last record of the segments, if there are any.
    pub(super) fn packed(&self) -> Option<u64> {
        let last = self.segments.last_key_value().map(|(_, segment)| segment.last);
        last.or(self.empty.map(|first| first.saturating_sub(1)))
    }

    /// The last record, if there is any.
    pub(super) fn last(&self) -> Option<u64> {
        self.tail.map(|tail| tail.last).max(self.packed())
    }

    /// Accepts a file as the tail if it follows the segments. A tail that starts before their end is
    /// obsolete. One that starts beyond it was written with blocks lost in a crash, unless it was appended to
    /// later. Call with the tails in order.
    fn take_tail(&mut self, files: &dyn Files, tenant: TenantId, first: u64, length: u64) -> io::Result<()> {
        let name = tail(tenant, first);
        let next = self.packed().map_or(first, |packed| packed + 1);
        if self.tail.is_none() && next <= first {
            let (records, length) = frames::whole(files, &name, length, first)?;
            match records.last() {
                Some(last) if next == first => {
                    self.tail = Some(Tail { first, last: last.last, length });
                    return Ok(());
                }
                Some(_) if records.len() > 1 => return Err(self.damaged(tenant, next)),
                _ => {}
            }
        }
        self.leftover.push(name);
        Ok(())
    }

    /// Returns the error for a last segment that has lost the records from `next` on.
    fn damaged(&self, tenant: TenantId, next: u64) -> io::Error {
        let open = self.segments.last_key_value().filter(|(_, segment)| !segment.finished);
        let (first, at) = open.map_or((next, 0), |(first, segment)| (*first, segment.length));
        frames::damaged(&unfinished(tenant, first), next, at)
    }

    /// Marks all files obsolete if they end at or before `record`. The hash chain restarts after it.
    pub(super) fn clear_up_to(&mut self, tenant: TenantId, record: u64) {
        if record == 0 || self.last().is_some_and(|last| last > record) {
            return;
        }
        let segments = std::mem::take(&mut self.segments);
        self.leftover.extend(segments.iter().map(|(first, found)| segment(tenant, *first, found)));
        self.leftover.extend(self.tail.take().map(|found| tail(tenant, found.first)));
        self.empty = None;
    }

    /// Whether a file is the tail or the newest segment.
    pub(super) fn ends_with(&self, tenant: TenantId, name: &str) -> bool {
        self.segments.last_key_value().is_some_and(|(first, last)| segment(tenant, *first, last) == name)
            || self.tail.is_some_and(|own| tail(tenant, own.first) == name)
    }
}
