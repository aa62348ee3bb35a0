//! Keeps one incident open during a partial outage, in which the jobs of a task alternate between failure and success.
//!
//! A success ends an incident at once, unless that was reported within [`STABLE_PERIOD`] of the last recovery. The success is
//! then held for that period, and a failure discards it.
//!
//! Invariants: no failure is delayed; the reported recoveries of such a task are at least [`STABLE_PERIOD`] apart.

use escapement_base::codec::Since;
use escapement_base::footprint;
use escapement_base::planted::Bug;
use escapement_base::timestamp::{Span, Timestamp};
use serde::{Deserialize, Serialize};

use super::{Detail, IncidentEvent, Signal, Subject, Tracker};

const STABLE_PERIOD: Span = Span::minutes(5);

/// The latest recovery of a task, whether it is held, discarded or reported.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Recovery {
    pub(super) at: Timestamp,
    /// The success, and whether the notification reports it.
    pub(super) held: Option<(Detail, bool)>,
}

footprint! {
    Recovery, 160 {
        heap: held;
        flat: at;
    }
}

impl Tracker {
    /// The events that follow from the success of a job.
    pub(crate) fn observe_success(
        &self,
        subject: &Subject,
        detail: &Detail,
        announce: bool,
    ) -> Vec<IncidentEvent> {
        let Some(open) = self.incidents.get(subject) else { return Vec::new() };
        let Some(reported_at) = open.reported_at else { return self.recover(subject, detail, announce) };
        if self.recovery_at(subject).is_some() {
            return Vec::new();
        }

        let mut events = vec![IncidentEvent::SuccessSeen {
            subject: subject.clone(),
            detail: detail.clone(),
            announce,
            since: Since,
        }];
        if self.recoveries.get(subject).is_none_or(|last| last.at.plus(STABLE_PERIOD) <= reported_at)
            || Bug::UnheldRecovery.is_planted()
        {
            events.extend(self.recover(subject, detail, announce));
        }
        events
    }

    /// When a held success ends its incident.
    #[must_use]
    pub fn recovery_at(&self, subject: &Subject) -> Option<Timestamp> {
        self.recoveries.get(subject).filter(|it| it.held.is_some()).map(|it| it.at.plus(STABLE_PERIOD))
    }

    /// Ends the incidents whose held success has lasted.
    pub(crate) fn due_recoveries(&self, now: Timestamp) -> Vec<IncidentEvent> {
        let mut events = Vec::new();
        for (subject, recovery) in &self.recoveries {
            if let Some((detail, announce)) = &recovery.held
                && recovery.at.plus(STABLE_PERIOD) <= now
            {
                events.extend(self.recover(subject, detail, *announce));
            }
        }
        events
    }

    fn recover(&self, subject: &Subject, detail: &Detail, announce: bool) -> Vec<IncidentEvent> {
        let signal = Signal::Clear { subject: subject.clone(), detail: detail.clone(), announce };
        self.observe_cause(&signal).into_iter().chain(self.observe(&signal, detail.at)).collect()
    }

    /// Notes the end of an incident, and forgets the recoveries that no longer matter.
    pub(super) fn record_recovery(&mut self, subject: &Subject, now: Timestamp) {
        let Some(recovery) = self.recoveries.get_mut(subject).filter(|it| it.held.is_some()) else { return };
        *recovery = Recovery { at: now, held: None };
        self.recoveries
            .retain(|other, it| now < it.at.plus(STABLE_PERIOD) || self.incidents.contains_key(other));
    }
}
