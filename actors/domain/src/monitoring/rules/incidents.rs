//! Applies requests to the incidents and outboxes of notifications.

use std::sync::Arc;

use escapement_base::codec::Since;
use escapement_base::identifier::TenantId;
use escapement_base::limits::{NOTIFICATIONS_DUE_PER_COMMAND_MAX, SIGNALS_PER_COMMAND_MAX};
use escapement_base::timestamp::Timestamp;

use super::notifications::StoredNotification;
use crate::encoding::capability::Capability;
use crate::messages::event::Event;
use crate::messages::response::{Accepted, Rejection};
use crate::monitoring::incident::{
    Acknowledgement, Detail, Incident, IncidentEvent, IncidentKind, IncidentRequest, Log, MessageOutcome,
    Policy, Selection, Signal, Subject, Tracker,
};
use crate::monitoring::notification::NotificationEvent;
use crate::state::apply::{ApplyContext, check_limit};
use crate::tasks::definition::Overlap;
use crate::tasks::scheduling_rules::{Requirement, Timing};

/// Rejects a request about one undelivered message that has no effect.
fn require_message(
    message: Option<u64>,
    events: Vec<IncidentEvent>,
) -> Result<Vec<IncidentEvent>, Rejection> {
    match message {
        Some(message) if events.is_empty() => Err(Rejection::NoSuchMessage { message, since: Since }),
        _ => Ok(events),
    }
}

