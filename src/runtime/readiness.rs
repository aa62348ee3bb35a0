//! The registrations that a starting node awaits before it reports that it is ready.
//!
//! Requests are decided from the replicated state, so until then they see the capabilities of the node's previous
//! process, or none.

use std::time::Duration;

use escapement_base::identifier::TenantId;
use escapement_domain::hosts::node_host;
use escapement_domain::state::ClusterState;
use escapement_node::assembly::Node;
use futures::future::LocalBoxFuture;

use crate::config::NodeConfig;

/// How long a node waits for a step of its start without which it can still serve requests.
pub(super) const OPTIONAL_STEP_TIMEOUT: Duration = Duration::from_secs(10);

/// Resolves when this node's state has its worker, the members' common format, its memory and, if it has labels, its host.
pub(super) fn registration(node: &Node, config: &NodeConfig) -> LocalBoxFuture<'static, ()> {
    let id = node.id;
    let replica = node.replica.clone();
    let dispatcher = node.dispatcher.clone();
    let format_adopted = node.format_adopted();
    let is_host = !config.labels.is_empty();

    Box::pin(async move {
        let mut applied = replica.watch_applied();
        let has_joined = |incarnation| replica.read(|state| state.workers().contains_key(&(id, incarnation)));
        while !dispatcher.status().await.is_some_and(|status| has_joined(status.incarnation)) {
            // It cannot fail, because the machine has the sender.
            let _ = applied.changed().await;
        }

        let host = (TenantId::CLUSTER, node_host(id));
        let lacks_host = |state: &ClusterState| state.agents().get(&host).is_none();
        let lacks_memory = |state: &ClusterState| !state.node_memory().contains_key(&id);
        let optional = async {
            format_adopted.await;
            while is_host && replica.read(lacks_host) || replica.read(lacks_memory) {
                let _ = applied.changed().await;
            }
        };
        // The leader may not reach a member that this node reaches, and a host that cannot start logs why.
        let _ = tokio::time::timeout(OPTIONAL_STEP_TIMEOUT, optional).await;
    })
}
