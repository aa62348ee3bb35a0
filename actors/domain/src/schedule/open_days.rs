//! The business days of a calendar, now and before its recent edits. Days are day numbers; no time zone data is read.

use serde::{Deserialize, Serialize};

use super::calendar::{Calendar, CalendarMode};
use super::calendar_lookup::DaySet;
use crate::day::Day;
use crate::footprint::footprint;
use crate::timestamp::Timestamp;

/// An occurrence that would move further is dropped.
pub(super) const MOVE_DAYS_MAX: i64 = 366;
/// The edits that a calendar remembers.
const EDITS_MAX: usize = 32;
const EDIT_WORDS: usize = 12;
/// An edit remembers its effect on this many days before and after its own. That is more than an occurrence can move.
const EDIT_REACH_DAYS: i64 = EDIT_WORDS as i64 * 32;

/// A change of a calendar's days.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CalendarEdit {
    pub(super) at: Timestamp,
    /// One bit for each day that it has opened or closed.
    flipped: [u64; EDIT_WORDS],
}

footprint! {
    flat CalendarEdit: 104,
}

impl CalendarEdit {
    fn first_day(&self) -> i64 {
        i64::from(Day::in_utc(self.at).0) - EDIT_REACH_DAYS
    }

    fn flips(&self, day: i64) -> bool {
        let Ok(bit) = usize::try_from(day - self.first_day()) else { return false };
        self.flipped.get(bit / 64).is_some_and(|word| word >> (bit % 64) & 1 == 1)
    }
}

/// Version 0 is the one before the first edit, and the number of edits is the current one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct OpenDays {
    listed: DaySet,
    are_listed_open: bool,
    edits: Vec<CalendarEdit>,
}

impl OpenDays {
    fn of(calendar: &Calendar) -> Self {
        Self {
            listed: DaySet::of(&calendar.days),
            are_listed_open: calendar.mode == CalendarMode::Only,
            edits: Vec::new(),
        }
    }

    /// A task has nothing to keep from the edits before its creation.
    pub(super) fn with_edits(calendar: &Calendar, created_at: Timestamp) -> Self {
        let edits = calendar.extension.edits.iter().filter(|edit| edit.at > created_at).copied().collect();
        Self { edits, ..Self::of(calendar) }
    }

    pub(super) fn edits(&self) -> &[CalendarEdit] {
        &self.edits
    }

    pub(super) fn is_open(&self, version: usize, day: i64) -> bool {
        let is_open_now = self.listed.contains(day) == self.are_listed_open;
        self.edits[version..].iter().fold(is_open_now, |is_open, edit| is_open != edit.flips(day))
    }
}

impl Calendar {
    /// Whether a schedule can take its business days from it. The reason why not completes a sentence about the calendar.
    #[doc(hidden)]
    #[must_use]
    pub fn business_obstacle(&self) -> Option<&'static str> {
        match self.window_zones().next() {
            Some(_) => Some("has windows, but business days are whole days"),
            None => self
                .is_enforced()
                .then_some("is enforced, so it would also hold the runs that work for an open day"),
        }
    }

    /// The business days before a date, latest first, for about a year.
    pub(crate) fn open_days_before(&self, date: Day) -> impl Iterator<Item = Day> + use<> {
        let days = OpenDays::of(self);
        let earlier = (1..).map(move |distance| Day(date.0 - distance)).take(MOVE_DAYS_MAX as usize);
        earlier.filter(move |day| days.is_open(0, day.0.into()))
    }

    /// The calendar as a client wrote it.
    #[doc(hidden)]
    #[must_use]
    pub fn without_edits(&self) -> Self {
        let mut written = self.clone();
        written.extension.edits.clear();
        written
    }

    /// This calendar in place of an earlier version, with the edits that lead to it.
    #[doc(hidden)]
    #[must_use]
    pub fn replacing(mut self, earlier: &Self, at: Timestamp) -> Self {
        let [before, after] = [earlier, &self].map(OpenDays::of);
        let mut edit = CalendarEdit { at, flipped: [0; EDIT_WORDS] };
        for (bit, day) in (0..EDIT_WORDS * 64).zip(edit.first_day()..) {
            edit.flipped[bit / 64] |=
                u64::from(before.is_open(0, day) != after.is_open(0, day)) << (bit % 64);
        }

        let mut edits = earlier.extension.edits.clone();
        edits.retain(|old| old.first_day() + EDIT_REACH_DAYS >= edit.first_day());
        edits.extend((edit.flipped != [0; EDIT_WORDS]).then_some(edit));
        edits.drain(..edits.len().saturating_sub(EDITS_MAX));
        self.extension.edits = edits;
        self
    }
}
