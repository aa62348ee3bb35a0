//! Updates this node's address in the membership when it has changed.
//!
//! A node's identity is its data directory, so a machine may come back under a new address. The leader
//! contacts it there and records the address. Does not contain: initial peer discovery, which comes from the
//! configuration.

use std::time::Duration;

use escapement_base::identifier::NodeId;
use escapement_raft::{Address, Group};

/// How often a node compares its address with the one in the membership.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Keeps this node's address in the membership up to date.
pub(super) async fn announce_address(group: Group, node: NodeId, address: Address) {
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        let known = group
            .status()
            .members
            .get(&node.0)
            .map(|member| (member.member.api.clone(), member.member.peer.clone()));
        // A node that is not yet a member is added by a command.
        if known.is_none_or(|known| known == (address.api.clone(), address.peer.clone())) {
            continue;
        }
        match group.add_learner(node.0, address.clone()).await {
            Ok(()) => {
                tracing::info!(
                    api = address.api,
                    peer = address.peer,
                    "updated this node's address in the cluster membership"
                )
            }
            Err(error) => {
                tracing::warn!(%error, peer = address.peer, "cannot update this node's address in the cluster membership; will retry")
            }
        }
    }
}
