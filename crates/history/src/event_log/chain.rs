//! The end of one tenant's hash chain: its head and its unflushed blocks.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use escapement_base::identifier::TenantId;
use escapement_domain::messages::record::{ChainHead, Record};

use super::block::{self, BLOCK_BYTES_MAX};
use super::segments::{FullBlock, OpenBlockWrite, PendingWrite};

/// The end of one tenant's hash chain.
#[derive(Debug, Default)]
pub(super) struct Chain {
    /// The last pruned record, or the default if nothing was pruned.
    pub(super) begin: ChainHead,
    /// The last record, flushed or not.
    pub(super) head: ChainHead,
    /// The block for the next record. `None` if it must be loaded first, or if the next record starts a new
    /// block.
    open: Option<OpenBlock>,
    /// Whether the open block is to be loaded before a record is appended.
    unloaded: bool,
    /// Full blocks not yet written to segments, by first sequence.
    full: BTreeMap<u64, FullBlock>,
    /// The last record on disk.
    written: u64,
}

#[derive(Debug)]
struct OpenBlock {
    first: u64,
    bytes: Vec<u8>,
    /// Number of its bytes on disk.
    written: usize,
    /// A peer's packed form of its first bytes, with their number.
    packed: Option<(usize, Bytes)>,
}

/// The part of a hash chain being written.
#[derive(Debug)]
pub(super) struct Flushing {
    full: Vec<u64>,
    through: u64,
    open: Option<(u64, usize)>,
}

impl Chain {
    /// A fully flushed hash chain that starts after `begin` and ends at `head`.
    pub(super) fn between(begin: ChainHead, head: ChainHead) -> Self {
        Self { begin, head, written: head.sequence, unloaded: head.sequence > 0, ..Self::default() }
    }

    /// Whether the open block must be loaded before a record can be appended.
    pub(super) fn needs_open_block(&self) -> bool {
        self.unloaded
    }

    /// Resumes the open block from disk, or starts a new one if there is none.
    pub(super) fn resume(&mut self, open: Option<(u64, Vec<u8>)>) {
        self.unloaded = false;
        self.open = open.map(|(first, bytes)| OpenBlock { first, written: bytes.len(), bytes, packed: None });
    }

    /// Appends a record that follows the head.
    pub(super) fn append(&mut self, record: &Record) {
        let head = self.head;
        self.head = ChainHead { sequence: record.header.sequence, hash: record.hash };
        let open = self.open.get_or_insert_with(|| OpenBlock::after(head));
        let before = open.bytes.len();
        block::put(record, &mut open.bytes);
        if open.bytes.len() > BLOCK_BYTES_MAX && open.first <= head.sequence {
            self.full.insert(open.first, open.filled(before, head.sequence, false));
            // Reuse the already grown buffer for the next block.
            open.bytes.splice(..before, block::begin(head.hash));
            open.bytes.shrink_to(2 * BLOCK_BYTES_MAX);
            open.first = head.sequence + 1;
            open.written = 0;
        }
        if record.ends_tenant()
            && let Some(mut block) = self.open.take()
        {
            // End the block, so that later records do not share it with erased ones.
            let retires_key = record.header.origin.is_none();
            self.full.insert(block.first, block.filled(block.bytes.len(), self.head.sequence, retires_key));
        }
    }

    /// Keeps a peer's packed form of the open block, so that the block need not be packed again.
    pub(super) fn keep_packed(&mut self, block: &[u8], packed: &Bytes) {
        if let Some(open) = self.open.as_mut().filter(|open| open.bytes == block) {
            open.packed = Some((block.len(), packed.clone()));
        }
    }

    /// The block in memory that begins nearest at or before a sequence.
    pub(super) fn block_at(&self, sequence: u64) -> Option<(u64, Arc<[u8]>)> {
        match &self.open {
            Some(open) if open.first <= sequence => Some((open.first, open.bytes.as_slice().into())),
            _ => self.full.range(..=sequence).next_back().map(|(first, block)| (*first, block.bytes.clone())),
        }
    }

    /// The first block in memory that begins after a sequence.
    pub(super) fn block_after(&self, sequence: u64) -> Option<(u64, Arc<[u8]>)> {
        let full = self.full.range(sequence.saturating_add(1)..).next();
        let open = self.open.as_ref().filter(|open| open.first > sequence);
        full.map(|(first, block)| (*first, block.bytes.clone()))
            .or_else(|| open.map(|open| (open.first, open.bytes.as_slice().into())))
    }

    /// Returns the unflushed data.
    pub(super) fn flush(&self, tenant: TenantId) -> (Flushing, PendingWrite) {
        let full: Vec<FullBlock> = self.full.values().cloned().collect();
        let open = self.open.as_ref().filter(|open| open.bytes.len() > open.written);
        let growth = open.map(|open| OpenBlockWrite {
            block: open.first,
            records: (open.first.max(self.written + 1), self.head.sequence),
            bytes: open.bytes[open.written..].to_vec(),
        });
        let flushing = Flushing {
            full: full.iter().map(|block| block.first).collect(),
            through: self.head.sequence,
            open: open.map(|open| (open.first, open.bytes.len())),
        };
        (flushing, PendingWrite { tenant, full, open: growth })
    }

    /// Drops the data that is now on disk.
    pub(super) fn flushed(&mut self, flushing: &Flushing) {
        for first in &flushing.full {
            self.full.remove(first);
        }
        self.written = flushing.through;
        if let (Some(open), Some((first, written))) = (&mut self.open, flushing.open)
            && open.first == first
        {
            open.written = written;
        }
    }

    /// Memory used by the open block.
    pub(super) fn open_bytes(&self) -> usize {
        self.open.as_ref().map_or(0, |open| open.bytes.capacity())
    }

    /// Evicts the open block if it is on disk. The next append reloads it.
    pub(super) fn evict_open_block(&mut self) {
        if self.written == self.head.sequence && self.open.take().is_some() {
            self.unloaded = true;
        }
    }
}

impl OpenBlock {
    fn after(head: ChainHead) -> Self {
        Self { first: head.sequence + 1, bytes: block::begin(head.hash), written: 0, packed: None }
    }

    /// Its first `length` bytes, which end with the record `last`.
    fn filled(&mut self, length: usize, last: u64, ends_tenant: bool) -> FullBlock {
        let bytes = self.bytes[..length].into();
        let packed = self.packed.take().filter(|(covered, _)| *covered == length).map(|(_, packed)| packed);
        FullBlock { first: self.first, last, bytes, packed, found: false, ends_tenant }
    }
}
