//! The I/O of the history, as traits that a simulation can replace.

mod files;
mod storage;

use std::io;

use bytes::Bytes;
use escapement_base::identifier::TenantId;
use futures::future::BoxFuture;

pub use self::files::{Cipher, FileJob, Files};
pub use self::storage::{Storage, Tree, Write};

/// The event logs of the other nodes, from which records are fetched that this node never saw.
pub trait History: Send + Sync + 'static {
    /// Fetches blocks of a tenant's records after a sequence from a peer. The result is empty if that peer
    /// has none; a retry may query another peer.
    ///
    /// # Errors
    /// Any transport error. The caller retries later.
    fn fetch(&self, tenant: TenantId, after: u64) -> BoxFuture<'static, io::Result<Vec<Bytes>>>;
    /// Fetches a zero-based chunk of the compaction snapshot of a peer that has pruned the requested records.
    /// Returns `None` after the last chunk. All chunks come from the same snapshot as the first.
    ///
    /// # Errors
    /// Any transport error, or the snapshot no longer exists. Restart from the first chunk.
    fn fetch_snapshot(&self, piece: u64) -> BoxFuture<'static, io::Result<Option<Bytes>>>;
}
