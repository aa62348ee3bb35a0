//! A task's upcoming fires if nothing changes: its schedule's instants, minus forbidden and skipped ones,
//! with moved ones at their new times.

use std::collections::VecDeque;
use std::sync::Arc;

use escapement_base::timestamp::Timestamp;
use escapement_schedule::calendar::Calendar;
use escapement_schedule::{CalendarLookup, DisplayedInstant};

use super::plan::{Timetable, TimetableError};
use super::scheduling_rules::Timing;
use super::state::{Phase, Task};

/// The fires of one task, in order; none unless it is active.
#[derive(Debug)]
pub struct Fires {
    timetable: Option<Timetable>,
    lookup: CalendarLookup,
    /// The next instant of the schedule that fires.
    next: Option<Timestamp>,
    /// Skipped or moved instants, in order.
    changed: Vec<Timestamp>,
    /// Where occurrences were moved to.
    moved: VecDeque<Timestamp>,
    left: u32,
}

impl Fires {
    /// The upcoming fires of a task under its calendars.
    ///
    /// # Errors
    /// [`TimetableError`], which only a different release can resolve.
    pub fn of(task: &Task, calendars: Vec<Arc<Calendar>>) -> Result<Self, TimetableError> {
        let active = task.phase() == Phase::Active;
        let next = task.next.filter(|_| active);
        let changed: Vec<Timestamp> = task.activity.overrides.keys().copied().collect();
        let mut moved: Vec<Timestamp> = task.moved().filter(|_| active).map(|(to, _)| to).collect();
        moved.sort_unstable();
        let is_single = task.rules.timing != Timing::Recurring && calendars.is_empty();
        let alone = next.is_none() || is_single;
        let timetable = if alone { None } else { Some(Timetable::of(task, calendars)?) };
        let left = task.rules.max_runs.map_or(u32::MAX, |most| most.saturating_sub(task.runs));
        let mut fires =
            Self { timetable, lookup: CalendarLookup::default(), next, changed, moved: moved.into(), left };
        fires.skip_to_next_fire();
        Ok(fires)
    }

    /// Adds a note to each instant that business days have moved.
    pub fn note_moves(&self, instants: &mut [DisplayedInstant]) {
        self.timetable.iter().for_each(|timetable| timetable.note_moves(instants));
    }

    /// Advances to the next instant of the schedule that fires.
    fn skip_to_next_fire(&mut self) {
        while let Some(next) = self.next {
            let timetable = self.timetable.as_ref();
            let forbidden = timetable.is_some_and(|timetable| !timetable.allows(&mut self.lookup, next));
            if !forbidden && self.changed.binary_search(&next).is_err() {
                return;
            }
            self.next = match timetable {
                Some(timetable) if forbidden => timetable.next_allowed_with(&mut self.lookup, next),
                Some(timetable) => timetable.next_after(next),
                None => None,
            };
        }
    }
}

impl Iterator for Fires {
    type Item = Timestamp;

    fn next(&mut self) -> Option<Timestamp> {
        self.left = self.left.checked_sub(1)?;
        if let Some(to) = self.moved.pop_front_if(|to| self.next.is_none_or(|next| *to <= next)) {
            return Some(to);
        }
        let fire = self.next.take()?;
        self.next = self.timetable.as_ref().and_then(|timetable| timetable.next_after(fire));
        self.skip_to_next_fire();
        Some(fire)
    }
}
