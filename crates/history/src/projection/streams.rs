//! Reads a task's events oldest first, although each record links only to its predecessor.
//!
//! A sparse index maps stream positions to sequences. A page starts at the first index entry after it and
//! walks back, so its cost depends on the page size and not on the stream length.

use std::collections::BTreeMap;
use std::ops::Range;

use escapement_base::identifier::{TaskId, TenantId};
use escapement_domain::messages::event::Event;
use escapement_domain::messages::record::{Record, StreamLink};
use escapement_domain::tasks::state::Stream;

use super::sparse_index::{self, Mark};
use crate::event_log::EventLog;
use crate::persistence::failure::{Failure, HashChainError, HashChainErrorKind};
use crate::persistence::keys;
use crate::ports::{Storage, Tree, Write};

/// Index entries per storage scan.
const SCAN_BATCH: usize = 256;
/// Positions between two index entries.
pub(super) const STRIDE: u64 = 256;

/// Some events of a task, oldest first.
#[derive(Clone, Debug, Default)]
pub struct StreamPage {
    /// The records.
    pub records: Vec<Record>,
    /// The position after which the next page starts, or `None` if there are no more events yet.
    pub next: Option<u64>,
}

/// Stream index entries that are not stored yet.
#[derive(Debug, Default)]
pub(super) struct StreamIndex {
    pending: BTreeMap<(TenantId, TaskId, u64), u64>,
}

/// The index entries written in a batch.
#[derive(Debug)]
pub(super) struct StreamIndexFlush(BTreeMap<(TenantId, TaskId, u64), u64>);

impl StreamIndex {
    /// Indexes a record at every stride. A task's deletion is indexed too, because the state then no longer
    /// knows where its stream ends.
    pub(super) fn fold(&mut self, record: &Record) {
        let (tenant, sequence) = (record.header.tenant, record.header.sequence);
        self.pending.extend(
            Mark::of(record)
                .iter()
                .map(|mark| ((tenant, mark.key(), sequence / sparse_index::STRIDE), sequence)),
        );
        let (Some(link), Some(task)) = (record.header.stream, record.event.task()) else { return };
        if link.position % STRIDE == 0 || matches!(record.event, Event::TaskDeleted { .. }) {
            self.pending.insert((tenant, task, link.position), sequence);
        }
    }

    pub(super) fn forget(&mut self, tenant: TenantId) {
        self.pending.retain(|(owner, ..), _| *owner != tenant);
    }

    pub(super) fn flush_into(&self, batch: &mut Vec<Write>) -> StreamIndexFlush {
        batch.extend(self.pending.iter().map(|((tenant, task, position), sequence)| Write {
            tree: Tree::TaskStreams,
            key: keys::position(*tenant, *task, *position),
            value: Some(sequence.to_be_bytes().to_vec()),
        }));
        StreamIndexFlush(self.pending.clone())
    }

    pub(super) fn flushed(&mut self, flush: &StreamIndexFlush) {
        // The entry of a mark may have changed since.
        self.pending.retain(|key, sequence| flush.0.get(key) != Some(sequence));
    }

    /// The positions of the in-memory entries in a range.
    pub(super) fn positions(
        &self,
        tenant: TenantId,
        task: TaskId,
        range: Range<u64>,
    ) -> impl Iterator<Item = u64> {
        self.pending
            .range((tenant, task, range.start)..(tenant, task, range.end))
            .map(|((.., position), _)| *position)
    }

    /// Returns the first in-memory entry at or after a position.
    pub(super) fn at_or_after(&self, tenant: TenantId, task: TaskId, position: u64) -> Option<Stream> {
        let range = (tenant, task, position)..=(tenant, task, u64::MAX);
        self.pending.range(range).next().map(|((_, _, length), last)| Stream { length: *length, last: *last })
    }

    /// Returns the first in-memory entry after a sequence.
    pub(super) fn first_after(&self, tenant: TenantId, task: TaskId, sequence: u64) -> Option<Stream> {
        let range = (tenant, task, 0)..=(tenant, task, u64::MAX);
        let mut notes =
            self.pending.range(range).map(|((_, _, length), last)| Stream { length: *length, last: *last });
        notes.find(|note| note.last > sequence)
    }

