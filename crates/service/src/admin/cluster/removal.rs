//! Removes a node that may still be working.
//!
//! A removed node is sent no more entries, so it would never see attempts that are granted to it afterwards.
//! It is therefore drained first, while it can still start and report what it was granted.

use std::time::Duration;

use escapement_actors::intent::Intent;
use escapement_base::identifier::{NodeId, TenantId};
use escapement_boxed::boxed;
use escapement_domain::messages::command::Request;
use escapement_domain::state::ClusterState;
use escapement_security::Permission;

use super::ClusterService;
use crate::context::caller::Caller;
use crate::context::cluster::ClusterError;
use crate::context::error::ServiceError;
use crate::runs::attempt_files::{Handover, SweepCursor};

/// How long a removal waits for the node's attempts. Those that take longer are killed.
const FINISH_TIMEOUT: Duration = Duration::from_secs(2);
/// How long one part of a handover takes.
const HANDOVER_PART: Duration = Duration::from_secs(1);
/// How long a removal hands over files, from the newest. Older ones have a second copy unless making it has failed.
const LAST_HANDOVER: Duration = Duration::from_secs(10);

fn handover_failed(node: NodeId, reason: &str) -> ClusterError {
    let reason = format!(
        "node {node} has output or artifacts that no other node has, and they cannot be copied: {reason}. To remove it \
         without them, stop it first"
    );
    ClusterError::Refused { reason }
}

impl<'a> ClusterService<'a> {
    /// Copies a part of the files that only this node has. The last part also names the agents that need the node.
    ///
    /// # Errors
    /// [`ServiceError::Denied`] or [`ServiceError::Cluster`].
    #[boxed('a)]
    pub async fn hand_over(
        self,
        caller: &Caller,
        node: NodeId,
        from: SweepCursor,
    ) -> Result<Handover, ServiceError> {
        caller.may(Permission::ManageCluster)?;
        let members = self.deps.cluster.members().into_iter().zip(self.deps.cluster.apis());
        let api = members.into_iter().find(|(id, _)| *id == node).ok_or(ClusterError::UnknownNode(node))?.1;

        let part = self.attempt_file_service().hand_over_files(node, from, HANDOVER_PART).await;
        let mut part = part.map_err(|reason| handover_failed(node, &reason))?;
        if part.next.is_none() && self.deps.cluster.apis().len() > 1 {
            part.warnings.extend(self.agent_service().stranded_without(&api).await);
        }
        Ok(part)
    }

    /// About how many executions a handover checks. It includes those that retention has removed.
    #[must_use]
    pub fn executions_estimate(self) -> u64 {
        let tenants = self.deps.replica.read(|state| state.tenants().len());
        (0..).take(tenants).map(|tenant| self.deps.read_models.statistics(TenantId(tenant)).fires()).sum()
    }

    /// Drains a node, waits briefly for its attempts, hands over its newest files, and removes it. A removal that is refused undoes the
    /// drain.
    pub(crate) async fn drain_and_remove(self, caller: &Caller, node: NodeId) -> Result<(), ServiceError> {
        let replica = &self.deps.replica;
        let takes_work = replica.read(|state| {
            state.workers().keys().any(|(worker, _)| *worker == node) && !state.drained().contains(&node)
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
            let is_idle = |state: &ClusterState| {
                state.workers().iter().all(|((other, _), worker)| *other != node || worker.held.is_empty())
            };
            let mut applied = replica.watch_applied();
            let idle = async { while !replica.read(is_idle) && applied.changed().await.is_ok() {} };
            let _ = tokio::time::timeout(FINISH_TIMEOUT, idle).await;
        }
        let handover =
            self.attempt_file_service().hand_over_files(node, SweepCursor::default(), LAST_HANDOVER).await;
        let removed = match handover {
            Ok(_) => self.deps.cluster.remove_node(node).await,
            Err(reason) => Err(handover_failed(node, &reason)),
        };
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