impl ApplyContext<'_> {
    pub(crate) fn change_incidents(
        &mut self,
        name: &Arc<str>,
        request: &IncidentRequest,
    ) -> Result<Accepted, Rejection> {
        let tenant = self.tenant;
        let all = &self.replica.notifications;
        let Some(stored) = all.get(tenant, name) else {
            return Err(Rejection::NoSuchNotification { name: name.clone(), since: Since });
        };
        let unconfigured = Tracker::default();
        let tracker = all.tracker(tenant, name).map_or(&unconfigured, |tracker| &**tracker);
        let events = match request {
            IncidentRequest::Configure(policy) => self.configure(stored, tracker, policy),
            IncidentRequest::Observe { version, log, after, up_to, signals } => {
                check_limit("signals in one command", signals.len(), SIGNALS_PER_COMMAND_MAX)?;
                let position = match log {
                    Log::Tenant => Some(stored.settled),
                    Log::Cluster => tracker.cluster_position(),
                    Log::Replay => tracker.replay_after(),
                };
                if position != Some(*after) || [stored.version, tracker.policy().version] != [*version; 2] {
                    return Ok(Accepted::Done);
                }
                for signal in signals {
                    if let Signal::Clear { subject, detail, announce } = signal
                        && self.holds_recoveries(subject)
                    {
                        self.decide_incidents(tenant, name, |tracker, _| {
                            tracker.observe_success(subject, detail, *announce)
                        });
                        continue;
                    }
                    let mut own = signal.clone();
                    if self.replica.supports(Capability::NewCauses) {
                        self.decide_incidents(tenant, name, |tracker, _| tracker.observe_cause(signal));
                        // The report of a new cause replaces the reminder.
                        if let Signal::Problem { subject, is_worse, .. } = &mut own {
                            *is_worse &= subject.kind != IncidentKind::Failure;
                        }
                    }
                    self.decide_incidents(tenant, name, |tracker, now| tracker.observe(&own, now));
                }
                vec![IncidentEvent::Observed { log: *log, up_to: *up_to }]
            }
            IncidentRequest::Acknowledge { selection, until } => {
                let events = tracker.acknowledge(*selection, *until);
                if events.is_empty() {
                    return Err(match *selection {
                        Selection::Number(number) => Rejection::NoSuchIncident { number, since: Since },
                        Selection::Task(_) => Rejection::NoSuchProblem { since: Since },
                    });
                }
                events
            }
            IncidentRequest::Report { destination, message, outcome } => {
                let events = tracker.report(destination, *message, outcome);
                if let (MessageOutcome::Retrying(error), false) = (outcome, events.is_empty()) {
                    let delayed =
                        NotificationEvent::Delayed { name: name.clone(), error: error.clone(), since: Since };
                    self.record(tenant, Event::Notification(delayed));
                }
                events
            }
            IncidentRequest::Resend { message } => {
                let events = tracker.resend(*message);
                // A program that corrects a channel and then resends a message has got what it asked for.
                let is_unknown =
                    |message: &u64| !tracker.outboxes().values().any(|to| to.was_caught_up(*message));
                require_message(message.filter(is_unknown), events)?
            }
            IncidentRequest::Discard { message, .. } => require_message(*message, tracker.discard(*message))?,
        };
        let catch_up = match request {
            _ if events.is_empty() || !self.replica.supports(Capability::MessageCatchUp) => None,
            IncidentRequest::Configure(_) => Some((None, true)),
            IncidentRequest::Report { destination, message, .. } => events
                .iter()
                .any(|event| matches!(event, IncidentEvent::Recovered { .. }))
                .then_some((Some(&**destination), message.is_none())),
            _ => None,
        };
        self.record_incidents(tenant, name, events);
        if let Some((only, is_repaired)) = catch_up {
            self.decide_incidents(tenant, name, |tracker, _| tracker.catch_up(only, is_repaired));
        }
        Ok(Accepted::Done)
    }

    /// Whether a subject is the failure of a task with independent jobs, so that one success says little about the next.
    fn holds_recoveries(&self, subject: &Subject) -> bool {
        let Some(task) = subject.task.and_then(|task| self.replica.task(self.tenant, task)) else {
            return false;
        };
        let rules = &task.rules;
        let has_jobs = matches!(rules.requirement, Requirement::Queue(_)) && rules.overlap == Overlap::Allow;
        subject.kind == IncidentKind::Failure
            && rules.timing == Timing::Unscheduled
            && rules.after.is_none()
            && (has_jobs || rules.has_timers)
            && self.replica.supports(Capability::HeldRecoveries)
    }

    /// Records the recoveries, reminders, escalations and messages that are due. The leader has checked quiet hours.
    pub(crate) fn incidents_due(&mut self, due: &[(TenantId, Arc<str>)]) -> Result<Accepted, Rejection> {
        check_limit("notifications in one command", due.len(), NOTIFICATIONS_DUE_PER_COMMAND_MAX)?;
        for (tenant, name) in due {
            self.decide_incidents(*tenant, name, Tracker::due_recoveries);
            self.decide_incidents(*tenant, name, Tracker::due_reminders);
            self.decide_incidents(*tenant, name, Tracker::due_escalations);
            self.decide_incidents(*tenant, name, Tracker::due_messages);
        }
        Ok(Accepted::Done)
    }

    fn decide_incidents<Events: IntoIterator<Item = IncidentEvent>>(
        &mut self,
        tenant: TenantId,
        name: &Arc<str>,
        decide: impl FnOnce(&Tracker, Timestamp) -> Events,
    ) {
        if let Some(tracker) = self.replica.notifications.tracker(tenant, name) {
            let events = decide(tracker, self.at);
            self.record_incidents(tenant, name, events);
        }
    }

    fn record_incidents(
        &mut self,
        tenant: TenantId,
        name: &Arc<str>,
        events: impl IntoIterator<Item = IncidentEvent>,
    ) {
        for event in events {
            let event =
                NotificationEvent::Incident { name: name.clone(), event: Box::new(event), since: Since };
            self.record(tenant, Event::Notification(event));
        }
    }

    /// The events of a policy, unless it is outdated or already set. The first one adopts the failure streaks
    /// of earlier formats.
    fn configure(
        &self,
        stored: &StoredNotification,
        tracker: &Tracker,
        policy: &Policy,
    ) -> Vec<IncidentEvent> {
        if policy.version != stored.version || policy.version == tracker.policy().version {
            return Vec::new();
        }
        let cluster_head = self.replica.tenants.first().map_or(0, |cluster| cluster.head.sequence);
        let mut events = tracker.configure(policy, cluster_head);
        for ((id, streak), number) in stored.problems.iter().zip(1..) {
            let task = self.replica.task(self.tenant, *id);
            let name = task.and_then(|task| task.definition.header().ok()).map(|header| header.name.into());
            let detail = Detail {
                event: "TaskFailed".into(),
                at: streak.told_at.unwrap_or(streak.since),
                task: Some(*id),
                execution: task.and_then(|task| task.activity.last_execution).map(|last| last.id),
                name: name.unwrap_or_default(),
                reason: Arc::default(),
            };
            let acknowledged = stored.acknowledged.get(id).cloned();
            let incident = Incident {
                number,
                since: streak.since,
                count: streak.failures,
                reported_at: streak.told_at,
                reminded_at: detail.at,
                detail,
                escalated: streak.escalated,
                acknowledged: acknowledged.map(|(until, by)| Acknowledgement { until, by }),
                is_deferred: false,
                is_adopted: streak.told_at.is_some(),
            };
            let subject = Subject::of_task(*id, IncidentKind::Failure);
            let end = Detail { event: "TaskDeleted".into(), ..incident.detail.clone() };
            events.push(IncidentEvent::Adopted { subject: subject.clone(), incident: Box::new(incident) });
            if task.is_none() {
                events.push(IncidentEvent::Resolved { subject, detail: end, announce: false });
            }
        }
        events
    }
}