    /// Returns the last in-memory entry.
    pub(super) fn last(&self, tenant: TenantId, task: TaskId) -> Option<Stream> {
        let range = (tenant, task, 0)..=(tenant, task, u64::MAX);
        self.pending
            .range(range)
            .next_back()
            .map(|((_, _, length), last)| Stream { length: *length, last: *last })
    }
}

/// Returns the first stored entry at or after a position.
pub(super) fn stored_at_or_after(
    storage: &dyn Storage,
    tenant: TenantId,
    task: TaskId,
    position: u64,
) -> Result<Option<Stream>, Failure> {
    let from = keys::position(tenant, task, position);
    let to = keys::end_of(keys::stream(tenant, task));
    storage.scan(Tree::TaskStreams, &from, &to, 1, false)?.first().map(note).transpose()
}

/// Returns the first stored entry after a sequence.
pub(super) fn stored_first_after(
    storage: &dyn Storage,
    tenant: TenantId,
    task: TaskId,
    sequence: u64,
) -> Result<Option<Stream>, Failure> {
    let mut from = keys::stream(tenant, task);
    let to = keys::end_of(keys::stream(tenant, task));
    loop {
        let pairs = storage.scan(Tree::TaskStreams, &from, &to, SCAN_BATCH, false)?;
        for pair in &pairs {
            let note = note(pair)?;
            if note.last > sequence {
                return Ok(Some(note));
            }
        }
        let Some((last, _)) = pairs.last() else { return Ok(None) };
        from.clone_from(last);
        from.push(0);
    }
}

/// Returns the last stored entry.
pub(super) fn stored_last(
    storage: &dyn Storage,
    tenant: TenantId,
    task: TaskId,
) -> Result<Option<Stream>, Failure> {
    let from = keys::stream(tenant, task);
    let to = keys::end_of(keys::stream(tenant, task));
    storage.scan(Tree::TaskStreams, &from, &to, 1, true)?.first().map(note).transpose()
}

fn note((key, value): &(Vec<u8>, Vec<u8>)) -> Result<Stream, Failure> {
    let position = key.split_last_chunk::<8>().map(|(_, position)| u64::from_be_bytes(*position));
    let sequence = value.as_slice().try_into().ok().map(u64::from_be_bytes);
    match (position, sequence) {
        (Some(length), Some(last)) => Ok(Stream { length, last }),
        _ => {
            let detail = "invalid stream position or sequence".into();
            Err(Failure::Row { tree: Tree::TaskStreams.name(), detail })
        }
    }
}

/// Walks a task's stream backwards to the position after `after`, or to the first unpruned one. Returns the
/// records up to position `through`, oldest first.
pub(super) fn walk_back(
    log: &EventLog,
    tenant: TenantId,
    task: TaskId,
    from: Stream,
    after: u64,
    through: u64,
) -> Result<Vec<Record>, HashChainError> {
    let mut records = Vec::new();
    let mut at = from;
    let begin = log.begin(tenant).sequence;
    while at.length > after && at.last > begin {
        let link = if at.length > through {
            log.stream_link(tenant, at.last)?
        } else {
            let missing = || HashChainError::new(tenant, at.last, HashChainErrorKind::Missing);
            let record = log.record(tenant, at.last)?.ok_or_else(missing)?;
            let link = record.event.task().zip(record.header.stream);
            records.push(record);
            link
        };
        at = step_back(tenant, task, at, link)?;
    }
    records.reverse();
    Ok(records)
}

/// Walks a task's stream backwards to its first unpruned record, and returns that record's position.
pub(super) fn first_unpruned(
    log: &EventLog,
    tenant: TenantId,
    task: TaskId,
    from: Stream,
) -> Result<Option<u64>, HashChainError> {
    let mut first = None;
    let mut at = from;
    let begin = log.begin(tenant).sequence;
    while at.length > 0 && at.last > begin {
        first = Some(at.length);
        at = step_back(tenant, task, at, log.stream_link(tenant, at.last)?)?;
    }
    Ok(first)
}

/// A stream without its last record, which has this task and link.
fn step_back(
    tenant: TenantId,
    task: TaskId,
    stream: Stream,
    link: Option<(TaskId, StreamLink)>,
) -> Result<Stream, HashChainError> {
    let position = stream.length;
    match link {
        Some((owner, link)) if owner == task && link.position == position => {
            Ok(Stream { length: position - 1, last: link.previous })
        }
        _ => Err(HashChainError::new(tenant, stream.last, HashChainErrorKind::Unthreaded { position })),
    }
}
