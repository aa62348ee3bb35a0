//! The state of a host in words, for the pages of hosts and of the runs on them.

use escapement_service::workers::agents::AgentView;

use super::frame::Visitor;

pub(crate) fn condition(view: &AgentView) -> &'static str {
    if view.agent.is_revoked {
        "revoked"
    } else if view.is_drained {
        "drained"
    } else if view.agent.is_online && view.agent.report.slots == 0 {
        "stopped"
    } else if view.agent.is_online {
        "online"
    } else {
        "offline"
    }
}

/// Heartbeats are not recorded, only the decision that they have stopped.
pub(crate) fn last_contact(visitor: &Visitor, view: &AgentView) -> String {
    match view.agent.is_online {
        true => "within the last minute".into(),
        false => format!("before {}", visitor.zone.day(view.agent.changed_at).text),
    }
}
