//! Cluster membership and leadership: status and changes.

use std::collections::BTreeMap;

use escapement_actors::intent::Intent;
use escapement_actors::ports::OtherDiskUse;
use escapement_base::collecting::SharedSort as _;
use escapement_base::identifier::NodeId;
use escapement_base::timestamp::Span;
use escapement_boxed::boxed;
use escapement_domain::messages::command::Request;
use escapement_domain::tenants::activity::ActivityKind;
use escapement_security::Permission;

use super::ClusterService;
use crate::context::caller::Caller;
use crate::context::cluster::{ClusterError, ClusterStatus};
use crate::context::error::ServiceError;

/// How long the status reports a correction of log time.
const CORRECTION_REPORTED_FOR: Span = Span::hours(24);

impl<'a> ClusterService<'a> {
    /// Returns the cluster status. Any member of a tenant may read it.
    ///
    /// # Errors
    /// [`ServiceError::Denied`].
    #[boxed('a)]
    pub async fn cluster_status(self, caller: &Caller) -> Result<ClusterStatus, ServiceError> {
        Ok(self.cluster_status_with_keys(caller).await?.0)
    }

    /// The disk usage that the status has no fields for.
    ///
    /// # Errors
    /// [`ServiceError::Denied`].
    #[boxed('a)]
    pub async fn other_disk_use(
        self,
        caller: &Caller,
    ) -> Result<BTreeMap<NodeId, OtherDiskUse>, ServiceError> {
        caller.may(Permission::Read).or_else(|_| caller.may(Permission::ManageCluster))?;
        Ok(self.deps.cluster.other_disk_use().await)
    }

    pub(crate) async fn group_status(self) -> ClusterStatus {
        let corrections = self.deps.replica.read(|state| state.corrections());
        let is_recent = corrections.count > 0 && self.now().since(corrections.to) < CORRECTION_REPORTED_FOR;
        let clock_corrected = is_recent.then_some((corrections.from, corrections.to));
        ClusterStatus {
            work: self.worker_service().node_work(),
            clock_corrected,
            ..self.deps.cluster.status().await
        }
    }

    /// Drains or undrains a node. A drained node finishes its attempts and starts no new ones. It stays the
    /// leader if it is.
    ///
    /// # Errors
    /// [`ServiceError`]; [`ClusterError::UnknownNode`] if the node is not a member.
    #[boxed('a)]
    pub async fn drain_node(
        self,
        caller: &Caller,
        node: NodeId,
        drained: bool,
    ) -> Result<ClusterStatus, ServiceError> {
        caller.may(Permission::ManageCluster)?;
        if !self.deps.cluster.status().await.nodes.iter().any(|member| member.id == node) {
            return Err(ClusterError::UnknownNode(node).into());
        }
        tracing::info!(%node, drained, by = caller.principal.subject, "changing a node's drain state");
        self.execute(caller, Intent::Shared(Request::DrainNode { node, drained })).await?;
        Ok(self.group_status().await)
    }

    /// Adds a node that does not vote yet.
    ///
    /// # Errors
    /// [`ServiceError::Denied`] or [`ServiceError::Cluster`].
    #[boxed('a)]
    pub async fn add_node(
        self,
        caller: &Caller,
        node: NodeId,
        api: String,
        peer: String,
    ) -> Result<ClusterStatus, ServiceError> {
        caller.may(Permission::ManageCluster)?;
        tracing::info!(%node, %api, %peer, by = caller.principal.subject, "adding a node");
        let kind = ActivityKind::NodeAdded { node, api: api.as_str().into(), peer: peer.as_str().into() };
        self.deps.cluster.add_node(node, api, peer).await?;
        self.note_cluster_activity(caller, kind);
        Ok(self.group_status().await)
    }

    /// Promotes a learner to a voter.
    ///
    /// # Errors
    /// [`ServiceError::Denied`] or [`ServiceError::Cluster`].
    #[boxed('a)]
    pub async fn promote_node(self, caller: &Caller, node: NodeId) -> Result<ClusterStatus, ServiceError> {
        caller.may(Permission::ManageCluster)?;
        self.deps.cluster.promote(node).await?;
        tracing::info!(%node, by = caller.principal.subject, "promoted a node");
        self.note_cluster_activity(caller, ActivityKind::NodePromoted { node });
        Ok(self.group_status().await)
    }

    /// The members' API addresses, including this node's, from local state.
    #[must_use]
    pub fn known_apis(self) -> Vec<String> {
        self.deps.cluster.apis()
    }

    /// The members' API addresses, including this node's, with the leader's first.
    #[boxed('a)]
    pub async fn apis(self) -> Vec<String> {
        let ClusterStatus { leader, mut nodes, .. } = self.deps.cluster.status().await;
        nodes.shared_sort_by_key(|node| (Some(node.id) != leader, node.id));
        nodes.into_iter().map(|node| node.api).collect()
    }

    /// Removes a node permanently.
    ///
    /// # Errors
    /// [`ServiceError::Denied`] or [`ServiceError::Cluster`].
    #[boxed('a)]
    pub async fn remove_node(self, caller: &Caller, node: NodeId) -> Result<(), ServiceError> {
        caller.may(Permission::ManageCluster)?;
        self.drain_and_remove(caller, node).await?;
        tracing::info!(%node, by = caller.principal.subject, "removed a node");
        self.note_cluster_activity(caller, ActivityKind::NodeRemoved { node });
        Ok(())
    }

    /// Transfers leadership.
    ///
    /// # Errors
    /// [`ServiceError::Denied`] or [`ServiceError::Cluster`].
    #[boxed('a)]
    pub async fn transfer_leadership(
        self,
        caller: &Caller,
        to: Option<NodeId>,
    ) -> Result<ClusterStatus, ServiceError> {
        caller.may(Permission::ManageCluster)?;
        tracing::info!(to = to.map(|node| node.0), by = caller.principal.subject, "transferring leadership");
        self.deps.cluster.transfer_leadership(to).await?;
        self.note_cluster_activity(caller, ActivityKind::LeadershipTransferred { to });
        Ok(self.group_status().await)
    }
}
