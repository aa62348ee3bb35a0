//! Stores the output of external workers in the same uploads and batches as that of agents.
//!
//! Invariant: lines are acknowledged only once they are written, and the log names this node as the one that stores them.

use escapement_domain::hosts::AttemptUpdate;
use escapement_domain::hosts::protocol::Chunk;
use escapement_domain::messages::response::Rejection;
use escapement_domain::tenants::shard::ShardRejection;

use super::batches::BatchPart;
use crate::ServiceError;
use crate::context::read_models::{AttemptRow, ExecutionRow};
use crate::workers::agents::AgentService;

impl AgentService<'_> {
    /// Appends those of the chunks from position `from` that are new, and returns how many this node has.
    pub(crate) async fn store_worker_output(
        self,
        row: &ExecutionRow,
        attempt: &AttemptRow,
        from: u64,
        chunks: Vec<Chunk>,
    ) -> Result<u64, ServiceError> {
        let dependencies = self.stores()?;
        let (execution, token) = (row.id, attempt.token);
        let upload = self.gateway.uploads.open(&self.deps.replica, (execution, token));
        // A worker stops its job for a stale lease, but the lease of a tenant that was just handed over is valid.
        let upload = upload.ok_or_else(|| match self.attempt_file_service().has_departed(row.tenant) {
            true => ShardRejection::NotHere.into(),
            false => Rejection::StaleLease,
        })?;
        let mut upload = upload.lock().await;
        let stored_id = self.attempt_file_service().upload_id(row.tenant, execution, token);
        if !upload.open_output(&dependencies.output, row.tenant, stored_id, attempt.number)?.has_room() {
            return Err(ServiceError::Busy);
        }
        // After a gap, the previous node still has more of the output.
        let is_accepted = !chunks.is_empty() && from <= upload.position().chunks;
        upload.append_output(from, chunks);
        // The worker may report its result to another node.
        if let Some(writing) = upload.output.as_ref().and_then(|output| output.write_ahead()) {
            writing.await.map_err(|_| ServiceError::Busy)?;
        }
        let stored_on = Some(dependencies.node);
        if is_accepted && attempt.worker.storing_node() != stored_on {
            let agent = (row.tenant, attempt.worker.to_string().into());
            let updates = vec![AttemptUpdate { agent, execution, token, stored_on, end: None }];
            self.gateway.batcher.submit(BatchPart { updates, ..BatchPart::default() }).await?;
        }
        Ok(upload.position().chunks)
    }
}
