//! Read consistency: how far this node must catch up before it responds.

use std::time::Duration;

use escapement_actors::intent::SubmitError;
use escapement_base::planted::Bug;
use escapement_boxed::boxed;

use super::caller::Consistency;
use crate::Service;
use crate::context::error::ServiceError;
use crate::context::read_models::HistoryError;

/// How long a call waits for a leader, or for this node to catch up.
pub(crate) const CONSISTENCY_TIMEOUT: Duration = Duration::from_secs(5);
/// The delay before checking for a leader again.
const LEADER_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Why a node with an outdated state serves nothing, and the remedy.
pub(crate) const OUTDATED: &str = "the cluster still has a format from before the last release, in which this node does not serve: \
                                   it waits until a majority runs this program, and no running node has an older program or an older storage.format";

impl Service {
    /// Waits while the state has a format in which no node serves. A new or upgraded cluster leaves it within moments.
    ///
    /// # Errors
    /// A message with the remedy.
    #[boxed]
    pub async fn await_current_format(&self) -> Result<(), &'static str> {
        let adopted = self.deps.replica.until_current();
        tokio::time::timeout(CONSISTENCY_TIMEOUT, adopted).await.map_err(|_| OUTDATED)
    }

    /// Why this node belongs to no cluster yet; `None` if it belongs to one.
    #[boxed]
    pub async fn why_unformed(&self) -> Option<String> {
        if self.deps.replica.applied() > 0 {
            return None;
        }
        let status = self.deps.cluster.status().await;
        if status.nodes.is_empty() { status.own_warnings.into_iter().next() } else { None }
    }

    /// Whether this node has a state, and it is too old to be served. A node without one has no leader, and says that.
    #[must_use]
    pub fn has_outdated_state(&self) -> bool {
        self.deps.replica.is_outdated() && self.deps.replica.applied() > 0
    }

    /// Waits until this node's state may serve a read, and returns the log index that the read reflects.
    ///
    /// # Errors
    /// [`ServiceError::NoLeader`] if no leader confirmed the read index in time.
    pub(crate) async fn await_readable(&self, consistency: Consistency) -> Result<u64, ServiceError> {
        match consistency {
            Consistency::Local => Ok(self.deps.replica.applied()),
            Consistency::Linearizable if Bug::StaleRead.is_planted() => Ok(self.deps.replica.applied()),
            Consistency::Linearizable => self.barrier().await,
        }
    }

    /// Like [`Service::await_readable`], but a linearizable read also waits for the read models.
    ///
    /// # Errors
    /// [`HistoryError::Incomplete`], immediately, if history is still being fetched. Another node can serve
    /// the read.
    pub(crate) async fn await_history(&self, consistency: Consistency) -> Result<u64, ServiceError> {
        if !self.deps.read_models.complete() {
            return Err(HistoryError::Incomplete.into());
        }
        let index = self.await_readable(consistency).await?;
        if consistency == Consistency::Linearizable {
            self.await_folded(index).await?;
        }
        Ok(index)
    }

    /// Waits until the read models have everything that this node has applied, and returns that log index. They
    /// lag behind the state, so call it between reading the state and reading rows or events that must agree with it.
    pub(crate) async fn await_applied_history(&self) -> Result<u64, ServiceError> {
        let applied = self.await_history(Consistency::Local).await?;
        self.await_folded(applied).await?;
        Ok(applied)
    }

    /// Waits until everything that was acknowledged anywhere before the call is applied here.
    pub(crate) async fn barrier(&self) -> Result<u64, ServiceError> {
        let clock = &self.deps.clock;
        let deadline = clock.monotonic() + CONSISTENCY_TIMEOUT;
        let mut leadership = self.deps.log.leadership();
        loop {
            leadership.mark_unchanged();
            let left = deadline.saturating_sub(clock.monotonic());
            match tokio::time::timeout(left, self.deps.log.read_barrier()).await {
                Ok(Ok(index)) => {
                    self.await_applied(index).await?;
                    return Ok(index);
                }
                Ok(Err(SubmitError::Stopped { reason })) => return Err(ServiceError::Stopped { reason }),
                Ok(Err(SubmitError::Busy)) => return Err(ServiceError::Busy),
                Ok(Err(SubmitError::NotMember { .. })) => return Err(ServiceError::NotMember),
                // A read has no side effects, so it is simply retried.
                Ok(Err(_)) => {}
                Err(_) => return Err(ServiceError::NoLeader),
            }
            if clock.monotonic() >= deadline {
                return Err(ServiceError::NoLeader);
            }
            // A leadership change or a shutdown of the log ends the wait early.
            if let Ok(Err(_)) = tokio::time::timeout(LEADER_POLL_INTERVAL, leadership.changed()).await {
                return Err(ServiceError::Stopped { reason: "the Raft log has shut down".into() });
            }
        }
    }

    /// Waits until this node has applied the entry at `index`.
    pub(crate) async fn await_applied(&self, index: u64) -> Result<(), ServiceError> {
        if self.deps.replica.applied() >= index {
            return Ok(());
        }
        let mut applied = self.deps.replica.watch_applied();
        match tokio::time::timeout(CONSISTENCY_TIMEOUT, applied.wait_for(|applied| *applied >= index)).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(_)) | Err(_) => Err(ServiceError::Behind),
        }
    }

    /// Waits until the read models have folded the entry at `index`.
    pub(crate) async fn await_folded(&self, index: u64) -> Result<(), ServiceError> {
        match tokio::time::timeout(CONSISTENCY_TIMEOUT, self.deps.read_models.wait_folded(index)).await {
            Ok(folded) => Ok(folded?),
            Err(_) => Err(ServiceError::Behind),
        }
    }
}
