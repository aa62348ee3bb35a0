//! The incidents of dead nodes.
//!
//! They follow from the state and not from events: those of nodes are in no tenant's log, and a lease is lost in
//! every restart. A new leader therefore counts from its election, and resolves an incident that its predecessor opened.

use std::sync::Arc;

use escapement_base::codec::Since;
use escapement_base::identifier::NodeId;
use escapement_base::planted::Bug;
use escapement_base::timestamp::{Span, Timestamp};

use super::{Detail, IncidentKind, Signal, Subject, Tracker};
use crate::hosts::{is_node_host, node_host};
use crate::state::ClusterState;

/// How long a node is without a lease before it has an incident. An agent has the same time.
pub const NODE_OFFLINE_AFTER: Span = Span::minutes(1);

/// Compares the members of the cluster with the incidents of one notification.
#[derive(Debug, Default)]
pub struct NodeWatch {
    /// The members without a lease, each with the monotonic time at which that was first seen.
    silent: Vec<(NodeId, Span)>,
}

impl NodeWatch {
    /// Returns each start and end of an incident repeatedly, until the tracker has it.
    pub fn check(
        &mut self,
        replica: &ClusterState,
        members: &[NodeId],
        tracker: &Tracker,
        monotonic: Span,
        now: Timestamp,
    ) -> Vec<Signal> {
        let has_lease = |node: NodeId| replica.has_node_lease(node);
        let detail = |event: &str, name: &Arc<str>, reason: &str| Detail {
            event: event.into(),
            at: now,
            task: None,
            execution: None,
            name: name.clone(),
            reason: reason.into(),
        };

        let mut signals = Vec::new();
        let known = std::mem::take(&mut self.silent);
        for &node in members {
            if has_lease(node) {
                continue;
            }
            let since = known.iter().find(|(id, _)| *id == node).map_or(monotonic, |(_, since)| *since);
            self.silent.push((node, since));
            let subject = Subject::named(IncidentKind::Agent(Since), node_host(node));
            let is_dead =
                monotonic.0 >= since.0 + NODE_OFFLINE_AFTER.0 || Bug::EarlyNodeIncident.is_planted();
            if is_dead && !tracker.incidents().contains_key(&subject) {
                let reason = "the node has held no lease for a minute; see `escapement cluster status`";
                let detail = detail("AgentOffline", &subject.name, reason);
                signals.push(Signal::Problem { subject, detail, announce: true, is_worse: false });
            }
        }

        for subject in tracker.incidents().keys().take_while(|subject| subject.task.is_none()) {
            if subject.kind != IncidentKind::Agent(Since) || !is_node_host(&subject.name) {
                continue;
            }
            let detail = match members.iter().find(|node| node_host(**node) == subject.name) {
                Some(node) if has_lease(*node) => detail("AgentOnline", &subject.name, ""),
                Some(_) => continue,
                None => {
                    detail("IncidentResolved", &subject.name, "the node is no longer a member of the cluster")
                }
            };
            signals.push(Signal::Clear { subject: subject.clone(), detail, announce: true });
        }
        signals
    }
}
