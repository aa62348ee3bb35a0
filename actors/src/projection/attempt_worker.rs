//! Who ran an attempt, and which node stores its output and artifacts.

use std::fmt;
use std::sync::Arc;

use escapement_domain::agent::AgentEvent;
use escapement_domain::codec::Since;
use escapement_domain::execution::state::Holder;
use escapement_domain::identifier::NodeId;
use serde::{Deserialize, Serialize};

/// The worker that ran an attempt.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AttemptWorker {
    /// A node of the cluster.
    Node(NodeId),
    /// An external worker, by its self-assigned name.
    Outside(Arc<str>),
    /// The cluster, which runs the steps of a workflow.
    Cluster(Since<19>),
    /// An agent, or a node as a host.
    Agent {
        /// The name of the host.
        name: Arc<str>,
        /// The node that stores the output and artifacts; `None` until the agent has uploaded any.
        stored_on: Option<NodeId>,
        /// Whether another node stored them before. Output cursors from that node do not apply here.
        has_moved: bool,
        /// Whether the host has been out of contact for the task's `lost_after`.
        is_unreachable: bool,
        /// The format version that added this variant.
        since: Since<20>,
    },
}

impl AttemptWorker {
    /// The node that stores the attempt's output and artifacts, if any does.
    #[must_use]
    pub fn storing_node(&self) -> Option<NodeId> {
        match self {
            Self::Node(node) => Some(*node),
            Self::Agent { stored_on, .. } => *stored_on,
            Self::Outside(_) | Self::Cluster(_) => None,
        }
    }

    /// The name of the host, if an agent ran the attempt.
    #[must_use]
    pub fn host(&self) -> Option<&str> {
        match self {
            Self::Agent { name, .. } => Some(name),
            Self::Node(_) | Self::Outside(_) | Self::Cluster(_) => None,
        }
    }

    /// Applies an event to the worker of the attempt with this fencing token.
    pub(super) fn evolve(&mut self, event: &AgentEvent, own_token: u64) {
        let Self::Agent { stored_on, has_moved, is_unreachable, .. } = self else { return };
        match event {
            AgentEvent::OutputStored { token, node, .. } if *token == own_token => {
                *has_moved |= stored_on.replace(*node).is_some_and(|before| before != *node);
            }
            AgentEvent::Contact { token, is_reachable, .. } if *token == own_token => {
                *is_unreachable = !is_reachable;
            }
            _ => {}
        }
    }

    pub(super) fn of(holder: &Holder) -> Self {
        match holder {
            Holder::Node { node, .. } => Self::Node(*node),
            Holder::Outside { worker, .. } => Self::Outside(worker.clone()),
            Holder::Cluster { since } => Self::Cluster(*since),
            Holder::Agent { name, .. } => {
                let name = name.clone();
                Self::Agent { name, stored_on: None, has_moved: false, is_unreachable: false, since: Since }
            }
        }
    }
}

impl fmt::Display for AttemptWorker {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Node(node) => write!(formatter, "node-{node}"),
            Self::Outside(name) | Self::Agent { name, .. } => formatter.write_str(name),
            Self::Cluster(_) => formatter.write_str("cluster"),
        }
    }
}
