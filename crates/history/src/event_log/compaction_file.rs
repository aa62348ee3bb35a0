//! Compaction snapshots on disk: one file next to the event files, in individually checksummed chunks.
//!
//! Invariant: a file gets its final name only when it is complete and durable. The newest one is used.
//!
//! A compaction snapshot replaces pruned records. It holds the state at one log index, folded from those records,
//! and the read model data that later records cannot supply. Replays, rebuilds, backups and nodes that fetch the
//! log all start from it. A reader takes a hold on the log, so that pruning does not remove the records that it
//! reads.

use std::fmt;
use std::io::{self, Read, Write};
use std::sync::{Arc, OnceLock};

use escapement_base::codec::{self, Since};
use escapement_base::identifier::TenantId;
use escapement_base::timestamp::Timestamp;
use escapement_domain::messages::record::ChainHead;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use crate::persistence::ANY_SIZE;
use crate::persistence::damage::{DamageList, DamagedFile, DamagedPart, is_damage, with_file_name};
use crate::persistence::frames::{self, FrameHeader};
use crate::persistence::keys::GROUP;
use crate::pieces::{PieceReader, PieceWriter};
use crate::ports::Files;

/// The folder shared with the event files.
const FOLDER: &str = "events";
/// The name of a snapshot being written, and the extension of finished ones.
const STAGING_FILE: &str = "events/base.begun";
const EXTENSION: &str = ".base";
/// The name of a replacement for a damaged snapshot. Pruning may write another snapshot concurrently.
const REPAIR: &str = "events/base.repair";
/// Size of a chunk.
const PIECE_BYTES: usize = 1024 * 1024;

/// Decodes a whole compaction snapshot and returns its header. The caller supplies it, because the sections
/// after the header belong to the read models.
pub(crate) type DecodeSnapshot = fn(&mut dyn Read) -> io::Result<SnapshotHeader>;

/// The header of a compaction snapshot.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SnapshotHeader {
    /// The log index of the state.
    pub log_index: u64,
    /// The latest timestamp at that index.
    pub at: Timestamp,
    /// The hash chains, indexed by tenant id.
    pub chains: Vec<SnapshotChain>,
    /// Number of tenants whose statistics follow.
    pub(crate) statistics: u64,
    /// Number of open executions that follow the statistics.
    pub(crate) open: u64,
    /// Whether it lacks the data of a tenant that was deleted later.
    #[serde(with = "Since::<13>")]
    pub is_partial: bool,
    /// Number of the rows of ledgers that follow the open executions.
    #[serde(with = "Since::<25>")]
    pub(crate) ledger_rows: u64,
}

/// A tenant's pruned hash chain.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SnapshotChain {
    /// The tenant's name.
    pub tenant: Arc<str>,
    /// The last pruned record.
    pub begin: ChainHead,
    /// The last record at the snapshot's log index.
    pub head: ChainHead,
}

impl SnapshotHeader {
    /// Reads the header of a compaction snapshot.
    ///
    /// # Errors
    /// Any error from the reader, or [`io::ErrorKind::InvalidData`] if the data is not a compaction snapshot.
    pub fn read(from: &mut dyn Read) -> io::Result<Self> {
        let part = read_part(from)?;
        codec::decode::<_, ANY_SIZE>("compaction snapshot of the event log", &part)
            .map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))
    }

    /// Returns a tenant's hash chain, or an empty one if the snapshot does not contain the tenant.
    #[must_use]
    pub fn chain(&self, tenant: TenantId) -> (ChainHead, ChainHead) {
        self.chains.get(tenant.0 as usize).map(|chain| (chain.begin, chain.head)).unwrap_or_default()
    }
}

/// Writes a length-prefixed section.
pub(crate) fn write_part(part: &[u8], to: &mut dyn Write) -> io::Result<()> {
    to.write_all(&(part.len() as u64).to_be_bytes())?;
    to.write_all(part)
}

/// Reads a length-prefixed section.
pub(crate) fn read_part(from: &mut dyn Read) -> io::Result<Vec<u8>> {
    let mut length = [0; 8];
    from.read_exact(&mut length)?;
    let length = u64::from_be_bytes(length);
    // The buffer grows with the bytes that exist, so a false length allocates nothing.
    let mut part = Vec::new();
    from.take(length).read_to_end(&mut part)?;
    if part.len() as u64 == length { Ok(part) } else { Err(io::ErrorKind::UnexpectedEof.into()) }
}

