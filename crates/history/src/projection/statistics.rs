//! A tenant's execution counts by status, and its recent fire lateness.
//!
//! Lateness is counted in buckets: exact below 16 ms, then eight per power of two. The window is the last
//! hour, per minute of record time, so the same records give the same counts.

use std::collections::BTreeMap;

use escapement_base::codec::{self, CodecError};
use escapement_base::timestamp::{Span, Timestamp};
use escapement_domain::executions::state::Status;
use serde::{Deserialize, Serialize};

use super::buckets::{bucket_of, quantile};

/// Minutes of fires whose lateness is kept.
const WINDOW_MINUTES: i64 = 60;
const MINUTE_MILLIS: i64 = 60_000;
/// Base-2 logarithm of the number of buckets per power of two.
const BITS: u32 = 3;
/// Bytes of one tenant's statistics: every bucket in every minute.
const BYTES_MAX: usize = 1024 * 1024;

/// The statistics of one tenant.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Statistics {
    counts: BTreeMap<Status, u64>,
    fires: u64,
    missed: u64,
    minutes: BTreeMap<i64, BTreeMap<u16, u32>>,
}

impl Statistics {
    /// Number of executions with this status, including those removed by retention.
    #[must_use]
    pub fn count(&self, status: Status) -> u64 {
        self.counts.get(&status).copied().unwrap_or(0)
    }

    /// Total number of occurrences that became executions.
    #[must_use]
    pub fn fires(&self) -> u64 {
        self.fires
    }

    /// Total number of missed occurrences.
    #[must_use]
    pub fn missed(&self) -> u64 {
        self.missed
    }

    /// Number of scheduled fires in the window.
    #[must_use]
    #[cfg(test)]
    pub(crate) fn recent_fires(&self) -> u64 {
        self.minutes.values().flat_map(BTreeMap::values).map(|count| u64::from(*count)).sum()
    }

    /// Returns the lateness quantile `per_mille` in the window, overestimated by at most one eighth. `None`
    /// if there were no fires.
    #[must_use]
    pub fn lateness(&self, per_mille: u64) -> Option<Span> {
        let mut merged: BTreeMap<u16, u64> = BTreeMap::new();
        for (bucket, count) in self.minutes.values().flatten() {
            *merged.entry(*bucket).or_default() += u64::from(*count);
        }
        quantile::<BITS>(&merged, per_mille).map(Span)
    }

    /// Adds another tenant's counts, for a cluster-wide view.
    pub fn add(&mut self, other: &Self) {
        for (status, count) in &other.counts {
            *self.counts.entry(*status).or_default() += count;
        }
        self.fires += other.fires;
        self.missed += other.missed;
        for (minute, buckets) in &other.minutes {
            let minute = self.minutes.entry(*minute).or_default();
            buckets.iter().for_each(|(bucket, count)| *minute.entry(*bucket).or_default() += count);
        }
        self.drop_old_minutes();
    }

    pub(super) fn record_transition(&mut self, before: Option<Status>, after: Status) {
        if let Some(before) = before {
            let count = self.counts.entry(before).or_default();
            *count = count.saturating_sub(1);
        }
        *self.counts.entry(after).or_default() += 1;
    }

    pub(super) fn fired(&mut self) {
        self.fires += 1;
    }

    pub(super) fn fired_late(&mut self, at: Timestamp, lateness: Span) {
        let minute = self.minutes.entry(at.0.div_euclid(MINUTE_MILLIS)).or_default();
        let count = minute.entry(bucket_of::<BITS>(lateness.0)).or_default();
        *count = count.saturating_add(1);
        self.drop_old_minutes();
    }

    pub(super) fn record_missed(&mut self, instants: u32) {
        self.missed += u64::from(instants);
    }

    fn drop_old_minutes(&mut self) {
        let Some((latest, _)) = self.minutes.last_key_value() else { return };
        let oldest = *latest - WINDOW_MINUTES;
        while let Some(first) = self.minutes.first_entry().filter(|first| *first.key() <= oldest) {
            first.remove();
        }
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        codec::encode(self)
    }

    pub(super) fn decode(bytes: &[u8]) -> Result<Self, CodecError> {
        codec::decode::<_, BYTES_MAX>("statistics", bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_last_hour_counts() {
        let mut statistics = Statistics::default();
        statistics.fired_late(Timestamp(0), Span(5_000));
        statistics.fired_late(Timestamp(59 * MINUTE_MILLIS), Span(3));
        assert_eq!(statistics.lateness(990).map(|span| span.0 >= 5_000), Some(true));
        statistics.fired_late(Timestamp(60 * MINUTE_MILLIS), Span(4));
        assert_eq!(statistics.recent_fires(), 2);
        assert_eq!(statistics.lateness(500), Some(Span(3)));
        assert_eq!(statistics.lateness(990), Some(Span(4)));
    }
}
