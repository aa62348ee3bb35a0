//! The time that hosts are given to check their clocks.
//!
//! Only the leader compares its clock with the others, and any node may serve an agent. A node therefore passes its time
//! on only if that agreed with the last record when it was applied, and has not jumped since.

use escapement_actors::ports::Clock;
use escapement_base::timestamp::Timestamp;
use parking_lot::Mutex;

/// Covers the tolerance between the nodes' clocks and the delay of a commit, in ms.
const DIFFERENCE_MS_MAX: u64 = 3_000;

/// The offset of this node's wall clock from its monotonic clock, in ms, if the last record has confirmed it.
#[derive(Debug, Default)]
pub(super) struct ClusterTime(Mutex<Option<i64>>);

fn read(clock: &dyn Clock) -> (Timestamp, i64) {
    let now = clock.now();
    (now, now.0.saturating_sub(i64::try_from(clock.monotonic().as_millis()).unwrap_or(i64::MAX)))
}

impl ClusterTime {
    /// Compares the clock with the time of a record that has just been applied.
    pub(super) fn compare(&self, clock: &dyn Clock, recorded: Timestamp) {
        let (now, offset) = read(clock);
        *self.0.lock() = (now.0.abs_diff(recorded.0) <= DIFFERENCE_MS_MAX).then_some(offset);
    }

    pub(super) fn now(&self, clock: &dyn Clock) -> Option<Timestamp> {
        let (now, offset) = read(clock);
        self.0.lock().filter(|confirmed| confirmed.abs_diff(offset) <= DIFFERENCE_MS_MAX).map(|_| now)
    }
}
