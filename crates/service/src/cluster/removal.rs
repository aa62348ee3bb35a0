//! Removes a node that may still be working.
//!
//! A removed node is sent no more entries, so it would never see attempts that are granted to it afterwards.
//! It is therefore drained first, while it can still start and report what it was granted.

use std::time::Duration;

use escapement_actors::intent::Intent;
use escapement_domain::command::Request;
use escapement_domain::identifier::NodeId;
use escapement_domain::replica::Replica;

use super::ClusterService;
use super::service::ClusterError;
use crate::caller::Caller;
use crate::error::ServiceError;

/// How long a removal waits for the node's attempts. Those that take longer are killed.
const FINISH_TIMEOUT: Duration = Duration::from_secs(2);

impl ClusterService<'_> {
    /// Drains a node, waits briefly for its attempts, and removes it. A removal that is refused undoes the
    /// drain.
    pub(crate) async fn drain_and_remove(self, caller: &Caller, node: NodeId) -> Result<(), ServiceError> {
        let machine = &self.deps.machine;
        let takes_work = machine.read(|replica| {
            replica.workers().keys().any(|(worker, _)| *worker == node) && !replica.drained().contains(&node)
        });
        // The only member cannot be removed, and must not pause for the attempt.
        let mut drains = takes_work && self.deps.cluster.apis().len() > 1;
        // A leader that accepts no commands, for example because clocks disagree, must still be able to
        // remove a node.
        if drains && let Err(error) = self.set_drained(caller, node, true).await {
            tracing::warn!(%node, %error, "cannot drain the node before its removal");
            drains = matches!(error, ServiceError::Unknown | ServiceError::Behind);
        }
        if drains {
            let is_idle = |replica: &Replica| {
                replica.workers().iter().all(|((other, _), worker)| *other != node || worker.held.is_empty())
            };
            let mut applied = machine.watch_applied();
            let idle = async { while !machine.read(is_idle) && applied.changed().await.is_ok() {} };
            let _ = tokio::time::timeout(FINISH_TIMEOUT, idle).await;
        }
        let removed = self.deps.cluster.remove_node(node).await;
        // A removal whose outcome is unknown may still happen, so the node stays drained.
        let is_refused = !matches!(removed, Ok(()) | Err(ClusterError::Unknown));
        if drains
            && is_refused
            && let Err(error) = self.set_drained(caller, node, false).await
        {
            tracing::warn!(%node, %error, "the node was not removed and stays drained: run `escapement cluster undrain {node}`");
        }
        removed?;
        self.agent_service().remove_host_of(node).await;
        Ok(())
    }

    async fn set_drained(self, caller: &Caller, node: NodeId, drained: bool) -> Result<(), ServiceError> {
        self.execute_with_key(caller, None, Intent::Shared(Request::DrainNode { node, drained }))
            .await
            .map(drop)
    }
}
