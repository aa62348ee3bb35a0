//! Deadlines of notifications: reminders, escalations, expiring acknowledgements, gathered messages, and the
//! end of quiet hours.
//!
//! An entry stays until the state changes, so a proposal without a response is retried.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use escapement_base::collecting::CollectTree as _;
use escapement_base::identifier::TenantId;
use escapement_base::limits::NOTIFICATIONS_DUE_PER_COMMAND_MAX;
use escapement_base::timestamp::{Span, Timestamp};
use escapement_domain::messages::event::Event;
use escapement_domain::messages::record::Record;
use escapement_domain::monitoring::notification::NotificationEvent;
use escapement_domain::state::ClusterState;

/// Calendars change between quiet and not quiet only at whole minutes.
const CALENDAR_STEP: Span = Span::minutes(1);

/// A notification's tenant and name.
type Key = (TenantId, Arc<str>);

/// The next deadline of each notification.
#[derive(Debug, Default)]
pub(super) struct IncidentTimers {
    deadlines: BTreeMap<Key, Timestamp>,
    by_time: BTreeSet<(Timestamp, Key)>,
    /// Notifications whose deadline must be read from the state again.
    changed: BTreeSet<Key>,
}

impl IncidentTimers {
    pub(super) fn of(state: &ClusterState) -> Self {
        let changed =
            state.notifications().all().map(|(tenant, name, _)| (tenant, name.clone())).collect_tree();
        Self { changed, ..Self::default() }
    }

    pub(super) fn on_record(&mut self, record: &Record) {
        let tenant = record.header.tenant;
        match &record.event {
            Event::Notification(NotificationEvent::Incident { name, .. }) => {
                self.changed.insert((tenant, name.clone()));
            }
            Event::CalendarPut { .. } | Event::CalendarDeleted { .. } => {
                self.changed.extend(self.deadlines.keys().filter(|(owner, _)| *owner == tenant).cloned());
            }
            _ => {}
        }
    }

    /// Returns the notifications that have due work and are not in quiet hours.
    pub(super) fn due(&mut self, state: &ClusterState, now: Timestamp) -> Vec<Key> {
        let past =
            self.by_time.iter().take_while(|(at, _)| *at <= now).take(NOTIFICATIONS_DUE_PER_COMMAND_MAX);
        self.changed.extend(past.map(|(_, key)| key.clone()));
        let mut due = Vec::new();
        for key in std::mem::take(&mut self.changed) {
            let (tenant, name) = &key;
            let mut deadline =
                state.notifications().tracker(*tenant, name).and_then(|one| one.next_deadline());
            if deadline.is_some_and(|at| at <= now) {
                if state.is_quiet(*tenant, name, now) {
                    deadline = Some(now.floor(CALENDAR_STEP).plus(CALENDAR_STEP));
                } else if due.len() < NOTIFICATIONS_DUE_PER_COMMAND_MAX {
                    due.push(key.clone());
                }
            }
            self.set(key, deadline);
        }
        due
    }

    fn set(&mut self, key: Key, deadline: Option<Timestamp>) {
        if let Some(before) = self.deadlines.remove(&key) {
            self.by_time.remove(&(before, key.clone()));
        }
        if let Some(deadline) = deadline {
            self.by_time.insert((deadline, key.clone()));
            self.deadlines.insert(key, deadline);
        }
    }

    pub(super) fn next(&self) -> Option<Timestamp> {
        if self.changed.is_empty() { self.by_time.first().map(|(at, _)| *at) } else { Some(Timestamp::MIN) }
    }
}
