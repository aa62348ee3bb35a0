//! The identity file, which binds a data directory to a node.
//!
//! Invariants: a directory is created for one node of one cluster and never serves another; its random disk
//! ID is generated once and synced before anything relies on it; one process uses it at a time. Otherwise the
//! same node ID on an empty disk could contradict a vote or entry that was lost with the old disk. Does not
//! contain: how peers learn the ID, see [`Member::disk`](crate::Member::disk).

use std::fs::{self, File, TryLockError};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};

use serde::{Deserialize, Serialize};

use crate::cipher::Cipher;
use crate::codec::{self, CodecError, Record};
use crate::member::NodeId;
use crate::options::{OptionsError, check_cluster};
use crate::runtime;
use crate::transport::Local;

const FILE: &str = "identity";
const TEMPORARY: &str = "identity.temporary";
const LOCK: &str = "LOCK";
pub(crate) const LOG: &str = "raft-log";
pub(crate) const SNAPSHOTS: &str = "snapshots";
/// How the directory is laid out.
const FORMAT: u32 = 1;

/// Why a data directory cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum IdentityError {
    /// Another process uses it. Stop that one, or name another directory.
    #[error("{} is in use by another process", path.display())]
    InUse {
        /// The directory.
        path: PathBuf,
    },
    /// It belongs to another node. Use the correct directory.
    #[error("{} belongs to node {held}, not to node {configured}", path.display())]
    OtherNode {
        /// The directory.
        path: PathBuf,
        /// The directory's owner.
        held: NodeId,
        /// The configured node.
        configured: NodeId,
    },
    /// It belongs to another cluster. Use the correct directory.
    #[error("{} belongs to cluster {held:?}, not to {configured:?}", path.display())]
    OtherCluster {
        /// The directory.
        path: PathBuf,
        /// The directory's cluster.
        held: String,
        /// The configured cluster.
        configured: String,
    },
    /// The directory holds no node data. Check the path.
    #[error("no node data found in {}", path.display())]
    Empty {
        /// The directory.
        path: PathBuf,
    },
    /// The directory already holds node data. Use another directory, or move the data away.
    #[error("{} already contains node data", path.display())]
    Occupied {
        /// The directory.
        path: PathBuf,
    },
    /// The identity file is damaged or missing. Restore it from a backup, or treat the disk as lost.
    #[error(
        "the identity in {} is damaged: {reason}. Put back a copy of the file `identity`, which never changes, or replace the \
         node, or restore a backup with `escapement backup restore` (docs/operations/damaged-data.md)",
        path.display()
    )]
    Damaged {
        /// The directory.
        path: PathBuf,
        /// A description of the problem.
        reason: String,
    },
    /// The cluster name is invalid.
    #[error(transparent)]
    Options(#[from] OptionsError),
    /// An I/O error.
    #[error("the data directory cannot be used")]
    Storage(#[from] io::Error),
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Identity {
    format: u32,
    cluster: String,
    node: NodeId,
    disk: u128,
}

impl Identity {
    fn fresh(cluster: &str, node: NodeId) -> Self {
        let disk = u128::from(runtime::random()) << 64 | u128::from(runtime::random());
        Self { format: FORMAT, cluster: cluster.to_owned(), node, disk }
    }
}

/// A data directory that belongs to this process until the last clone is dropped.
#[derive(Debug, Clone)]
pub struct DataDirectory {
    path: PathBuf,
    identity: Identity,
    cipher: Option<Arc<dyn Cipher>>,
    _lock: Arc<File>,
}

impl DataDirectory {
    /// Opens a node's directory, or makes it when there is none.
    ///
    /// # Errors
    /// [`IdentityError`] when it is in use, belongs to another node or cluster, is damaged or cannot be
    /// written.
    pub fn open(path: impl Into<PathBuf>, cluster: &str, node: NodeId) -> Result<Self, IdentityError> {
        Self::open_path(path.into(), cluster, node)
    }

    fn open_path(path: PathBuf, cluster: &str, node: NodeId) -> Result<Self, IdentityError> {
        check_cluster(cluster)?;
        fs::create_dir_all(&path)?;
        let lock = lock(&path)?;
        let identity = match fs::read(path.join(FILE)) {
            Ok(bytes) => read(&path, &bytes)?,
            Err(error) if error.kind() == io::ErrorKind::NotFound => create(&path, cluster, node)?,
            Err(error) => return Err(error.into()),
        };
        if identity.cluster != cluster {
            let held = identity.cluster;
            let configured = cluster.to_owned();
            return Err(IdentityError::OtherCluster { path, held, configured });
        }
        if identity.node != node {
            return Err(IdentityError::OtherNode { path, held: identity.node, configured: node });
        }
        Ok(Self { path, identity, cipher: None, _lock: Arc::new(lock) })
    }

    /// Opens an existing directory without checking its owner.
    ///
    /// # Errors
    /// As [`DataDirectory::open`], and [`IdentityError::Empty`] when there is none.
    pub fn reopen(path: impl Into<PathBuf>) -> Result<Self, IdentityError> {
        Self::reopen_path(path.into())
    }

    fn reopen_path(path: PathBuf) -> Result<Self, IdentityError> {
        if !path.join(FILE).is_file() {
            return Err(IdentityError::Empty { path });
        }
        let lock = lock(&path)?;
        let identity = read(&path, &fs::read(path.join(FILE))?)?;
        Ok(Self { path, identity, cipher: None, _lock: Arc::new(lock) })
    }

    /// Prepares a directory for a node that starts from existing state. Until it is
    /// [confirmed](Self::confirm) it has snapshots but no identity, so no node starts on it.
    ///
    /// # Errors
    /// As [`DataDirectory::open`], and [`IdentityError::Occupied`] when it holds a node's data.
    pub(crate) fn begin(path: PathBuf, cluster: &str, node: NodeId) -> Result<Self, IdentityError> {
        check_cluster(cluster)?;
        fs::create_dir_all(&path)?;
        let lock = lock(&path)?;
        if [FILE, LOG, SNAPSHOTS].iter().any(|left| path.join(left).exists()) {
            return Err(IdentityError::Occupied { path });
        }
        fs::create_dir(path.join(SNAPSHOTS))?;
        let identity = Identity::fresh(cluster, node);
        Ok(Self { path, identity, cipher: None, _lock: Arc::new(lock) })
    }

    /// Writes the identity file, which allows a node to start on the directory.
    pub(crate) fn confirm(&self) -> io::Result<()> {
        write(&self.path, &self.identity)
    }

    /// The same directory with a new disk ID, which takes effect once [confirmed](Self::confirm).
    pub(crate) fn renewed(self) -> Self {
        let identity = Identity::fresh(&self.identity.cluster, self.identity.node);
        Self { identity, ..self }
    }

    /// The same directory, in which the log and the snapshots are encrypted if there is a cipher.
    #[must_use]
    pub fn encrypted_with(self, cipher: Option<Arc<dyn Cipher>>) -> Self {
        Self { cipher, ..self }
    }

    pub(crate) fn cipher(&self) -> Option<Arc<dyn Cipher>> {
        self.cipher.clone()
    }

    /// The directory.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// The node's number.
    #[must_use]
    pub fn node(&self) -> NodeId {
        self.identity.node
    }

    /// The disk's identity, made when the directory was.
    #[must_use]
    pub fn disk(&self) -> u128 {
        self.identity.disk
    }

    /// The identity that a transport presents to peers.
    #[must_use]
    pub fn local(&self) -> Local {
        let Identity { cluster, node, disk, .. } = self.identity.clone();
        Local { cluster, node, disk }
    }

    pub(crate) fn log(&self) -> PathBuf {
        self.path.join(LOG)
    }

    pub(crate) fn snapshots(&self) -> PathBuf {
        self.path.join(SNAPSHOTS)
    }
}

/// Held by every user of the storage; the directory is unlocked when the last clone is dropped.
#[derive(Debug, Clone)]
pub(crate) struct Open(Arc<Option<DataDirectory>>);

impl Open {
    pub(crate) fn new(directory: Option<DataDirectory>) -> Self {
        Self(Arc::new(directory))
    }

    /// The storage cipher, if any.
    pub(crate) fn cipher(&self) -> Option<Arc<dyn Cipher>> {
        self.0.as_ref().as_ref().and_then(|directory| directory.cipher.clone())
    }

    pub(crate) fn watch(&self) -> Weak<Option<DataDirectory>> {
        Arc::downgrade(&self.0)
    }
}

fn lock(path: &Path) -> Result<File, IdentityError> {
    let file = File::options().create(true).truncate(false).write(true).open(path.join(LOCK))?;
    match file.try_lock() {
        Ok(()) => Ok(file),
        Err(TryLockError::WouldBlock) => Err(IdentityError::InUse { path: path.to_owned() }),
        Err(TryLockError::Error(error)) => Err(error.into()),
    }
}

fn read(path: &Path, bytes: &[u8]) -> Result<Identity, IdentityError> {
    let damaged = |reason: String| IdentityError::Damaged { path: path.to_owned(), reason };
    let Some((record, checksum)) = bytes.split_last_chunk::<4>() else {
        return Err(damaged("it is too short".to_owned()));
    };
    let decoded = codec::decode::<Identity>(Record::Identity, record);
    if let Err(error @ CodecError::Version { .. }) = decoded {
        return Err(damaged(error.to_string()));
    }
    if crc32c::crc32c(record).to_le_bytes() != *checksum {
        return Err(damaged("its checksum does not match".to_owned()));
    }
    let identity = decoded.map_err(|error| damaged(error.to_string()))?;
    if identity.format != FORMAT {
        return Err(damaged(format!(
            "this node supports format {FORMAT}; the disk holds {}",
            identity.format
        )));
    }
    Ok(identity)
}

fn create(path: &Path, cluster: &str, node: NodeId) -> Result<Identity, IdentityError> {
    for left in [LOG, SNAPSHOTS] {
        if path.join(left).exists() {
            let reason = format!("there is a {left} but no identity");
            return Err(IdentityError::Damaged { path: path.to_owned(), reason });
        }
    }
    let identity = Identity::fresh(cluster, node);
    write(path, &identity)?;
    Ok(identity)
}

fn write(path: &Path, identity: &Identity) -> io::Result<()> {
    let mut bytes = codec::encode(Record::Identity, identity)?;
    bytes.extend(crc32c::crc32c(&bytes).to_le_bytes());
    let mut file = File::create(path.join(TEMPORARY))?;
    file.write_all(&bytes)?;
    file.sync_all()?;
    fs::rename(path.join(TEMPORARY), path.join(FILE))?;
    File::open(path)?.sync_all()?;
    if let Some(parent) = path.parent().filter(|parent| !parent.as_os_str().is_empty()) {
        File::open(parent)?.sync_all()?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refusal(path: &Path, cluster: &str, node: NodeId) -> String {
        DataDirectory::open(path, cluster, node).unwrap_err().to_string()
    }

    #[test]
    fn a_directory_keeps_its_disk_and_its_owner() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path();
        let first = DataDirectory::open(path, "c", 1).unwrap();
        assert_eq!(refusal(path, "c", 1), format!("{} is in use by another process", path.display()));
        let disk = first.disk();
        drop(first);
        assert_eq!(DataDirectory::open(path, "c", 1).unwrap().disk(), disk);
        assert!(refusal(path, "c", 2).ends_with("belongs to node 1, not to node 2"));
        assert!(refusal(path, "d", 1).ends_with("belongs to cluster \"c\", not to \"d\""));
    }

    #[test]
    fn two_directories_are_two_disks() {
        let a = tempfile::tempdir().unwrap();
        let b = tempfile::tempdir().unwrap();
        let a = DataDirectory::open(a.path(), "c", 1).unwrap();
        let b = DataDirectory::open(b.path(), "c", 1).unwrap();
        assert_ne!(a.disk(), b.disk());
    }

    #[test]
    fn a_damaged_identity_is_named() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path();
        drop(DataDirectory::open(path, "c", 1).unwrap());
        let whole = fs::read(path.join(FILE)).unwrap();
        for at in 0..whole.len() {
            let mut bytes = whole.clone();
            bytes[at] ^= 0x20;
            fs::write(path.join(FILE), bytes).unwrap();
            assert!(refusal(path, "c", 1).contains("is damaged"), "byte {at}");
        }
        fs::remove_file(path.join(FILE)).unwrap();
        fs::create_dir(path.join(LOG)).unwrap();
        assert!(refusal(path, "c", 1).contains("there is a raft-log but no identity"));
    }
}
