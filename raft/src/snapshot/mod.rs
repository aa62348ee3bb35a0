//! Snapshot storage: writing, receiving and reading snapshots.
//!
//! Invariants: a snapshot appears atomically; a checksum mismatch is an error that names the snapshot, and is
//! never treated as a missing snapshot; the newest snapshot is kept in two files. Does not contain: when
//! snapshots are taken, or their content.

mod copies;
mod encrypted;
mod file;
mod format;
mod memory;
mod paced;

use std::io::{self, Read, Write};
use std::sync::Arc;

pub(crate) use copies::{Checked, both_names, check_all, duplicate, ensure_two_copies};
pub(crate) use file::{FileSnapshots, file_name};
pub(crate) use memory::MemorySnapshots;

pub(crate) use format::{Head, Reader, Writer};

/// Why a snapshot cannot be used.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SnapshotError {
    /// It is corrupt.
    #[error("snapshot {name} is corrupt: {reason}")]
    Corrupt {
        /// Its name.
        name: String,
        /// A description of the mismatch.
        reason: String,
    },
    /// An I/O error.
    #[error("snapshot storage failed")]
    Storage(#[from] io::Error),
}

impl SnapshotError {
    pub(crate) fn into_io(self) -> io::Error {
        match self {
            Self::Storage(error) => error,
            corrupt @ Self::Corrupt { .. } => io::Error::new(io::ErrorKind::InvalidData, corrupt),
        }
    }
}

/// A snapshot that is whole and on disk.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Stored {
    /// Its name, which sorts by age.
    pub name: String,
    /// Its size in bytes, head and checksum included.
    pub bytes: u64,
}

/// Stores snapshots. Every method may block, so callers go through the runtime's blocking adapter.
pub(crate) trait SnapshotStore: Send + Sync + 'static {
    /// The names of the published snapshots, oldest first.
    ///
    /// # Errors
    /// Any disk error.
    fn names(&self) -> io::Result<Vec<String>>;

    /// The published snapshot of this name.
    ///
    /// # Errors
    /// Any disk error; [`io::ErrorKind::NotFound`] if there is none.
    fn find(&self, name: &str) -> io::Result<Stored>;

    /// Removes a snapshot, if it exists.
    ///
    /// # Errors
    /// Any disk error.
    fn remove(&self, name: &str) -> io::Result<()>;

    /// Starts a snapshot that is invisible until it is published.
    ///
    /// # Errors
    /// Any disk error.
    fn create(&self) -> io::Result<Box<dyn Draft>>;

    /// Reads a published snapshot from its first byte.
    ///
    /// # Errors
    /// Any disk error.
    fn open(&self, stored: &Stored) -> io::Result<Box<dyn Read + Send>>;
}

/// A snapshot that is being written; discarded when dropped.
pub(crate) trait Draft: Write + Send {
    /// Syncs it to disk.
    ///
    /// # Errors
    /// Any disk error.
    fn sync(self: Box<Self>) -> io::Result<Box<dyn Unpublished>>;
}

/// A snapshot that is written and synced but not yet published; discarded when dropped.
pub(crate) trait Unpublished: Send {
    /// Reads it back from its first byte.
    ///
    /// # Errors
    /// Any disk error.
    fn open(&self) -> io::Result<Box<dyn Read + Send>>;

    /// Publishes it durably, under a name that sorts after those before it.
    ///
    /// # Errors
    /// Any disk error.
    fn publish(self: Box<Self>, name: &str) -> io::Result<Stored>;
}

/// The snapshot value that openraft passes around: a published one, or one just received.
#[derive(Clone)]
pub(crate) struct Handle {
    content: Content,
}

/// Where a handle's snapshot is.
#[derive(Clone)]
pub(crate) enum Content {
    /// In this store.
    Published { store: Arc<dyn SnapshotStore>, stored: Stored },
    /// Received and checked; published when it is installed.
    Received(Arc<parking_lot::Mutex<Option<Box<dyn Unpublished>>>>),
}

impl Handle {
    pub(crate) fn published(store: Arc<dyn SnapshotStore>, stored: Stored) -> Self {
        Self { content: Content::Published { store, stored } }
    }

    pub(crate) fn received(unpublished: Box<dyn Unpublished>) -> Self {
        let cell = Arc::new(parking_lot::Mutex::new(Some(unpublished)));
        Self { content: Content::Received(cell) }
    }

    pub(crate) fn content(&self) -> &Content {
        &self.content
    }
}

impl std::fmt::Debug for Handle {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match &self.content {
            Content::Published { stored, .. } => f.debug_tuple("Published").field(stored).finish(),
            Content::Received(_) => f.write_str("Received"),
        }
    }
}
