//! Corruption of stored data, and failures that stop a node.

use std::io;

use escapement_base::identifier::TenantId;
use escapement_base::timestamp::Timestamp;
use escapement_domain::messages::record::Hash;

/// The first position at which a hash chain is corrupt.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("record {sequence} of tenant {}: {kind}", tenant.0)]
pub struct HashChainError {
    /// The tenant.
    pub tenant: TenantId,
    /// The record's sequence.
    pub sequence: u64,
    /// A description of the problem.
    pub kind: HashChainErrorKind,
}

impl HashChainError {
    /// Creates the error.
    #[must_use]
    pub fn new(tenant: TenantId, sequence: u64, kind: HashChainErrorKind) -> Self {
        Self { tenant, sequence, kind }
    }
}

/// The kind of corruption in a record.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum HashChainErrorKind {
    /// Its header or body does not match its hash.
    #[error("it was changed: its hash does not match its contents")]
    Changed,
    /// It is missing.
    #[error("it is missing")]
    Missing,
    /// It was pruned, so the request cannot be served.
    #[error("it was pruned (keep_events): the remaining history starts with the state at {begin}")]
    LetGo {
        /// The time of the compaction snapshot.
        begin: Timestamp,
    },
    /// Another record is in its place.
    #[error("record {found} is in its place")]
    OutOfOrder {
        /// The sequence of that record.
        found: u64,
    },
    /// The record before it is not the one that it was chained to.
    #[error("it does not follow from the record before it")]
    Unchained,
    /// A record of another tenant is in its place.
    #[error("a record of tenant {} is in its place", found.0)]
    Foreign {
        /// That tenant.
        found: TenantId,
    },
    /// Its bytes cannot be read.
    #[error("it cannot be read: {0}")]
    Unreadable(String),
    /// The hash chain is valid but differs from the one in the replicated state.
    #[error("its hash is {found}, but the replicated state has {expected}")]
    OtherHistory {
        /// The hash in the state.
        expected: Hash,
        /// The hash in the log.
        found: Hash,
    },
    /// Its body was erased, but the hash chain records no deletion of the tenant.
    #[error("its contents were erased, but the tenant was not deleted later")]
    Erased,
    /// A link in a task's stream points to the wrong record.
    #[error("it is not at position {position} of the task's stream")]
    Unthreaded {
        /// The position.
        position: u64,
    },
}

/// Why a node's projections cannot continue. The node must stop, because it can no longer trust its disk or
/// its own state.
#[derive(Debug, thiserror::Error)]
pub enum Failure {
    /// The storage failed.
    #[error("the storage of the read models failed: {0}")]
    Storage(#[from] io::Error),
    /// The event log or captured output could not be written or read.
    #[error("cannot access a file of the event log or of captured output: {0}")]
    Files(#[source] io::Error),
    /// Stored data is corrupt.
    #[error("the event log is damaged: {0}")]
    Damaged(#[from] HashChainError),
    /// The records that this node produces differ from those that it or the cluster produced before.
    #[error("record {sequence} of tenant {} differs: stored {stored}, computed {made}", tenant.0)]
    Diverged {
        /// The tenant.
        tenant: TenantId,
        /// The record's sequence.
        sequence: u64,
        /// The hash that was stored before.
        stored: Hash,
        /// The newly computed hash.
        made: Hash,
    },
    /// A row of a read model cannot be read.
    #[error("a row of {tree} cannot be read: {detail}")]
    Row {
        /// The tree's name.
        tree: &'static str,
        /// A description of the problem.
        detail: String,
    },
    /// The projections were dropped while a caller was waiting for them.
    #[error("the projections stopped")]
    Stopped,
}

impl Failure {
    /// Whether an event file is damaged or missing, so that trying again does not help.
    pub(crate) fn is_damage(&self) -> bool {
        matches!(self, Self::Damaged(_))
            || matches!(self, Self::Files(error) if super::damage::is_damage(error))
    }

    /// Converts the failure to an I/O error.
    #[must_use]
    pub(crate) fn to_io(&self) -> io::Error {
        let kind = match self {
            Self::Storage(error) | Self::Files(error) => error.kind(),
            Self::Damaged(_) | Self::Row { .. } | Self::Diverged { .. } => io::ErrorKind::InvalidData,
            Self::Stopped => io::ErrorKind::Other,
        };
        io::Error::new(kind, self.to_string())
    }
}

/// Why fetched records were rejected. Another peer may have valid ones.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum FetchRejection {
    /// The records are invalid.
    #[error("the fetched records are invalid: {0}")]
    Invalid(#[from] HashChainError),
    /// They do not follow the local head of the hash chain.
    #[error("the fetched records of tenant {} start at {found}, but this node expects {expected}", tenant.0)]
    OutOfSequence {
        /// The tenant.
        tenant: TenantId,
        /// The next local sequence.
        expected: u64,
        /// The first fetched sequence.
        found: u64,
    },
    /// The bytes are not a block.
    #[error("the fetched bytes are not a block of records")]
    NotABlock,
}
