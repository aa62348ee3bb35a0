//! The length of a node's lease.
//!
//! The leader states the length in each renewal, so leader and worker agree on it. A new leader, however,
//! must wait out the leases of its predecessors, which may have had another configuration or release. The
//! replicated state therefore records an upper bound: a leader raises it before it grants longer leases, and
//! lowers it only after all longer ones have expired.
//!
//! Invariant: no valid lease is longer than the recorded bound.

use std::time::Duration;

use super::LEASE;

/// The default lease for a maximum election timeout. It outlasts a leader failure with a split vote.
#[must_use]
pub fn default_lease(election_max: Duration) -> Duration {
    (Duration::from_secs(1) + 5 * election_max).max(LEASE)
}

/// The shortest lease that outlasts a leader failure without a split vote.
///
/// A follower waits for the leader's own lease and then for its election timeout, up to `election_max` each.
/// The rest covers the age of the last renewal, the next renewal, and the margin by which a worker stops
/// early.
#[must_use]
pub fn shortest_lease(election_max: Duration) -> Duration {
    (Duration::from_secs(2) + 2 * election_max).max(LEASE)
}

/// Whether a leader that has led for `led_for` should replace the `recorded` bound with the `configured`
/// length now.
pub(super) fn should_record(configured: Duration, recorded: Duration, led_for: Duration) -> bool {
    configured > recorded || (configured < recorded && led_for >= recorded)
}
