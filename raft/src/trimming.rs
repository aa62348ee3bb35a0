//! Log compaction on one node: a snapshot replaces entries.

use std::time::Duration;

use escapement_boxed::boxed;
use openraft::async_runtime::WatchReceiver;

use crate::consensus::Metrics;
use crate::group::{Group, ReadError};
use crate::runtime;

impl Group {
    /// Takes a snapshot that covers everything applied before the call, and returns its index.
    ///
    /// # Errors
    /// [`ReadError::Stopped`] when this node stops first.
    #[boxed]
    pub async fn trigger_snapshot(&self) -> Result<u64, ReadError> {
        const RETRIGGER_INTERVAL: Duration = Duration::from_millis(100);
        let wanted = *self.applied().borrow();
        let covered =
            |metrics: &Metrics| metrics.snapshot.map(|id| id.index).filter(|index| *index >= wanted);
        let mut metrics = self.inner.raft.metrics();
        loop {
            self.inner.raft.trigger().snapshot().await.map_err(|_| ReadError::Stopped)?;
            // A snapshot in progress may not cover everything, and triggers are ignored while it runs.
            let retrigger_at = runtime::now() + RETRIGGER_INTERVAL;
            while runtime::now() < retrigger_at {
                if let Some(index) = covered(&metrics.borrow_watched()) {
                    return Ok(index);
                }
                match tokio::time::timeout_at(retrigger_at, metrics.changed()).await {
                    Ok(Ok(())) | Err(_) => {}
                    Ok(Err(_)) => return Err(ReadError::Stopped),
                }
            }
        }
    }

    /// Purges the entries up to an index that a snapshot covers, and waits until they are gone.
    ///
    /// # Errors
    /// [`ReadError::Stopped`] when this node stops first.
    #[boxed]
    pub async fn purge(&self, upto: u64) -> Result<(), ReadError> {
        let is_gone = |metrics: &Metrics| metrics.purged.is_some_and(|purged| purged.index >= upto);
        let mut metrics = self.inner.raft.metrics();
        self.inner.raft.trigger().purge_log(upto).await.map_err(|_| ReadError::Stopped)?;
        while !is_gone(&metrics.borrow_watched()) {
            metrics.changed().await.map_err(|_| ReadError::Stopped)?;
        }
        Ok(())
    }
}
