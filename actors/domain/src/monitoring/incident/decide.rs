//! The rules of incidents and outboxes: which events follow from a signal, a deadline or a delivery.

use std::collections::BTreeSet;
use std::sync::Arc;

use escapement_base::codec::Since;
use escapement_base::limits::{PROBLEMS_MAX, RESERVED_INCIDENTS};
use escapement_base::timestamp::Timestamp;

use super::causes::reported;
use super::{
    Detail, Incident, IncidentEvent, IncidentKind, MessageOutcome, Outbox, Phase, Policy, Selection, Signal,
    Subject, Tracker,
};

impl Tracker {
    /// The events of a new policy. `cluster_head` is the last event of the cluster's log.
    pub(crate) fn configure(&self, policy: &Policy, cluster_head: u64) -> Vec<IncidentEvent> {
        let is_removed = |outbox: &&Outbox| !policy.destinations.contains(&outbox.destination);
        let removed = self.outboxes.values().filter(is_removed).filter(|outbox| outbox.failing.is_some());
        let recovered = |outbox: &Outbox| IncidentEvent::Recovered {
            destination: outbox.destination.id.clone(),
            is_removed: true,
        };
        let cluster_position =
            policy.reads_cluster_log.then(|| self.cluster_position.unwrap_or(cluster_head));
        removed
            .map(recovered)
            .chain([IncidentEvent::Configured { policy: policy.clone(), cluster_position }])
            .collect()
    }

    /// The event that follows from a signal, if any.
    pub(crate) fn observe(&self, signal: &Signal, now: Timestamp) -> Option<IncidentEvent> {
        match signal.clone() {
            Signal::Problem { subject, detail, announce, is_worse } => {
                self.occur(subject, detail, announce, is_worse, now)
            }
            Signal::Clear { subject, detail, announce } => self
                .incidents
                .contains_key(&subject)
                .then_some(IncidentEvent::Resolved { subject, detail, announce }),
            Signal::Notice { detail, count, is_replay } => {
                Some(IncidentEvent::Noticed { detail, count, pages: !is_replay })
            }
        }
    }

    /// How many more incidents of a kind can open.
    #[must_use]
    pub fn room_for(&self, kind: IncidentKind) -> usize {
        let reserved = if kind == IncidentKind::Failure { 0 } else { RESERVED_INCIDENTS };
        (PROBLEMS_MAX + reserved).saturating_sub(self.incidents.len())
    }

    fn occur(
        &self,
        subject: Subject,
        detail: Detail,
        announce: bool,
        is_worse: bool,
        now: Timestamp,
    ) -> Option<IncidentEvent> {
        let open = self.incidents.get(&subject);
        if open.is_none() && self.room_for(subject.kind) == 0 {
            // Nothing would resolve it at a pager, which already has the tracked incidents.
            return announce.then_some(IncidentEvent::Noticed { detail, count: 1, pages: false });
        }
        let number = open.map_or(self.last_incident + 1, |open| open.number);
        let count = open.map_or(1, |open| open.count.saturating_add(1));
        let message = match open.filter(|open| open.reported_at.is_some()) {
            _ if !announce => None,
            Some(open) if open.acknowledged.is_some() => None,
            Some(open) => {
                let is_due = now.since(open.reminded_at) >= self.policy.remind_every;
                (is_worse || is_due).then_some(Phase::Reminder)
            }
            None => (subject.kind != IncidentKind::Failure || count >= self.policy.after_failures)
                .then_some(Phase::Opened),
        };
        Some(IncidentEvent::Occurred { subject, number, count, detail, message })
    }

    /// The reminders and new causes that are due, and the acknowledgements that have expired.
    pub(crate) fn due_reminders(&self, now: Timestamp) -> Vec<IncidentEvent> {
        let due = self
            .incidents
            .iter()
            .filter(|(subject, open)| self.reminder_at(subject, open).is_some_and(|at| at <= now));
        let mut events: Vec<_> =
            due.map(|(subject, _)| IncidentEvent::Reminded { subject: subject.clone() }).collect();

        for (subject, causes) in &self.causes {
            if causes.due_at().is_some_and(|at| at <= now) {
                events.push(reported(subject));
            }
        }
        events
    }

    /// The next escalation step of each incident, if it is due.
    pub(crate) fn due_escalations(&self, now: Timestamp) -> Vec<IncidentEvent> {
        let due = self
            .incidents
            .iter()
            .filter(|(subject, open)| self.escalation_at(subject, open).is_some_and(|at| at <= now));
        let escalate = |(subject, open): (&Subject, &Incident)| IncidentEvent::Escalated {
            subject: subject.clone(),
            step: open.escalated.saturating_add(1),
        };
        due.map(escalate).collect()
    }

