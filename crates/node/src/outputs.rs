//! Reaches the output and artifacts that any node stores.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use escapement_actors::concurrency::join_few;
use escapement_actors::ports::{ArtifactRange, ArtifactReadError, ArtifactStore};
use escapement_base::codec::Since;
use escapement_base::identifier::{ExecutionId, NodeId, TenantId};
use escapement_history::output::{OUTPUT_BYTES, OutputBatch, OutputPage, OutputPosition};
use escapement_history::projection::Projections;
use escapement_raft::{Group, Transport};
use escapement_service::Outputs;
use escapement_service::context::ports::{FileCopy, StoredFile};
use escapement_service::context::read_models::{HistoryError, OutputQuery};
use escapement_service::context::reservations::{ClusterReservations, LocalReservations, Reservation};
use futures::StreamExt as _;
use futures::future::BoxFuture;
use futures::stream::{self, BoxStream};
use parking_lot::Mutex;

use super::copies::LocalFiles;
use super::peer::{PeerRequest, Reply};

/// Timeout for reading output from another node.
const FETCH_TIMEOUT: Duration = Duration::from_secs(5);
/// Requests for a part of an artifact before its node counts as unreachable. A large file takes thousands of
/// requests, and must not fail because one connection broke.
const ARTIFACT_TRIES: u32 = 3;
/// The delay before each of those requests grows by this much.
const ARTIFACT_RETRY_DELAY: Duration = Duration::from_millis(500);

/// How long a node has to show that it can take part in making copies.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a request about copies may take, plus the time for their bytes at the slowest rate that is expected.
const COPY_TIMEOUT: Duration = Duration::from_secs(30);
const COPY_BYTES_PER_SECOND: u64 = 1024 * 1024;

/// Attempt output on any node.
pub(crate) struct NodeOutputs {
    node: NodeId,
    group: Group,
    projections: Projections,
    transport: Arc<dyn Transport>,
    pub(crate) files: LocalFiles,
    pub(crate) reservations: LocalReservations,
    /// Nodes that did not respond to the last request for artifacts. Theirs are read from the archive first, so
    /// that neither a node nor an archive that is down delays every chunk by a timeout.
    unresponsive: Arc<Mutex<BTreeSet<NodeId>>>,
}

impl NodeOutputs {
    /// Reads local output directly, and fetches other output through `transport`.
    pub(crate) fn new(
        node: NodeId,
        group: Group,
        projections: Projections,
        transport: Arc<dyn Transport>,
        files: LocalFiles,
    ) -> Self {
        let reservations = LocalReservations::default();
        Self { node, group, projections, transport, files, reservations, unresponsive: Arc::default() }
    }
}

impl ClusterReservations for NodeOutputs {
    fn local(&self) -> &LocalReservations {
        &self.reservations
    }

    fn of_peers(&self, tenant: TenantId) -> BoxFuture<'_, Vec<Reservation>> {
        let ask = move |node| async move {
            let request = PeerRequest::Reservations { tenant, since: Since };
            match request.send(&*self.transport, node, PROBE_TIMEOUT).await {
                Some(Reply::Reservations { reservations, .. }) => reservations,
                _ => Vec::new(),
            }
        };
        let replies = join_few(self.nodes().into_iter().filter(|node| *node != self.node).map(ask));
        Box::pin(async move { replies.await.concat() })
    }
}

/// Reads artifacts from this node's disk or from the archive.
pub(crate) async fn read_stored(
    artifacts: Option<Arc<dyn ArtifactStore>>,
    range: ArtifactRange,
) -> Result<Vec<u8>, ArtifactReadError> {
    artifacts.ok_or(ArtifactReadError::Gone(range.node))?.read(range).await
}

fn failed(error: impl std::fmt::Display) -> HistoryError {
    HistoryError::Failed { detail: error.to_string() }
}

