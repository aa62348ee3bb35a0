//! Mergeable execution metrics: outcomes, durations and lateness.
//!
//! Milliseconds are exact below 64 and overestimated by at most 1/32 above that, so a million executions take
//! no more space than a thousand.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry as Slot;

use escapement_base::codec::{self, CodecError, Since};
use escapement_base::collecting::CollectTree as _;
use escapement_domain::executions::state::Status;
use escapement_domain::executions::usage::Usage;
use serde::{Deserialize, Serialize};

use super::buckets::{bucket_of, quantile};
use super::execution_summary::{ExecutionMetrics, combine_usage};

/// Base-2 logarithm of the number of buckets per power of two.
const BITS: u32 = 5;
/// Maximum encoded size for one interval: every bucket of all histograms, and every status.
const BYTES_MAX: usize = 192 * 1024;

/// Aggregated metrics of a set of executions.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExecutionAggregates {
    counts: BTreeMap<Status, u64>,
    /// Attempts after the first ones.
    pub retries: u64,
    /// Number that succeeded after a retry.
    pub saved: u64,
    /// Total CPU time and highest peak memory of their processes, or `None` if no process ran.
    pub usage: Option<Usage>,
    durations: MillisHistogram,
    lateness: MillisHistogram,
    #[serde(with = "Since::<23>")]
    start_delays: MillisHistogram,
}

/// Percentiles in milliseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Percentiles {
    /// The median.
    pub p50: u64,
    /// The 90th percentile.
    pub p90: u64,
    /// The 99th percentile.
    pub p99: u64,
    /// The maximum.
    pub max: u64,
}

/// A histogram of milliseconds, with the all-time maximum.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MillisHistogram {
    buckets: BTreeMap<u16, u64>,
    most: u64,
}

/// Decrements a count and removes the key at zero.
fn decrement<K: Ord>(counts: &mut BTreeMap<K, u64>, key: K) {
    if let Slot::Occupied(mut count) = counts.entry(key) {
        *count.get_mut() -= 1;
        if *count.get() == 0 {
            count.remove();
        }
    }
}

impl MillisHistogram {
    pub(super) fn add(&mut self, millis: u64) {
        *self.buckets.entry(bucket_of::<BITS>(millis)).or_default() += 1;
        self.most = self.most.max(millis);
    }

    /// Replaces one value with another. Returns whether the maximum may have been removed: the next greatest value is not
    /// known, so the histogram keeps it.
    pub(super) fn replace(&mut self, before: Option<u64>, after: Option<u64>) -> bool {
        let loses_maximum = before == Some(self.most) && after.unwrap_or(0) < self.most;
        if before != after {
            before.into_iter().for_each(|millis| decrement(&mut self.buckets, bucket_of::<BITS>(millis)));
            after.into_iter().for_each(|millis| self.add(millis));
        }
        loses_maximum
    }

    /// Merges another histogram.
    pub fn join(&mut self, other: &Self) {
        other.buckets.iter().for_each(|(bucket, count)| *self.buckets.entry(*bucket).or_default() += count);
        self.most = self.most.max(other.most);
    }

    /// The number of values.
    #[must_use]
    pub fn count(&self) -> u64 {
        self.buckets.values().sum()
    }

    /// Returns the quantile `per_mille`, or `None` if there are no values.
    #[must_use]
    pub fn quantile(&self, per_mille: u64) -> Option<u64> {
        quantile::<BITS>(&self.buckets, per_mille).map(|millis| millis.min(self.most))
    }

    fn spread(&self) -> Option<Percentiles> {
        let at = |per_mille| self.quantile(per_mille);
        Some(Percentiles { p50: at(500)?, p90: at(900)?, p99: at(990)?, max: self.most })
    }
}

