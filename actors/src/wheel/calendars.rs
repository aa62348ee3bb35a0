//! When the leader computes the state of each enforced calendar again.
//!
//! Invariant: a calendar is checked at the end of its state at the latest. A check that changes nothing proposes nothing.

use std::collections::BTreeMap;
use std::sync::Arc;

use escapement_base::collecting::CollectTree as _;
use escapement_base::identifier::TenantId;
use escapement_base::timestamp::{Span, Timestamp};
use escapement_domain::messages::command::Request;
use escapement_domain::messages::event::Event;
use escapement_domain::messages::record::Record;
use escapement_domain::starts::{StartEvent, StartRequest};
use escapement_domain::state::ClusterState;
use escapement_schedule::CalendarState;

/// The delay after a proposal that was not recorded, and while the tenant is moving.
const RETRY_DELAY: Span = Span(500);
/// A state that ends sooner is not extended.
const EXTENSION_LEAD_MIN: Span = Span::minutes(10);

type CalendarKey = (TenantId, Arc<str>);

/// The next check of each enforced calendar.
#[derive(Debug)]
pub(super) struct CalendarChecks {
    times: BTreeMap<CalendarKey, Timestamp>,
    next: Option<Timestamp>,
}

/// The end of a state may be only that of the search for a change, so it is checked when half of it has passed.
fn check_time(state: CalendarState, now: Timestamp) -> Timestamp {
    let left = state.until.since(now);
    if left > EXTENSION_LEAD_MIN { now.plus(Span(left.0 / 2)) } else { state.until }
}

impl CalendarChecks {
    /// Checks every calendar at once.
    pub(super) fn of(state: &ClusterState) -> Self {
        let keys = state.enforced_calendars().map(|(tenant, name, _)| (tenant, name.clone()));
        let times: BTreeMap<_, _> = keys.map(|key| (key, Timestamp::MIN)).collect_tree();
        Self { next: times.values().min().copied(), times }
    }

    fn set(&mut self, key: CalendarKey, time: Option<Timestamp>) {
        match time {
            Some(time) => self.times.insert(key, time),
            None => self.times.remove(&key),
        };
        self.next = self.times.values().min().copied();
    }

    pub(super) fn on_record(&mut self, Record { header, event, .. }: &Record, replica: &ClusterState) {
        match (event, event.start_event()) {
            (Event::ZoneDataAdopted(_), _) => *self = Self::of(replica),
            (Event::CalendarPut { name, .. }, _) | (_, Some(StartEvent::Calendar { name, .. })) => {
                let state = replica.calendar_state(header.tenant, name);
                self.set((header.tenant, name.clone()), state.map(|state| check_time(state, header.at)));
            }
            _ => {}
        }
    }

    /// Checks one calendar, so that many cannot delay the fires.
    pub(super) fn due(&mut self, cluster_state: &ClusterState, now: Timestamp) -> Option<Request> {
        // The state machine compares with logged time, which may be ahead of this clock.
        let now = now.max(cluster_state.logged());
        let next = self.next.filter(|next| *next <= now)?;
        let (tenant, name) = self.times.iter().find(|(_, time)| **time == next)?.0.clone();

        let Some((known, stored)) =
            cluster_state.calendar_state(tenant, &name).zip(cluster_state.calendars().get(tenant, &name))
        else {
            self.set((tenant, name), None);
            return None;
        };
        if cluster_state.tenant_name(tenant).is_none_or(|it| cluster_state.check_resident(it).is_err()) {
            self.set((tenant, name), Some(now.plus(RETRY_DELAY)));
            return None;
        }

        let state = stored.calendar.state_at(now);
        let time = if state == known { check_time(state, now) } else { now.plus(RETRY_DELAY) };
        self.set((tenant, name.clone()), Some(time));
        (state != known)
            .then(|| StartRequest::PlanCalendar { tenant, name, version: stored.version, state }.into())
    }

    pub(super) fn next(&self) -> Option<Timestamp> {
        self.next
    }
}

#[cfg(test)]
mod tests {
    use escapement_base::codec::{Since, VERSION};
    use escapement_base::identifier::CommandId;
    use escapement_domain::messages::command::{Client, Origin};
    use escapement_schedule::calendar::{Calendar, CalendarMode};

    use super::*;
    use crate::wheel::VirtualLeader;

    #[test]
    fn a_calendar_stays_open_for_years_and_changes_exactly_on_time() {
        let at = |text| Timestamp::parse(text).expect("an instant");
        let start = at("2026-01-01T00:00:00Z");
        let mut leader = VirtualLeader::new(start);
        leader
            .apply(Origin::Scheduler, Request::AdoptFormat { version: VERSION, since: Since })
            .expect("adopted");

        let days = vec!["2029-12-24".parse().expect("a day")];
        let calendar =
            Calendar { mode: CalendarMode::Exclude, days, is_enforced: true, ..Calendar::default() };
        let client = Client {
            command: CommandId(1),
            issued_at: start,
            idempotency: None,
            tenant: "acme".into(),
            subject: "ann".into(),
            correlation_id: "put".into(),
        };
        leader
            .apply(Origin::Client(client), Request::PutCalendar { name: "freeze".into(), calendar })
            .expect("saved");

        leader.advance(start);
        for _ in 0..50 {
            leader.advance(leader.next().expect("a check"));
        }

        let mut changes =
            Vec::from_iter(leader.records.iter().filter_map(|record| match record.event.start_event()? {
                StartEvent::Calendar { state, .. } => Some((record.header.at, state.is_open)),
                _ => None,
            }));
        changes.dedup_by_key(|(_, is_open)| *is_open);
        assert_eq!(
            changes,
            [(start, true), (at("2029-12-24T00:00:00Z"), false), (at("2029-12-25T00:00:00Z"), true)]
        );
    }
}
