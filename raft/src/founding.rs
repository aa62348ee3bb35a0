//! Bootstraps a single-node group from external state.
//!
//! The resulting directory looks as if its node had always been alone, had applied everything up to an index,
//! and had taken a snapshot there. Other nodes join as usual. Invariant: no node starts on the directory
//! until the state is complete and synced. Does not contain: the format of the state.

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::cipher::Cipher;
use crate::consensus::{LeaderId, LogId, Membership, SnapshotMeta, StoredMembership};
use crate::identity::{DataDirectory, IdentityError};
use crate::machine::name;
use crate::member::{Address, NodeId};
use crate::snapshot::{FileSnapshots, Head, SnapshotStore as _, Writer};

type WriteState<'a> = Box<dyn FnOnce(&mut dyn Write) -> io::Result<()> + 'a>;

/// A data directory that is being bootstrapped.
#[derive(Debug)]
pub struct Foundation {
    directory: DataDirectory,
}

impl Foundation {
    /// Prepares the directory of the first node of a new group. Other files in it are left untouched.
    ///
    /// # Errors
    /// [`IdentityError`]; [`IdentityError::Occupied`] when it holds a node's data.
    pub fn begin(path: impl Into<PathBuf>, cluster: &str, node: NodeId) -> Result<Self, IdentityError> {
        Ok(Self { directory: DataDirectory::begin(path.into(), cluster, node)? })
    }

    /// The same directory, encrypted if there is a cipher.
    #[must_use]
    pub fn encrypted_with(self, cipher: Option<Arc<dyn Cipher>>) -> Self {
        Self { directory: self.directory.encrypted_with(cipher) }
    }

    /// The directory.
    #[must_use]
    pub fn path(&self) -> &Path {
        self.directory.path()
    }

    /// Bootstraps the group. `state` writes the state as of `index`, in the format that
    /// [`Replicated::restore`](crate::Replicated::restore) reads. The log continues after that index.
    ///
    /// # Errors
    /// I/O errors and those of `state`; the directory is then unusable.
    pub fn found(
        self,
        index: u64,
        address: &Address,
        state: impl FnOnce(&mut dyn Write) -> io::Result<()>,
    ) -> io::Result<()> {
        self.write_snapshot(index, address, Box::new(state))
    }

    fn write_snapshot(self, index: u64, address: &Address, state: WriteState<'_>) -> io::Result<()> {
        let node = self.directory.node();
        let disk = self.directory.disk();
        // Term 0 is lower than the term of any elected leader.
        let last = LogId { leader_id: LeaderId { term: 0, node_id: node }, index };
        let nodes = BTreeMap::from([(node, address.with_disk(disk))]);
        let membership = Membership::new(vec![[node].into()], nodes).map_err(io::Error::other)?;
        let last_membership = StoredMembership::new(Some(last), membership);
        let meta = SnapshotMeta { last_log_id: Some(last), last_membership };
        let head = Head { meta, disks: [(node, disk)].into() };
        let mut draft = FileSnapshots::open(self.directory.snapshots(), self.directory.cipher())?.create()?;
        let mut writer = Writer::new(&mut draft, &head)?;
        state(&mut writer)?;
        writer.finish()?;
        draft.sync()?.publish(&name(Some(last)))?;
        self.directory.confirm()
    }
}
