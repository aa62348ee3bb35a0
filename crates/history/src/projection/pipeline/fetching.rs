//! Fetches the records that the event log lacks, from a peer or a backup.
//!
//! While one response is verified and folded, the next is transferred. Each block is decoded just before it is folded,
//! so that its records are still in the processor's cache.

use std::io;
use std::sync::Arc;
use std::task::Poll;

use bytes::Bytes;
use escapement_base::identifier::TenantId;
use futures::future::BoxFuture;

use super::Runner;
use crate::event_log::{FetchError, IncomingSnapshot, last_sequence};
use crate::persistence::failure::{Failure, FetchRejection};
use crate::projection::executions::Flush;

/// Ticks to wait after an empty fetch.
const TICKS_TO_FETCH: u64 = 1;

/// The blocks of one response.
pub(super) type Fetched = io::Result<Vec<Bytes>>;

impl Runner {
    pub(super) fn begin_fetch(&mut self) {
        let Some(history) = self.core.history.get() else { return };
        if self.ticks < self.fetch_at {
            return;
        }
        if let Some(snapshot) = &self.snapshot {
            if self.fetching_snapshot.is_none() {
                self.fetching_snapshot = Some((history.fetch_snapshot(snapshot.pieces()), ()));
            }
            return;
        }
        if let Some(tenant) = self.catch_up.next_to_fetch() {
            self.fetching = self.fetch(tenant, self.core.log.head(tenant).sequence);
        }
    }

    fn fetch(&self, tenant: TenantId, after: u64) -> Option<(BoxFuture<'static, Fetched>, TenantId)> {
        Some((self.core.history.get()?.fetch(tenant, after), tenant))
    }

    pub(super) async fn end_fetch(&mut self, (outcome, tenant): (Fetched, TenantId)) -> Result<(), Failure> {
        let before = self.core.log.head(tenant).sequence;
        match outcome {
            Ok(blocks) => {
                let last = blocks.last().and_then(|block| last_sequence(tenant, block));
                if let Some(last) = last.filter(|last| self.catch_up.lacks_only(tenant, *last)) {
                    self.fetching = self.fetch(tenant, last);
                }
                self.take_fetched(tenant, blocks).await?;
                // After a rejection, the next response would look like that of a peer that has pruned events.
                self.fetching.take_if(|_| Some(self.core.log.head(tenant).sequence) < last);
            }
            Err(error) => tracing::debug!(tenant = tenant.0, %error, "cannot fetch records"),
        }

        if self.core.log.head(tenant).sequence == before {
            self.fetch_at = self.ticks + TICKS_TO_FETCH;
        }
        self.publish();
        Ok(())
    }

    /// Handles a chunk of a peer's compaction snapshot. After the last one, the local log starts where the
    /// peer's does.
    pub(super) async fn take_piece(&mut self, outcome: io::Result<Option<Bytes>>) -> Result<(), Failure> {
        let Some(mut snapshot) = self.snapshot.take() else { return Ok(()) };
        match outcome {
            Ok(Some(piece)) => {
                snapshot.put(&piece).map_err(Failure::Files)?;
                self.snapshot = Some(snapshot);
                return Ok(());
            }
            Ok(None) if snapshot.pieces() > 0 => {}
            nothing => {
                // The fetch restarts when the records are rejected again.
                tracing::debug!(?nothing, "cannot fetch the compaction snapshot");
                self.fetch_at = self.ticks + TICKS_TO_FETCH;
                return Ok(());
            }
        }
        self.write_all(Flush::At(self.ticks)).await?;
        match snapshot.publish(&self.core.files).await {
            Ok(snapshot) => self.core.log.adopt(snapshot),
            Err(error)
                if matches!(error.kind(), io::ErrorKind::InvalidData | io::ErrorKind::UnexpectedEof) =>
            {
                tracing::warn!(%error, "rejected a compaction snapshot from a peer");
                self.fetch_at = self.ticks + TICKS_TO_FETCH;
                return Ok(());
            }
            Err(error) => return Err(Failure::Files(error)),
        }
        self.recover().await?;
        self.publish();
        Ok(())
    }

    async fn take_fetched(&mut self, tenant: TenantId, blocks: Vec<Bytes>) -> Result<(), Failure> {
        let core = self.core.clone();
        for block in blocks {
            advance(&mut self.fetching).await;
            advance(&mut self.writing).await;
            tokio::task::yield_now().await;

            let records = match core.log.append_fetched(tenant, &block) {
                Ok(records) => records,
                Err(FetchError::Failed(failure)) => return Err(failure),
                Err(FetchError::Refused(FetchRejection::OutOfSequence { expected, found, .. }))
                    if expected < found =>
                {
                    tracing::info!(
                        tenant = tenant.0,
                        expected,
                        found,
                        "the peer has pruned older events; fetching its compaction snapshot"
                    );
                    self.snapshot = Some(IncomingSnapshot::begin(core.files.clone()));
                    return Ok(());
                }
                Err(FetchError::Refused(error)) => {
                    tracing::warn!(%error, "rejected records from a peer");
                    break;
                }
            };
            self.fold_appended(records)?;
        }

        while let Some(record) = self.catch_up.next_buffered(tenant, &core.log) {
            self.fold(&Arc::new(vec![record]), 0..1)?;
        }
        self.catch_up.close(tenant, &core.log)
    }
}

/// Lets a pending future begin its next stage. If it completes, it keeps its output for the pipeline's loop.
async fn advance<T: Send + 'static, M>(pending: &mut Option<(BoxFuture<'static, T>, M)>) {
    if let Some((future, _)) = pending
        && let Poll::Ready(output) =
            std::future::poll_fn(|context| Poll::Ready(future.as_mut().poll(context))).await
    {
        *future = Box::pin(std::future::ready(output));
    }
}