impl ExecutionAggregates {
    /// Whether no execution is counted.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.counts.is_empty()
    }

    /// Adds an execution.
    pub fn add(&mut self, summary: &ExecutionMetrics) {
        self.change(None, summary);
    }

    /// Merges the metrics of other executions.
    pub fn join(&mut self, other: &Self) {
        other.counts.iter().for_each(|(status, count)| *self.counts.entry(*status).or_default() += count);
        self.retries += other.retries;
        self.saved += other.saved;
        self.add_usage(other.usage);
        self.durations.join(&other.durations);
        self.lateness.join(&other.lateness);
        self.start_delays.join(&other.start_delays);
    }

    /// Records a new or changed execution. Returns whether a maximum may now be too high.
    pub(super) fn change(&mut self, before: Option<&ExecutionMetrics>, after: &ExecutionMetrics) -> bool {
        let is_saved = |summary: &ExecutionMetrics| {
            u64::from(summary.status == Status::Succeeded && summary.retries > 0)
        };
        // Executions that predate these metrics are not counted in them.
        if let Some(before) = before {
            decrement(&mut self.counts, before.status);
            self.retries = self.retries.saturating_sub(before.retries.into());
            self.saved = self.saved.saturating_sub(is_saved(before));
        }
        *self.counts.entry(after.status).or_default() += 1;
        self.retries += u64::from(after.retries);
        self.saved += is_saved(after);
        if before.is_none_or(|before| before.usage.is_none()) {
            self.add_usage(after.usage);
        }

        let lost_maxima = [
            self.durations.replace(before.and_then(|before| before.took), after.took),
            self.lateness.replace(before.and_then(|before| before.late), after.late),
            self.start_delays.replace(before.and_then(|before| before.delay), after.delay),
        ];
        lost_maxima.contains(&true)
    }

    fn add_usage(&mut self, used: Option<Usage>) {
        self.usage = self.usage.into_iter().chain(used).reduce(combine_usage);
    }

    /// Returns the count for a status.
    #[must_use]
    pub fn of_status(&self, status: Status) -> u64 {
        self.counts.get(&status).copied().unwrap_or_default()
    }

    /// Returns the non-zero counts by status.
    #[must_use]
    pub fn by_status(&self) -> BTreeMap<&'static str, u64> {
        self.counts.iter().map(|(status, count)| (status.name(), *count)).collect_tree()
    }

    /// Returns the total count.
    #[must_use]
    pub fn count(&self) -> u64 {
        self.counts.values().sum()
    }

    /// Returns the number of final failures.
    #[must_use]
    pub fn failed(&self) -> u64 {
        Status::FAILURES.into_iter().map(|status| self.of_status(status)).sum()
    }

    /// How many succeeded.
    #[must_use]
    pub fn succeeded(&self) -> u64 {
        self.of_status(Status::Succeeded)
    }

    /// Returns successes per thousand of those that succeeded or failed, rounded down so that any failure is
    /// below 100 %.
    #[must_use]
    pub fn success_rate(&self) -> Option<u64> {
        let decided = self.succeeded() + self.failed();
        (decided > 0).then(|| self.succeeded() * 1_000 / decided)
    }

    /// Returns the durations of successful executions, from first attempt to finish.
    #[must_use]
    pub fn duration(&self) -> Option<Percentiles> {
        self.durations.spread()
    }

    /// Returns the lateness of fires, excluding backfills.
    #[must_use]
    pub fn lateness(&self) -> Option<Percentiles> {
        self.lateness.spread()
    }

    /// Returns the time from being due to the first attempt, of executions since format 23.
    #[must_use]
    pub fn start_delay(&self) -> Option<Percentiles> {
        self.start_delays.spread()
    }

    /// The histogram behind [`start_delay`](Self::start_delay).
    #[must_use]
    pub fn start_delays(&self) -> &MillisHistogram {
        &self.start_delays
    }

    /// The histogram behind [`duration`](Self::duration).
    #[must_use]
    pub fn durations(&self) -> &MillisHistogram {
        &self.durations
    }

    /// The histogram behind [`lateness`](Self::lateness).
    #[must_use]
    pub fn latenesses(&self) -> &MillisHistogram {
        &self.lateness
    }

    /// Clears the maxima, which cannot be decremented.
    #[cfg(test)]
    pub(super) fn without_maxima(mut self) -> Self {
        self.durations.most = 0;
        self.lateness.most = 0;
        self.start_delays.most = 0;
        self
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        codec::encode(self)
    }

    pub(super) fn decode(bytes: &[u8]) -> Result<Self, CodecError> {
        codec::decode::<_, BYTES_MAX>("figures", bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn spread(values: impl IntoIterator<Item = u64>) -> Option<Percentiles> {
        let mut millis = MillisHistogram::default();
        values.into_iter().for_each(|value| millis.add(value));
        millis.spread()
    }

    #[test]
    fn percentiles_are_upper_bounds() {
        assert_eq!(spread(1..=60), Some(Percentiles { p50: 30, p90: 54, p99: 60, max: 60 }));
        assert_eq!(spread([7]), Some(Percentiles { p50: 7, p90: 7, p99: 7, max: 7 }));
        assert_eq!(spread([]), None);
        let long = spread([1_000; 100]).expect("values");
        assert_eq!((long.p50, long.max), (1_000, 1_000), "never above the maximum");
    }
}
