//! Measures a node's history against `execution.keep_history_bytes`.
//!
//! Files of events and output free their space at once. The store shrinks later, and grows while it is rewritten, so
//! pruning until the directories fit would remove too much. The store therefore counts in proportion to those files,
//! at the lowest recent ratio.

use std::collections::VecDeque;
use std::time::Duration;

/// How long the store may take to return the space of pruned rows.
const SHRINK_DELAY_MAX: Duration = Duration::from_secs(30 * 60);
/// Pruning goes this fraction below the limit, because each run may write a compaction snapshot.
const HEADROOM_PART: u64 = 10;

/// The size of a history in bytes.
#[derive(Clone, Copy, Debug)]
pub(super) struct HistorySize {
    /// Events and output.
    pub(super) files: u64,
    pub(super) store: u64,
}

/// See the [module](self).
#[derive(Debug)]
pub(super) struct HistoryLimit {
    bytes_max: u64,
    /// Recent sizes, with their times on the monotonic clock.
    recent: VecDeque<(Duration, HistorySize)>,
}

impl HistoryLimit {
    pub(super) fn new(bytes_max: u64) -> Self {
        Self { bytes_max, recent: VecDeque::new() }
    }

    /// Records a measurement, and returns the bytes of files to prune if the history is too large.
    pub(super) fn excess(&mut self, now: Duration, size: HistorySize) -> Option<u64> {
        self.recent.retain(|(at, _)| now.saturating_sub(*at) <= SHRINK_DELAY_MAX);
        self.recent.push_back((now, size));

        let store =
            self.recent.iter().filter_map(|(_, then)| scaled(then.store, size.files, then.files)).min()?;
        let total = size.files.saturating_add(store);
        if total <= self.bytes_max {
            return None;
        }
        let goal = self.bytes_max - self.bytes_max / HEADROOM_PART;
        scaled(size.files, total - goal, total)
    }
}

fn scaled(value: u64, numerator: u64, denominator: u64) -> Option<u64> {
    (u128::from(value) * u128::from(numerator)).checked_div(denominator.into())?.try_into().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_store_that_shrinks_late_causes_no_further_pruning() {
        let mut limit = HistoryLimit::new(1_000);
        let mut excess = |minute: u64, files, store| {
            limit.excess(Duration::from_secs(60 * minute), HistorySize { files, store })
        };
        assert_eq!(excess(0, 0, 10), None);
        assert_eq!(excess(1, 500, 500), None);
        assert_eq!(excess(2, 1_000, 1_000), Some(550));
        assert_eq!(excess(3, 450, 1_000), None);
        assert_eq!(excess(4, 450, 1_450), None, "it is being rewritten");
        assert_eq!(excess(40, 450, 900), Some(150), "its rows are larger than estimated");
    }
}
