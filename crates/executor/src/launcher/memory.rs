//! Measures the memory usage of a program's process tree.
//!
//! Counts resident private and shared memory and swap, but not reserved address space or file-backed pages.
//! Pages shared after a fork count once.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::procfs::{children, memory_bytes, resident_bytes};

/// The assumed maximum growth of a program, in bytes per millisecond.
const GROWTH_PER_MS: u64 = 4 << 20;
/// Bounds of the poll interval.
const POLL_INTERVAL_MS: std::ops::RangeInclusive<u64> = 5..=1_000;

/// Returns `None` if the descendants of this process use more than `limit` bytes. Otherwise returns the time
/// until the next check, which shrinks as they approach the limit.
pub(super) fn check(limit: u64) -> Option<Duration> {
    let left = limit.checked_sub(used(limit))?;
    let pause = (left / GROWTH_PER_MS).clamp(*POLL_INTERVAL_MS.start(), *POLL_INTERVAL_MS.end());
    Some(Duration::from_millis(pause))
}

fn used(limit: u64) -> u64 {
    let family = descendants();
    let sum = |of: fn(u32) -> Option<u64>| family.iter().filter_map(|pid| of(*pid)).sum::<u64>();
    match sum(resident_bytes) {
        // Proportional accounting walks every page, so it is used only when the cheap sum exceeds the limit.
        resident_total if resident_total > limit => {
            sum(|pid| proportional_bytes(pid).or_else(|| resident_bytes(pid)))
        }
        resident_total => resident_total,
    }
}

/// A process's memory, with shared pages counted proportionally (PSS).
fn proportional_bytes(pid: u32) -> Option<u64> {
    memory_bytes(pid, "smaps_rollup", &["Pss_Anon:", "Pss_Shmem:", "SwapPss:"])
}

/// The descendants of this process.
fn descendants() -> BTreeSet<u32> {
    let mut family = BTreeSet::new();
    let mut new = vec![std::process::id()];
    while let Some(parent) = new.pop() {
        new.extend(children(parent).into_iter().filter(|child| family.insert(*child)));
    }
    family
}
