//! Checks whether this node has enough free disk space for new work.
//!
//! A node stops if it cannot write its log. New work is therefore rejected while there is still space for
//! running work to finish, and accepted again automatically once space is freed. The disk is checked on
//! admission, at a limited rate, and each level change is logged once. Does not contain: freeing space.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use crate::ports::{Clock, DiskMonitor, Space};

/// How long a disk space reading is cached.
const CACHE_TTL: Duration = Duration::from_millis(250);
/// The default reserve for running work: this many bytes, but at most this fraction of the disk.
pub const RESERVE_BYTES: u64 = 256 << 20;
const RESERVE_PART: u64 = 10;
/// The default reserve grows by this many times the state, which pruning writes before it frees anything, but at most
/// by this fraction of the disk.
const STATE_COPIES: u64 = 4;
const STATE_PART: u64 = 2;
/// The warning threshold: this many reserves or this fraction of the disk, whichever is larger. The fraction
/// is capped at this many bytes.
const WARNING_RESERVES: u64 = 4;
const WARNING_PART: u64 = 20;
const WARNING_BYTES_MAX: u64 = 10 << 30;

/// Dispensable files are removed below this many reserves, so that they do not keep up the warning of a small disk.
const NEAR_RESERVES: u64 = WARNING_RESERVES + 1;

/// The level of free disk space.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Level {
    /// Enough.
    #[default]
    Ample,
    /// Low: the operator should free space.
    Scarce,
    /// Only the reserve for running work is left, so new work is rejected.
    Exhausted,
}

/// Monitors a node's free disk space. Shared by everything that admits work.
pub struct DiskSpaceWatch {
    disk: Arc<dyn DiskMonitor>,
    clock: Arc<dyn Clock>,
    reserve: Option<u64>,
    reading: Mutex<LastReading>,
}

#[derive(Default)]
struct LastReading {
    /// On the monotonic clock.
    at: Option<Duration>,
    level: Level,
    state_bytes: u64,
}

impl std::fmt::Debug for DiskSpaceWatch {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("RoomWatch").field("level", &self.reading.lock().level).finish_non_exhaustive()
    }
}

impl DiskSpaceWatch {
    /// Monitors a disk, reserving `reserve` bytes for running work. The default depends on the disk size.
    #[must_use]
    pub fn new(disk: Arc<dyn DiskMonitor>, clock: Arc<dyn Clock>, reserve: Option<u64>) -> Arc<Self> {
        Arc::new(Self { disk, clock, reserve, reading: Mutex::default() })
    }

    /// Returns the disk.
    #[must_use]
    pub fn disk(&self) -> &dyn DiskMonitor {
        &*self.disk
    }

    /// Sets the size of the replicated state, with which the default reserve grows.
    pub fn set_state_bytes(&self, bytes: u64) {
        self.reading.lock().state_bytes = bytes;
    }

    /// Returns the current level of free space.
    pub fn level(&self) -> Level {
        let now = self.clock.monotonic();
        let mut reading = self.reading.lock();
        if reading.at.is_some_and(|at| now.saturating_sub(at) < CACHE_TTL) {
            return reading.level;
        }
        reading.at = Some(now);
        match self.disk.space() {
            Ok(space) => {
                let before = reading.level;
                let reserve = self.reserve_on(space);
                let for_pruning = self.reserve_for_pruning(space, reading.state_bytes);
                let usable = Space { free: space.free.saturating_sub(for_pruning), ..space };
                reading.level = classify(usable, reserve, before);
                if reading.level != before {
                    log_level_change(reading.level, space, reserve + for_pruning);
                }
            }
            // Free space is unknown. Writes will fail if the disk is full.
            Err(error) => tracing::debug!(%error, "cannot read the free disk space"),
        }
        reading.level
    }

    /// Whether new work must be rejected.
    pub fn is_exhausted(&self) -> bool {
        self.level() == Level::Exhausted
    }

    /// Whether dispensable files should be removed. It is not cached, so that each removal shows at once.
    pub fn is_near_reserve(&self) -> bool {
        self.usable_and_reserve()
            .is_some_and(|(usable, reserve)| usable < reserve.saturating_mul(NEAR_RESERVES))
    }

    /// The free bytes that pruning does not need, if they are known, and the reserve for running work. It is not cached.
    pub fn usable_and_reserve(&self) -> Option<(u64, u64)> {
        let state_bytes = self.reading.lock().state_bytes;
        let space = self.disk.space().ok()?;
        Some((
            space.free.saturating_sub(self.reserve_for_pruning(space, state_bytes)),
            self.reserve_on(space),
        ))
    }

