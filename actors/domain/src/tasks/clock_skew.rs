//! The effects of a clock that ran ahead on a task's instants.
//!
//! While a clock is ahead, instants run early and those it jumped over are skipped. After the correction, the
//! former do not run again and the latter become due. Any clock may turn out to have been ahead, so a task
//! remembers its most recently skipped instants, from which the early runs are derived.
//!
//! Does not contain: the decision to correct a clock.

use escapement_base::footprint;
use escapement_base::timestamp::Timestamp;
use serde::{Deserialize, Serialize};

use super::state::Task;

/// How many ranges of skipped instants are kept. The oldest is evicted first.
const RANGES_MAX: usize = 8;

/// An inclusive range of instants.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct InstantRange {
    /// The first.
    pub first: Timestamp,
    /// The last.
    pub last: Timestamp,
}

/// See the [module](self).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClockSkew {
    /// The skipped ranges, in order.
    passed: Vec<InstantRange>,
    /// Ranges that ran early and do not run again.
    early: Vec<InstantRange>,
}

footprint! {
    ClockSkew, 48 {
        heap: passed, early;
    }
}

impl InstantRange {
    /// Whether it contains an instant.
    #[must_use]
    pub fn holds(&self, instant: Timestamp) -> bool {
        (self.first..=self.last).contains(&instant)
    }
}

impl Task {
    /// Future instants that ran early: they do not run again.
    #[must_use]
    pub fn ran_early(&self) -> &[InstantRange] {
        self.activity.clock_skew.as_ref().map_or(&[], |clock_skew| &clock_skew.early)
    }

    /// Whether the task has timestamps in the future, because it was settled or changed while a clock ran
    /// ahead.
    #[must_use]
    pub fn is_ahead(&self, now: Timestamp) -> bool {
        self.settled.max(self.updated_at).max(self.activity.resumed_at) > now
    }

    /// The ranges that ran early, if `now` is the correct time.
    #[must_use]
    pub fn early_at(&self, now: Timestamp) -> Vec<InstantRange> {
        let nothing = ClockSkew::default();
        let clock_skew = self.activity.clock_skew.as_deref().unwrap_or(&nothing);
        let mut early: Vec<InstantRange> =
            clock_skew.early.iter().copied().filter(|run| run.last > now).collect();
        // Everything settled from here on and not skipped has run. Nothing ran before the task was created.
        let mut from = now.max(self.created_at);
        let after = |instant: Timestamp| Timestamp(instant.0 + 1);
        for run in clock_skew.passed.iter().filter(|run| run.last > now) {
            if run.first > after(from) {
                early.push(InstantRange { first: after(from), last: Timestamp(run.first.0 - 1) });
            }
            from = from.max(run.last);
        }
        if self.settled > from {
            early.push(InstantRange { first: after(from), last: self.settled });
        }
        early
    }

    /// Records skipped instants that follow the last settled one.
    pub(crate) fn note_passed(&mut self, first: Timestamp, last: Timestamp) {
        let settled = self.settled;
        self.activity.change(|activity| {
            let clock_skew = activity.clock_skew.get_or_insert_default();
            match clock_skew.passed.last_mut().filter(|run| run.last == settled) {
                Some(run) => run.last = last,
                None => {
                    if clock_skew.passed.len() == RANGES_MAX {
                        clock_skew.passed.remove(0);
                    }
                    clock_skew.passed.reserve_exact(1);
                    clock_skew.passed.push(InstantRange { first, last });
                }
            }
        });
    }

    /// Makes the instants after `settled` due again. They passed without an outcome.
    pub(crate) fn take_back_passed(&mut self, settled: Timestamp) {
        self.settled = settled;
        self.activity.change(|activity| {
            let Some(clock_skew) = &mut activity.clock_skew else { return };
            clock_skew.passed.retain(|run| run.first <= settled);
            clock_skew.passed.iter_mut().for_each(|run| run.last = run.last.min(settled));
        });
    }

    /// Drops early ranges that are now in the past.
    pub(crate) fn forget_early(&mut self) {
        let settled = self.settled;
        if !self.ran_early().is_empty() {
            self.activity.change(|activity| {
                let clock_skew = activity.clock_skew.as_mut();
                clock_skew
                    .into_iter()
                    .for_each(|clock_skew| clock_skew.early.retain(|run| run.last > settled));
            });
        }
    }

    /// Records that the trigger changed at `at`: the new one has not run between the old one's last instant
    /// and `at`. Instants that the old one ran stay settled, because an instant runs once under any trigger.
    pub(crate) fn note_trigger(&mut self, at: Timestamp) {
        if self.settled < at {
            self.note_passed(Timestamp(self.settled.0 + 1), at);
        }
    }

    /// Rewinds the task to the corrected time `now`. Later instants become due again unless they have already
    /// run.
    pub(crate) fn set_back(&mut self, now: Timestamp) {
        let early = self.early_at(now);
        self.settled = self.settled.min(now);
        self.updated_at = self.updated_at.min(now);
        let clock_skew = (!early.is_empty()).then(|| Box::new(ClockSkew { early, ..ClockSkew::default() }));
        self.activity.change(|activity| {
            activity.resumed_at = activity.resumed_at.min(now);
            activity.clock_skew = clock_skew;
        });
    }
}