impl Outputs for NodeOutputs {
    fn read_artifacts(&self, range: ArtifactRange) -> BoxFuture<'static, Result<Vec<u8>, ArtifactReadError>> {
        let artifacts = self.files.artifacts.clone();
        if range.node == self.node {
            return Box::pin(read_stored(artifacts, range));
        }
        let transport = self.transport.clone();
        let unresponsive = self.unresponsive.clone();
        Box::pin(async move {
            let request = PeerRequest::Artifacts { range, since: Since };
            let mut error = ArtifactReadError::Unreachable(range.node);
            for tried in 0..ARTIFACT_TRIES {
                if unresponsive.lock().contains(&range.node) {
                    match read_stored(artifacts.clone(), range).await {
                        Ok(content) => return Ok(content),
                        Err(ArtifactReadError::Gone(_)) => {}
                        Err(failed) => error = failed,
                    }
                    tokio::time::sleep(ARTIFACT_RETRY_DELAY * tried).await;
                }
                let reply = request.send(&*transport, range.node, FETCH_TIMEOUT).await;
                if let Some(Reply::Artifacts { content, .. }) = reply {
                    unresponsive.lock().remove(&range.node);
                    return content.map(Vec::from);
                }
                unresponsive.lock().insert(range.node);
            }
            Err(error)
        })
    }

    fn nodes(&self) -> Vec<NodeId> {
        self.group.status().members.keys().copied().map(NodeId).collect()
    }

    fn read_batch(&self, node: NodeId, from: Vec<OutputPosition>) -> BoxFuture<'_, Option<OutputBatch>> {
        Box::pin(async move {
            if node == self.node {
                return Some(self.projections.output().read_batch(&from));
            }
            let request = PeerRequest::OutputBatch { from, since: Since };
            match request.send(&*self.transport, node, FETCH_TIMEOUT).await? {
                Reply::OutputBatch { batch, .. } => Some(batch),
                _ => None,
            }
        })
    }

    fn is_unresponsive(&self, node: NodeId) -> bool {
        self.unresponsive.lock().contains(&node)
    }

    fn extents(
        &self,
        node: NodeId,
        files: Vec<StoredFile>,
        is_read: bool,
    ) -> BoxFuture<'_, Option<Vec<u32>>> {
        Box::pin(async move {
            if node == self.node {
                return self.files.extents(&files, is_read).await;
            }
            let timeout = if files.is_empty() { PROBE_TIMEOUT } else { COPY_TIMEOUT };
            match (PeerRequest::Extents { files, is_read, since: Since })
                .send(&*self.transport, node, timeout)
                .await?
            {
                Reply::Extents { extents, .. } => extents,
                _ => None,
            }
        })
    }

    fn fetch(&self, node: NodeId, copies: Vec<FileCopy>) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(async move {
            if node == self.node {
                return self.files.fetch(self, copies).await;
            }
            let bytes = |copy: &FileCopy| match copy.from {
                StoredFile::Artifacts(_, bytes) => bytes,
                StoredFile::Output(..) => OUTPUT_BYTES as u64 / 4,
            };
            let timeout = COPY_TIMEOUT
                + Duration::from_secs(copies.iter().map(bytes).sum::<u64>() / COPY_BYTES_PER_SECOND);
            match (PeerRequest::Fetch { copies, since: Since }).send(&*self.transport, node, timeout).await {
                Some(Reply::Fetch { outcome, .. }) => outcome,
                _ => Err("it does not respond".into()),
            }
        })
    }

    fn growth(&self, execution: ExecutionId, node: NodeId) -> BoxStream<'static, ()> {
        if node != self.node {
            return stream::pending().boxed();
        }
        let updates = self.projections.output().follow(execution);
        stream::unfold(
            updates,
            |mut updates| async move { updates.changed().await.ok().map(|()| ((), updates)) },
        )
        .boxed()
    }

    fn read(&self, query: OutputQuery) -> BoxFuture<'static, Result<OutputPage, HistoryError>> {
        let OutputQuery { execution, attempt, node, after, limit } = query;
        if node == self.node {
            let page = self.projections.output().read(execution, Some(attempt), after, limit);
            return Box::pin(async move { page.map_err(failed) });
        }
        let limit = u32::try_from(limit).unwrap_or(u32::MAX);
        let request = PeerRequest::Output { execution, attempt, after, limit };
        let pending = self.transport.request(node.0, Bytes::from(request.encode()), FETCH_TIMEOUT);
        Box::pin(async move {
            let reply = pending.await.map_err(|_| HistoryError::Elsewhere)?;
            match Reply::decode(&reply).map_err(failed)? {
                Reply::Output(Ok(bytes)) => OutputPage::decode(&bytes).map_err(failed),
                Reply::Output(Err(detail)) => Err(HistoryError::Failed { detail }),
                _ => Err(HistoryError::Elsewhere),
            }
        })
    }
}
