//! The tenants' notifications: their rules, channels and delivery progress.

use std::collections::BTreeMap;
use std::sync::Arc;

use chrono_tz::Tz;
use escapement_base::codec::Since;
use escapement_base::footprint;
use escapement_base::identifier::{TaskId, TenantId};
use escapement_base::limits::NOTIFICATIONS_MAX;
use escapement_base::planted::Bug;
use escapement_base::timestamp::Timestamp;
use serde::{Deserialize, Serialize};

use crate::messages::event::Event;
use crate::messages::record::{Record, RecordHeader};
use crate::messages::response::{Accepted, Rejection};
use crate::monitoring::incident::{IncidentEvent, IncidentRequest, Log, Selection, Tracker};
use crate::monitoring::notification::{Delivery, FailureStreak, NotificationEvent, NotificationRequest};
use crate::state::ClusterState;
use crate::state::apply::{ApplyContext, check_limit};
use crate::state::footprint::{Counted, account};
use crate::tasks::sealed::Sealed;
use crate::tenants::rules::security::of;
use crate::tenants::rules::shards::Transfer;

/// A notification and its delivery progress.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredNotification {
    /// The event filter as JSON text.
    pub rule: Sealed,
    /// The channel as JSON text, encrypted if there is a master key.
    pub channel: Sealed,
    /// The notification's version, from 1.
    pub version: u32,
    /// When it last changed.
    pub updated_at: Timestamp,
    /// Who changed it.
    pub updated_by: Arc<str>,
    /// Events up to this sequence are settled.
    pub settled: u64,
    /// Below format 17: events up to this sequence are being delivered.
    pub begun: Option<u64>,
    /// The time and outcome of the last delivery.
    pub last: Option<(Timestamp, Delivery)>,
    /// Below format 17: since when delivery has been failing, and why.
    pub delayed: Option<(Timestamp, Arc<str>)>,
    /// Below format 17: the failing tasks.
    pub problems: BTreeMap<TaskId, FailureStreak>,
    /// Below format 17: the acknowledged tasks, with expiry and acknowledging user.
    pub acknowledged: BTreeMap<TaskId, (Option<Timestamp>, Arc<str>)>,
}

footprint! {
    StoredNotification, 192 {
        heap: rule, channel, updated_by, last, delayed, problems, acknowledged;
        flat: version, updated_at, settled, begun;
    }
}

/// Every tenant's notifications.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Notifications {
    stored: Counted<(TenantId, Arc<str>), StoredNotification>,
    /// Each is a snapshot part of its own, because together they may exceed the size of one.
    #[serde(skip)]
    pub(crate) trackers: Counted<(TenantId, Arc<str>), Arc<Tracker>>,
}

account! {
    Notifications {
        counted: stored, trackers;
    }
}

impl Notifications {
    /// A tenant's notification.
    #[must_use]
    pub fn get(&self, tenant: TenantId, name: &str) -> Option<&StoredNotification> {
        self.stored.get(&(tenant, name.into()))
    }

    /// The incidents and outboxes of a notification, once it has a policy.
    #[must_use]
    pub fn tracker(&self, tenant: TenantId, name: &str) -> Option<&Arc<Tracker>> {
        self.trackers.get(&(tenant, name.into()))
    }

    pub(crate) fn rewind(&mut self, back: &impl Fn(Timestamp) -> Timestamp) {
        self.trackers.change_all(|tracker| Arc::make_mut(tracker).rewind(back));
    }

    pub(crate) fn get_mut(&mut self, tenant: TenantId, name: &str) -> Option<&mut StoredNotification> {
        self.stored.get_mut(&(tenant, name.into()))
    }

    /// A tenant's notifications, by name.
    pub fn of(&self, tenant: TenantId) -> impl Iterator<Item = (&Arc<str>, &StoredNotification)> {
        of(&self.stored, tenant)
    }

