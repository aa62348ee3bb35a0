//! The files that hold the leaves: numbered, only appended to, and removed as a whole.
//!
//! sled stores the [`Location`] of each leaf. Invariant: a leaf is synced before sled receives its location,
//! because sled may make that durable at any time. Does not contain: which leaves are still in use.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, BufWriter, Write as _};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

use parking_lot::Mutex;

use super::journal::numbered_files;

/// The file name prefix; the number follows.
pub(crate) const PREFIX: &str = "leaves.";
/// The size at which a file is finished. Reclaiming space needs room for the rest of one file.
const FILE_BYTES: u32 = if cfg!(test) { 256 << 10 } else { 4 << 20 };
/// Bytes of leaves per write call.
const BUFFER_BYTES: usize = 64 << 10;
/// The first byte of a location, at least two bit flips away from those of leaves and standalone rows.
const LOCATION: u8 = 0x30;

/// Where a leaf is stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Location {
    pub(crate) file: u64,
    offset: u32,
    pub(crate) length: u32,
}

impl Location {
    /// Decodes a value of sled; `None` if the value is the leaf itself.
    pub(crate) fn decode(value: &[u8]) -> Option<Self> {
        let encoded = value.strip_prefix(&[LOCATION])?;
        let ((file, offset, length), read) =
            bincode::decode_from_slice(encoded, bincode::config::standard()).ok()?;
        (read == encoded.len()).then_some(Self { file, offset, length })
    }

    fn encode(self) -> io::Result<Vec<u8>> {
        bincode::encode_to_vec((LOCATION, self.file, self.offset, self.length), bincode::config::standard())
            .map_err(io::Error::other)
    }
}

/// The leaf files in a directory.
pub(crate) struct LeafFiles {
    directory: PathBuf,
    newest: Mutex<NewestFile>,
}

struct NewestFile {
    number: u64,
    length: u32,
    /// `None` if the next leaf begins a file.
    writer: Option<BufWriter<File>>,
}

impl NewestFile {
    fn sync(&mut self) -> io::Result<()> {
        let Some(writer) = &mut self.writer else { return Ok(()) };
        writer.flush()?;
        writer.get_ref().sync_data()
    }

    fn finish(&mut self) -> io::Result<()> {
        self.sync()?;
        self.writer = None;
        Ok(())
    }
}

impl LeafFiles {
    /// Existing files are never appended to, so a torn end needs no repair.
    pub(crate) fn open(directory: &Path) -> io::Result<Self> {
        let number = numbered_files(directory, PREFIX)?.pop().unwrap_or(0);
        let newest = Mutex::new(NewestFile { number, length: 0, writer: None });
        Ok(Self { directory: directory.to_owned(), newest })
    }

    fn path_of(&self, file: u64) -> PathBuf {
        self.directory.join(format!("{PREFIX}{file}"))
    }

    /// Appends a leaf, and returns its encoded location. It is readable after the next sync.
    pub(crate) fn append(&self, leaf: &[u8]) -> io::Result<Vec<u8>> {
        let newest = &mut *self.newest.lock();
        if newest.length >= FILE_BYTES {
            newest.finish()?;
        }
        let writer = match &mut newest.writer {
            Some(writer) => writer,
            absent => {
                newest.number += 1;
                newest.length = 0;
                let file = File::create_new(self.path_of(newest.number))?;
                File::open(&self.directory)?.sync_all()?;
                absent.insert(BufWriter::with_capacity(BUFFER_BYTES, file))
            }
        };

        let length = u32::try_from(leaf.len()).map_err(io::Error::other)?;
        let location = Location { file: newest.number, offset: newest.length, length };
        writer.write_all(leaf)?;
        newest.length += length;
        location.encode()
    }

    pub(crate) fn sync(&self) -> io::Result<()> {
        self.newest.lock().sync()
    }

    /// Ensures that nothing more is appended to a file.
    pub(crate) fn finish(&self, file: u64) -> io::Result<()> {
        let mut newest = self.newest.lock();
        if newest.number == file { newest.finish() } else { Ok(()) }
    }

    pub(crate) fn remove_all(&self) -> io::Result<()> {
        self.newest.lock().writer = None;
        numbered_files(&self.directory, PREFIX)?.into_iter().try_for_each(|file| self.remove(file))
    }

    pub(crate) fn read(&self, location: Location) -> io::Result<Vec<u8>> {
        let mut leaf = vec![0; location.length as usize];
        let file = File::open(self.path_of(location.file));
        match file.and_then(|file| file.read_exact_at(&mut leaf, location.offset.into())) {
            Err(error) if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::UnexpectedEof) => {
                let detail = format!("{PREFIX}{} is missing or truncated", location.file);
                Err(io::Error::new(io::ErrorKind::InvalidData, detail))
            }
            outcome => outcome.map(|()| leaf),
        }
    }

    /// The length of each file, by its number.
    pub(crate) fn lengths(&self) -> io::Result<BTreeMap<u64, u64>> {
        let mut lengths = BTreeMap::new();
        for file in numbered_files(&self.directory, PREFIX)? {
            lengths.insert(file, fs::metadata(self.path_of(file))?.len());
        }
        Ok(lengths)
    }

    pub(crate) fn remove(&self, file: u64) -> io::Result<()> {
        fs::remove_file(self.path_of(file))
    }
}
