//! The output and the files that external workers deliver to a test node, in memory.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use escapement_actors::intent::{AgentBatch, AgentBatchReply, SubmitError};
use escapement_actors::ports::{
    ArtifactKey, ArtifactRange, ArtifactReadError, ArtifactStore, ArtifactWriter, Clock as _,
};
use escapement_base::codec::Since;
use escapement_base::identifier::{ExecutionId, NodeId, TenantId};
use escapement_domain::messages::command::{Command, Origin, Request};
use escapement_domain::tasks::parameter_kinds::Upload;
use futures::future::{BoxFuture, ready};
use futures::stream::BoxStream;
use futures::{FutureExt as _, StreamExt as _};
use parking_lot::Mutex;

use super::{NOW, TestLog, TestNode, TestOutputs, WORKER};
use crate::context::ports::{GatewayDependencies, StoredFile};
use crate::context::read_models::{
    HistoryError, LineStream, OutputCursor, OutputLine, OutputPage, OutputQuery, Outputs,
};
use crate::context::reservations::{ClusterReservations, LocalReservations, Reservation};

#[derive(Clone, Default)]
pub(super) struct MemoryArtifacts(Arc<Mutex<BTreeMap<ArtifactKey, Vec<u8>>>>);

struct Writer {
    store: MemoryArtifacts,
    key: ArtifactKey,
    content: Vec<u8>,
}

impl ArtifactStore for MemoryArtifacts {
    fn create(&self, key: ArtifactKey) -> Box<dyn ArtifactWriter> {
        Box::new(Writer { store: self.clone(), key, content: Vec::new() })
    }

    fn read(&self, range: ArtifactRange) -> BoxFuture<'static, Result<Vec<u8>, ArtifactReadError>> {
        let from = usize::try_from(range.offset).expect("a small file");
        let bytes = self.0.lock().get(&range.key).map(|all| all[from..][..range.bytes as usize].to_vec());
        ready(bytes.ok_or(ArtifactReadError::Gone(range.node))).boxed()
    }

    fn uploads(&self, tenant: TenantId) -> BoxFuture<'static, io::Result<Vec<ArtifactKey>>> {
        let is_upload =
            |key: &ArtifactKey| key.tenant == tenant && Upload::bytes_of_token(key.token).is_some();
        ready(Ok(self.0.lock().keys().copied().filter(is_upload).collect())).boxed()
    }
}

impl ArtifactWriter for Writer {
    fn write(&mut self, bytes: Vec<u8>) -> BoxFuture<'_, io::Result<()>> {
        self.content.extend(bytes);
        ready(Ok(())).boxed()
    }

    fn finish(self: Box<Self>) -> BoxFuture<'static, io::Result<()>> {
        let key = self.key;
        self.finish_as(key)
    }

    fn finish_as(self: Box<Self>, key: ArtifactKey) -> BoxFuture<'static, io::Result<()>> {
        let Self { store, content, .. } = *self;
        store.0.lock().insert(key, content);
        ready(Ok(())).boxed()
    }
}

/// A test node has no peers.
impl ClusterReservations for LocalReservations {
    fn local(&self) -> &LocalReservations {
        self
    }

    fn of_peers(&self, _: TenantId) -> BoxFuture<'_, Vec<Reservation>> {
        ready(Vec::new()).boxed()
    }
}

impl Outputs for TestOutputs {
    fn read(&self, query: OutputQuery) -> BoxFuture<'static, Result<OutputPage, HistoryError>> {
        let lines = self.lines.lock();
        let Some(written) = lines.get(&query.attempt) else {
            return async { Err(HistoryError::Elsewhere) }.boxed();
        };
        let skip = query.after.map_or(0, |after| after.line as usize + 1);
        let place = |line: usize| OutputCursor {
            attempt: query.attempt,
            pack: 0,
            line: u32::try_from(line).expect("few lines"),
        };
        let page: Vec<_> = written.iter().enumerate().skip(skip).take(query.limit).collect();
        let next = page.last().map(|(line, _)| *line).filter(|last| last + 1 < written.len()).map(place);
        let line = |text: &&str| OutputLine {
            attempt: query.attempt,
            at: NOW,
            stream: LineStream::Stdout,
            text: text.replace("{execution}", &query.execution.to_string()),
        };
        let places = page.iter().map(|(line, _)| place(*line)).collect();
        let page = OutputPage { lines: page.iter().map(|(_, text)| line(text)).collect(), places, next };
        async move { Ok(page) }.boxed()
    }

    fn growth(&self, _: ExecutionId, _: NodeId) -> BoxStream<'static, ()> {
        futures::stream::pending().boxed()
    }
}

pub(super) struct OutputsWithArtifacts(pub(super) Arc<TestOutputs>, pub(super) MemoryArtifacts);

impl Outputs for OutputsWithArtifacts {
    fn read(&self, query: OutputQuery) -> BoxFuture<'static, Result<OutputPage, HistoryError>> {
        self.0.read(query)
    }

    fn growth(&self, execution: ExecutionId, node: NodeId) -> BoxStream<'static, ()> {
        self.0.growth(execution, node)
    }

    fn read_artifacts(&self, range: ArtifactRange) -> BoxFuture<'static, Result<Vec<u8>, ArtifactReadError>> {
        self.1.read(range)
    }

    /// Only a start with a file needs a member, to find a majority that has it.
    fn nodes(&self) -> Vec<NodeId> {
        let has_uploads = self.1.0.lock().keys().any(|key| Upload::bytes_of_token(key.token).is_some());
        Vec::from_iter(has_uploads.then_some(WORKER.0))
    }

    fn extents(&self, _: NodeId, files: Vec<StoredFile>, _: bool) -> BoxFuture<'_, Option<Vec<u32>>> {
        let stored = self.1.0.lock();
        let has =
            |file: &StoredFile| matches!(file, StoredFile::Artifacts(key, _) if stored.contains_key(key));
        ready(Some(files.iter().map(|file| u32::from(has(file))).collect())).boxed()
    }
}

/// Commits the requests of a batch, which say where output is stored.
pub(super) fn commit(
    log: &TestLog,
    batch: AgentBatch,
) -> BoxFuture<'static, Result<AgentBatchReply, SubmitError>> {
    for request in batch.requests {
        let request = Request::Agent(request, Since);
        log.append(Command { stamp: log.clock.now().into(), origin: Origin::Scheduler, request }.encode());
    }
    ready(Ok(AgentBatchReply { index: log.replica.applied(), given_up: Vec::new(), uncommitted: None }))
        .boxed()
}

impl TestNode {
    /// Starts accepting the output and the files of external workers. Must be called in a `LocalSet`.
    pub fn accept_uploads(&self) {
        self.service.agent_service().start_gateway(GatewayDependencies {
            node: WORKER.0,
            output: self.projections.output().clone(),
            artifacts: Some(Arc::new(self.artifacts.clone())),
            reservations: Arc::new(LocalReservations::default()),
        });
    }
}