    /// The version of a notification after a change. Fails if a new one would exceed the limit.
    fn next_version(&self, tenant: TenantId, name: &str) -> Result<u32, Rejection> {
        if let Some(stored) = self.get(tenant, name) {
            return Ok(stored.version.saturating_add(1));
        }
        check_limit("notifications", self.of(tenant).count() + 1, NOTIFICATIONS_MAX).map(|()| 1)
    }

    fn put(&mut self, header: &RecordHeader, name: &Arc<str>, version: u32, rule: &Sealed, channel: &Sealed) {
        let stored = self.stored.entry((header.tenant, name.clone())).or_insert_with(|| StoredNotification {
            rule: rule.clone(),
            channel: channel.clone(),
            version,
            updated_at: header.at,
            updated_by: header.actor.clone(),
            settled: header.sequence,
            begun: None,
            last: None,
            delayed: None,
            problems: BTreeMap::new(),
            acknowledged: BTreeMap::new(),
        });
        stored.rule = rule.clone();
        stored.channel = channel.clone();
        stored.version = version;
        stored.updated_at = header.at;
        stored.updated_by = header.actor.clone();
        stored.begun = None;
    }

    pub(crate) fn forget(&mut self, tenant: TenantId) {
        self.stored.retain(|(owner, _), _| *owner != tenant);
        self.trackers.retain(|(owner, _), _| *owner != tenant);
    }

    /// All notifications, with their tenants.
    pub fn all(&self) -> impl Iterator<Item = (TenantId, &Arc<str>, &StoredNotification)> {
        self.stored.iter().map(|((tenant, name), stored)| (*tenant, name, stored))
    }

    pub(crate) fn transfer(&mut self, source: &Self, transfer: Transfer, cluster_head: u64) {
        self.stored.extend(transfer.entries(&source.stored));
        for (key, mut tracker) in transfer.entries(&source.trackers) {
            Arc::make_mut(&mut tracker).follow_cluster_from(cluster_head);
            self.trackers.insert(key, tracker);
        }
    }
}

impl StoredNotification {
    fn evolve_incidents(&mut self, at: Timestamp, event: &IncidentEvent) {
        match event {
            IncidentEvent::Configured { .. } => {
                self.begun = None;
                self.delayed = None;
                self.problems.clear();
                self.acknowledged.clear();
            }
            IncidentEvent::Observed { log: Log::Tenant, up_to } => self.settled = *up_to,
            IncidentEvent::Delivered { .. } => self.last = Some((at, Delivery::Sent { messages: 1 })),
            IncidentEvent::Abandoned { error, .. } => {
                self.last = Some((at, Delivery::GivenUp { messages: 1, error: error.clone() }));
            }
            _ => {}
        }
    }
}

impl ClusterState {
    /// The notifications.
    #[must_use]
    pub fn notifications(&self) -> &Notifications {
        &self.notifications
    }

    /// Whether one of a notification's calendars forbids messages at `now`. A deleted calendar forbids nothing.
    ///
    /// It reads time zone data, which may differ between nodes, so it is never called while applying.
    #[must_use]
    pub fn is_quiet(&self, tenant: TenantId, name: &str, now: Timestamp) -> bool {
        let names =
            self.notifications.tracker(tenant, name).into_iter().flat_map(|one| &one.policy().calendars);
        let mut calendars = names.filter_map(|name| self.calendars.get(tenant, name));
        calendars.any(|stored| !stored.calendar.permits(now, Tz::UTC)) && !Bug::IgnoredQuietHours.is_planted()
    }

