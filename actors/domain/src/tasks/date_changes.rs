//! Reads a timetable by business dates.

use std::collections::BTreeMap;

use escapement_base::collecting::CollectTree as _;
use escapement_base::day::Day;
use escapement_base::limits::BACKFILL_INSTANTS_MAX;
use escapement_base::timestamp::Timestamp;
use escapement_schedule::BusinessClock;

use super::plan::Timetable;
use crate::messages::command::Cover;
use crate::starts::counting::RunDates;

/// More days than the largest `offset` spans on a calendar with weekends and holidays.
const COMPARED_DAYS: i32 = 180;
/// How many dates a new schedule can repeat. Its zone can be more than a day behind the old one.
const REPEATED_DATES_MAX: usize = 3;

/// A date whose occurrence a new timetable puts on the other side of the present.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Crossing {
    /// It was due already, and is due again at this time.
    Repeated {
        /// The business date.
        date: Day,
        /// When it is due again.
        at: Timestamp,
    },
    /// It was still to come, and now lies on this earlier date.
    Lost {
        /// The date that it had.
        date: Day,
        /// The earlier date that it has now.
        moved: Day,
    },
}

impl Timetable {
    /// The business date of the occurrence at an instant.
    #[must_use]
    pub fn date_of(&self, at: Timestamp) -> Day {
        self.schedule.date_of(at, self.day_starts_at)
    }

    /// The dates of the occurrence at an instant.
    #[must_use]
    pub fn dates_of(&self, at: Timestamp) -> RunDates {
        let business = self.date_of(at);
        RunDates { business, unmoved: self.moved_from(at).unwrap_or(business) }
    }

    /// The first and the last time that an occurrence of a business date can have.
    #[must_use]
    pub fn span_of(&self, date: Day) -> (Timestamp, Timestamp) {
        let first = |date: Day| self.schedule.start_of(date, self.day_starts_at);
        (first(date), Timestamp(first(Day(date.0 + 1)).0 - 1))
    }

    /// The instants of a business date that no calendar forbids.
    pub fn instants_on(&self, date: Day) -> impl Iterator<Item = Timestamp> {
        let (first, last) = self.span_of(date);
        self.allowed(first, last)
    }

    /// The instant of a business date that has exactly one.
    #[must_use]
    pub fn only_instant_on(&self, date: Day) -> Option<Timestamp> {
        let mut instants = self.instants_on(date);
        instants.next().filter(|_| instants.next().is_none())
    }

    /// The instant of a date on which the schedule has exactly one, whatever its bounds and its calendars leave of it.
    pub(crate) fn daily_instant_on(&self, date: Day) -> Option<Timestamp> {
        let (first, last) = self.span_of(date);
        let mut instants = self.schedule.between(Timestamp(first.0 - 1), last);
        instants.next().filter(|_| instants.next().is_none())
    }

    /// The instants after `now` at which `new` is due for a date that has begun, if each schedule has one instant on that date.
    pub fn dates_due_again(&self, new: &Self, now: Timestamp) -> impl Iterator<Item = (Day, Cover)> {
        let (_, last) = new.span_of(self.date_of(now));
        new.allowed(Timestamp(now.0 + 1), last).take(REPEATED_DATES_MAX).filter_map(move |at| {
            let date = new.date_of(at);
            Some((date, Cover { at: new.daily_instant_on(date)?, by: self.daily_instant_on(date)? }))
        })
    }

    /// The instants of a backfill: those of a past range, inclusive, that no calendar forbids.
    ///
    /// # Errors
    /// The JSON Pointer and the reason, if the range is not in the past, is empty, or has too many.
    pub fn backfill(
        &self,
        from: Timestamp,
        to: Timestamp,
        now: Timestamp,
    ) -> Result<Vec<Timestamp>, (&'static str, String)> {
        if to > now {
            return Err(("/to", format!("{to} is not in the past; future occurrences run on schedule")));
        }
        let instants = Vec::from_iter(self.allowed(from, to).take(BACKFILL_INSTANTS_MAX + 1));
        match instants.as_slice() {
            [] => {
                let next = self.allowed(Timestamp(to.0 + 1), now).next();
                let next = next.map(|next| format!("; the next one is {next}")).unwrap_or_default();
                Err(("/from", format!("the task has no occurrences between {from} and {to}{next}")))
            }
            [.., last] if instants.len() > BACKFILL_INSTANTS_MAX => {
                let detail = format!(
                    "the range has more than the {BACKFILL_INSTANTS_MAX} occurrences that one backfill \
                     allows; end it before {last}"
                );
                Err(("/to", detail))
            }
            _ => Ok(instants),
        }
    }

    /// The first instant of each date around `now`, by the date of its occurrence before any move.
    fn by_source(&self, clock: BusinessClock, now: Timestamp) -> BTreeMap<Day, Timestamp> {
        let today = clock.date(now).0;
        let from = |date: i32| Timestamp(self.schedule.start_of(Day(date), self.day_starts_at).0 - 1);
        let on_later_date = |at: &Timestamp| self.next_after(from(self.date_of(*at).0 + 1).max(*at));
        let instants = std::iter::successors(self.next_after(from(today - COMPARED_DAYS)), on_later_date);
        let near = instants.take_while(|at| clock.date(*at).0 <= today + COMPARED_DAYS);
        near.map(|at| (self.dates_of(at).unmoved, at)).collect_tree()
    }

    /// The time to which `new` moves an occurrence, unless the task is due then anyway.
    #[must_use]
    pub fn new_time_of(&self, new: &Self, clock: BusinessClock, at: Timestamp) -> Option<Timestamp> {
        let source = |timetable: &Self, at: Timestamp| {
            let is_instant = timetable.next_after(Timestamp(at.0 - 1)) == Some(at);
            is_instant.then(|| timetable.dates_of(at).unmoved)
        };
        let date = source(self, at)?;

        let nearest_first = (0..=COMPARED_DAYS).flat_map(|days| [days, -days]);
        let moved =
            nearest_first.map(|days| clock.shifted(at, days)).find(|it| source(new, *it) == Some(date))?;
        source(self, moved).is_none().then_some(moved)
    }

    /// The occurrences that run twice or never if `new` replaces it now. The task has existed since `created_at`.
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
                Some(Crossing::Repeated { date, at: after })
            }
            after if after <= now && now < before => Some(Crossing::Lost { date, moved: new.date_of(after) }),
            _ => None,
        };
        self.by_source(clock, now).into_iter().filter_map(crossing).collect()
    }
}
