//! Reads a timetable by business dates.

use std::collections::BTreeMap;

use super::plan::Timetable;
use crate::day::Day;
use crate::schedule::BusinessClock;
use crate::timestamp::Timestamp;

/// More days than the largest `offset` spans on a calendar with weekends and holidays.
const COMPARED_DAYS: i32 = 180;

/// A date whose occurrence a new timetable puts on the other side of the present.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Crossing {
    /// It was due already, and is due again at this time.
    Repeated(Day, Timestamp),
    /// It was still to come, and now lies on this earlier date.
    Lost(Day, Day),
}

impl Timetable {
    /// The instant of a business date that has exactly one.
    #[doc(hidden)]
    #[must_use]
    pub fn only_instant_on(&self, clock: BusinessClock, date: Day) -> Option<Timestamp> {
        let next = |after: Timestamp| self.next_after(after).filter(|at| clock.date(*at) == date);
        next(clock.before(date)).filter(|first| next(*first).is_none())
    }

    /// The first instant of each date around `now`, by the date of its occurrence before any move.
    fn by_source(&self, clock: BusinessClock, now: Timestamp) -> BTreeMap<Day, Timestamp> {
        let today = clock.date(now).0;
        let from = |date: i32| self.next_after(clock.before(Day(date)));
        let instants = std::iter::successors(from(today - COMPARED_DAYS), |at| from(clock.date(*at).0 + 1));
        let near = instants.take_while(|at| clock.date(*at).0 <= today + COMPARED_DAYS);
        near.map(|at| (self.moved_from(at).unwrap_or(clock.date(at)), at)).collect()
    }

    /// The time to which `new` moves an occurrence, unless the task is due then anyway.
    #[doc(hidden)]
    #[must_use]
    pub fn new_time_of(&self, new: &Self, clock: BusinessClock, at: Timestamp) -> Option<Timestamp> {
        let source = |timetable: &Self, at: Timestamp| {
            let is_instant = timetable.next_after(Timestamp(at.0 - 1)) == Some(at);
            is_instant.then(|| timetable.moved_from(at).unwrap_or(clock.date(at)))
        };
        let date = source(self, at)?;

        let nearest_first = (0..=COMPARED_DAYS).flat_map(|days| [days, -days]);
        let moved =
            nearest_first.map(|days| clock.shifted(at, days)).find(|it| source(new, *it) == Some(date))?;
        source(self, moved).is_none().then_some(moved)
    }

    /// The occurrences that run twice or never if `new` replaces it now. The task has existed since `created_at`.
    #[doc(hidden)]
    #[must_use]
    pub fn crossings(
        &self,
        new: &Self,
        clock: BusinessClock,
        created_at: Timestamp,
        now: Timestamp,
    ) -> Vec<Crossing> {
        let later = new.by_source(clock, now);
        let crossing = |(date, before): (Day, Timestamp)| match *later.get(&date)? {
            after if created_at < before && before <= now && now < after => {
                Some(Crossing::Repeated(date, after))
            }
            after if after <= now && now < before => Some(Crossing::Lost(date, clock.date(after))),
            _ => None,
        };
        self.by_source(clock, now).into_iter().filter_map(crossing).collect()
    }
}
