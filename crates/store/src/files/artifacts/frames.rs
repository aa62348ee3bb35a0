//! The format of artifact segments.
//!
//! Frames start at fixed distances, so any of them can be read without an index. A frame is a flag for
//! encryption, the length and CRC-32C of its payload, and the payload. The attempt and the frame's number are
//! authenticated with an encrypted payload, so frames cannot be exchanged.

use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::{FileExt as _, OpenOptionsExt as _};
use std::path::Path;
use std::sync::Arc;

use escapement_actors::ports::{ARTIFACT_CHUNK_BYTES, ArtifactKey, ArtifactRange};
use escapement_history::ports::Cipher as _;
use escapement_security::DataKeys;

use super::{FOLDER, Index, Inner, read_part, remove_if_present, segment_file, stem};

const CONTENT_BYTES: usize = ARTIFACT_CHUNK_BYTES as usize;
const HEADER_BYTES: usize = 1 + 4 + 4;
/// The distance between frames. It leaves space for the cipher's trailer.
const STRIDE_BYTES: usize = HEADER_BYTES + CONTENT_BYTES + 64;
const FRAMES_PER_SEGMENT: u64 = 32;
const PLAIN: u8 = 1;
const ENCRYPTED: u8 = 2;

/// One frame of an attempt.
#[derive(Clone, Copy)]
pub(super) struct FramePosition {
    key: ArtifactKey,
    number: u64,
}

fn damaged(reason: impl std::fmt::Display) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("a stored frame {reason}"))
}

pub(super) fn is_encrypted(stored: &[u8]) -> bool {
    stored.first() == Some(&ENCRYPTED)
}

/// The part of a frame's content that a range selects.
pub(super) fn slice(content: &[u8], range: ArtifactRange) -> io::Result<Vec<u8>> {
    let from = usize::try_from(range.offset % u64::from(ARTIFACT_CHUNK_BYTES)).map_err(io::Error::other)?;
    let part = content.get(from..from + range.bytes as usize);
    part.map(<[u8]>::to_vec).ok_or_else(|| damaged("is shorter than the log says"))
}

impl FramePosition {
    /// The frame that contains the byte at `offset`.
    pub(super) fn of(key: ArtifactKey, offset: u64) -> Self {
        Self { key, number: offset / u64::from(ARTIFACT_CHUNK_BYTES) }
    }

    pub(super) fn segment(self) -> u64 {
        self.number / FRAMES_PER_SEGMENT
    }

    /// The frame's offset in its segment, and its maximum length.
    pub(super) fn in_segment(self) -> (u64, usize) {
        (self.number % FRAMES_PER_SEGMENT * STRIDE_BYTES as u64, STRIDE_BYTES)
    }

    fn context(self) -> String {
        format!("artifact {} {}", stem(self.key), self.number)
    }

    fn encode(self, mut payload: Vec<u8>, keys: Option<&DataKeys>) -> io::Result<Vec<u8>> {
        let keys = keys.filter(|keys| keys.encrypts());
        if let Some(keys) = keys {
            keys.encrypt(Some(self.key.tenant), self.context().as_bytes(), &mut payload, 0)?;
        }
        let length = u32::try_from(payload.len()).map_err(io::Error::other)?;
        let flag = if keys.is_some() { ENCRYPTED } else { PLAIN };
        let checksum = crc32c::crc32c(&payload);
        Ok([&[flag][..], &length.to_le_bytes(), &checksum.to_le_bytes(), &payload].concat())
    }

    pub(super) fn decode(self, stored: &[u8], keys: Option<&DataKeys>) -> io::Result<Vec<u8>> {
        let truncated = || damaged("is truncated");
        let (flag, rest) = stored.split_first().ok_or_else(truncated)?;
        let (length, rest) = rest.split_first_chunk::<4>().ok_or_else(truncated)?;
        let (checksum, rest) = rest.split_first_chunk::<4>().ok_or_else(truncated)?;
        let mut payload = rest.get(..u32::from_le_bytes(*length) as usize).ok_or_else(truncated)?.to_vec();
        if crc32c::crc32c(&payload) != u32::from_le_bytes(*checksum) {
            return Err(damaged("does not match its checksum"));
        }
        match (*flag, keys) {
            (PLAIN, _) => {}
            (ENCRYPTED, Some(keys)) => {
                keys.decrypt(self.context().as_bytes(), &mut payload).map_err(damaged)?
            }
            (ENCRYPTED, None) => return Err(damaged("is encrypted, and there is no key")),
            _ => return Err(damaged("has an unknown format")),
        }
        Ok(payload)
    }
}

fn create_file(path: &Path) -> io::Result<File> {
    OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(path)
}

/// Writes an encrypted copy of a segment, and syncs it.
pub(super) fn write_encrypted(
    to: &Path,
    stored: &[u8],
    key: ArtifactKey,
    segment: u64,
    keys: &DataKeys,
) -> io::Result<()> {
    let file = create_file(to)?;
    for (number, frame) in (segment * FRAMES_PER_SEGMENT..).zip(stored.chunks(STRIDE_BYTES)) {
        let position = FramePosition { key, number };
        let encrypted = position.encode(position.decode(frame, Some(keys))?, Some(keys))?;
        file.write_all_at(&encrypted, position.in_segment().0)?;
    }
    file.sync_data()
}

