//! Handles the removal of a running node from the cluster.
//!
//! Replication to a removed node stops, so it may never see its removal in the log. It finds out when members
//! refuse its requests to the leader. The leader keeps the node's last lease until it expires: the refusal
//! may not arrive, and only the expiry proves that its attempts have stopped.

use std::sync::Arc;

use escapement_actors::intent::{Intent, SubmitError};
use escapement_base::codec::Since;
use escapement_domain::hosts::AgentRequest;
use escapement_domain::messages::command::Request;
use escapement_domain::tenants::activity::ActivityKind;
use escapement_domain::tenants::security::SecurityRequest;
use escapement_raft::{Group, NodeId};
use tokio::sync::watch;

use super::peer::{PeerRequest, Reply};

/// The error of every request through a removed node.
pub(crate) const NOT_MEMBER: SubmitError = SubmitError::NotMember { since: Since };

/// Whether the cluster refuses this node as a non-member.
#[derive(Clone, Default)]
pub(crate) struct Removal(Arc<watch::Sender<bool>>);

impl Removal {
    pub(crate) fn set(&self, is_removed: bool) {
        let changed = self.0.send_if_modified(|known| std::mem::replace(known, is_removed) != is_removed);
        if changed && is_removed {
            tracing::warn!(
                "this node was removed from the cluster: it runs no jobs and refuses requests; stop it"
            );
        }
    }

    /// Resolves once this node is known to be removed.
    pub(crate) async fn known(&self) {
        // The sender is held here, so the channel cannot close.
        let _ = self.0.subscribe().wait_for(|is_removed| *is_removed).await;
    }
}

/// The refusal of a members-only request, if `from` is not a member.
///
/// A former leader refuses too, because a removed node never learns of its successor. It cannot mistake a new
/// member for a removed one: a node sends requests only to a leader that has replicated to it.
pub(crate) fn refusal(group: &Group, from: NodeId, request: &PeerRequest) -> Option<Reply> {
    let refusal = match request {
        PeerRequest::Submit(submission) if records_removal_of(from, &submission.intent) => return None,
        PeerRequest::Submit(_) | PeerRequest::Report(_) => Reply::Answer(Err(NOT_MEMBER)),
        PeerRequest::Renew { .. } => Reply::Renewed(Err(NOT_MEMBER)),
        PeerRequest::Heartbeat(_) => Reply::Heartbeat(Err(NOT_MEMBER)),
        // A node that was asked to remove itself then removes its host.
        PeerRequest::Agents { batch, .. }
            if batch.heartbeats.is_empty()
                && matches!(batch.requests[..], [AgentRequest::RemoveNode { node }] if node.0 == from) =>
        {
            return None;
        }
        PeerRequest::Agents { .. } => Reply::Agents { reply: Err(NOT_MEMBER), since: Since },
        _ => return None,
    };
    let members = group.status().members;
    (!members.is_empty() && !members.contains_key(&from)).then_some(refusal)
}

/// A node can be asked to remove itself, and then only it knows the caller. The audit log must still get that
/// record.
fn records_removal_of(from: NodeId, intent: &Intent) -> bool {
    let Intent::Shared(Request::Security(SecurityRequest::Note { activities, .. })) = intent else {
        return false;
    };
    activities
        .iter()
        .any(|activity| matches!(activity.kind, ActivityKind::NodeRemoved { node } if node.0 == from))
}
