//! Corrects the next instants of tasks whose business days have changed.
//!
//! A search visits all tasks. It begins with a leader's term and after each change that can matter, and is repeated until it
//! finds nothing, because a proposal may be lost. Until its correction, a task does not fire.

use escapement_domain::command::{Replanned, Request};
use escapement_domain::event::Event;
use escapement_domain::record::Record;
use escapement_domain::replica::Replica;
use escapement_domain::task::plan::Timetable;
use escapement_domain::task::state::Task;
use escapement_domain::timestamp::{Span, Timestamp};

/// The tasks that one step plans, and the slots that it visits, so that a search cannot delay the fires.
const PLANNED_PER_STEP_MAX: usize = 16;
const SLOTS_PER_STEP_MAX: u32 = 65_536;
const REPEAT_DELAY: Span = Span(500);

#[derive(Debug)]
pub(super) struct BusinessDayChecks {
    /// When the next step is due; `None` between searches.
    next: Option<Timestamp>,
    slot: u32,
    /// Whether another search must follow this one.
    is_repeated: bool,
}

impl BusinessDayChecks {
    pub(super) fn of(replica: &Replica) -> Self {
        Self {
            next: (!replica.calendars().is_empty()).then_some(Timestamp::MIN),
            slot: 0,
            is_repeated: false,
        }
    }

    pub(super) fn on_record(&mut self, record: &Record) {
        let matters = match &record.event {
            Event::CalendarPut { version, .. } => *version > 1,
            // Its calendar may have changed after its first instant was planned.
            Event::TaskCreated { rules, definition, .. } | Event::TaskUpdated { rules, definition, .. } => {
                rules.may_have_business_days(definition)
            }
            _ => false,
        };
        if matters {
            self.is_repeated |= self.slot > 0;
            self.next = Some(Timestamp::MIN);
        }
    }

    pub(super) fn due(&mut self, replica: &Replica, now: Timestamp) -> Option<Request> {
        self.next.filter(|next| *next <= now)?;

        let mut items = Vec::new();
        let mut planned = 0;
        let end = replica.tasks().slots().min(self.slot.saturating_add(SLOTS_PER_STEP_MAX));
        while self.slot < end && planned < PLANNED_PER_STEP_MAX {
            if let Some(task) = replica.tasks().get(self.slot).filter(|task| task.may_have_business_days()) {
                planned += 1;
                items.extend(correction(task, replica));
            }
            self.slot += 1;
        }

        self.is_repeated |= !items.is_empty();
        if self.slot >= replica.tasks().slots() {
            self.slot = 0;
            self.next = std::mem::take(&mut self.is_repeated).then(|| now.plus(REPEAT_DELAY));
        }
        (!items.is_empty()).then_some(Request::Replan(items))
    }

    pub(super) fn next(&self) -> Option<Timestamp> {
        self.next
    }
}

/// The wheel reports a task that cannot be planned.
fn correction(task: &Task, replica: &Replica) -> Option<Replanned> {
    Timetable::of(task, replica.calendars().named_by(task)).ok()?.correction(task, replica.revision(task))
}

#[cfg(test)]
mod tests;
