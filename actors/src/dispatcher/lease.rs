//! The worker's side of its lease. Monotonic time is passed in as an argument.
//!
//! A lease counts from when its renewal was *sent*, so it expires here before it expires on the leader.
//! Starting an attempt needs more than continuing one: the local state must have reached the log index of a
//! renewal that is still valid. Otherwise a node with a stalled disk could start attempts that were revoked
//! long ago. Does not contain: clocks, messages, or attempts.

use std::collections::VecDeque;
use std::time::Duration;

use escapement_base::planted::Bug;

/// Maximum renewals remembered while the state lags behind them. Forgetting one can only delay a start.
const PENDING_RENEWALS_MAX: usize = 16;

/// A lease and the margin before its end.
#[derive(Clone, Debug)]
pub(super) struct Lease {
    until: Option<Duration>,
    /// Deadline for starting attempts from the current state.
    start_until: Option<Duration>,
    /// Log index and expiry of each renewal that the state has not reached yet.
    ahead: VecDeque<(u64, Duration)>,
    margin: Duration,
}

impl Lease {
    pub(super) fn none(margin: Duration) -> Self {
        Self { until: None, start_until: None, ahead: VecDeque::new(), margin }
    }

    /// Records a renewal that is valid for `length` from `sent` and was granted at log index `applied`.
    pub(super) fn renewed(&mut self, sent: Duration, length: Duration, applied: u64) {
        let until = sent + length;
        self.until = self.until.max(Some(until));
        if self.ahead.len() >= PENDING_RENEWALS_MAX {
            self.ahead.pop_front();
        }
        self.ahead.push_back((applied, until));
    }

    /// Records that the state has reached this index.
    pub(super) fn caught_up(&mut self, applied: u64) {
        let reached = self.ahead.iter().filter(|(index, _)| *index <= applied).map(|(_, until)| *until);
        self.start_until = self.start_until.max(reached.max());
        self.ahead.retain(|(index, _)| *index > applied);
    }

    /// Whether attempts may be started.
    pub(super) fn may_start(&self, now: Duration) -> bool {
        let until = self.start_until.map(|until| until.saturating_sub(self.margin));
        until.is_some_and(|until| now < until || Bug::IgnoredLease.is_planted())
    }

    /// Whether attempts may run.
    pub(super) fn is_fresh(&self, now: Duration) -> bool {
        self.safe_until().is_some_and(|until| now < until || Bug::IgnoredLease.is_planted())
    }

    /// Whether a lease existed and is now within its margin or expired.
    pub(super) fn has_lapsed(&self, now: Duration) -> bool {
        self.safe_until().is_some_and(|until| now >= until && !Bug::IgnoredLease.is_planted())
    }

    /// The time at which all running attempts must be killed.
    pub(super) fn safe_until(&self) -> Option<Duration> {
        self.until.map(|until| until.saturating_sub(self.margin))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lease_counts_from_its_request_and_ends_early() {
        let mut lease = Lease::none(Duration::from_millis(500));
        assert!(!lease.is_fresh(Duration::ZERO) && !lease.has_lapsed(Duration::from_secs(9)));
        lease.renewed(Duration::from_secs(10), Duration::from_secs(3), 7);
        assert!(lease.is_fresh(Duration::from_millis(12_499)));
        assert!(lease.has_lapsed(Duration::from_millis(12_500)));
        lease.renewed(Duration::from_secs(9), Duration::from_secs(3), 7);
        assert_eq!(
            lease.safe_until(),
            Some(Duration::from_millis(12_500)),
            "a late response does not shorten the lease"
        );
    }

    #[test]
    fn nothing_starts_from_a_state_older_than_every_valid_lease() {
        let second = Duration::from_secs;
        let mut lease = Lease::none(Duration::from_millis(500));
        lease.renewed(second(10), second(3), 7);
        assert!(lease.is_fresh(second(11)) && !lease.may_start(second(11)), "the state may be stale");
        lease.caught_up(6);
        assert!(!lease.may_start(second(11)));
        lease.renewed(second(11), second(3), 9);
        lease.caught_up(8);
        assert!(lease.may_start(second(12)), "one of them is enough");
        assert!(!lease.may_start(Duration::from_millis(12_500)), "until that one ends");
        assert!(lease.is_fresh(second(13)), "running attempts may continue");
        lease.caught_up(9);
        assert!(lease.may_start(second(13)));
    }
}
