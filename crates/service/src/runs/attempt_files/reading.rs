//! Finds the files of an attempt: on the node that stored them, in their second copies, or on the source of a move.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use escapement_actors::ports::{ArtifactRange, ArtifactReadError};
use escapement_base::identifier::{NodeId, TenantId};
use escapement_domain::tasks::parameter_kinds::Upload;
use escapement_domain::tenants::shard::{Departure, Place};
use escapement_history::output::OutputPosition;
use futures::StreamExt as _;
use futures::future::{Either, select};
use futures::stream::FuturesUnordered;

use super::{AttemptFileService, OutputOrigin, uploads_output};
use crate::context::caller::Consistency;
use crate::context::error::ServiceError;
use crate::context::read_models::{
    AttemptRow, HistoryError, LineStream, OutputCursor, OutputLine, OutputPage, OutputQuery,
};
use crate::context::shard_messages::{FileRequest, LinkError, LinkRequest};

/// How long a read of artifacts retries the source, so that its failover does not fail a step.
const SOURCE_TIMEOUT: Duration = Duration::from_secs(10);
const SOURCE_RETRY_DELAY: Duration = Duration::from_millis(250);

/// How long a read of artifacts waits for their first node before it also tries the second copy.
const SECOND_COPY_DELAY: Duration = Duration::from_millis(200);

/// The page of an attempt whose node was removed, and of which no member has a copy.
fn absence_notice(attempt: &AttemptRow, query: OutputQuery) -> OutputPage {
    let OutputQuery { attempt: number, node, after: None, .. } = query else { return OutputPage::default() };
    let text = format!(
        "no output of attempt {number} is stored: it wrote none, or it has expired, or it was lost with node {node}"
    );
    OutputPage {
        lines: vec![OutputLine { attempt: number, at: attempt.started_at, stream: LineStream::System, text }],
        places: vec![OutputCursor { attempt: number, pack: 0, line: 0 }],
        next: None,
    }
}

/// A page of an attempt's output.
pub(crate) struct FoundOutput {
    pub(crate) page: OutputPage,
    /// Whether it was uploaded again after a move, so that the cursors of the source do not apply.
    pub(crate) is_uploaded_again: bool,
}

/// A move that has not ended, seen from its target.
struct Source {
    shard: Arc<str>,
    tenant: Arc<str>,
}

