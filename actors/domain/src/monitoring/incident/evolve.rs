//! Applies events to a notification's incidents, and queues the resulting changes in its outboxes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use escapement_base::planted::Bug;
use escapement_base::timestamp::Timestamp;

use super::causes::Causes;
use super::recoveries::Recovery;
use super::{
    Acknowledgement, Destination, Detail, Incident, IncidentEvent, IncidentKind, Log, MessageEntry, Outbox,
    Phase, Policy, Subject, Tracker,
};
use crate::messages::record::RecordHeader;

/// The event type of a message that ends an incident whose own last event is no longer stored.
const RESOLVED: &str = "IncidentResolved";
/// Unused changes that are tolerated in addition to as many as are in use.
const UNUSED_CHANGES_MAX: u64 = 64;

/// The notification and the time of an event.
#[derive(Clone, Copy)]
struct Origin<'a> {
    notification: &'a str,
    at: Timestamp,
}

impl Tracker {
    /// Applies an event of the notification `name`.
    pub(crate) fn evolve(&mut self, name: &str, header: &RecordHeader, event: &IncidentEvent) {
        let at = header.at;
        let origin = Origin { notification: name, at };
        match event {
            IncidentEvent::Configured { policy, cluster_position } => {
                self.cluster_position = *cluster_position;
                self.set_policy(origin, policy);
            }
            IncidentEvent::Adopted { subject, incident } => {
                self.last_incident = incident.number;
                self.incidents.insert(subject.clone(), (**incident).clone());
            }
            IncidentEvent::Observed { log: Log::Tenant, .. } => {}
            IncidentEvent::Observed { log: Log::Cluster, up_to } => self.cluster_position = Some(*up_to),
            IncidentEvent::Observed { log: Log::Replay, .. } => self.replay_after = None,
            IncidentEvent::Occurred { subject, number, count, detail, message } => {
                self.record_occurrence(subject, *number, *count, detail);
                if let Some(phase) = message {
                    self.announce(origin, subject, *phase, 1);
                }
            }
            IncidentEvent::Reminded { subject } => {
                self.incidents.entry(subject.clone()).and_modify(|open| open.acknowledged = None);
                let is_deferred = self.incidents.get(subject).is_some_and(|open| open.is_deferred);
                self.announce(origin, subject, if is_deferred { Phase::Opened } else { Phase::Reminder }, 0);
            }
            IncidentEvent::Escalated { subject, step } => {
                self.incidents.entry(subject.clone()).and_modify(|open| open.escalated = *step);
                self.announce(origin, subject, Phase::Escalated, 1);
            }
            IncidentEvent::Acknowledged { subject, until } => {
                let acknowledgement = Acknowledgement { until: *until, by: header.actor.clone() };
                self.incidents
                    .entry(subject.clone())
                    .and_modify(|open| open.acknowledged = Some(acknowledgement));
            }
            IncidentEvent::Resolved { subject, detail, announce } => {
                self.resolve(origin, subject, detail, *announce);
            }
            IncidentEvent::Noticed { detail, count, pages } => {
                let change = MessageEntry { phase: Phase::Notice, detail: detail.clone(), incident: None };
                self.queue(origin, change, *count, |to| to.step == 0 && (*pages || !to.is_pager));
            }
            IncidentEvent::Dispatched { destination, changes } => {
                self.change_outbox(destination, |outbox| outbox.dispatch(header.sequence, changes));
            }
            IncidentEvent::Delivered { destination, .. } => self.change_outbox(destination, Outbox::deliver),
            IncidentEvent::Abandoned { destination, error, .. } => {
                self.change_outbox(destination, |outbox| outbox.abandon(at, error.clone()));
            }
            IncidentEvent::Failing { destination, error } => self.change_outbox(destination, |outbox| {
                let since = outbox.failing.as_ref().map_or(at, |(since, _)| *since);
                outbox.failing = Some((since, error.clone()));
            }),
            IncidentEvent::Recovered { destination, .. } => {
                self.change_outbox(destination, |outbox| outbox.failing = None);
            }
            IncidentEvent::Resent { destination, messages } => {
                self.queue_again(origin, destination, messages)
            }
            IncidentEvent::CaughtUp { destination, messages, .. } => {
                self.change_outbox(destination, |outbox| outbox.mark_caught_up(messages));
                self.queue_again(origin, destination, messages);
            }
            IncidentEvent::Discarded { destination, messages, .. } => {
                self.change_outbox(destination, |outbox| outbox.discard(messages));
            }
            IncidentEvent::CauseSeen { subject, detail, announce, .. } => {
                self.add_cause(at, subject, detail, *announce)
            }
            IncidentEvent::SuccessSeen { subject, detail, announce, .. } => {
                let held = Some((detail.clone(), *announce));
                self.recoveries.insert(subject.clone(), Recovery { at, held });
            }
            IncidentEvent::CausesReported(subject, _) => self.report_causes(origin, subject),
        }
        self.remove_unused_changes();
    }