/// A compaction snapshot on disk.
pub struct StoredSnapshot {
    files: Arc<dyn Files>,
    name: String,
    pieces: Vec<FrameHeader>,
    header: SnapshotHeader,
    bytes: u64,
    /// The first damage that a reader found.
    damage: OnceLock<DamagedFile>,
}

impl fmt::Debug for StoredSnapshot {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("StoredSnapshot").field("name", &self.name).finish_non_exhaustive()
    }
}

impl StoredSnapshot {
    /// Opens the newest snapshot.
    ///
    /// # Errors
    /// Any disk error, or damage, with the file name.
    pub fn newest(files: &Arc<dyn Files>) -> io::Result<Option<Self>> {
        let found = Self::names(&**files)?.into_iter().max();
        found.map(|(name, bytes)| Self::read(files.clone(), name, bytes)).transpose()
    }

    /// Lists the snapshot files with their lengths.
    pub(crate) fn names(files: &dyn Files) -> io::Result<Vec<(String, u64)>> {
        let found = files.list(FOLDER)?.into_iter().filter(|(name, _)| name.ends_with(EXTENSION));
        Ok(found.map(|(name, bytes)| (format!("{FOLDER}/{name}"), bytes)).collect())
    }

    /// Like [`StoredSnapshot::newest`], but reports and quarantines a snapshot that cannot be opened.
    pub(crate) fn newest_intact(files: &Arc<dyn Files>, damage: &DamageList) -> io::Result<Option<Self>> {
        while let Some((name, bytes)) = Self::names(&**files)?.into_iter().max() {
            match Self::read(files.clone(), name.clone(), bytes) {
                Err(error) if is_damage(&error) => {
                    damage.report(DamagedPart::CompactionSnapshot, DamagedFile::new(&name, &error));
                    files.quarantine(&name)?;
                    files.remove(&name)?;
                }
                found => return found.map(Some),
            }
        }
        Ok(None)
    }

    /// The damage that a reader has found in it.
    pub(crate) fn damage(&self) -> Option<DamagedFile> {
        self.damage.get().cloned()
    }

    fn note_damage(&self, error: &io::Error) -> io::Error {
        if is_damage(error) {
            self.damage.get_or_init(|| DamagedFile::new(&self.name, error));
        }
        with_file_name(&self.name, error)
    }

    /// Reads and verifies the whole file.
    pub(crate) fn verify(&self, decode: DecodeSnapshot) -> io::Result<()> {
        frames::all(&*self.files, &self.name, self.bytes, 1).map_err(|error| self.note_damage(&error))?;
        let mut last = 0;
        for number in 0..self.pieces.len() as u64 {
            last = self.piece(number)?.map_or(0, |piece| piece.len());
        }
        if last < PIECE_BYTES {
            return Ok(());
        }
        // The file may be truncated at a chunk boundary. Only decoding detects that, and it needs memory for
        // the whole state.
        decode(&mut self.contents()).map(drop).map_err(|error| self.note_damage(&error))
    }

    fn read(files: Arc<dyn Files>, name: String, bytes: u64) -> io::Result<Self> {
        let pieces = frames::all(&*files, &name, bytes, 1)?;
        let mut found =
            Self { files, name, pieces, header: SnapshotHeader::default(), bytes, damage: OnceLock::new() };
        let header = SnapshotHeader::read(&mut found.contents())?;
        found.header = header;
        Ok(found)
    }

    /// Returns the header.
    #[must_use]
    pub fn header(&self) -> &SnapshotHeader {
        &self.header
    }

    /// Returns the size on disk.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Returns a chunk by zero-based number, or `None` after the last one.
    ///
    /// # Errors
    /// As [`StoredSnapshot::newest`].
    pub fn piece(&self, number: u64) -> io::Result<Option<Vec<u8>>> {
        let piece = usize::try_from(number).ok().and_then(|number| self.pieces.get(number));
        let payload = piece.map(|piece| frames::payload(&*self.files, &self.name, piece));
        payload.transpose().map_err(|error| self.note_damage(&error))
    }

    /// Rewrites the file in place.
    pub(crate) fn rewrite(&self) -> io::Result<()> {
        frames::rewrite(&*self.files, None, &self.name, &self.pieces, STAGING_FILE, Ok)?;
        self.files.sync()?;
        self.files.rename(STAGING_FILE, &self.name)?;
        self.files.sync()
    }

