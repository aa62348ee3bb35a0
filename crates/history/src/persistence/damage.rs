//! Damage that was found in event files and captured output, from its discovery until it is repaired.
//!
//! Readers only report; repair is driven by the node. Where the files have no quarantine, as
//! in an audit, damage is an error for the reader and nothing more.

use std::collections::BTreeMap;
use std::io;

use escapement_base::identifier::TenantId;
use parking_lot::Mutex;
use tokio::sync::watch;

use crate::ports::Files;

/// The errno of an unreadable disk sector.
const EIO: i32 = 5;

/// The part of the stored data that is damaged. Repairs are made in descending order, because the end of an
/// event file is verified against the beginning of the next one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum DamagedPart {
    /// A file of captured output.
    Output {
        /// The number in its name.
        file: u64,
    },
    /// An event file, or a range of events whose files are missing.
    Events {
        /// The tenant.
        tenant: TenantId,
        /// The sequence of the first event.
        first: u64,
    },
    /// The compaction snapshot of the event log.
    CompactionSnapshot,
}

/// A damaged or missing file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DamagedFile {
    /// Its path in the data directory.
    pub file: String,
    /// A description of the problem.
    pub reason: String,
}

impl DamagedFile {
    pub(crate) fn new(file: &str, reason: &dyn std::fmt::Display) -> Self {
        let reason = reason.to_string();
        let reason = reason.strip_prefix(file).and_then(|rest| rest.strip_prefix(": ")).unwrap_or(&reason);
        Self { file: file.to_owned(), reason: reason.to_owned() }
    }
}

/// The damage that a node knows of.
#[derive(Debug, Default)]
pub struct DamageList {
    open: Mutex<BTreeMap<DamagedPart, Entry>>,
    /// Files at which a hash chain was truncated at startup. The pipeline refills these from the Raft log or
    /// from peers.
    cuts: Mutex<Vec<DamagedFile>>,
    lost_output: Mutex<Vec<DamagedFile>>,
    warnings: Mutex<Vec<String>>,
    /// Changes whenever an entry is closed.
    closed: watch::Sender<()>,
}

#[derive(Debug)]
struct Entry {
    damaged: DamagedFile,
    is_quarantined: bool,
}

impl DamageList {
    /// The damage that is not repaired yet, in the order in which to repair it.
    #[must_use]
    pub fn open(&self) -> Vec<(DamagedPart, DamagedFile)> {
        self.open.lock().iter().rev().map(|(part, entry)| (*part, entry.damaged.clone())).collect()
    }

    /// The files at which hash chains were truncated at startup.
    #[must_use]
    pub fn cuts(&self) -> Vec<DamagedFile> {
        self.cuts.lock().clone()
    }

    /// Takes the files in which output was lost since the last call.
    #[must_use]
    pub fn take_lost_output(&self) -> Vec<DamagedFile> {
        std::mem::take(&mut self.lost_output.lock())
    }

    /// Warnings about blocked repairs.
    #[must_use]
    pub fn warnings(&self) -> Vec<String> {
        self.warnings.lock().clone()
    }

    /// Replaces the [warnings](Self::warnings).
    pub fn set_warnings(&self, warnings: Vec<String>) {
        *self.warnings.lock() = warnings;
    }

    pub(crate) fn report(&self, part: DamagedPart, damaged: DamagedFile) {
        self.open.lock().entry(part).or_insert(Entry { damaged, is_quarantined: false });
    }

    pub(crate) fn report_cut(&self, damaged: DamagedFile) {
        let mut cuts = self.cuts.lock();
        if !cuts.iter().any(|known| known.file == damaged.file) {
            cuts.push(damaged);
        }
    }

    pub(crate) fn report_lost_output(&self, damaged: DamagedFile) {
        self.lost_output.lock().push(damaged);
    }

    /// Copies the file of an open entry into the quarantine, once. `file` is its current name, which changes
    /// when a segment is finished.
    pub(crate) fn quarantine(&self, files: &dyn Files, part: DamagedPart, file: &str) -> io::Result<()> {
        if self.open.lock().get(&part).is_some_and(|entry| !entry.is_quarantined) {
            files.quarantine(file)?;
            self.open.lock().entry(part).and_modify(|entry| entry.is_quarantined = true);
        }
        Ok(())
    }

    pub(crate) fn is_quarantined(&self, part: DamagedPart) -> bool {
        self.open.lock().get(&part).is_some_and(|entry| entry.is_quarantined)
    }

    pub(crate) fn close(&self, part: DamagedPart) {
        // In one step, or the pipeline could find neither the damage nor its repair, and give up.
        let mut open = self.open.lock();
        open.remove(&part);
        self.closed.send_replace(());
    }

    pub(crate) fn watch_closed(&self) -> watch::Receiver<()> {
        self.closed.subscribe()
    }

    /// Prepares an append at `length` to a file that may have been truncated or deleted while the node ran.
    /// The missing bytes become zeros, which fail their checksums, so that the node can keep writing until
    /// the file is repaired.
    pub(crate) fn restore_length(
        &self,
        files: &dyn Files,
        part: DamagedPart,
        file: &str,
        length: u64,
    ) -> io::Result<()> {
        if length == 0 || !files.has_quarantine() || !read_or_empty(files, file, length - 1, 1)?.is_empty() {
            return Ok(());
        }
        let wanted = usize::try_from(length).map_err(io::Error::other)?;
        let left = read_or_empty(files, file, 0, wanted)?.len();
        let reason = format!("it has {left} bytes, but {length} were written");
        self.report(part, DamagedFile::new(file, &reason));
        self.quarantine(files, part, file)?;
        files.append(file, left as u64, &vec![0; wanted - left])
    }
}

/// Reads a part of a file; a missing file counts as empty.
pub(crate) fn read_or_empty(
    files: &dyn Files,
    file: &str,
    from: u64,
    max_bytes: usize,
) -> io::Result<Vec<u8>> {
    match files.read(file, from, max_bytes) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        read => read,
    }
}

/// Whether a failed read means that a file is damaged or gone, rather than unavailable for now.
pub(crate) fn is_damage(error: &io::Error) -> bool {
    use io::ErrorKind::{InvalidData, NotFound, UnexpectedEof};
    matches!(error.kind(), InvalidData | NotFound | UnexpectedEof) || error.raw_os_error() == Some(EIO)
}

/// Prefixes the error with the file name.
pub(crate) fn with_file_name(file: &str, error: &io::Error) -> io::Error {
    io::Error::new(error.kind(), format!("{file}: {}", DamagedFile::new(file, error).reason))
}
