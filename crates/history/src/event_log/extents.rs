//! The files of a hash chain as consecutive ranges of events, including ranges whose files are missing, and
//! their verification.

use std::io;

use escapement_base::identifier::TenantId;
use escapement_domain::messages::record::Hash;

use super::EventLog;
use super::block::BlockReader;
use super::inspection::missing;
use super::segment_set::{self, SegmentSet};
use super::segments::Segments;
use crate::persistence::damage::{DamageList, DamagedFile, DamagedPart};
use crate::persistence::frames;

/// A range of a tenant's events and the file that holds it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Extent {
    pub(crate) tenant: TenantId,
    pub(crate) first: u64,
    pub(crate) last: u64,
    pub(crate) kind: ExtentKind,
    /// For a missing range, the name that its replacement gets.
    pub(crate) file: String,
    pub(crate) bytes: u64,
}

/// The kind of file behind an [`Extent`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ExtentKind {
    Finished,
    Open,
    Tail,
    Missing,
}

impl Extent {
    pub(crate) fn part(&self) -> DamagedPart {
        DamagedPart::Events { tenant: self.tenant, first: self.first }
    }
}

impl SegmentSet {
    /// The files, oldest first.
    pub(super) fn extents(&self, tenant: TenantId) -> impl Iterator<Item = Extent> + '_ {
        let segments = self.segments.iter().map(move |(first, segment)| Extent {
            tenant,
            first: *first,
            last: segment.last,
            kind: if segment.finished { ExtentKind::Finished } else { ExtentKind::Open },
            file: segment_set::segment(tenant, *first, segment),
            bytes: segment.length,
        });
        segments.chain(self.tail.map(|tail| Extent {
            tenant,
            first: tail.first,
            last: tail.last,
            kind: ExtentKind::Tail,
            file: segment_set::tail(tenant, tail.first),
            bytes: tail.length,
        }))
    }
}

impl EventLog {
    /// The damage that was found in the files of this log and in captured output.
    #[must_use]
    pub fn damage(&self) -> &DamageList {
        &self.damage
    }

    /// Whether damaged files of this log get repaired.
    pub(crate) fn is_repairable(&self) -> bool {
        self.stored.has_quarantine()
    }

    /// The extents of a tenant, oldest first.
    pub(crate) fn extents(&self, tenant: TenantId) -> Vec<Extent> {
        let Some(segments) = self.segments() else { return Vec::new() };
        let files: Vec<Extent> = segments
            .segment_sets
            .read()
            .get(&tenant)
            .into_iter()
            .flat_map(|segment_set| segment_set.extents(tenant))
            .collect();
        // Read after the files: pruning moves the beginning first and removes them afterwards.
        let mut next = self.begin(tenant).sequence + 1;
        let mut extents = Vec::with_capacity(files.len());
        for extent in files {
            if extent.first > next {
                let first = next;
                let last = extent.first - 1;
                let file = segment_set::finished(tenant, first, last);
                extents.push(Extent { tenant, first, last, kind: ExtentKind::Missing, file, bytes: 0 });
            }
            next = next.max(extent.last + 1);
            extents.push(extent);
        }
        extents
    }

    pub(crate) fn extent(&self, tenant: TenantId, first: u64) -> Option<Extent> {
        self.extents(tenant).into_iter().find(|extent| extent.first == first)
    }

    /// Reports the ranges of events whose files are missing.
    pub(crate) fn report_missing_files(&self) {
        let extents = self.heads().into_keys().flat_map(|tenant| self.extents(tenant));
        for extent in extents.filter(|extent| extent.kind == ExtentKind::Missing) {
            let others = match extent.first {
                1 => {
                    "their files, or the `.base` file that replaced them, were deleted, or storage.archive is not set"
                }
                _ => "their files were deleted",
            };
            let reason = format!("events {} to {} are missing: {others}", extent.first, extent.last);
            self.damage.report(extent.part(), DamagedFile::new(&extent.file, &reason));
        }
    }

