//! Forced recovery: turns the last surviving disk of a group into a single-node group.
//!
//! Two membership entries are appended to its log, as if by a leader: the first demotes the other nodes and
//! marks their disks as lost, the second removes them. When the node starts, its whole log is committed,
//! including entries that never reached a majority. Every acknowledged write that reached this copy therefore
//! survives.
//!
//! Invariant: if a lost disk comes back, it and this one reject each other. This disk gets a new identity,
//! which the old group does not know, and previously used node IDs are rejected here. Does not contain: the
//! decision to recover, which is the operator's.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use escapement_boxed::boxed;
use openraft::storage::RaftLogStorage as _;

use crate::cipher::Cipher;
use crate::consensus::{self, Entry, LeaderId, LogId, Membership, Payload, StoredMembership, Vote};
use crate::failure::Latch;
use crate::identity::{DataDirectory, IdentityError, Open};
use crate::integrity::{DirectoryVolume, inspect};
use crate::limits::READ_ENTRIES_MAX;
use crate::log::LogStore;
use crate::member::{Member, NodeId};
use crate::options::Options;
use crate::snapshot::{FileSnapshots, Reader, SnapshotError, SnapshotStore as _, Stored};

/// Why a disk cannot be recovered as a single-node group. Nothing was changed.
#[derive(Debug, thiserror::Error)]
pub enum RecoveryError {
    /// The directory cannot be used.
    #[error(transparent)]
    Directory(#[from] IdentityError),
    /// Its newest snapshot cannot be read.
    #[error("{0}")]
    Snapshot(String),
    /// Its log cannot be read or written.
    #[error("the log cannot be used")]
    Log(#[from] io::Error),
    /// It never belonged to a group, so there is nothing to recover.
    #[error("{} does not belong to a cluster: it was never part of one that was formed", path.display())]
    Pristine {
        /// The directory.
        path: PathBuf,
    },
    /// It was removed from its group.
    #[error("node {node} is no longer a member of the cluster")]
    NoMember {
        /// The node.
        node: NodeId,
    },
    /// It is already the only voter.
    #[error("node {node} is already the only voter: start it")]
    Alone {
        /// The node.
        node: NodeId,
    },
}

impl From<SnapshotError> for RecoveryError {
    fn from(error: SnapshotError) -> Self {
        Self::Snapshot(error.to_string())
    }
}

/// The Raft state on the disk of a stopped node.
pub struct SurvivingDisk {
    directory: DataDirectory,
    log: LogStore,
    snapshot: Option<Stored>,
    vote: Option<Vote>,
    last: LogId,
    membership: StoredMembership,
    last_command: Option<Bytes>,
}

impl std::fmt::Debug for SurvivingDisk {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SurvivingDisk")
            .field("directory", &self.directory)
            .field("last", &self.last)
            .finish_non_exhaustive()
    }
}

impl SurvivingDisk {
    /// Reads a node's directory, using the cipher if there is one. Partial writes from a crash are removed,
    /// as on any start.
    ///
    /// # Errors
    /// [`RecoveryError`]; [`IdentityError::InUse`] when a node runs on it.
    pub async fn examine(
        path: impl Into<PathBuf>,
        cipher: Option<Arc<dyn Cipher>>,
    ) -> Result<Self, RecoveryError> {
        Self::read_directory(path.into(), cipher).await
    }

    #[boxed]
    async fn read_directory(path: PathBuf, cipher: Option<Arc<dyn Cipher>>) -> Result<Self, RecoveryError> {
        let directory = DataDirectory::reopen(path)?.encrypted_with(cipher);
        let options = Options::new(directory.local().cluster);
        let open = Open::new(Some(directory.clone()));
        let snapshots = FileSnapshots::open(directory.snapshots(), directory.cipher())?;
        let findings = inspect(&DirectoryVolume::open(&directory)?, &snapshots)?;
        if let Some(damage) = findings.loss() {
            let reason = format!(
                "{damage}. This copy has lost data: use that of another node, or make a backup of what is still readable with \
                 `escapement backup create FILE --data DIR` and restore that (docs/operations/damaged-data.md)"
            );
            return Err(io::Error::new(io::ErrorKind::InvalidData, reason).into());
        }
        let (snapshot, head) = findings.newest_snapshot().cloned().unzip();
        let head = head.unwrap_or_default();
        let mut log = LogStore::open(&directory.log(), &options, Latch::new(), open)?;
        let state = log.get_log_state().await?;
        let Some(last) = state.last_log_id.max(head.last_log_id) else {
            return Err(RecoveryError::Pristine { path: directory.path().to_owned() });
        };
        let vote = openraft::RaftLogReader::read_vote(&mut log).await?;
        let mut remains = Self {
            directory,
            log,
            snapshot,
            vote,
            last,
            membership: head.last_membership,
            last_command: None,
        };
        let first = state.last_purged_log_id.map_or(0, |purged| purged.index + 1);
        remains.read_log(first, state.last_log_id.map_or(0, |last| last.index + 1))?;
        let node = remains.node();
        if !remains.members().contains_key(&node) {
            return Err(RecoveryError::NoMember { node });
        }
        if remains.voters() == BTreeSet::from([node]) {
            return Err(RecoveryError::Alone { node });
        }
        Ok(remains)
    }

