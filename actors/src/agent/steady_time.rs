//! The time by which a host starts lent occurrences. Both clocks are passed in as arguments.
//!
//! It is the host's wall clock, as long as that advances with the monotonic clock. After a jump it continues from before
//! the jump, until the cluster's clock decides. Without contact it follows a jump that lasts, because the machine may
//! have been paused, or have booted with a wrong time.

use std::time::Duration;

use escapement_base::planted::Bug;
use escapement_base::timestamp::Timestamp;
use escapement_domain::hosts::loan::CLOCK_ERROR_MAX;

/// A smaller change of the wall clock is an adjustment, in ms.
const JUMP_MS_MIN: u64 = 2_000;
/// How long a jump must last to be followed without contact.
const JUMP_DELAY: Duration = Duration::from_secs(10 * 60);

/// Offsets are from the monotonic clock, in ms.
#[derive(Debug)]
pub(super) struct SteadyTime {
    offset: i64,
    jump: Option<Jump>,
}

#[derive(Clone, Copy, Debug)]
struct Jump {
    offset: i64,
    /// When it is followed; never, once the cluster has contradicted it.
    followed_at: Option<Duration>,
}

fn millis(monotonic: Duration) -> i64 {
    i64::try_from(monotonic.as_millis()).unwrap_or(i64::MAX)
}

impl SteadyTime {
    pub(super) fn new(wall: Timestamp, monotonic: Duration) -> Self {
        Self { offset: wall.0 - millis(monotonic), jump: None }
    }

    pub(super) fn now(&mut self, wall: Timestamp, monotonic: Duration) -> Timestamp {
        let offset = wall.0 - millis(monotonic);
        let known = self.jump.filter(|jump| jump.offset.abs_diff(offset) < JUMP_MS_MIN);
        let has_lasted = known.and_then(|jump| jump.followed_at).is_some_and(|at| monotonic >= at);
        if self.offset.abs_diff(offset) < JUMP_MS_MIN || has_lasted || Bug::FollowedClockJump.is_planted() {
            *self = Self::new(wall, monotonic);
        } else if known.is_none() {
            tracing::warn!(
                by_ms = offset - self.offset,
                "the host's clock has jumped; offline schedules ignore that for now"
            );
            self.jump = Some(Jump { offset, followed_at: Some(monotonic + JUMP_DELAY) });
        }
        Timestamp(self.offset + millis(monotonic))
    }

    /// Applies the time that a node has read during the last `elapsed`.
    pub(super) fn compare(
        &mut self,
        cluster: Timestamp,
        elapsed: Duration,
        wall: Timestamp,
        monotonic: Duration,
    ) {
        let (earliest, latest) = (cluster, Timestamp(cluster.0.saturating_add(millis(elapsed))));
        if wall.since(cluster).max(cluster.since(wall)) <= CLOCK_ERROR_MAX {
            *self = Self::new(wall, monotonic);
        } else if wall < earliest || wall.since(latest) > CLOCK_ERROR_MAX {
            // The node's clock may be slightly off, so it replaces only a time that is wrong too.
            let own = self.now(wall, monotonic);
            let nearest = own.clamp(earliest, latest);
            if own.since(nearest).max(nearest.since(own)) > CLOCK_ERROR_MAX {
                self.offset = nearest.0 - millis(monotonic);
            }
            self.jump = Some(Jump { offset: wall.0 - millis(monotonic), followed_at: None });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: i64 = 3_600;

    /// The time at a second of the monotonic clock, while the wall clock is ahead by some seconds.
    fn read(time: &mut SteadyTime, second: i64, ahead: i64) -> i64 {
        time.now(Timestamp((second + ahead) * 1_000), Duration::from_secs(second.unsigned_abs())).0 / 1_000
    }

    #[test]
    fn a_jump_is_followed_only_if_it_lasts() {
        let mut time = SteadyTime::new(Timestamp(0), Duration::ZERO);
        assert_eq!(
            [(1, HOUR), (5, 0), (6, 1)].map(|(second, ahead)| read(&mut time, second, ahead)),
            [1, 5, 7]
        );
        assert_eq!([10, 609, 610].map(|second| read(&mut time, second, HOUR)), [11, 610, 610 + HOUR]);
    }

    #[test]
    fn a_clock_that_the_cluster_has_contradicted_is_never_followed() {
        let wall = Timestamp(HOUR * 1_000);
        let mut time = SteadyTime::new(wall, Duration::ZERO);
        time.compare(Timestamp(0), Duration::ZERO, wall, Duration::ZERO);
        assert_eq!([1, 5_000].map(|second| read(&mut time, second, HOUR)), [1, 5_000]);
    }

    #[test]
    fn after_a_jump_the_time_does_not_follow_a_node_that_is_slightly_ahead() {
        let mut time = SteadyTime::new(Timestamp(0), Duration::ZERO);
        time.compare(Timestamp(2_000), Duration::ZERO, Timestamp(HOUR * 1_000), Duration::ZERO);
        assert_eq!(read(&mut time, 1, HOUR), 1);
    }

    #[test]
    fn a_response_that_was_delayed_does_not_set_the_time_back() {
        let mut time = SteadyTime::new(Timestamp(0), Duration::ZERO);
        let later = Duration::from_secs(300);
        time.compare(Timestamp(0), later, Timestamp(300_000), later);
        assert_eq!(read(&mut time, 301, 0), 301);
    }
}
