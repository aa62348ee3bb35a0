//! Deadlines at which open circuit breakers allow a trial attempt.
//!
//! An entry stays until the state changes, so a proposal without a response is retried.

use std::collections::BTreeSet;
use std::sync::Arc;

use escapement_base::identifier::TenantId;
use escapement_base::limits::BREAKERS_PER_COMMAND_MAX;
use escapement_base::timestamp::Timestamp;
use escapement_domain::messages::event::{Event, PlacementEvent};
use escapement_domain::messages::record::Record;
use escapement_domain::placement::BreakerState;
use escapement_domain::state::ClusterState;

/// The deadlines of open breakers.
#[derive(Debug, Default)]
pub(super) struct Breakers(BTreeSet<(Timestamp, TenantId, Arc<str>)>);

impl Breakers {
    /// Collects the currently open breakers.
    pub(super) fn of(state: &ClusterState) -> Self {
        let open = state.queue().breakers().filter_map(|(tenant, target, known)| match known.state {
            BreakerState::Open { until: Some(until) } => Some((until, tenant, target.clone())),
            _ => None,
        });
        Self(open.collect())
    }

    /// Tracks a newly opened breaker.
    pub(super) fn on_record(&mut self, record: &Record) {
        if let Event::Placement(PlacementEvent::BreakerOpened { target, until: Some(until), .. }) =
            &record.event
        {
            self.0.insert((*until, record.header.tenant, target.clone()));
        }
    }

    /// Returns the breakers whose deadline has passed.
    pub(super) fn due(
        &mut self,
        cluster_state: &ClusterState,
        now: Timestamp,
    ) -> Vec<(TenantId, Arc<str>, Timestamp)> {
        let mut due = Vec::new();
        let past: Vec<_> = self.0.iter().take_while(|(until, ..)| *until <= now).cloned().collect();
        for entry in past {
            let (until, tenant, target) = &entry;
            let state = cluster_state.queue().breaker(*tenant, target).map(|known| known.state);
            if state != Some(BreakerState::Open { until: Some(*until) }) {
                self.0.remove(&entry);
            } else if due.len() < BREAKERS_PER_COMMAND_MAX {
                due.push((*tenant, target.clone(), *until));
            }
        }
        due
    }

    /// Returns the next deadline.
    pub(super) fn next(&self) -> Option<Timestamp> {
        self.0.first().map(|(until, ..)| *until)
    }
}