    /// Names the file that should hold a tenant's events from the end of its hash chain up to `last`.
    pub(crate) fn missing_end(&self, tenant: TenantId, last: u64) -> DamagedFile {
        if let Some(cut) = self.segments().and_then(|segments| segments.cut_at.get(&tenant)) {
            return cut.clone();
        }
        let next = self.head(tenant).sequence + 1;
        let tail = self.extents(tenant).pop().filter(|extent| extent.kind == ExtentKind::Tail);
        let file = tail.map_or_else(|| segment_set::tail(tenant, next), |tail| tail.file);
        DamagedFile::new(&file, &missing(next, last))
    }

    /// Keeps a copy of a file that is about to be refilled.
    pub(crate) fn quarantine_cut(&self, damaged: &DamagedFile) -> io::Result<()> {
        self.segments().map_or(Ok(()), |segments| segments.files.quarantine(&damaged.file))
    }

    /// The hash of the last event of an extent according to what follows it: the next block, or the head of
    /// the chain.
    pub(crate) fn hash_after(&self, extent: &Extent) -> io::Result<Hash> {
        let head = self.head(extent.tenant);
        if head.sequence == extent.last {
            return Ok(head.hash);
        }
        self.hash_before(extent.tenant, extent.last + 1)
    }

    fn hash_before(&self, tenant: TenantId, sequence: u64) -> io::Result<Hash> {
        let absent = || io::Error::other(format!("event {sequence} of tenant {} is missing", tenant.0));
        let block = self.block_at(tenant, sequence).map_err(io::Error::other)?.ok_or_else(absent)?;
        let mut walk = block.walk().map_err(io::Error::other)?;
        walk.skip_to(sequence).map_err(io::Error::other)?;
        if walk.position() == sequence { Ok(walk.previous()) } else { Err(absent()) }
    }

    /// Reads a file from the disk and verifies its checksums and hashes. Damage is reported, too.
    pub(crate) fn verify_file(&self, extent: &Extent) -> io::Result<()> {
        let Some(segments) = self.segments() else { return Ok(()) };
        segments.forget_index(extent.tenant, extent.first);
        let invalid = |reason: &dyn std::fmt::Display| {
            self.damage.report(extent.part(), DamagedFile::new(&extent.file, reason));
            io::Error::new(io::ErrorKind::InvalidData, format!("{}: {reason}", extent.file))
        };
        let mut next = extent.first;
        let mut previous = None;
        while next <= extent.last {
            let block = segments.block_at(extent.tenant, next)?.filter(|(first, _)| *first == next);
            let Some((first, bytes)) = block else {
                let is_pruned = next <= self.begin(extent.tenant).sequence;
                return if is_pruned { Ok(()) } else { Err(invalid(&missing(next, extent.last))) };
            };
            let mut walk = BlockReader::new(extent.tenant, first, &bytes).map_err(|error| invalid(&error))?;
            if previous.is_some_and(|previous| previous != walk.previous()) {
                return Err(invalid(&format!("event {first} does not follow from the event before it")));
            }
            walk.try_for_each(|record| record.map(drop)).map_err(|error| invalid(&error))?;
            if walk.position() == next {
                return Err(invalid(&missing(next, extent.last)));
            }
            next = walk.position();
            previous = Some(walk.previous());
        }
        // If the next file is unreadable, that is reported for that file.
        let expected = self.hash_after(extent).ok().filter(|_| next == extent.last + 1);
        if expected.is_some() && expected != previous {
            return Err(invalid(&"its last event is not the one that the hash chain continues from"));
        }
        Ok(())
    }

    /// Verifies only the checksums of a finished segment, which is many times faster than
    /// [`EventLog::verify_file`]. Damage is reported.
    pub(crate) fn verify_checksums(&self, extent: &Extent) -> io::Result<()> {
        let Some(Segments { files, .. }) = self.segments().map(|segments| &**segments) else { return Ok(()) };
        let (intact, error) = frames::intact_prefix(&**files, &extent.file, extent.bytes, extent.first)?;
        let next = intact.last().map_or(extent.first, |frame| frame.last + 1);
        let short = (next <= extent.last).then(|| missing(next, extent.last));
        if let Some(reason) = error.map(|error| error.to_string()).or(short) {
            self.damage.report(extent.part(), DamagedFile::new(&extent.file, &reason));
        }
        Ok(())
    }
}
