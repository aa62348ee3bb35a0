//! Operations on a notification's incidents, destinations and undelivered messages.

use std::sync::Arc;
use std::time::Duration;

use escapement_base::codec::Since;
use escapement_base::identifier::{ExecutionId, TaskId};
use escapement_base::timestamp::Timestamp;
use escapement_boxed::boxed;
use escapement_domain::messages::response::Rejection;
use escapement_domain::monitoring::incident::{
    Incident, IncidentKind, IncidentRequest, MessageEntry, Outbox, Selection, Subject, Tracker,
};
use escapement_domain::monitoring::notification::{FailureStreak, NotificationRequest};
use escapement_security::Permission;
use futures::{StreamExt as _, stream};

use super::composition::{message_of, outline, subject_of};
use super::destinations::channel_type;
use super::service::{NotificationView, ProblemView, no_such};
use super::{Channel, Message, NotificationService, Phase, Routing};
use crate::context::caller::Caller;
use crate::context::error::ServiceError;

/// How long a change or deletion waits for a pager that it removes, and how many requests it sends at once.
const CLOSING_TIMEOUT: Duration = Duration::from_secs(10);
const CLOSING_CONCURRENCY: usize = 8;

/// An open incident.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IncidentView {
    /// Its number within the notification.
    pub number: u64,
    /// The kind of problem.
    pub kind: IncidentKind,
    /// The name of the task, alert rule, breaker target, queue or notification.
    pub subject: String,
    /// The task, if it is about one.
    pub task: Option<TaskId>,
    /// The execution of its latest event.
    pub execution: Option<ExecutionId>,
    /// The type of its latest event.
    pub event: Arc<str>,
    /// The reason of its latest event; may be empty.
    pub reason: Arc<str>,
    /// When the problem began.
    pub since: Timestamp,
    /// How often the problem has occurred.
    pub count: u32,
    /// When it was reported; absent while it is below the threshold.
    pub reported_at: Option<Timestamp>,
    /// The number of escalation steps that it has reached.
    pub escalated: u8,
    /// Until when it is acknowledged, and by whom.
    pub acknowledged: Option<(Option<Timestamp>, Arc<str>)>,
}

/// The delivery state of one destination.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DestinationView {
    /// Identifies it within the notification.
    pub id: Arc<str>,
    /// 0 for the first channel, and from 1 the escalation step.
    pub step: u8,
    /// The type of its channel.
    pub channel_type: String,
    /// The address, if it is a mail recipient.
    pub recipient: Option<String>,
    /// The number of changes that wait for delivery.
    pub waiting: usize,
    /// The number of undelivered messages.
    pub undelivered: usize,
    /// The number of changes that were dropped because its outbox was full.
    pub dropped: u64,
    /// Since when it has been failing, and its latest error.
    pub failing: Option<(Timestamp, Arc<str>)>,
}

/// A message that is no longer retried.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UndeliveredView {
    /// Its number, by which it is resent.
    pub number: u64,
    /// Its destination.
    pub destination: DestinationView,
    /// The type of its events.
    pub event: String,
    /// Its title.
    pub title: String,
    /// The number of its events.
    pub count: u64,
    /// When delivery was abandoned.
    pub at: Timestamp,
    /// The last error.
    pub error: Arc<str>,
}

/// The destinations of a notification. `routing` is absent if the channels cannot be decrypted.
pub(super) fn destination_views(tracker: &Tracker, routing: Option<&Routing>) -> Vec<DestinationView> {
    let channels = routing.map(Routing::destinations).unwrap_or_default();
    let view = |outbox: &Outbox| {
        let destination = outbox.destination();
        let recipient = channels.iter().find_map(|(known, channel)| match channel {
            Channel::Email { to } if known == destination => to.first().cloned(),
            _ => None,
        });
        DestinationView {
            id: destination.id.clone(),
            step: destination.step,
            channel_type: channel_type(&destination.id).to_owned(),
            recipient,
            waiting: outbox.waiting(),
            undelivered: outbox.undelivered().len(),
            dropped: outbox.dropped(),
            failing: outbox.failing().cloned(),
        }
    };
    let destinations = tracker.policy().destinations.iter();
    destinations.filter_map(|destination| tracker.outboxes().get(&destination.id)).map(view).collect()
}

