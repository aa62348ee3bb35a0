//! What a run with two clusters observes, and the steps of a move at which a leader is lost.

use std::collections::BTreeSet;

use escapement_domain::messages::event::Event;
use escapement_domain::messages::record::Record;
use escapement_domain::tenants::shard::ShardFact;

use crate::evidence::Evidence;
use crate::notifications::NotificationEvidence;

/// The names of the clusters. Every tenant begins and ends on the first.
pub(crate) const NAMES: [&str; 2] = ["east", "west"];

const COPY_STEP: &str = "a copy of records";
/// The steps of a move, by the names of their events. Its other events share a log entry with one of these.
const STEPS: [&str; 15] = [
    "TenantMoveStarted",
    "TenantArrivalStarted",
    COPY_STEP,
    "TenantHandedOver",
    "TenantHistoryReceived",
    "TenantStateReceived",
    "TenantTakenOver",
    "TenantMoveConfirmed",
    "DepartedAttemptStopped",
    "DepartedAttemptEnded",
    "TenantArrivalEnded",
    "TenantMoveEnded",
    "TenantMoveAborted",
    "TenantArrivalRefused",
    "TenantTakenBack",
];

/// The crash of a leader right after a step of a move.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct LeaderLoss {
    pub(crate) step: &'static str,
    /// Whether it leads the cluster that recorded the step, or the other one.
    pub(crate) is_recorder: bool,
}

impl LeaderLoss {
    /// Either leader at every step.
    pub(crate) fn all() -> BTreeSet<Self> {
        STEPS
            .into_iter()
            .flat_map(|step| [true, false].map(|is_recorder| Self { step, is_recorder }))
            .collect()
    }
}

/// The step of a move that a record completes.
pub(crate) fn step_of(record: &Record) -> Option<&'static str> {
    match &record.event {
        _ if record.header.origin.is_some() => Some(COPY_STEP),
        Event::Shard(event, _) => Some(ShardFact::name(&event.fact)).filter(|name| STEPS.contains(name)),
        _ => None,
    }
}

/// Everything that the checker reads about two clusters.
#[derive(Clone, Debug)]
pub(crate) struct ShardEvidence {
    /// The first also has the operations of all clients, and the attempts of external workers and agents.
    pub(crate) clusters: [Evidence; 2],
    /// The notifications that each cluster sent.
    pub(crate) received: [NotificationEvidence; 2],
    /// The losses of a leader that did not occur.
    pub(crate) uncovered: BTreeSet<LeaderLoss>,
    /// Periods with a fault on the link, including a recovery margin.
    pub(crate) link_faults: Vec<(u64, u64)>,
}
