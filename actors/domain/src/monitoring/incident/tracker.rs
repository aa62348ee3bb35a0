//! The state of one notification: its policy, open incidents and outboxes.

use std::collections::BTreeMap;
use std::sync::Arc;

use escapement_base::codec::Since;
use escapement_base::footprint;
use escapement_base::planted::Bug;
use escapement_base::timestamp::{Span, Timestamp};
use serde::{Deserialize, Serialize};

use super::causes::Causes;
use super::recoveries::Recovery;
use super::{Destination, Detail, IncidentKind, Outbox, Phase, Policy, Subject};

/// The incidents and outboxes of one notification.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tracker {
    pub(super) policy: Policy,
    pub(super) incidents: BTreeMap<Subject, Incident>,
    /// By destination id.
    pub(super) outboxes: BTreeMap<Arc<str>, Outbox>,
    /// The changes that outboxes refer to, stored once however many destinations wait for them.
    pub(super) changes: BTreeMap<u64, MessageEntry>,
    pub(super) last_incident: u64,
    pub(super) last_change: u64,
    /// The number of changes at which unused ones are removed.
    pub(super) sweep_at: u64,
    pub(super) cluster_position: Option<u64>,
    pub(super) replay_after: Option<u64>,
    #[serde(with = "Since::<24>")]
    pub(super) causes: BTreeMap<Subject, Causes>,
    #[serde(with = "Since::<24>")]
    pub(super) recoveries: BTreeMap<Subject, Recovery>,
}

footprint! {
    Tracker, 272 {
        heap: policy, incidents, outboxes, changes, causes, recoveries;
        flat: last_incident, last_change, sweep_at, cluster_position, replay_after;
    }
}

/// An open incident.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Incident {
    /// The incident's number within the notification, from 1.
    pub number: u64,
    /// When the problem began.
    pub since: Timestamp,
    /// How often the problem has occurred.
    pub count: u32,
    /// The incident's latest event.
    pub detail: Detail,
    /// When it was first reported; absent while it is below the threshold.
    pub reported_at: Option<Timestamp>,
    /// When it was last reported or reminded of.
    pub(crate) reminded_at: Timestamp,
    /// The number of escalation steps that it has reached.
    pub escalated: u8,
    /// The incident's acknowledgement.
    pub acknowledged: Option<Acknowledgement>,
    /// Whether it reached the threshold while it was acknowledged, and is reported when that expires.
    pub is_deferred: bool,
    /// Whether it was opened before format 17, and so has the task's key at a pager.
    pub is_adopted: bool,
}

/// The acknowledgement of an incident.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Acknowledgement {
    /// When it expires; never if absent.
    pub until: Option<Timestamp>,
    /// Who acknowledged.
    pub by: Arc<str>,
}

/// One entry of a message.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MessageEntry {
    /// What it means for its incident.
    pub phase: Phase,
    /// The event that it reports.
    pub detail: Detail,
    /// The incident that changed; absent for a notice.
    pub incident: Option<ChangedIncident>,
}

/// An incident at the time of a change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangedIncident {
    /// What it is about.
    pub subject: Subject,
    /// The incident's number.
    pub number: u64,
    /// When the problem began.
    pub since: Timestamp,
    /// How often the problem had occurred.
    pub count: u32,
    /// See [`Incident::is_adopted`].
    pub is_adopted: bool,
}

impl Incident {
    /// Whether a destination has been sent this incident, or is about to be.
    #[must_use]
    pub fn has_reached(&self, destination: &Destination) -> bool {
        self.reported_at.is_some() && destination.step <= self.escalated
    }

    pub(super) fn change(&self, subject: &Subject, phase: Phase) -> MessageEntry {
        let Self { number, since, count, is_adopted, .. } = *self;
        let incident = Some(ChangedIncident { subject: subject.clone(), number, since, count, is_adopted });
        MessageEntry { phase, detail: self.detail.clone(), incident }
    }
}

impl Tracker {
    /// The policy.
    #[must_use]
    pub fn policy(&self) -> &Policy {
        &self.policy
    }

    /// The open incidents.
    #[must_use]
    pub fn incidents(&self) -> &BTreeMap<Subject, Incident> {
        &self.incidents
    }