impl IncidentView {
    /// The incident as a failing task, if it is about a task.
    pub(super) fn as_problem(&self) -> Option<ProblemView> {
        let problem = FailureStreak {
            failures: self.count,
            since: self.since,
            told_at: self.reported_at,
            escalated: self.escalated,
        };
        let name = Some(self.subject.clone()).filter(|name| !name.is_empty());
        Some(ProblemView { task: self.task?, name, problem, acknowledged: self.acknowledged.clone() })
    }
}

impl<'a> NotificationService<'a> {
    /// The incidents and outboxes of a notification, once it has a policy.
    pub(super) fn tracker(self, tenant: &str, name: &str) -> Option<Arc<Tracker>> {
        self.deps
            .replica
            .read(|state| state.notifications().tracker(state.tenant_number(tenant)?, name).cloned())
    }

    pub(super) async fn submit_incident_request(
        self,
        caller: &Caller,
        name: &str,
        request: IncidentRequest,
    ) -> Result<(), ServiceError> {
        let request = NotificationRequest::Incident { name: name.into(), request, since: Since };
        self.submit_notification_request(caller, request).await.map(drop)
    }

    /// The open incidents, oldest first. `name_of` gives the current name of a task.
    pub(super) fn incident_views(
        self,
        tracker: &Tracker,
        name_of: &dyn Fn(TaskId) -> Option<String>,
    ) -> Vec<IncidentView> {
        let now = self.now();
        let view = |(subject, open): (&Subject, &Incident)| {
            let name = subject.task.and_then(name_of);
            let acknowledged =
                open.acknowledged.as_ref().filter(|one| one.until.is_none_or(|until| until > now));
            IncidentView {
                number: open.number,
                kind: subject.kind,
                subject: name.unwrap_or_else(|| open.detail.name.to_string()),
                task: subject.task,
                execution: open.detail.execution,
                event: open.detail.event.clone(),
                reason: open.detail.reason.clone(),
                since: open.since,
                count: open.count,
                reported_at: open.reported_at,
                escalated: open.escalated,
                acknowledged: acknowledged.map(|one| (one.until, one.by.clone())),
            }
        };
        let mut views: Vec<IncidentView> = tracker.incidents().iter().map(view).collect();
        views.sort_unstable_by_key(|view| view.number);
        views
    }

