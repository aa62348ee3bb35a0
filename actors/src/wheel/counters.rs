//! The timer wheel's counters, for metrics.

use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};

/// Counters that the wheel updates and any thread can read.
#[derive(Debug, Default)]
pub(crate) struct WheelCounters {
    pub(super) turning: AtomicBool,
    pub(super) timers: AtomicUsize,
    pub(super) fired: AtomicU64,
    pub(super) batches: AtomicU64,
    pub(super) failed: AtomicU64,
}

/// A snapshot of the counters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WheelCounts {
    /// Whether the wheel is filled and this node leads.
    pub turning: bool,
    /// Timers in the wheel.
    pub timers: usize,
    /// Occurrences that its proposals turned into executions.
    pub fired: u64,
    /// Fire commands proposed.
    pub batches: u64,
    /// Proposals without a response.
    pub failed: u64,
}

impl WheelCounters {
    /// Reads the counters.
    #[must_use]
    pub(crate) fn counts(&self) -> WheelCounts {
        WheelCounts {
            turning: self.turning.load(Ordering::Relaxed),
            timers: self.timers.load(Ordering::Relaxed),
            fired: self.fired.load(Ordering::Relaxed),
            batches: self.batches.load(Ordering::Relaxed),
            failed: self.failed.load(Ordering::Relaxed),
        }
    }
}
