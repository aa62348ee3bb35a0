//! The business days of a calendar, now and before its recent edits. Days are day numbers; no time zone data is read.

use std::collections::BTreeMap;

use escapement_base::day::Day;
use escapement_base::footprint;
use escapement_base::timestamp::Timestamp;
use serde::{Deserialize, Serialize};

use super::calendar::{Calendar, CalendarMode};
use super::calendar_lookup::DaySet;

/// An occurrence that would move further is dropped.
pub(super) const MOVE_DAYS_MAX: i64 = 366;
/// The edits that a calendar remembers.
const EDITS_MAX: usize = 32;
const EDIT_WORDS: usize = 12;
/// The days whose bits share a word.
const BLOCK_DAYS: i64 = 64;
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

    /// One bit for each day of a block that it has opened or closed.
    fn flips_in(&self, block: i64) -> u64 {
        let bit = block * BLOCK_DAYS - self.first_day();
        let word = |index: i64| {
            let stored = usize::try_from(index).ok().and_then(|index| self.flipped.get(index));
            u128::from(stored.copied().unwrap_or(0))
        };
        let index = bit.div_euclid(BLOCK_DAYS);
        let both = (word(index + 1) << BLOCK_DAYS) | word(index);
        u64::try_from((both >> bit.rem_euclid(BLOCK_DAYS)) & u128::from(u64::MAX)).unwrap_or(0)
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
        let edits = calendar.edits.iter().filter(|edit| edit.at > created_at).copied().collect();
        Self { edits, ..Self::of(calendar) }
    }

    pub(super) fn edits(&self) -> &[CalendarEdit] {
        &self.edits
    }

    fn is_open_now(&self, day: i64) -> bool {
        self.listed.contains(day) == self.are_listed_open
    }
}

/// The open days of every version as bits, so that counting 100 of them takes a few steps. It grows with the days that are read.
pub(super) struct DayIndex<'a> {
    days: &'a OpenDays,
    /// For each block of days, one word for each version.
    blocks: BTreeMap<i64, Vec<u64>>,
}

impl<'a> DayIndex<'a> {
    pub(super) fn of(days: &'a OpenDays) -> Self {
        Self { days, blocks: BTreeMap::new() }
    }

    fn word(&mut self, version: usize, block: i64) -> u64 {
        let days = self.days;
        let words = self.blocks.entry(block).or_insert_with(|| {
            let open = (0..BLOCK_DAYS).filter(|bit| days.is_open_now(block * BLOCK_DAYS + bit));
            let mut words = vec![open.fold(0_u64, |word, bit| word | (1 << bit)); days.edits.len() + 1];
            for (before, edit) in days.edits.iter().enumerate().rev() {
                words[before] = words[before + 1] ^ edit.flips_in(block);
            }
            words
        });
        words[version]
    }

    pub(super) fn is_open(&mut self, version: usize, day: i64) -> bool {
        (self.word(version, day.div_euclid(BLOCK_DAYS)) >> day.rem_euclid(BLOCK_DAYS)) & 1 == 1
    }

    /// The day that is this many open days after `from`, or before it if `steps` is negative. `None` beyond the longest move.
    pub(super) fn nth_open(&mut self, version: usize, from: i64, steps: i64) -> Option<i64> {
        if steps == 0 {
            return Some(from);
        }
        let direction = steps.signum();
        let mut left = steps.abs();
        let mut distance = 1;
        while distance <= MOVE_DAYS_MAX {
            // The rest of this day's block, with the nearest day in the lowest bit.
            let day = from + direction * distance;
            let word = self.word(version, day.div_euclid(BLOCK_DAYS));
            let bit = day.rem_euclid(BLOCK_DAYS);
            let passed = if direction > 0 { bit } else { BLOCK_DAYS - 1 - bit };
            let mut rest = (if direction > 0 { word } else { word.reverse_bits() }) >> passed;

            let open = i64::from(rest.count_ones());
            if left <= open {
                for _ in 1..left {
                    rest &= rest - 1;
                }
                distance += i64::from(rest.trailing_zeros());
                return (distance <= MOVE_DAYS_MAX).then_some(from + direction * distance);
            }
            left -= open;
            distance += BLOCK_DAYS - passed;
        }
        None
    }
}

impl Calendar {
    /// Whether a schedule can take its business days from it. The reason why not completes a sentence about the calendar.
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
    pub fn open_days_before(&self, date: Day) -> impl Iterator<Item = Day> + use<> {
        let days = OpenDays::of(self);
        let earlier = (1..).map(move |distance| Day(date.0 - distance)).take(MOVE_DAYS_MAX as usize);
        earlier.filter(move |day| days.is_open_now(day.0.into()))
    }

    /// The calendar as a client wrote it.
    #[must_use]
    pub fn without_edits(&self) -> Self {
        let mut written = self.clone();
        written.edits.clear();
        written
    }

    /// This calendar in place of an earlier version, with the edits that lead to it.
    #[must_use]
    pub fn replacing(mut self, earlier: &Self, at: Timestamp) -> Self {
        let [before, after] = [earlier, &self].map(OpenDays::of);
        let mut edit = CalendarEdit { at, flipped: [0; EDIT_WORDS] };
        for (bit, day) in (0..EDIT_WORDS * 64).zip(edit.first_day()..) {
            edit.flipped[bit / 64] |=
                u64::from(before.is_open_now(day) != after.is_open_now(day)) << (bit % 64);
        }

        let mut edits = earlier.edits.clone();
        edits.retain(|old| old.first_day() + EDIT_REACH_DAYS >= edit.first_day());
        edits.extend((edit.flipped != [0; EDIT_WORDS]).then_some(edit));
        edits.drain(..edits.len().saturating_sub(EDITS_MAX));
        self.edits = edits;
        self
    }
}