    /// The outboxes, by destination id.
    #[must_use]
    pub fn outboxes(&self) -> &BTreeMap<Arc<str>, Outbox> {
        &self.outboxes
    }

    /// A change that an outbox refers to.
    #[must_use]
    pub fn change(&self, number: u64) -> Option<&MessageEntry> {
        self.changes.get(&number)
    }

    /// The last processed event of the cluster's log, if the policy reads that log.
    #[must_use]
    pub fn cluster_position(&self) -> Option<u64> {
        self.cluster_position
    }

    /// The event after which a requested replay starts.
    #[must_use]
    pub fn replay_after(&self) -> Option<u64> {
        self.replay_after
    }

    /// The earliest time at which a reminder, an escalation or a message is due, ignoring quiet hours.
    #[must_use]
    pub fn next_deadline(&self) -> Option<Timestamp> {
        let incidents = self.incidents.iter().flat_map(|(subject, incident)| {
            let causes = self.causes.get(subject).and_then(Causes::due_at);
            let recovery = self.recovery_at(subject);
            [self.reminder_at(subject, incident), self.escalation_at(subject, incident), causes, recovery]
        });
        incidents.flatten().chain(self.outboxes.values().filter_map(Outbox::dispatch_at)).min()
    }

    /// When an incident's acknowledgement expires or its next reminder is due.
    pub(super) fn reminder_at(&self, subject: &Subject, incident: &Incident) -> Option<Timestamp> {
        if let Some(acknowledgement) = &incident.acknowledged {
            return acknowledgement.until;
        }
        let interval = self.policy.remind_every;
        let reminds = incident.reported_at.is_some() && interval > Span::ZERO && subject.kind.is_ongoing();
        reminds.then(|| incident.reminded_at.plus(interval))
    }

    /// When an incident reaches its next escalation step. A failing destination pages nobody, nor does a task whose
    /// latest job succeeded.
    pub(super) fn escalation_at(&self, subject: &Subject, incident: &Incident) -> Option<Timestamp> {
        if incident.acknowledged.is_some()
            || subject.kind == IncidentKind::Destination
            || self.recovery_at(subject).is_some()
        {
            return None;
        }
        if Bug::EscalationAwaitsDelivery.is_planted()
            && self.outboxes.values().any(|outbox| outbox.next_message().is_some())
        {
            return None;
        }
        let delay = self.policy.escalate_after.get(usize::from(incident.escalated))?;
        Some(incident.reported_at?.plus(*delay))
    }

    /// The ends of all incidents that may be open at a destination, for when it is removed.
    #[must_use]
    pub fn ends_owed_to(&self, destination: &Destination) -> Vec<MessageEntry> {
        let open = self.incidents.iter().filter(|(_, open)| open.has_reached(destination));
        let queued = self.outboxes.get(&destination.id).into_iter().flat_map(Outbox::changes);
        let unsent =
            queued.filter_map(|number| self.changes.get(&number)).filter(|one| one.phase == Phase::Resolved);
        open.map(|(subject, open)| open.change(subject, Phase::Resolved)).chain(unsent.cloned()).collect()
    }

    pub(crate) fn request_replay(&mut self, after: u64) {
        self.replay_after = Some(after);
    }

    /// Applies a clock correction to the instants from which deadlines are derived.
    pub(crate) fn rewind(&mut self, back: &impl Fn(Timestamp) -> Timestamp) {
        for incident in self.incidents.values_mut() {
            incident.reported_at = incident.reported_at.map(back);
            incident.reminded_at = back(incident.reminded_at);
        }
        for causes in self.causes.values_mut() {
            causes.reported_at = back(causes.reported_at);
        }
        for recovery in self.recoveries.values_mut() {
            recovery.at = back(recovery.at);
        }
        self.outboxes.values_mut().for_each(|outbox| outbox.rewind(back));
    }

    /// Continues in the log of another cluster, if it reads cluster events.
    pub(crate) fn follow_cluster_from(&mut self, sequence: u64) {
        self.cluster_position = self.cluster_position.map(|_| sequence);
    }
}
