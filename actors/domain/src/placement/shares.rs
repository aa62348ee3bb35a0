//! Fair sharing between tenants at one priority, and starvation protection for lower priorities.
//!
//! Tenants are ordered by their running executions at a priority, then by when they were last served there.
//! The tenant with the fewest goes first, so slots rather than grants are shared, and ties are served
//! round-robin. A newly active tenant joins at the end of the round. No clock is read: age is counted in
//! grants.

use escapement_base::limits::PRIORITY_MAX;
use serde::{Deserialize, Serialize};

/// How many priorities there are.
pub(super) const LEVELS: usize = PRIORITY_MAX as usize + 1;
/// How many grants may overtake a priority, or the oldest execution at a limit, before it gets the next one.
pub(crate) const OVERTAKES_MAX: u32 = 100;

/// A tenant's rank at one priority; the lowest goes first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Share {
    /// The tenant's running executions at this level.
    pub(super) running: u32,
    /// When it was last served or joined, as a counter value that is unique among tenants.
    pub(super) since: u64,
}

/// By level, the highest priority first: grants to higher priorities since its last one.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct OvertakeCounts([u32; LEVELS]);

impl OvertakeCounts {
    /// Records a grant at a level. `waiting` is the number of waiting executions at each level.
    pub(super) fn granted(&mut self, level: u8, waiting: &[usize; LEVELS]) {
        let level = usize::from(level);
        for (passed, waiting) in self.0.iter_mut().zip(waiting).skip(level + 1) {
            *passed = if *waiting == 0 { 0 } else { (*passed + 1).min(OVERTAKES_MAX) };
        }
        self.0[level] = 0;
    }

    /// The next level to serve among those with runnable executions.
    pub(super) fn level(&self, is_runnable: impl Fn(usize) -> bool) -> Option<usize> {
        let overdue = (0..LEVELS).find(|level| self.0[*level] >= OVERTAKES_MAX && is_runnable(*level));
        overdue.or_else(|| (0..LEVELS).find(|level| is_runnable(*level)))
    }

    /// Whether all counts are zero.
    pub(super) fn is_zero(&self) -> bool {
        self.0.iter().all(|passed| *passed == 0)
    }
}

/// The round-robin counter and the overtaking counts by priority.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Rounds {
    /// Counts grants and arrivals.
    clock: u64,
    pub(super) passed: OvertakeCounts,
}

impl Rounds {
    /// The place at the end of the round.
    pub(super) fn last(&mut self) -> u64 {
        self.clock += 1;
        self.clock
    }
}
