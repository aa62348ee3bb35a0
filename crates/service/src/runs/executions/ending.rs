//! Waits for the end of an execution.

use std::sync::Arc;
use std::time::Duration;

use escapement_base::timestamp::Span;
use escapement_boxed::boxed;

use super::ExecutionService;
use crate::context::caller::Caller;
use crate::context::error::ServiceError;
use crate::context::read_models::ExecutionRow;

/// The longest that one request may wait.
pub const WAIT_MAX: Span = Span::minutes(1);
/// A busy cluster applies thousands of entries a second. A waiter pauses between its checks for this fraction of the time
/// that it has waited, up to [`PAUSE_MAX`].
const PAUSE_DIVISOR: u32 = 20;
const PAUSE_MAX: Duration = Duration::from_millis(100);

impl<'a> ExecutionService<'a> {
    /// Returns an execution that the caller has read once it has ended, or as it is after `wait` or when this node stops.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn await_end(
        self,
        caller: &Caller,
        row: Arc<ExecutionRow>,
        wait: Span,
    ) -> Result<Arc<ExecutionRow>, ServiceError> {
        if wait == Span::ZERO || row.status.is_final() {
            return Ok(row);
        }
        let (replica, begun) = (&self.deps.replica, self.clock().monotonic());
        let ended = async {
            let mut applied = replica.watch_applied();
            while replica.read(|state| state.execution(row.id).is_some()) {
                let waited = self.clock().monotonic().saturating_sub(begun);
                if waited > PAUSE_MAX {
                    tokio::time::sleep((waited / PAUSE_DIVISOR).min(PAUSE_MAX)).await;
                }
                if applied.changed().await.is_err() {
                    break;
                }
            }
        };
        let mut leadership = self.deps.log.leadership();
        tokio::select! {
            biased;
            () = ended => {}
            () = tokio::time::sleep(wait.into()) => {}
            () = async { while leadership.changed().await.is_ok() {} } => return Ok(row),
        }
        self.await_folded(replica.applied()).await?;
        self.require_still_readable(caller, row.task)?;
        let row = self.find_execution(caller, row.id)?;
        Ok(self.workflow_service().with_whole_item(&row).unwrap_or(row))
    }
}