    fn reserve_on(&self, space: Space) -> u64 {
        self.reserve.unwrap_or(RESERVE_BYTES.min(space.size / RESERVE_PART))
    }

    fn reserve_for_pruning(&self, space: Space, state_bytes: u64) -> u64 {
        match self.reserve {
            Some(_) => 0,
            None => (STATE_COPIES * state_bytes).min(space.size / STATE_PART),
        }
    }
}

/// Hysteresis: a level improves only when free space is a quarter above its threshold.
fn classify(space: Space, reserve: u64, before: Level) -> Level {
    let warning =
        reserve.saturating_mul(WARNING_RESERVES).max((space.size / WARNING_PART).min(WARNING_BYTES_MAX));
    let below = |limit: u64, level: Level| {
        let limit = if before >= level { limit.saturating_add(limit / 4) } else { limit };
        space.free < limit
    };
    match () {
        () if below(reserve, Level::Exhausted) => Level::Exhausted,
        () if below(warning, Level::Scarce) => Level::Scarce,
        () => Level::Ample,
    }
}

fn log_level_change(level: Level, space: Space, reserve: u64) {
    let free_mib = space.free >> 20;
    let reserve_mib = reserve >> 20;
    match level {
        Level::Ample => tracing::info!(free_mib, "free disk space recovered"),
        Level::Scarce => {
            tracing::warn!(
                free_mib,
                reserve_mib,
                "disk space is low: new work will be rejected below the reserve"
            );
        }
        Level::Exhausted => tracing::error!(
            free_mib,
            reserve_mib,
            "the disk is full except for the reserve for running work: rejecting new work until space is freed"
        ),
    }
}

#[cfg(test)]
mod tests {
    use std::io;
    use std::sync::atomic::{AtomicU64, Ordering};

    use escapement_base::timestamp::Timestamp;

    use super::*;
    use crate::ports::DiskUse;

    const MIB: u64 = 1 << 20;

    /// A disk of 1,000 MiB, and a clock that advances one second per reading.
    struct FakeDisk {
        free_mib: AtomicU64,
        readings: AtomicU64,
    }

    impl DiskMonitor for FakeDisk {
        fn space(&self) -> io::Result<Space> {
            Ok(Space { size: 1_000 * MIB, free: self.free_mib.load(Ordering::Relaxed) * MIB })
        }

        fn used(&self) -> DiskUse {
            DiskUse::default()
        }
    }

    impl Clock for FakeDisk {
        fn now(&self) -> Timestamp {
            Timestamp(0)
        }

        fn monotonic(&self) -> Duration {
            Duration::from_secs(self.readings.fetch_add(1, Ordering::Relaxed))
        }
    }

    #[track_caller]
    fn check(reserve_mib: Option<u64>, free_mib: &[u64], expected: &[Level]) {
        let stage = Arc::new(FakeDisk { free_mib: AtomicU64::new(0), readings: AtomicU64::new(0) });
        let watch = DiskSpaceWatch::new(stage.clone(), stage.clone(), reserve_mib.map(|mib| mib * MIB));
        let levels = free_mib.iter().map(|free| {
            stage.free_mib.store(*free, Ordering::Relaxed);
            watch.level()
        });
        assert_eq!(levels.collect::<Vec<_>>(), expected);
    }

    #[test]
    fn the_default_reserve_has_room_to_prune_a_backlog() {
        let disk = Arc::new(FakeDisk { free_mib: AtomicU64::new(299), readings: AtomicU64::new(0) });
        let watch = DiskSpaceWatch::new(disk.clone(), disk, None);
        watch.set_state_bytes(49 * MIB);
        assert_eq!(watch.level(), Level::Scarce);
        watch.set_state_bytes(50 * MIB);
        assert_eq!(watch.level(), Level::Exhausted);
    }

    #[test]
    fn a_filling_disk_warns_first_and_recovers_with_hysteresis() {
        use Level::{Ample, Exhausted, Scarce};
        check(
            None,
            &[900, 399, 100, 99, 124, 125, 499, 500],
            &[Ample, Scarce, Scarce, Exhausted, Exhausted, Scarce, Scarce, Ample],
        );
        check(Some(10), &[51, 49, 9, 13], &[Ample, Scarce, Exhausted, Scarce]);
        check(Some(0), &[0], &[Scarce]);
    }
}
