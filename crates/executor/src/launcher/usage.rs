//! Measures the resources that a guardian's programs have used.
//!
//! The kernel keeps one total of CPU time, and one peak of memory, for all children that a process has reaped.

use escapement_domain::executions::usage::Usage;
use nix::sys::resource::{UsageWho, getrusage};
use nix::sys::time::TimeValLike as _;

/// How much an earlier program of the same guardian may add to the peak that is reported for a program.
const PEAK_ERROR_BYTES_MAX: u64 = 4 << 20;

/// The usage of a guardian's children so far.
#[derive(Clone, Copy, Default)]
pub(super) struct TotalUsage {
    cpu_micros: u64,
    peak_bytes: u64,
}

impl TotalUsage {
    pub(super) fn now() -> Option<Self> {
        Self::of(UsageWho::RUSAGE_CHILDREN)
    }

    fn of(who: UsageWho) -> Option<Self> {
        let usage = getrusage(who).ok()?;
        Some(Self {
            cpu_micros: u64::try_from((usage.user_time() + usage.system_time()).num_microseconds()).ok()?,
            // `ru_maxrss` is in KiB.
            peak_bytes: u64::try_from(usage.max_rss()).ok()?.saturating_mul(1_024),
        })
    }

    /// The usage of the program that has run since `before`.
    pub(super) fn since(self, before: Self) -> Usage {
        let cpu_ms = self.cpu_micros.saturating_sub(before.cpu_micros) / 1_000;
        Usage { cpu_ms, peak_memory_bytes: self.peak_bytes }
    }

    /// Whether the peak so far would hide that of the next program, which begins as a copy of the guardian.
    pub(super) fn hides_next_peak(self) -> bool {
        Self::of(UsageWho::RUSAGE_SELF)
            .is_none_or(|own| self.peak_bytes > own.peak_bytes + PEAK_ERROR_BYTES_MAX)
    }
}