    /// Finds the newest membership and the newest command.
    fn read_log(&mut self, mut next: u64, end: u64) -> io::Result<()> {
        while next < end {
            let entries = self.log.read(next, end.min(next + READ_ENTRIES_MAX), u64::MAX)?;
            let Some(last) = entries.last() else {
                return Err(io::Error::other(format!("entries are missing from {next} on")));
            };
            next = last.log_id.index + 1;
            for entry in entries {
                match entry.payload {
                    Payload::Membership(membership) if Some(entry.log_id) > *self.membership.log_id() => {
                        self.membership = StoredMembership::new(Some(entry.log_id), membership);
                    }
                    Payload::Normal(commands) => {
                        self.last_command = commands.0.last().cloned().or(self.last_command.take());
                    }
                    Payload::Membership(_) | Payload::Blank => {}
                }
            }
        }
        Ok(())
    }

    /// The node's number.
    #[must_use]
    pub fn node(&self) -> NodeId {
        self.directory.node()
    }

    /// The cluster's name.
    #[must_use]
    pub fn cluster(&self) -> String {
        self.directory.local().cluster
    }

    /// The index of the last entry that it has.
    #[must_use]
    pub fn last_index(&self) -> u64 {
        self.last.index
    }

    /// The last command that is still in its log.
    #[must_use]
    pub fn last_command(&self) -> Option<&Bytes> {
        self.last_command.as_ref()
    }

    /// The application state in the newest snapshot; `None` if there is no snapshot.
    ///
    /// # Errors
    /// [`RecoveryError`], when it cannot be read.
    pub fn state(&self) -> Result<Option<impl io::Read>, RecoveryError> {
        let snapshots = FileSnapshots::open(self.directory.snapshots(), self.directory.cipher())?;
        let Some(stored) = &self.snapshot else { return Ok(None) };
        Ok(Some(Reader::new(&stored.name, snapshots.open(stored)?)?))
    }

    /// The members, as far as it knows.
    #[must_use]
    pub fn members(&self) -> BTreeMap<NodeId, Member> {
        consensus::members(self.membership.membership())
    }

    /// The voters among the members.
    #[must_use]
    pub fn voters(&self) -> BTreeSet<NodeId> {
        self.membership.membership().voter_ids().collect()
    }

    /// Permanently makes this node the only member. Takes effect when the node next starts.
    ///
    /// # Errors
    /// I/O errors. It is safe to repeat after a failure.
    #[boxed]
    pub async fn become_sole_member(self) -> io::Result<()> {
        let node = self.node();
        let mut members = self.members();
        let Self { directory, mut log, vote, last, .. } = self;
        let directory = directory.renewed();
        for (id, member) in &mut members {
            // No disk has ID 0, so any node that returns under this node ID is rejected.
            member.disk = if *id == node { directory.disk() } else { 0 };
        }
        let mut alone = members.clone();
        alone.retain(|id, _| *id == node);
        let voted = vote.map_or(0, |vote| vote.leader_id.term);
        let leader_id = LeaderId { term: voted.max(last.leader_id.term) + 1, node_id: node };
        if log.get_log_state().await?.last_log_id < Some(last) {
            log.purge(last).await?;
        }
        let mut entries = Vec::new();
        for (nodes, index) in [members, alone].into_iter().zip(last.index + 1..) {
            let membership = Membership::new(vec![[node].into()], nodes).map_err(io::Error::other)?;
            let log_id = LogId { leader_id, index };
            entries.push(Entry { log_id, payload: Payload::Membership(membership) });
        }
        log.put(entries)?;
        // Synced with all that was written before it.
        log.save_vote(&Vote { leader_id, committed: false }).await?;
        directory.confirm()
    }
}
