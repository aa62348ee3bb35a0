//! Finds the files of attempts that another cluster granted: on any node, or on the source during the move.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use escapement_actors::output::OutputPosition;
use escapement_actors::ports::{ArtifactRange, ArtifactReadError};
use escapement_domain::identifier::{NodeId, TenantId};
use escapement_domain::shard::{Departure, Place};
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;

use super::{FileRequest, OutputOrigin, uploads_output};
use crate::caller::Consistency;
use crate::error::ServiceError;
use crate::read_models::{AttemptRow, HistoryError, OutputPage, OutputQuery};
use crate::shards::ShardService;
use crate::shards::link::{LinkError, LinkRequest};

/// How long a read of artifacts retries the source, so that its failover does not fail a step.
const SOURCE_TIMEOUT: Duration = Duration::from_secs(10);
const SOURCE_RETRY_DELAY: Duration = Duration::from_millis(250);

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

impl ShardService<'_> {
    /// Reads an attempt's output. The query names the execution and the node as the row does.
    pub(crate) async fn read_output(
        self,
        tenant: TenantId,
        attempt: &AttemptRow,
        query: OutputQuery,
    ) -> Result<FoundOutput, HistoryError> {
        let page = if self.is_moved_attempt(tenant, attempt.token) {
            let mut uploaded = Ok(None);
            if uploads_output(&attempt.worker) && self.deps.outputs.nodes().contains(&query.node) {
                let execution = OutputOrigin::Uploaded.stored_id(tenant, query.execution);
                uploaded = self.read_if_stored(OutputQuery { execution, ..query }).await;
            }
            if let Ok(Some(page)) = uploaded {
                return Ok(FoundOutput { page, is_uploaded_again: true });
            }
            match self.read_copied_output(tenant, query).await? {
                Some(page) => page,
                None => uploaded?.unwrap_or_default(),
            }
        } else {
            self.deps.outputs.read(query).await?
        };
        Ok(FoundOutput { page, is_uploaded_again: false })
    }

    async fn read_copied_output(
        self,
        tenant: TenantId,
        query: OutputQuery,
    ) -> Result<Option<OutputPage>, HistoryError> {
        // Read first, because the copy may arrive and the move may end during the search.
        let source = self.source_of_files(tenant);
        let execution = OutputOrigin::Copied.stored_id(tenant, query.execution);
        let mut reads = FuturesUnordered::new();
        for node in self.deps.outputs.nodes() {
            reads.push(self.read_if_stored(OutputQuery { execution, node, ..query }));
        }
        let mut missing = Ok(None);
        while let Some(read) = reads.next().await {
            match read {
                Ok(Some(_)) => return read,
                Ok(None) => {}
                Err(_) => missing = read,
            }
        }
        let Some(Source { shard, tenant }) = source else { return missing };
        let position =
            OutputPosition { execution: query.execution, attempt: query.attempt, after: query.after };
        let limit = u32::try_from(query.limit).unwrap_or(u32::MAX);
        let request = LinkRequest::Files(FileRequest::ReadOutput { tenant, position, limit });
        self.call(&shard, &request).await.map(Some).map_err(|_| HistoryError::Elsewhere)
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
            return self.deps.outputs.read_artifacts(range).await;
        }
        let deadline = self.clock().monotonic() + SOURCE_TIMEOUT;
        loop {
            let source = self.source_of_files(range.key.tenant);
            let local = self.search_artifacts(&self.deps.outputs.nodes(), range).await;
            let Some(Source { shard, tenant }) = source.filter(|_| local.is_err()) else { return local };
            let request = LinkRequest::Files(FileRequest::ReadArtifacts { tenant, range });
            match self.call::<Result<Bytes, ArtifactReadError>>(&shard, &request).await {
                Ok(Err(ArtifactReadError::Gone(_))) => return local,
                Ok(content) => return content.map(Vec::from),
                Err(_) if self.clock().monotonic() < deadline => tokio::time::sleep(SOURCE_RETRY_DELAY).await,
                Err(_) => return Err(ArtifactReadError::Unreachable(range.node)),
            }
        }
    }

    /// Reads a range from the first of the nodes that has it.
    pub(super) async fn search_artifacts(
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
        self.deps.machine.read(|replica| {
            let tenant = replica.tenant_name(tenant)?.clone();
            let Place::Arrived(shard) = replica.place(&tenant) else { return None };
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
        let number = self.deps.machine.read(|replica| match replica.place(tenant) {
            Place::HandedOver(Departure { to, number, .. }) if **to == *target => Some(*number),
            // The requesting node may not know yet that the move has ended.
            Place::Elsewhere(to) if **to == *target => replica.copies_of(tenant).last(),
            _ => None,
        });
        number.ok_or_else(|| LinkError::Rejected(format!("the tenant did not move to shard `{target}`")))
    }
}
