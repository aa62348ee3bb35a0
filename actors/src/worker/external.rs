//! Leases of external workers. Monotonic time is passed in as an argument.
//!
//! The state records who holds each attempt and the lease duration. The time of the last heartbeat is known
//! only here, so a new leader grants every lease in full. Invariant: a lease found to have ended is never
//! extended. Does not contain: clocks, the log, or mailboxes.

use std::collections::BTreeMap;
use std::time::Duration;

use escapement_base::identifier::ExecutionId;
use escapement_base::timestamp::Timestamp;
use escapement_domain::executions::state::{Execution, Holder};
use escapement_domain::messages::command::LeaseEnd;
use escapement_domain::placement::lease::OVERRUN_MAX;
use escapement_domain::state::ClusterState;

/// How long after a timeout heartbeats return an expired lease instead of `cancel`. The SDKs of release 0.3.0 pass whichever they
/// see first on to the job, as the reason to stop.
const TIMEOUT_NOTICE: Duration = Duration::from_secs(1);

/// An attempt: the execution, and its fencing token.
pub(super) type AttemptKey = (ExecutionId, u64);

/// Leases by attempt.
#[derive(Debug, Default)]
pub(super) struct ExternalLeases {
    leases: BTreeMap<AttemptKey, Lease>,
}

/// One lease, on the monotonic clock.
#[derive(Clone, Copy, Debug)]
struct Lease {
    until: Duration,
    /// When the attempt times out.
    times_out: Duration,
    ended: bool,
}

impl Lease {
    /// The time beyond which no heartbeat keeps it.
    fn limit(&self, state: &ClusterState, open: &Execution, now: Duration) -> Duration {
        let is_kept = self.times_out <= now && state.outlasts_timeout(open);
        if is_kept { self.times_out + Duration::from(OVERRUN_MAX) } else { self.times_out }
    }
}

impl ExternalLeases {
    /// Syncs the table with the state: new attempts get a full lease, and finished ones are removed. Returns
    /// the ended leases, repeatedly until the state records them.
    pub(super) fn sweep(
        &mut self,
        state: &ClusterState,
        now: Duration,
        wall_clock: Timestamp,
        limit: usize,
    ) -> Vec<LeaseEnd> {
        let mut present = BTreeMap::new();
        let mut ends = Vec::new();
        for open in state.leased().filter(|open| !state.monitors().is_run(open)) {
            let Some((key, lease)) = held(open) else { continue };
            let known = self.leases.get(&key).copied();
            let mut lease = known.unwrap_or_else(|| begin(open, lease, now, wall_clock));
            let timed_out = lease.times_out <= now && !open.has_overrun();
            lease.ended |= lease.until.min(lease.limit(state, open, now)) <= now;
            if (lease.ended || timed_out) && ends.len() < limit {
                ends.push(LeaseEnd { execution: key.0, token: key.1, timed_out });
            }
            present.insert(key, lease);
        }
        self.leases = present;
        ends
    }

    /// Extends a lease; `None` if it has ended, or the state does not know it.
    pub(super) fn extend(
        &mut self,
        state: &ClusterState,
        open: &Execution,
        token: u64,
        now: Duration,
        wall_clock: Timestamp,
    ) -> Option<Duration> {
        let (key, length) = held(open).filter(|((_, held), _)| *held == token)?;
        let lease = self.leases.entry(key).or_insert_with(|| begin(open, length, now, wall_clock));
        let limit = lease.limit(state, open, now);
        if lease.ended || lease.until.min(limit) <= now {
            return None;
        }
        lease.until = lease.until.max(now + length);

        let end = if open.has_overrun() && lease.times_out + TIMEOUT_NOTICE <= now {
            limit
        } else {
            lease.times_out
        };
        Some(length.min(end.saturating_sub(now)))
    }

    /// Clears the table when this node becomes leader, so that every lease is granted in full.
    pub(super) fn begin(&mut self) {
        self.leases.clear();
    }
}

/// Returns the attempt that an external worker holds for an execution, and its lease duration.
fn held(open: &Execution) -> Option<(AttemptKey, Duration)> {
    let grant = open.grant()?;
    match &grant.holder {
        Holder::Outside { lease, .. } => Some(((open.id, grant.token), Duration::from_millis(lease.0))),
        Holder::Node { .. } | Holder::Cluster { .. } | Holder::Agent { .. } => None,
    }
}

fn begin(open: &Execution, lease: Duration, now: Duration, wall_clock: Timestamp) -> Lease {
    let since = open.grant().map_or(wall_clock, |grant| grant.since);
    let left = open.rules.timeout.0.saturating_sub(wall_clock.since(since).0);

    // An earlier leader may have promised the worker a full lease, and this node's clock may be ahead of that leader's.
    let promised = if open.has_overrun() { Duration::ZERO } else { lease.min(open.rules.timeout.into()) };
    Lease { until: now + lease, times_out: now + Duration::from_millis(left).max(promised), ended: false }
}
