//! Finds the dates to which business days move the occurrences of a schedule. Dates are day numbers.
//!
//! A later date never moves before an earlier one. So a search examines only the few dates that can arrive around the
//! present, whatever the offset.

use std::collections::BTreeMap;
use std::ops::Range;

use escapement_base::day::{DAY_MILLIS, Day};

use super::{BusinessSchedule, Roll};
use crate::open_days::{DayIndex, MOVE_DAYS_MAX};

/// The days with occurrences that one search examines. More than the longest moves in both directions.
const SEARCHED_DAYS_MAX: usize = 1_500;

/// Some occurrences of one date, and the date on which they are due.
#[derive(Clone, Debug)]
pub(super) struct Move {
    pub(super) source: i64,
    pub(super) target: i64,
    /// Their times, in milliseconds since the date began.
    pub(super) times: Range<i64>,
}

/// One search for moves.
pub(super) struct MoveSearch<'a> {
    schedule: &'a BusinessSchedule,
    days: DayIndex<'a>,
    /// The time of each edit on the business clock.
    edits: Vec<i64>,
    /// The results of [`Self::runs_on`].
    runs: BTreeMap<(usize, i64), bool>,
}

impl<'a> MoveSearch<'a> {
    pub(super) fn new(schedule: &'a BusinessSchedule) -> Self {
        let clock = schedule.clock();
        let edits = schedule.days.edits().iter().map(|edit| clock.reading(edit.at)).collect();
        Self { schedule, days: DayIndex::of(&schedule.days), edits, runs: BTreeMap::new() }
    }

    /// The moves that can have the next instant after any time of a date, in the order of their targets.
    pub(super) fn around(mut self, today: Day) -> Vec<Move> {
        let schedule = self.schedule;
        // A clock change can put an occurrence on the date before or after its own, hence the margins.
        let earliest = i64::from(today.0) - 1;
        let beyond_today = schedule.clock().first_instant(Day(today.0 + 2));

        let mut moves = Vec::new();
        let mut latest = i64::MAX;
        let mut last_source = i64::MAX;
        for source in schedule.sources_from(self.bound_of_all(earliest, -1)).take(SEARCHED_DAYS_MAX) {
            if source > last_source {
                break;
            }
            for found in self.moves_of(source) {
                if found.target + 1 < latest
                    && found.target > earliest + 1
                    && schedule.first_of(&found, beyond_today).is_some()
                {
                    latest = found.target + 1;
                    last_source = self.bound_of_all(latest, 1);
                }
                moves.push(found);
            }
        }

        moves.retain(|it| (earliest..=latest).contains(&it.target));
        moves.sort_by_key(|it| it.target);
        moves
    }

    /// The date to which a version of the calendar moves a date.
    fn target(&mut self, version: usize, source: i64) -> Option<i64> {
        let offset = i64::from(self.schedule.rule.offset);
        if self.days.is_open(version, source) {
            return self.days.nth_open(version, source, offset);
        }

        let roll = match self.schedule.rule.roll {
            Roll::Skip => return None,
            Roll::Previous => -1,
            Roll::Next => 1,
        };
        self.days.nth_open(version, source, roll)?;
        // An offset against the roll crosses the closed day again with its first step.
        self.days.nth_open(version, source, if offset * roll < 0 { offset } else { offset + roll })
    }

    /// A date beyond which, in a direction, a version of the calendar moves every date beyond `date`.
    fn bound(&mut self, version: usize, date: i64, direction: i64) -> i64 {
        // The offset is undone. A roll can add the closed days up to the next open one.
        let steps = direction - i64::from(self.schedule.rule.offset);
        let (from, steps) =
            if steps * direction > 0 { (date, steps) } else { (date + direction, steps - direction) };
        self.days.nth_open(version, from, steps).unwrap_or(from + steps.signum() * MOVE_DAYS_MAX)
    }

    /// As [`Self::bound`], for every version.
    fn bound_of_all(&mut self, date: i64, direction: i64) -> i64 {
        let versions = 0..=self.edits.len();
        let bounds = versions.map(|version| self.bound(version, date, direction) * direction);
        bounds.fold(i64::MIN, i64::max) * direction
    }

    /// Whether a version of the calendar has a run on a date.
    fn runs_on(&mut self, version: usize, date: i64) -> bool {
        if let Some(runs) = self.runs.get(&(version, date)) {
            return *runs;
        }
        let schedule = self.schedule;
        let runs = self.days.is_open(version, date) && {
            let last = self.bound(version, date, 1);
            let mut sources =
                schedule.sources_from(self.bound(version, date, -1)).take_while(|it| *it <= last);
            sources.any(|source| self.target(version, source) == Some(date))
        };
        self.runs.insert((version, date), runs);
        runs
    }

    /// The date on which an occurrence at this time of day is due, given its date in each version of the calendar.
    fn after_edits(&mut self, targets: &[Option<i64>], time: i64) -> Option<i64> {
        let mut target = targets[0];
        for (before, later) in targets[1..].iter().enumerate() {
            let edited = self.edits[before];
            let is_past = |date: i64| date * DAY_MILLIS + time <= edited;
            if target.is_some_and(is_past) {
                break;
            }
            target = match *later {
                // It cannot move into the past. It stays where it is, unless it would have met a run there.
                Some(date) if is_past(date) => target.filter(|_| !self.runs_on(before, date)),
                later => later,
            };
        }
        target
    }

    /// Where the occurrences of one date are due.
    fn moves_of(&mut self, source: i64) -> Vec<Move> {
        let versions = 0..=self.edits.len();
        let targets = Vec::from_iter(versions.map(|version| self.target(version, source)));

        // An edit on one of these dates divides it into the times that were due, and those that were not.
        let dividing =
            self.edits.iter().filter(|edited| targets.contains(&Some(edited.div_euclid(DAY_MILLIS))));
        let mut bounds =
            Vec::from_iter(dividing.map(|edited| edited.rem_euclid(DAY_MILLIS) + 1).chain([0, DAY_MILLIS]));
        bounds.sort_unstable();
        bounds.dedup();

        let mut moves: Vec<Move> = Vec::new();
        for pair in bounds.windows(2) {
            let Some(target) = self.after_edits(&targets, pair[0]) else { continue };
            match moves.last_mut() {
                Some(last) if last.target == target && last.times.end == pair[0] => last.times.end = pair[1],
                _ => moves.push(Move { source, target, times: pair[0]..pair[1] }),
            }
        }
        moves
    }
}
