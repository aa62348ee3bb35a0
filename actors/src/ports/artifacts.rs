//! The content of the artifacts of this node's attempts.
//!
//! An attempt's files are stored as one sequence of bytes, in the order of their list in the log. The list
//! therefore says where each file starts, and the store needs no file names.

use std::collections::BTreeSet;
use std::io;

use escapement_base::identifier::{ExecutionId, NodeId, TaskId, TenantId};
use futures::future::BoxFuture;
use serde::{Deserialize, Serialize};

/// The most bytes that one read returns. A read ends at the next multiple of this size.
pub const ARTIFACT_CHUNK_BYTES: u32 = 256 * 1024;

/// Identifies the artifacts of one attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ArtifactKey {
    /// The tenant, whose key encrypts them.
    pub tenant: TenantId,
    /// The task, for legal holds.
    pub task: TaskId,
    /// The execution.
    pub execution: ExecutionId,
    /// The attempt's fencing token.
    pub token: u64,
}

/// A part of an attempt's artifacts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ArtifactRange {
    /// The node that ran the attempt.
    pub node: NodeId,
    /// The attempt.
    pub key: ArtifactKey,
    /// The position of the first byte.
    pub offset: u64,
    /// The number of bytes, which must not cross a multiple of [`ARTIFACT_CHUNK_BYTES`].
    pub bytes: u32,
}

/// Why stored artifacts cannot be read.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum ArtifactReadError {
    /// They were removed. Do not retry.
    #[error(
        "node {0} no longer has it: it expired (the task's keep_artifacts, or execution.keep_artifacts), the node lost its data, or the cluster was \
         restored from a backup without files"
    )]
    Gone(NodeId),
    /// Their node does not respond, and they are not in the archive. Retry later.
    #[error("it is stored on node {0}, which cannot be reached")]
    Unreachable(NodeId),
    /// They are damaged, or the disk or the archive failed.
    #[error("{0}")]
    Failed(String),
}

/// Stores artifacts.
pub trait ArtifactStore: Send + Sync + 'static {
    /// Starts storing the artifacts of an attempt on this node.
    fn create(&self, key: ArtifactKey) -> Box<dyn ArtifactWriter>;
    /// Reads a range. That of another node is found only if it is in an archive that both nodes use.
    fn read(&self, range: ArtifactRange) -> BoxFuture<'static, Result<Vec<u8>, ArtifactReadError>>;
    /// Those of some attempts whose artifacts this node has stored completely.
    fn stored(&self, _keys: BTreeSet<ArtifactKey>) -> BoxFuture<'static, io::Result<BTreeSet<ArtifactKey>>> {
        Box::pin(async { Ok(BTreeSet::new()) })
    }
    /// The files that were uploaded for a tenant's parameters, and that this node has.
    fn uploads(&self, _tenant: TenantId) -> BoxFuture<'static, io::Result<Vec<ArtifactKey>>> {
        Box::pin(async { Ok(Vec::new()) })
    }
}

/// Writes the artifacts of one attempt. If it is dropped before [`ArtifactWriter::finish`], nothing is kept.
pub trait ArtifactWriter: Send {
    /// Appends bytes.
    ///
    /// # Errors
    /// Any disk error, or a lack of free space. None is fatal for the node.
    fn write(&mut self, bytes: Vec<u8>) -> BoxFuture<'_, io::Result<()>>;
    /// Removes the last `bytes` that were appended. They belong to a file that is refused.
    ///
    /// # Errors
    /// As [`ArtifactWriter::write`].
    fn take_back(&mut self, bytes: u64) -> BoxFuture<'_, io::Result<()>> {
        Box::pin(std::future::ready(if bytes == 0 { Ok(()) } else { Err(io::ErrorKind::Unsupported.into()) }))
    }
    /// Makes everything durable.
    ///
    /// # Errors
    /// As [`ArtifactWriter::write`].
    fn finish(self: Box<Self>) -> BoxFuture<'static, io::Result<()>>;
    /// Makes everything durable under another key. The key of an upload has its size, which may be known only at its end.
    fn finish_as(self: Box<Self>, _key: ArtifactKey) -> BoxFuture<'static, io::Result<()>> {
        Box::pin(async { Err(io::ErrorKind::Unsupported.into()) })
    }
}