    pub(crate) fn evolve_notifications(&mut self, record: &Record, event: &NotificationEvent) {
        let tenant = record.header.tenant;
        let at = record.header.at;
        let Notifications { stored: all, trackers } = &mut self.notifications;
        match event {
            NotificationEvent::Put { name, version, rule, channel, .. } => {
                self.notifications.put(&record.header, name, *version, rule, channel);
            }
            NotificationEvent::Deleted { name, .. } => {
                all.remove(&(tenant, name.clone()));
                trackers.remove(&(tenant, name.clone()));
            }
            NotificationEvent::Incident { name, event, .. } => {
                if let Some(stored) = all.get_mut(&(tenant, name.clone())) {
                    stored.evolve_incidents(at, event);
                    let tracker = trackers.entry((tenant, name.clone())).or_default();
                    Arc::make_mut(tracker).evolve(name, &record.header, event);
                }
            }
            NotificationEvent::Begun { name, .. }
            | NotificationEvent::Settled { name, .. }
            | NotificationEvent::Acknowledged { name, .. }
            | NotificationEvent::Escalated { name, .. } => {
                if let Some(stored) = all.get_mut(&(tenant, name.clone())) {
                    stored.old_evolve_cursor(&record.header, event);
                }
            }
            NotificationEvent::Delayed { name, error, .. } => {
                if let Some(stored) = all.get_mut(&(tenant, name.clone())) {
                    stored.delayed = Some((at, error.clone()));
                }
            }
            NotificationEvent::Replayed { name, after, .. } => {
                if let Some(stored) = all.get_mut(&(tenant, name.clone())) {
                    // The new version restarts any delivery in progress.
                    stored.version = stored.version.saturating_add(1);
                    match trackers.get_mut(&(tenant, name.clone())) {
                        Some(tracker) => Arc::make_mut(tracker).request_replay(*after),
                        None => stored.old_evolve_cursor(&record.header, event),
                    }
                }
            }
        }
    }
}

impl ApplyContext<'_> {
    pub(crate) fn notify(&mut self, request: &NotificationRequest) -> Result<Accepted, Rejection> {
        let tenant = self.tenant;
        let since = Since;
        let all = &self.replica.notifications;
        let find = |name: &Arc<str>| {
            all.get(tenant, name).ok_or_else(|| Rejection::NoSuchNotification { name: name.clone(), since })
        };
        let has_policy = |name: &Arc<str>| all.tracker(tenant, name).is_some();
        let (event, accepted) = match request {
            NotificationRequest::Incident { name, request, .. } => {
                return self.change_incidents(name, request);
            }
            NotificationRequest::Due { notifications, .. } => return self.incidents_due(notifications),
            NotificationRequest::Acknowledge { name, task, until, .. } if has_policy(name) => {
                let request =
                    IncidentRequest::Acknowledge { selection: Selection::Task(*task), until: *until };
                return self.change_incidents(name, &request);
            }
            NotificationRequest::Begin { name, .. } | NotificationRequest::Settle { name, .. }
                if has_policy(name) =>
            {
                return Ok(Accepted::Done);
            }
            NotificationRequest::Put { name, rule, channel, .. } => {
                let version = all.next_version(tenant, name)?;
                let name = name.clone();
                let rule = rule.clone();
                let channel = channel.clone();
                let event = NotificationEvent::Put { name, version, rule, channel, since };
                (event, Accepted::Notification { version, since })
            }
            NotificationRequest::Delete { name, .. } => {
                find(name)?;
                (NotificationEvent::Deleted { name: name.clone(), since }, Accepted::Done)
            }
            NotificationRequest::Begin { name, .. }
            | NotificationRequest::Settle { name, .. }
            | NotificationRequest::Delay { name, .. }
            | NotificationRequest::Acknowledge { name, .. }
            | NotificationRequest::Escalate { name, .. } => {
                match find(name)?.old_decide_cursor(name, request)? {
                    Some(event) => (event, Accepted::Done),
                    None => return Ok(Accepted::Done),
                }
            }
            NotificationRequest::Replay { name, after, .. } => {
                find(name)?;
                (NotificationEvent::Replayed { name: name.clone(), after: *after, since }, Accepted::Done)
            }
        };
        self.record(tenant, Event::Notification(event));
        Ok(accepted)
    }
}
