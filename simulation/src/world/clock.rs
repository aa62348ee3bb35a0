//! A machine's clock, which drifts and jumps.
//!
//! Invariant: monotonic time never goes back and drifts with the wall clock. A jump moves only the wall
//! clock.

use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use escapement_actors::ports::Clock;
use escapement_base::timestamp::Timestamp;

use super::context::SimContext;

/// Maximum drift in parts per million, as for a cheap quartz.
const DRIFT_MAX_PPM: u64 = 100;
/// Maximum offset of a synchronized clock, in ms.
const SYNCED_OFFSET_MAX_MS: u64 = 40;

/// A machine's clock.
pub(super) struct MachineClock {
    context: SimContext,
    drift_ppm: i64,
    /// The wall clock's offset from the true time, excluding drift, in ms.
    ahead: AtomicI64,
}

impl MachineClock {
    pub(super) fn new(context: &SimContext) -> Self {
        let (drift_ppm, ahead) =
            context.draw(|rng| (rng.around(DRIFT_MAX_PPM), rng.around(SYNCED_OFFSET_MAX_MS)));
        Self { context: context.clone(), drift_ppm, ahead: AtomicI64::new(ahead) }
    }

    /// Moves the wall clock.
    pub(super) fn jump(&self, by_ms: i64) {
        self.ahead.fetch_add(by_ms, Ordering::Relaxed);
    }

    /// Corrects the wall clock, as a time service does.
    pub(super) fn synchronize(&self) {
        self.ahead.store(-self.drifted_ms(), Ordering::Relaxed);
    }

    /// A machine sets its clock when it boots, so an outage adds no drift.
    fn drifted_ms(&self) -> i64 {
        self.context.uptime_ms().cast_signed() * self.drift_ppm / 1_000_000
    }
}

impl Clock for MachineClock {
    fn now(&self) -> Timestamp {
        Timestamp(self.context.wall().0 + self.drifted_ms() + self.ahead.load(Ordering::Relaxed))
    }

    fn monotonic(&self) -> Duration {
        let elapsed = self.context.elapsed();
        let drift = elapsed.as_nanos().cast_signed() * i128::from(self.drift_ppm) / 1_000_000;
        let nanos = (elapsed.as_nanos().cast_signed() + drift).max(0).cast_unsigned();
        Duration::from_nanos(u64::try_from(nanos).unwrap_or(u64::MAX))
    }
}