    fn add_cause(&mut self, at: Timestamp, subject: &Subject, detail: &Detail, announce: bool) {
        let Some(open) = self.incidents.get(subject) else { return };
        let first = || Causes::after(&open.detail, at);
        self.causes.entry(subject.clone()).or_insert_with(first).add(detail, announce);
    }

    fn report_causes(&mut self, origin: Origin<'_>, subject: &Subject) {
        let detail = self.causes.get_mut(subject).and_then(|causes| causes.report(origin.at));
        let Some((detail, open)) = detail.zip(self.incidents.get(subject).cloned()) else { return };
        let change = MessageEntry { detail, ..open.change(subject, Phase::Reminder) };
        self.queue(origin, change, 1, |to| open.has_reached(to) && !to.is_pager);
    }

    fn change_outbox(&mut self, destination: &str, change: impl FnOnce(&mut Outbox)) {
        if let Some(outbox) = self.outboxes.get_mut(destination) {
            change(outbox);
        }
    }

    /// A new destination takes over the messages of the one that it replaces. If there is none, or either is a
    /// pager, it receives the open incidents.
    fn set_policy(&mut self, origin: Origin<'_>, policy: &Policy) {
        let (kept, removed): (BTreeMap<_, _>, BTreeMap<_, _>) = std::mem::take(&mut self.outboxes)
            .into_iter()
            .partition(|(_, outbox)| policy.destinations.contains(&outbox.destination));
        self.outboxes = kept;
        self.policy = policy.clone();
        let mut removed: Vec<Outbox> = removed.into_values().collect();
        let mut added = BTreeSet::new();
        for new in &policy.destinations {
            if self.outboxes.contains_key(&new.id) {
                continue;
            }
            let is_replaced =
                |old: &Outbox| old.destination.step == new.step && !old.destination.is_pager && !new.is_pager;
            let mut outbox = if let Some(position) = removed.iter().position(is_replaced) {
                removed.remove(position)
            } else {
                added.insert(new.id.clone());
                Outbox::new(new.clone())
            };
            outbox.destination = new.clone();
            self.outboxes.insert(new.id.clone(), outbox);
        }
        if !added.is_empty() {
            for (subject, open) in self.incidents.clone() {
                let change = open.change(&subject, Phase::Opened);
                self.queue(origin, change, 1, |to| added.contains(&to.id) && open.has_reached(to));
            }
        }
    }

    fn record_occurrence(&mut self, subject: &Subject, number: u64, count: u32, detail: &Detail) {
        self.last_incident = self.last_incident.max(number);
        let open = self.incidents.entry(subject.clone()).or_insert_with(|| Incident {
            number,
            since: detail.at,
            count,
            detail: detail.clone(),
            reported_at: None,
            reminded_at: Timestamp::MIN,
            escalated: 0,
            acknowledged: None,
            is_deferred: false,
            is_adopted: false,
        });
        open.count = count;
        open.detail = detail.clone();
        if let Some(causes) = self.causes.get_mut(subject) {
            causes.count(detail);
        }
        if let Some(recovery) = self.recoveries.get_mut(subject) {
            recovery.held = None;
        }
    }