    /// Returns a reader for the whole contents.
    pub fn contents(&self) -> impl Read + '_ {
        let mut pieces = 0..;
        PieceReader::new(move || self.piece(pieces.next().unwrap_or(u64::MAX)))
    }
}

/// A compaction snapshot being written.
pub struct NewSnapshot {
    files: Arc<dyn Files>,
    name: &'static str,
    written: u64,
    pieces: u64,
}

impl fmt::Debug for NewSnapshot {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("NewSnapshot").field("pieces", &self.pieces).finish_non_exhaustive()
    }
}

impl NewSnapshot {
    /// Starts a snapshot in a node's files, replacing any unfinished one.
    #[must_use]
    pub fn begin(files: Arc<dyn Files>) -> Self {
        Self { files, name: STAGING_FILE, written: 0, pieces: 0 }
    }

    /// Starts a replacement for a damaged snapshot.
    pub(crate) fn begin_repair(files: Arc<dyn Files>) -> Self {
        Self { name: REPAIR, ..Self::begin(files) }
    }

    /// Writes the next chunk.
    ///
    /// # Errors
    /// Any disk error.
    pub fn put(&mut self, piece: &[u8]) -> io::Result<()> {
        let mut bytes = Vec::with_capacity(piece.len() + 64);
        let number = self.pieces + 1;
        frames::put((self.files.cipher(), None), number, (number, number), piece, &mut bytes)?;
        self.files.append(self.name, self.written, &bytes)?;
        self.written += bytes.len() as u64;
        self.pieces = number;
        Ok(())
    }

    /// Returns a stream writer for the contents.
    pub fn writer(&mut self) -> PieceWriter<impl FnMut(&[u8]) -> io::Result<()> + '_> {
        PieceWriter::new(PIECE_BYTES, |piece| self.put(piece))
    }

    /// Removes what was written, which may have filled the disk.
    pub(crate) fn discard(self) -> io::Result<()> {
        self.files.remove(self.name)
    }

    /// Syncs the snapshot and replaces the previous one.
    ///
    /// # Errors
    /// Any disk error, or [`io::ErrorKind::InvalidData`] if the data is not a compaction snapshot.
    pub fn publish(self) -> io::Result<StoredSnapshot> {
        let Self { files, name: begun, written, .. } = self;
        files.sync()?;
        let mut stored = StoredSnapshot::read(files.clone(), begun.into(), written)?;
        let name = format!("{}-{:020}{EXTENSION}", GROUP.0, stored.header.log_index);
        stored.name = format!("{FOLDER}/{name}");
        files.rename(begun, &stored.name)?;
        files.sync()?;
        for (other, _) in files.list(FOLDER)? {
            if other.ends_with(EXTENSION) && other != name {
                files.remove(&format!("{FOLDER}/{other}"))?;
            }
        }
        Ok(stored)
    }
}

/// A compaction snapshot being received from another node in chunks.
#[derive(Debug)]
pub(crate) struct IncomingSnapshot(NewSnapshot);

impl IncomingSnapshot {
    pub(crate) fn begin(files: Arc<dyn Files>) -> Self {
        Self(NewSnapshot::begin(files))
    }

    /// Number of chunks received.
    pub(crate) fn pieces(&self) -> u64 {
        self.0.pieces
    }

    pub(crate) fn put(&mut self, piece: &[u8]) -> io::Result<()> {
        self.0.put(piece)
    }

    /// Publishes the snapshot without blocking the caller's thread.
    pub(crate) async fn publish(self, files: &Arc<dyn Files>) -> io::Result<StoredSnapshot> {
        let published = Arc::<Mutex<Option<StoredSnapshot>>>::default();
        let slot = published.clone();
        let job = move || {
            *slot.lock() = Some(self.0.publish()?);
            Ok(())
        };
        files.behind(Box::new(job)).await?;
        let found = published.lock().take();
        found.ok_or_else(|| io::Error::other("the compaction snapshot was not published"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_section_of_any_size_is_read_and_a_false_length_is_an_error() {
        let mut bytes = Vec::new();
        write_part(&vec![7; 5 << 20], &mut bytes).expect("memory");
        assert_eq!(read_part(&mut &bytes[..]).expect("whole").len(), 5 << 20);
        bytes[..8].fill(0xff);
        assert!(is_damage(&read_part(&mut &bytes[..]).expect_err("truncated")));
    }
}

#[cfg(test)]
mod pins {
    use super::*;

    escapement_pins::pin!("compaction": SnapshotHeader);
}