    /// The next message of each destination, if it is due.
    pub(crate) fn due_messages(&self, now: Timestamp) -> Vec<IncidentEvent> {
        let due = self.outboxes.values().filter(|outbox| outbox.dispatch_at().is_some_and(|at| at <= now));
        let dispatch = |outbox: &Outbox| IncidentEvent::Dispatched {
            destination: outbox.destination.id.clone(),
            changes: outbox.select(&self.changes),
        };
        due.map(dispatch).collect()
    }

    /// Acknowledges the selected incidents; empty if none is open.
    pub(crate) fn acknowledge(&self, selection: Selection, until: Option<Timestamp>) -> Vec<IncidentEvent> {
        let selected = self.incidents.iter().filter(|(subject, open)| match selection {
            Selection::Number(number) => open.number == number,
            Selection::Task(task) => subject.task == Some(task),
        });
        selected.map(|(subject, _)| IncidentEvent::Acknowledged { subject: subject.clone(), until }).collect()
    }

    /// The events of a delivery attempt. A former leader's report about an earlier message changes nothing.
    pub(crate) fn report(
        &self,
        destination: &Arc<str>,
        message: Option<u64>,
        outcome: &MessageOutcome,
    ) -> Vec<IncidentEvent> {
        let Some(outbox) = self.outboxes.get(destination) else { return Vec::new() };
        if message.is_some() && message != outbox.next_message().map(|next| next.number) {
            return Vec::new();
        }
        let destination = || destination.clone();
        let settled = message.and_then(|message| match outcome {
            MessageOutcome::Accepted => {
                Some(IncidentEvent::Delivered { destination: destination(), message })
            }
            MessageOutcome::Retrying(_) => None,
            MessageOutcome::Abandoned(error) => {
                Some(IncidentEvent::Abandoned { destination: destination(), message, error: error.clone() })
            }
        });
        let known = outbox.failing.as_ref().map(|(_, error)| error);
        let health = match outcome {
            MessageOutcome::Accepted => {
                known.map(|_| IncidentEvent::Recovered { destination: destination(), is_removed: false })
            }
            MessageOutcome::Retrying(error) | MessageOutcome::Abandoned(error) => (known != Some(error))
                .then(|| IncidentEvent::Failing { destination: destination(), error: error.clone() }),
        };
        settled.into_iter().chain(health).collect()
    }

    /// Queues the undelivered messages that the selected destinations need to reach the current state.
    ///
    /// A message may be refused for its content while others are accepted. So unless somebody has changed or
    /// tested the channel (`is_repaired`), each message is tried only once more.
    pub(crate) fn catch_up(&self, only: Option<&str>, is_repaired: bool) -> Vec<IncidentEvent> {
        let open: BTreeSet<u64> = self.incidents.values().map(|open| open.number).collect();
        let catch_up = |outbox: &Outbox| {
            let messages: Vec<u64> =
                outbox.needed(&open).filter(|number| is_repaired || !outbox.was_caught_up(*number)).collect();
            let destination = outbox.destination.id.clone();
            (!messages.is_empty()).then_some(IncidentEvent::CaughtUp { destination, messages, since: Since })
        };
        let is_selected = |outbox: &&Outbox| only.is_none_or(|only| *only == *outbox.destination.id);
        self.outboxes.values().filter(is_selected).filter_map(catch_up).collect()
    }

    /// Queues one undelivered message again, or all of them; empty if there is none.
    pub(crate) fn resend(&self, message: Option<u64>) -> Vec<IncidentEvent> {
        let resend = |(destination, messages)| IncidentEvent::Resent { destination, messages };
        self.select_undelivered(message).map(resend).collect()
    }

    /// Removes one undelivered message, or all of them; empty if there is none.
    pub(crate) fn discard(&self, message: Option<u64>) -> Vec<IncidentEvent> {
        let discard =
            |(destination, messages)| IncidentEvent::Discarded { destination, messages, since: Since };
        self.select_undelivered(message).map(discard).collect()
    }

    fn select_undelivered(&self, message: Option<u64>) -> impl Iterator<Item = (Arc<str>, Vec<u64>)> {
        self.outboxes.values().filter_map(move |outbox| {
            let numbers = outbox.undelivered().iter().map(|undelivered| undelivered.envelope.number);
            let messages: Vec<u64> =
                numbers.filter(|number| message.is_none_or(|only| only == *number)).collect();
            (!messages.is_empty()).then(|| (outbox.destination.id.clone(), messages))
        })
    }
}