    /// Acknowledges an incident, which stops its reminders and escalations until `until` or until it ends.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn acknowledge_incident(
        self,
        caller: &Caller,
        name: &str,
        number: u64,
        until: Option<Timestamp>,
    ) -> Result<NotificationView, ServiceError> {
        self.require_notification(caller, name).await?;
        let tracker = self.tracker(caller.tenant(), name).unwrap_or_default();
        let found = tracker.incidents().iter().find(|(_, open)| open.number == number);
        match found.ok_or(Rejection::NoSuchIncident { number, since: Since })?.0.task {
            Some(task) => self.execution_service().may_operate(caller, task).map(drop)?,
            None => caller.may(Permission::OperateTasks)?,
        }
        let request = IncidentRequest::Acknowledge { selection: Selection::Number(number), until };
        self.submit_incident_request(caller, name, request).await?;
        self.view_notification(caller, name)?.ok_or_else(|| no_such(name))
    }

    /// Lists a notification's undelivered messages, oldest first.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn undelivered(
        self,
        caller: &Caller,
        name: &str,
    ) -> Result<Vec<UndeliveredView>, ServiceError> {
        let view = self.notification(caller, name).await?;
        let tracker = self.tracker(caller.tenant(), name).unwrap_or_default();
        let mut all = Vec::new();
        for destination in view.destinations {
            let outbox = tracker.outboxes().get(&destination.id);
            for undelivered in outbox.into_iter().flat_map(Outbox::undelivered) {
                let Some(mut message) = outline(caller.tenant(), name, &tracker, &undelivered.envelope)
                else {
                    continue;
                };
                message.subjects = std::mem::take(&mut message.more_subjects);
                // Notices that are not about a task may repeat the audit log.
                let is_readable = message.phase != Phase::Notice
                    || message.subjects.iter().all(|subject| subject.task.is_some())
                    || caller.may(Permission::Audit).is_ok();
                all.push(UndeliveredView {
                    number: undelivered.envelope.number,
                    destination: destination.clone(),
                    title: if is_readable { message.title() } else { message.event.clone() },
                    event: message.event,
                    count: message.count,
                    at: undelivered.at,
                    error: undelivered.error.clone(),
                });
            }
        }
        all.sort_unstable_by_key(|message| message.number);
        Ok(all)
    }

    /// Queues one undelivered message again, or all of them. They keep their ids, and an outdated one is
    /// followed by the current state of its subjects.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn resend(
        self,
        caller: &Caller,
        name: &str,
        message: Option<u64>,
    ) -> Result<NotificationView, ServiceError> {
        caller.may(Permission::ManageNotifications)?;
        self.require_notification(caller, name).await?;
        self.submit_incident_request(caller, name, IncidentRequest::Resend { message }).await?;
        self.view_notification(caller, name)?.ok_or_else(|| no_such(name))
    }

    /// Removes one undelivered message, or all of them.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn discard(
        self,
        caller: &Caller,
        name: &str,
        message: Option<u64>,
    ) -> Result<NotificationView, ServiceError> {
        caller.may(Permission::ManageNotifications)?;
        self.require_notification(caller, name).await?;
        self.submit_incident_request(caller, name, IncidentRequest::Discard { message, since: Since })
            .await?;
        self.view_notification(caller, name)?.ok_or_else(|| no_such(name))
    }

    /// Resolves what is open at all pagers of a tenant that is about to be deleted. Afterwards the secrets of
    /// their channels would be gone.
    pub(crate) async fn close_pagers_of(self, tenant: &str) {
        for (_, name, _) in self.all_notifications().into_iter().filter(|(owner, ..)| **owner == *tenant) {
            if let (Ok(Some((_, routing))), Some(tracker)) =
                (self.find_notification(tenant, &name), self.tracker(tenant, &name))
            {
                self.close_removed_pagers(tenant, &name, &routing, None, &tracker).await;
            }
        }
    }

    /// Resolves what is open at the pagers that a change or deletion removed. Their outboxes and credentials are
    /// gone from the state, so this is tried once.
    pub(super) async fn close_removed_pagers(
        self,
        tenant: &str,
        name: &str,
        before: &Routing,
        now: Option<Routing>,
        tracker: &Tracker,
    ) {
        let mut messages: Vec<(Channel, Message)> = Vec::new();
        for (destination, channel) in before.destinations() {
            if !destination.is_pager
                || now.as_ref().is_some_and(|now| now.channel_of(&destination.id).is_some())
            {
                continue;
            }
            let end = |change: MessageEntry| {
                let subjects = vec![subject_of(tenant, name, &change)];
                let id = format!("{tenant}/{name}/removed/{}", self.fresh_command());
                (channel.clone(), Message { id, subjects, ..message_of(tenant, name, &change) })
            };
            // If the service moved to another step, the incidents that have reached that step stay open there.
            let moved: Vec<_> =
                now.iter().flat_map(Routing::destinations).filter(|(_, kept)| *kept == channel).collect();
            let stays_open = |change: &MessageEntry| {
                let open = change.incident.as_ref().and_then(|of| {
                    tracker.incidents().get(&of.subject).filter(|open| open.number == of.number)
                });
                open.is_some_and(|open| moved.iter().any(|(kept, _)| open.has_reached(kept)))
            };
            messages.extend(
                tracker.ends_owed_to(&destination).into_iter().filter(|change| !stays_open(change)).map(end),
            );
        }
        let mut open = messages.len();
        let attempts =
            stream::iter(messages).map(|(channel, message)| self.deps.messenger.attempt(channel, message));
        let mut attempts = attempts.buffer_unordered(CLOSING_CONCURRENCY);
        let closing = async {
            while let Some(outcome) = attempts.next().await {
                open -= usize::from(outcome.is_ok());
            }
        };
        if tokio::time::timeout(CLOSING_TIMEOUT, closing).await.is_err() || open > 0 {
            tracing::warn!(
                tenant,
                notification = name,
                open,
                "cannot resolve incidents at a removed PagerDuty channel: resolve them there"
            );
        }
    }
}
