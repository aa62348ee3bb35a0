//! Initial cluster formation from a static configuration.
//!
//! Invariant: a cluster is formed only when *every* configured node reports that it is pristine, and only by
//! the node with the lowest ID. A node that lost its disk therefore never helps to form a second cluster. A
//! node with state just starts. Does not contain: adding nodes to an existing cluster, which is an operator
//! command.

use std::collections::BTreeMap;
use std::time::Duration;

use escapement_boxed::boxed;
use tokio::time::sleep;

use crate::group::{Group, InitializeError};
use crate::member::{Address, Member, NodeId};
use crate::transport::{Transport, TransportError};

/// How a node becomes a cluster member.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Formation {
    /// With the other nodes of its configuration, itself included.
    Together(BTreeMap<NodeId, Address>),
    /// By being added to a cluster that exists.
    Join,
}

/// A formation error that waiting cannot resolve.
#[derive(Debug, thiserror::Error)]
pub enum FormationError {
    /// The configuration does not list this node.
    #[error("the configuration does not list node {node}")]
    NotListed {
        /// This node.
        node: NodeId,
    },
    /// A peer rejects this node, or its identity does not match the configuration. Fix the configuration or,
    /// after a lost disk, change the node ID.
    #[error("node {node} at {address}: {reason}")]
    Refused {
        /// The peer.
        node: NodeId,
        /// Its address.
        address: String,
        /// Its response.
        reason: String,
    },
    /// The first entry could not be written.
    #[error(transparent)]
    Initialize(#[from] InitializeError),
}

const POLL_INTERVAL: Duration = Duration::from_millis(50);
const HELLO_TIMEOUT: Duration = Duration::from_secs(1);

/// Waits until this node is a cluster member, and forms the cluster if this node is responsible for that.
///
/// # Errors
/// [`FormationError`] when waiting cannot help.
#[boxed]
pub async fn form(
    group: &Group,
    transport: &dyn Transport,
    formation: &Formation,
) -> Result<(), FormationError> {
    let local = transport.local().clone();
    if let Formation::Together(nodes) = formation
        && !nodes.contains_key(&local.node)
    {
        return Err(FormationError::NotListed { node: local.node });
    }
    let mut last_logged = String::new();
    loop {
        if !group.pristine().await {
            return Ok(());
        }
        if let Formation::Together(nodes) = formation {
            let waiting_for = match query_peers(group, transport, nodes).await? {
                PeerStates::AllPristine(members) if nodes.keys().next() == Some(&local.node) => {
                    match group.initialize(members).await {
                        // `NotPristine` means that this node received state in the meantime.
                        Ok(()) | Err(InitializeError::NotPristine) => return Ok(()),
                        Err(error) => return Err(error.into()),
                    }
                }
                PeerStates::AllPristine(_) => "the node with the lowest ID to form the cluster".to_owned(),
                PeerStates::Waiting(reason) => reason,
            };
            if waiting_for != last_logged {
                tracing::info!(%waiting_for, "the cluster is not formed yet");
                last_logged = waiting_for;
            }
        }
        sleep(POLL_INTERVAL).await;
    }
}

enum PeerStates {
    AllPristine(BTreeMap<NodeId, Member>),
    Waiting(String),
}

async fn query_peers(
    group: &Group,
    transport: &dyn Transport,
    nodes: &BTreeMap<NodeId, Address>,
) -> Result<PeerStates, FormationError> {
    let local = transport.local();
    let others = nodes.iter().filter(|(id, _)| **id != local.node);
    let requests = others.map(|(id, address)| async move {
        (*id, address, transport.hello(&address.peer, group.id(), HELLO_TIMEOUT).await)
    });
    let mut members = BTreeMap::new();
    members.extend(nodes.get(&local.node).map(|address| (local.node, address.with_disk(local.disk))));
    let mut waiting = None;
    for (node, address, response) in futures::future::join_all(requests).await {
        let refused =
            |reason: String| FormationError::Refused { node, address: address.peer.clone(), reason };
        match response {
            Ok(hello) if hello.cluster != local.cluster => {
                return Err(refused(format!("it belongs to cluster {:?}", hello.cluster)));
            }
            Ok(hello) if hello.node != node => {
                return Err(refused(format!("it identifies as node {}", hello.node)));
            }
            Ok(hello) if hello.disk == local.disk => {
                return Err(refused("it has the same disk ID as this node".to_owned()));
            }
            Ok(hello) if hello.pristine == Some(true) => {
                members.insert(node, address.with_disk(hello.disk));
            }
            Ok(hello) if hello.pristine.is_none() => waiting = Some(format!("node {node} to start")),
            Ok(_) => waiting = Some(format!("existing member {node} to contact this node")),
            Err(TransportError::Refused { reason, .. }) => return Err(refused(reason)),
            Err(_) => waiting = Some(format!("node {node} at {} to respond", address.peer)),
        }
    }
    Ok(waiting.map_or(PeerStates::AllPristine(members), PeerStates::Waiting))
}