    /// Queues a start or a reminder of an open incident, for `events` new events.
    fn announce(&mut self, origin: Origin<'_>, subject: &Subject, phase: Phase, events: u64) {
        let Some(open) = self.incidents.get_mut(subject) else { return };
        if phase == Phase::Opened {
            open.is_deferred = open.acknowledged.is_some();
            if open.is_deferred {
                return;
            }
            open.reported_at = Some(origin.at);
        }
        if phase != Phase::Escalated {
            open.reminded_at = origin.at;
        }
        let open = open.clone();
        self.queue(origin, open.change(subject, phase), events, |to| match phase {
            Phase::Reminder => open.has_reached(to) && !to.is_pager,
            _ => to.step == open.escalated,
        });
    }

    fn resolve(&mut self, origin: Origin<'_>, subject: &Subject, detail: &Detail, announce: bool) {
        let Some(ended) = self.incidents.remove(subject) else { return };
        self.causes.remove(subject);
        self.record_recovery(subject, origin.at);
        let mut change = MessageEntry { detail: detail.clone(), ..ended.change(subject, Phase::Resolved) };
        if detail.name.is_empty() {
            change.detail.name = ended.detail.name.clone();
        }
        if !announce {
            let others = self.outboxes.values_mut().filter(|outbox| !outbox.destination.is_pager);
            others.for_each(|outbox| outbox.withdraw(subject));
        }
        let is_forgotten = |to: &Destination| Bug::UnclosedEscalation.is_planted() && to.step > 0;
        self.queue(origin, change, 1, |to| {
            ended.has_reached(to) && (announce || to.is_pager) && !is_forgotten(to)
        });
    }

    /// Queues undelivered messages. They may be outdated, so they are followed by the current state of their
    /// subjects.
    fn queue_again(&mut self, origin: Origin<'_>, destination: &Arc<str>, messages: &[u64]) {
        let Some(outbox) = self.outboxes.get_mut(destination) else { return };
        let mut last_of_incident: BTreeMap<u64, MessageEntry> = BTreeMap::new();
        for change in outbox.resend(messages).iter().filter_map(|number| self.changes.get(number)) {
            last_of_incident.extend(change.incident.as_ref().map(|of| (of.number, change.clone())));
        }
        let mut corrections = Vec::new();
        for (number, mut last) in last_of_incident {
            let Some(subject) = last.incident.as_ref().map(|of| of.subject.clone()) else { continue };
            let open = self.incidents.get(&subject);
            if open.is_some_and(|open| open.number == number) {
                continue;
            }
            if last.phase != Phase::Resolved && !outbox.has_pending_end(&subject, number) {
                last.phase = Phase::Resolved;
                last.detail = Detail { event: RESOLVED.into(), reason: Arc::default(), ..last.detail };
                corrections.push(last);
            }
            let successor =
                open.filter(|open| open.has_reached(&outbox.destination) && !outbox.destination.is_pager);
            corrections.extend(successor.map(|open| open.change(&subject, Phase::Reminder)));
        }
        for change in corrections {
            self.queue(origin, change, 0, |to| to.id == *destination);
        }
    }

    /// Queues a change for the destinations that `wants` selects. A failing destination is not sent the news
    /// of its own failure.
    fn queue(
        &mut self,
        origin: Origin<'_>,
        change: MessageEntry,
        count: u64,
        wants: impl Fn(&Destination) -> bool,
    ) {
        let subject = change.incident.as_ref().map(|of| &of.subject);
        let own = subject.filter(|subject| {
            subject.kind == IncidentKind::Destination && *subject.name == *origin.notification
        });
        self.last_change += 1;
        for outbox in self.outboxes.values_mut() {
            if wants(&outbox.destination) && own.is_none_or(|own| own.part != outbox.destination.id) {
                outbox.push(self.last_change, &change, count, origin.at);
            }
        }
        self.changes.insert(self.last_change, change);
    }

    fn remove_unused_changes(&mut self) {
        if self.changes.len() as u64 >= self.sweep_at || self.outboxes.values().all(Outbox::is_empty) {
            let used: BTreeSet<u64> = self.outboxes.values().flat_map(Outbox::changes).collect();
            self.changes.retain(|number, _| used.contains(number));
            self.sweep_at = 2 * self.changes.len() as u64 + UNUSED_CHANGES_MAX;
        }
    }
}
