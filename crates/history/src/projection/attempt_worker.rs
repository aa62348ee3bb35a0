//! Who ran an attempt, and which node stores its output and artifacts.

use std::fmt;
use std::sync::Arc;

use escapement_base::codec::Since;
use escapement_base::identifier::NodeId;
use escapement_domain::executions::state::Holder;
use escapement_domain::hosts::AgentEvent;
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
    /// An external worker that has uploaded output.
    OutsideWithOutput {
        /// Its self-assigned name.
        name: Arc<str>,
        /// The node that stores the output.
        stored_on: NodeId,
        /// Whether another node stored it before.
        has_moved: bool,
        /// The format version that added this variant.
        since: Since<21>,
    },
}

impl AttemptWorker {
    /// The node that stores the attempt's output and artifacts, if any does.
    #[must_use]
    pub fn storing_node(&self) -> Option<NodeId> {
        match self {
            Self::Node(node) | Self::OutsideWithOutput { stored_on: node, .. } => Some(*node),
            Self::Agent { stored_on, .. } => *stored_on,
            Self::Outside(_) | Self::Cluster(_) => None,
        }
    }

    /// Whether another node stored the attempt's output before.
    #[must_use]
    pub fn has_output_moved(&self) -> bool {
        matches!(self, Self::Agent { has_moved: true, .. } | Self::OutsideWithOutput { has_moved: true, .. })
    }

    /// The name of the host, if an agent ran the attempt.
    #[must_use]
    pub fn host(&self) -> Option<&str> {
        match self {
            Self::Agent { name, .. } => Some(name),
            Self::Node(_) | Self::Outside(_) | Self::OutsideWithOutput { .. } | Self::Cluster(_) => None,
        }
    }

    /// Applies an event to the worker of the attempt with this fencing token.
    pub(super) fn evolve(&mut self, event: &AgentEvent, own_token: u64) {
        match event {
            AgentEvent::OutputStored { token, node, .. } if *token == own_token => self.store_on(*node),
            AgentEvent::Contact { token, is_reachable, .. } if *token == own_token => {
                if let Self::Agent { is_unreachable, .. } = self {
                    *is_unreachable = !is_reachable;
                }
            }
            _ => {}
        }
    }

    fn store_on(&mut self, node: NodeId) {
        let moved = self.has_output_moved() || self.storing_node().is_some_and(|before| before != node);
        match self {
            Self::Agent { stored_on, has_moved, .. } => {
                *stored_on = Some(node);
                *has_moved = moved;
            }
            Self::Outside(name) | Self::OutsideWithOutput { name, .. } => {
                let name = name.clone();
                *self = Self::OutsideWithOutput { name, stored_on: node, has_moved: moved, since: Since };
            }
            Self::Node(_) | Self::Cluster(_) => {}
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
            Self::Outside(name) | Self::OutsideWithOutput { name, .. } | Self::Agent { name, .. } => {
                formatter.write_str(name)
            }
            Self::Cluster(_) => formatter.write_str("cluster"),
        }
    }
}
