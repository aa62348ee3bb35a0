//! Finds who requested a run before its first start.
//!
//! The state remembers a run's requesters from its first start. A run that was skipped or cancelled before that,
//! and then retried, still has the parameters of the user who requested it, but only the log still names them.

use std::sync::Arc;

use escapement_domain::event::Event;
use escapement_domain::identifier::{ExecutionId, TenantId};

use super::WorkflowService;
use crate::error::ServiceError;

/// Events of a task's stream that are read at once.
const SCAN_BATCH: usize = 200;

impl WorkflowService<'_> {
    /// The users who created or retried an open run before its first start. Empty if it was never retried.
    pub(super) async fn early_requesters(
        self,
        tenant: TenantId,
        run: ExecutionId,
    ) -> Result<Vec<Arc<str>>, ServiceError> {
        let opened = self.deps.machine.read(|replica| replica.execution(run).map(|open| open.log_index));
        let row = self.deps.read_models.execution(tenant, run)?;
        let Some(row) = row.filter(|row| Some(row.log_index) != opened) else { return Ok(Vec::new()) };
        let head = self.stream_head(tenant, row.task).await?;
        let read = |after, limit| self.deps.read_models.stream(tenant, row.task, head, after, limit);
        // A binary search for the position before the entry that created the run.
        let (mut after, mut end) = (0, head.map_or(0, |head| head.length));
        while after < end {
            let middle = after.midpoint(end);
            if read(middle, 1)?.records.first().is_some_and(|next| next.header.log_index < row.log_index) {
                after = middle + 1;
            } else {
                end = middle;
            }
        }
        let mut requesters = Vec::new();
        loop {
            let page = read(after, SCAN_BATCH)?;
            for record in page.records.iter().filter(|record| record.event.execution() == Some(run)) {
                match record.event {
                    Event::TaskStarted { .. } => return Ok(requesters),
                    Event::TaskScheduled { .. } | Event::TaskSkipped { .. } | Event::TaskReopened { .. } => {
                        requesters
                            .extend(Some(record.header.actor.clone()).filter(|actor| !actor.is_empty()));
                    }
                    _ => {}
                }
            }
            let Some(last) = page.records.last().and_then(|record| record.header.stream) else {
                return Ok(requesters);
            };
            after = last.position;
        }
    }
}
