//! When a condition began, if the replicated state records only that it holds.
//!
//! An open incident has the time. Otherwise this node reports when it first listed the condition, which it does regularly for
//! its metrics.

use std::collections::BTreeMap;

use escapement_base::identifier::TenantId;
use escapement_base::timestamp::{Span, Timestamp};
use escapement_domain::monitoring::incident::Subject;
use escapement_domain::state::ClusterState;
use parking_lot::Mutex;

use super::ProblemService;

/// A condition that was not listed for this long has ended. The metrics are sampled at least twice as often.
const FORGOTTEN_AFTER: Span = Span::minutes(10);

#[derive(Clone, Copy, Debug)]
struct Sightings {
    first: Timestamp,
    last: Timestamp,
}

/// The conditions that this node has listed recently.
#[derive(Debug, Default)]
pub(crate) struct Onsets(Mutex<BTreeMap<(TenantId, Subject), Sightings>>);

impl Onsets {
    /// Notes that a condition holds, and returns when it was first seen.
    fn note(&self, tenant: TenantId, subject: Subject, now: Timestamp) -> Timestamp {
        let mut known = self.0.lock();
        let seen = known.entry((tenant, subject)).or_insert(Sightings { first: now, last: now });
        seen.last = now;
        seen.first
    }

    /// Forgets a condition that has ended.
    pub(super) fn end(&self, tenant: TenantId, subject: Subject) {
        self.0.lock().remove(&(tenant, subject));
    }

    pub(super) fn prune(&self, now: Timestamp) {
        self.0.lock().retain(|_, seen| now.since(seen.last) <= FORGOTTEN_AFTER);
    }
}

/// When the first of a tenant's incidents about a subject opened.
pub(super) fn opened_at(tenant: TenantId, subject: &Subject, state: &ClusterState) -> Option<Timestamp> {
    let notifications = state.notifications();
    let trackers = notifications.of(tenant).filter_map(|(name, _)| notifications.tracker(tenant, name));
    trackers.filter_map(|tracker| tracker.incidents().get(subject)).map(|incident| incident.since).min()
}

impl ProblemService<'_> {
    /// Since when a condition that holds now has held.
    pub(super) fn onset(self, tenant: TenantId, subject: Subject, state: &ClusterState) -> Timestamp {
        let opened_at = opened_at(tenant, &subject, state);
        let first_seen = self.onsets.note(tenant, subject, self.now());
        opened_at.map_or(first_seen, |at| at.min(first_seen))
    }
}
