//! The shared context of a run: virtual time, randomness and the trace.
//!
//! Invariant: random draws and trace events happen in the order of the run, so a seed determines exactly one
//! run. Time is tokio's paused clock, which advances only when all tasks are waiting.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use escapement_actors::ports::Entropy;
use escapement_base::timestamp::Timestamp;
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::rng::SimRng;
use crate::trace::{Trace, TraceDigest};

/// The time, randomness and trace of one run. Clones share them.
#[derive(Clone)]
pub(super) struct SimContext(Arc<Inner>);

struct Inner {
    begun: Instant,
    epoch: i64,
    skipped_ms: AtomicU64,
    rng: Mutex<SimRng>,
    trace: Mutex<Trace>,
}

impl SimContext {
    /// Starts simulated time at zero, which corresponds to the wall clock time `epoch`.
    pub(super) fn new(epoch: i64, rng: SimRng, verbose: bool) -> Self {
        let rng = Mutex::new(rng);
        let trace = Mutex::new(Trace::new(verbose));
        Self(Arc::new(Inner { begun: instant(), epoch, skipped_ms: AtomicU64::new(0), rng, trace }))
    }

    /// Simulated time in milliseconds.
    pub(super) fn now(&self) -> u64 {
        u64::try_from(self.elapsed().as_millis()).unwrap_or(u64::MAX)
    }

    /// The same to the nanosecond.
    pub(super) fn elapsed(&self) -> Duration {
        instant() - self.0.begun
    }

    /// Moves time forward in one step, at no cost. Each timer in that span fires once, at its end.
    pub(super) async fn skip(&self, span_ms: u64) {
        self.0.skipped_ms.fetch_add(span_ms, Ordering::Relaxed);
        tokio::time::advance(Duration::from_millis(span_ms)).await;
    }

    /// Simulated time without the skipped spans, in milliseconds.
    pub(super) fn uptime_ms(&self) -> u64 {
        self.now() - self.0.skipped_ms.load(Ordering::Relaxed)
    }

    /// The true wall clock.
    pub(super) fn wall(&self) -> Timestamp {
        Timestamp(self.0.epoch + self.now().cast_signed())
    }

    /// Draws from the run's only random generator.
    pub(super) fn draw<T>(&self, draw: impl FnOnce(&mut SimRng) -> T) -> T {
        draw(&mut self.0.rng.lock())
    }

    /// Records an event in the trace.
    pub(super) fn note(&self, numbers: &[u64], text: impl FnOnce() -> String) {
        self.0.trace.lock().note(self.now(), numbers, text);
    }

    /// The trace so far.
    pub(super) fn trace(&self) -> TraceDigest {
        self.0.trace.lock().digest()
    }
}

impl Entropy for SimContext {
    fn bits(&self) -> u128 {
        self.draw(SimRng::bits)
    }
}

#[expect(clippy::disallowed_methods, reason = "this is the adapter for virtual time")]
fn instant() -> Instant {
    Instant::now()
}