impl AttemptFileService<'_> {
    /// Reads an attempt's output. The query names the execution and the node as the row does.
    pub(crate) async fn read_output(
        self,
        tenant: TenantId,
        attempt: &AttemptRow,
        query: OutputQuery,
    ) -> Result<FoundOutput, HistoryError> {
        let page = if self.is_moved_attempt(tenant, attempt.token) {
            let mut uploaded = Ok(None);
            if uploads_output(&attempt.worker) {
                uploaded = self.read_uploaded_output(tenant, query).await;
            }
            if let Ok(Some(page)) = uploaded {
                return Ok(FoundOutput { page, is_uploaded_again: true });
            }
            match self.read_copied_output(tenant, query).await? {
                Some(page) => page,
                None => uploaded?.unwrap_or_default(),
            }
        } else {
            self.read_own_output(tenant, attempt, query).await?
        };
        Ok(FoundOutput { page, is_uploaded_again: false })
    }

    pub(super) fn has_left(self, node: NodeId) -> bool {
        let members = self.deps.outputs.nodes();
        !members.is_empty() && !members.contains(&node)
    }

    /// Reads the output of an attempt that this cluster granted. While it is open, it has a copy only if its node has left.
    async fn read_own_output(
        self,
        tenant: TenantId,
        attempt: &AttemptRow,
        query: OutputQuery,
    ) -> Result<OutputPage, HistoryError> {
        let has_left = self.has_left(query.node);
        let first = if has_left { Err(HistoryError::Elsewhere) } else { self.deps.outputs.read(query).await };
        if attempt.outcome.is_none() && !has_left
            || first.as_ref().is_ok_and(|page| !page.lines.iter().any(OutputLine::marks_loss))
        {
            return first;
        }

        let search = |origin: OutputOrigin| {
            let execution = origin.stored_id(tenant, query.execution);
            self.search_output(OutputQuery { execution, ..query }, Some(query.node))
        };
        let mut found = search(OutputOrigin::Copied).await;
        if has_left && matches!(found, Ok(None)) {
            found = search(OutputOrigin::Unfinished).await;
        }
        match found {
            Ok(Some(copy)) => Ok(copy),
            Ok(None) if has_left && attempt.outcome.is_some() => Ok(absence_notice(attempt, query)),
            Ok(None) | Err(_) => first,
        }
    }

    async fn read_uploaded_output(
        self,
        tenant: TenantId,
        query: OutputQuery,
    ) -> Result<Option<OutputPage>, HistoryError> {
        let stored_as = |origin: OutputOrigin| OutputQuery {
            execution: origin.stored_id(tenant, query.execution),
            ..query
        };
        let mut first = Ok(None);
        if !self.has_left(query.node) {
            first = self.read_if_stored(stored_as(OutputOrigin::Uploaded)).await;
            if first.is_ok() {
                return first;
            }
        }
        let copy = self.search_output(stored_as(OutputOrigin::CopiedUpload), Some(query.node)).await;
        if let Ok(Some(_)) = copy { copy } else { first }
    }

    /// Reads from the first member that has the output. It fails if none has, and one does not respond.
    async fn search_output(
        self,
        query: OutputQuery,
        except: Option<NodeId>,
    ) -> Result<Option<OutputPage>, HistoryError> {
        let mut reads = FuturesUnordered::new();
        for node in self.deps.outputs.nodes().into_iter().filter(|node| Some(*node) != except) {
            reads.push(self.read_if_stored(OutputQuery { node, ..query }));
        }
        let mut missing = Ok(None);
        while let Some(read) = reads.next().await {
            match read {
                Ok(Some(_)) => return read,
                Ok(None) => {}
                Err(_) => missing = read,
            }
        }
        missing
    }

    async fn read_copied_output(
        self,
        tenant: TenantId,
        query: OutputQuery,
    ) -> Result<Option<OutputPage>, HistoryError> {
        // Read first, because the copy may arrive and the move may end during the search.
        let source = self.source_of_files(tenant);
        let execution = OutputOrigin::Copied.stored_id(tenant, query.execution);
        let found = self.search_output(OutputQuery { execution, ..query }, None).await;
        let Some(Source { shard, tenant }) = source.filter(|_| !matches!(found, Ok(Some(_)))) else {
            return found;
        };
        let position =
            OutputPosition { execution: query.execution, attempt: query.attempt, after: query.after };
        let limit = u32::try_from(query.limit).unwrap_or(u32::MAX);
        let request = LinkRequest::Files(FileRequest::ReadOutput { tenant, position, limit });
        self.call_shard(&shard, &request).await.map(Some).map_err(|_| HistoryError::Elsewhere)
    }

    /// Returns `None` if the node has none of the attempt's output, even before the cursor.
    async fn read_if_stored(self, query: OutputQuery) -> Result<Option<OutputPage>, HistoryError> {
        let page = self.deps.outputs.read(query).await?;
        if query.after.is_none() || !page.lines.is_empty() {
            return Ok((!page.lines.is_empty()).then_some(page));
        }
        if self.deps.outputs.read(OutputQuery { after: None, limit: 1, ..query }).await?.lines.is_empty() {
            return Ok(None);
        }
        // It may have arrived between the two reads.
        self.deps.outputs.read(query).await.map(Some)
    }

    /// Reads a part of an attempt's artifacts. The range names the node as the row does.
    pub(crate) async fn read_artifacts(self, range: ArtifactRange) -> Result<Vec<u8>, ArtifactReadError> {
        if !self.is_moved_attempt(range.key.tenant, range.key.token) {
            let own = self.read_own_artifacts(range).await;
            // Nothing says which cluster an upload came to.
            let is_upload = Upload::bytes_of_token(range.key.token).is_some();
            if own.is_ok() || !is_upload || self.source_of_files(range.key.tenant).is_none() {
                return own;
            }
        }
        let deadline = self.clock().monotonic() + SOURCE_TIMEOUT;
        loop {
            let source = self.source_of_files(range.key.tenant);
            let local = self.search_artifacts(&self.deps.outputs.nodes(), range).await;
            let Some(Source { shard, tenant }) = source.filter(|_| local.is_err()) else { return local };
            let request = LinkRequest::Files(FileRequest::ReadArtifacts { tenant, range });
            match self.call_shard::<Result<Bytes, ArtifactReadError>>(&shard, &request).await {
                Ok(Err(ArtifactReadError::Gone(_))) => return local,
                Ok(content) => return content.map(Vec::from),
                Err(_) if self.clock().monotonic() < deadline => tokio::time::sleep(SOURCE_RETRY_DELAY).await,
                Err(_) => return Err(ArtifactReadError::Unreachable(range.node)),
            }
        }
    }

    /// Turns to the second copy if the first fails or is slow, and takes whichever comes first.
    async fn read_own_artifacts(self, range: ArtifactRange) -> Result<Vec<u8>, ArtifactReadError> {
        let outputs = &self.deps.outputs;
        let others = Vec::from_iter(outputs.nodes().into_iter().filter(|node| *node != range.node));
        let mut first = outputs.read_artifacts(range);
        if others.is_empty() {
            return first.await;
        }

        let delay = if outputs.is_unresponsive(range.node) { Duration::ZERO } else { SECOND_COPY_DELAY };
        let second = Box::pin(self.search_artifacts(&others, range));
        let (first, second) = match tokio::time::timeout(delay, &mut first).await {
            Ok(Ok(content)) => return Ok(content),
            Ok(Err(error)) => (Err(error), second.await),
            Err(_) => match select(first, second).await {
                Either::Left((Ok(content), _)) | Either::Right((Ok(content), _)) => return Ok(content),
                Either::Left((first, second)) => (first, second.await),
                Either::Right((second, first)) => (first.await, second),
            },
        };

        match first {
            // A removed node never responds, so only the other nodes can say whether to wait.
            Err(ArtifactReadError::Unreachable(node)) if self.has_left(node) => second,
            first => first.or_else(|error| second.map_err(|_| error)),
        }
    }

    /// Reads a range from the first of the nodes that has it.
    pub(crate) async fn search_artifacts(
        self,
        nodes: &[NodeId],
        range: ArtifactRange,
    ) -> Result<Vec<u8>, ArtifactReadError> {
        let mut reads = FuturesUnordered::new();
        for node in nodes {
            reads.push(self.deps.outputs.read_artifacts(ArtifactRange { node: *node, ..range }));
        }
        let mut missing = Err(ArtifactReadError::Gone(range.node));
        while let Some(read) = reads.next().await {
            match read {
                Ok(_) => return read,
                Err(ArtifactReadError::Gone(_)) => {}
                Err(_) => missing = read,
            }
        }
        missing
    }

    fn source_of_files(self, tenant: TenantId) -> Option<Source> {
        self.deps.replica.read(|state| {
            let tenant = state.tenant_name(tenant)?.clone();
            let Place::Arrived(shard) = state.place(&tenant) else { return None };
            Some(Source { shard: shard.clone(), tenant })
        })
    }

    pub(super) async fn serve_output(
        self,
        sender: &str,
        tenant: &str,
        position: OutputPosition,
        limit: u32,
    ) -> Result<OutputPage, LinkError> {
        let OutputPosition { execution, attempt, after } = position;
        let number = self.departed_number(sender, tenant).await?;
        let row = self.deps.read_models.execution(number, execution).map_err(ServiceError::from)?;
        let found = row.as_ref().and_then(|row| row.attempts.iter().find(|it| it.number == attempt));
        let Some((found, node)) = found.and_then(|it| Some((it, it.worker.storing_node()?))) else {
            return Ok(OutputPage::default());
        };
        let query = OutputQuery { execution, attempt, node, after, limit: limit as usize };
        Ok(self.read_output(number, found, query).await.map_err(ServiceError::from)?.page)
    }

    pub(super) async fn serve_artifacts(
        self,
        sender: &str,
        tenant: &str,
        mut range: ArtifactRange,
    ) -> Result<Result<Bytes, ArtifactReadError>, LinkError> {
        range.key.tenant = self.departed_number(sender, tenant).await?;
        Ok(self.read_artifacts(range).await.map(Bytes::from))
    }

    /// The number that a tenant had here before it moved to `target`.
    async fn departed_number(self, target: &str, tenant: &str) -> Result<TenantId, LinkError> {
        self.await_history(Consistency::Linearizable).await?;
        let number = self.deps.replica.read(|state| match state.place(tenant) {
            Place::HandedOver(Departure { to, number, .. }) if **to == *target => Some(*number),
            // The requesting node may not know yet that the move has ended.
            Place::Elsewhere(to) if **to == *target => state.copies_of(tenant).last(),
            _ => None,
        });
        number.ok_or_else(|| LinkError::Rejected(format!("the tenant did not move to shard `{target}`")))
    }
}