/// Writes the segments of one attempt. Dropping it unfinished removes them.
pub(super) struct SegmentWriter {
    store: Arc<Inner>,
    next: FramePosition,
    /// The content of the next frame.
    pending: Vec<u8>,
    segment: Option<File>,
    /// The number of segment files that were created.
    segments: u64,
    is_finished: bool,
}

impl SegmentWriter {
    pub(super) fn new(store: Arc<Inner>, key: ArtifactKey) -> Self {
        let next = FramePosition { key, number: 0 };
        Self { store, next, pending: Vec::new(), segment: None, segments: 0, is_finished: false }
    }

    pub(super) fn write(&mut self, mut bytes: &[u8]) -> io::Result<()> {
        while !bytes.is_empty() {
            let (head, rest) = bytes.split_at(bytes.len().min(CONTENT_BYTES - self.pending.len()));
            self.pending.extend_from_slice(head);
            bytes = rest;
            if self.pending.len() == CONTENT_BYTES {
                self.write_frame()?;
            }
        }
        Ok(())
    }

    /// Removes the last `bytes` that were written.
    pub(super) fn take_back(&mut self, bytes: u64) -> io::Result<()> {
        let written = self.next.number * u64::from(ARTIFACT_CHUNK_BYTES) + self.pending.len() as u64;
        let kept = written.checked_sub(bytes).ok_or(io::ErrorKind::InvalidInput)?;
        let last = FramePosition::of(self.next.key, kept);
        if last.number < self.next.number {
            self.reopen(last)?;
        }
        self.pending
            .truncate(usize::try_from(kept % u64::from(ARTIFACT_CHUNK_BYTES)).map_err(io::Error::other)?);
        Ok(())
    }

    /// Makes a stored frame the pending one again, and removes it and all later ones from the disk.
    fn reopen(&mut self, frame: FramePosition) -> io::Result<()> {
        let path_of = |segment| self.store.path(&segment_file(frame.key, segment));
        let path = path_of(frame.segment());
        let (from, max_bytes) = frame.in_segment();
        self.pending = frame.decode(&read_part(&path, from, max_bytes)?, self.store.options.keys.as_ref())?;

        let segments = frame.number.div_ceil(FRAMES_PER_SEGMENT);
        (segments..self.segments).try_for_each(|segment| remove_if_present(&path_of(segment)))?;
        self.segments = segments;
        self.next = frame;
        self.segment = None;
        if from > 0 {
            let segment = OpenOptions::new().write(true).open(path)?;
            segment.set_len(from)?;
            self.segment = Some(segment);
        }
        Ok(())
    }

    fn write_frame(&mut self) -> io::Result<()> {
        let options = &self.store.options;
        if options.disk_space.is_exhausted() {
            let reason = "the node's disk has only its reserve left (storage.reserve_bytes)";
            return Err(io::Error::new(io::ErrorKind::StorageFull, reason));
        }
        let frame = self.next.encode(std::mem::take(&mut self.pending), options.keys.as_ref())?;
        let segment = match self.segment.take() {
            Some(segment) => segment,
            None => {
                self.segments += 1;
                self.create(&segment_file(self.next.key, self.next.segment()))?
            }
        };
        segment.write_all_at(&frame, self.next.in_segment().0)?;
        self.next.number += 1;
        if self.next.number.is_multiple_of(FRAMES_PER_SEGMENT) {
            return segment.sync_data();
        }
        self.segment = Some(segment);
        Ok(())
    }

    fn create(&self, file: &str) -> io::Result<File> {
        self.store.create_folder()?;
        create_file(&self.store.path(file))
    }

    pub(super) fn finish(mut self) -> io::Result<()> {
        if !self.pending.is_empty() {
            self.write_frame()?;
        }
        self.segment.take().map_or(Ok(()), |segment| segment.sync_data())?;
        let index =
            Index { stored_at: self.store.options.clock.now(), key: self.next.key, segments: self.segments };
        self.create(&index.file())?;
        File::open(self.store.path(FOLDER))?.sync_all()?;
        self.is_finished = true;
        self.store.queue_for_archive(index);
        self.store.count_if_upload(index.key);
        Ok(())
    }

    /// A writer for another key in the same store.
    pub(super) fn sibling(&self, key: ArtifactKey) -> Self {
        Self::new(self.store.clone(), key)
    }

    pub(super) fn segments(&self) -> u64 {
        self.segments
    }

    /// Appends the content of a segment to `target`, and removes it. Renaming would not do: frames authenticate their key.
    pub(super) fn move_segment(&self, segment: u64, target: &mut Self) -> io::Result<()> {
        let path = self.store.path(&segment_file(self.next.key, segment));
        let first = segment * FRAMES_PER_SEGMENT;
        for number in first..self.next.number.min(first + FRAMES_PER_SEGMENT) {
            let position = FramePosition { number, ..self.next };
            let (from, max_bytes) = position.in_segment();
            let stored = read_part(&path, from, max_bytes)?;
            target.write(&position.decode(&stored, self.store.options.keys.as_ref())?)?;
        }
        remove_if_present(&path)
    }

    /// Finishes `target`, to which all segments have been moved.
    pub(super) fn finish_in(self, mut target: Self) -> io::Result<()> {
        target.write(&self.pending)?;
        target.finish()
    }
}

impl Drop for SegmentWriter {
    fn drop(&mut self) {
        for segment in (0..self.segments).filter(|_| !self.is_finished) {
            // The next start removes a segment that stays.
            let _ = remove_if_present(&self.store.path(&segment_file(self.next.key, segment)));
        }
    }
}
