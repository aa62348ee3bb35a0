//! Corrects the next instants of tasks whose business days have changed.
//!
//! A search visits all tasks. It begins with a leader's term and after each change that can matter, and is repeated until it
//! finds nothing, because a proposal may be lost. Until its correction, a task does not fire. It only selects the tasks; the
//! caller plans them, and hands back the corrections.

use std::collections::BTreeMap;

use escapement_base::limits::REPLANS_PER_COMMAND_MAX;
use escapement_base::timestamp::{Span, Timestamp};
use escapement_domain::messages::command::{Replanned, Request};
use escapement_domain::messages::event::Event;
use escapement_domain::messages::record::Record;
use escapement_domain::state::ClusterState;
use escapement_domain::tasks::state::Task;

/// The slots that one step visits, so that a search cannot delay the fires.
const SLOTS_PER_STEP_MAX: u32 = 16_384;
const REPEAT_DELAY: Span = Span(500);

#[derive(Debug)]
pub(super) struct BusinessDayChecks {
    /// When the next step is due; `None` between searches.
    next: Option<Timestamp>,
    slot: u32,
    /// Whether another search must follow this one.
    is_repeated: bool,
    /// The corrections that were not yet proposed, by slot.
    found: BTreeMap<u32, Replanned>,
}

impl BusinessDayChecks {
    pub(super) fn of(state: &ClusterState) -> Self {
        Self {
            next: (!state.calendars().is_empty()).then_some(Timestamp::MIN),
            slot: 0,
            is_repeated: false,
            found: BTreeMap::new(),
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

    /// Takes the next step of a search, if one is due, and returns the tasks to check.
    pub(super) fn step<'r>(&mut self, state: &'r ClusterState, now: Timestamp) -> Vec<&'r Task> {
        if self.next.is_none_or(|next| next > now) {
            return Vec::new();
        }

        let slots = self.slot..state.tasks().slots().min(self.slot.saturating_add(SLOTS_PER_STEP_MAX));
        self.slot = slots.end;
        if self.slot >= state.tasks().slots() {
            self.slot = 0;
            self.next = std::mem::take(&mut self.is_repeated).then(|| now.plus(REPEAT_DELAY));
        }
        slots
            .filter_map(|slot| state.tasks().get(slot))
            .filter(|task| task.may_have_business_days())
            .collect()
    }

    pub(super) fn add(&mut self, corrections: Vec<Replanned>) {
        self.found.extend(corrections.into_iter().map(|item| (item.slot, item)));
    }

    /// Returns the corrections for one command, and makes sure that a later search checks them.
    pub(super) fn due(&mut self, now: Timestamp) -> Option<Request> {
        if self.found.is_empty() {
            return None;
        }
        match self.next {
            Some(next) if next <= now => self.is_repeated = true,
            _ => self.next = Some(now.plus(REPEAT_DELAY)),
        }

        let found = std::iter::from_fn(|| self.found.pop_first());
        Some(Request::Replan(found.take(REPLANS_PER_COMMAND_MAX).map(|(_, item)| item).collect()))
    }

    pub(super) fn next(&self) -> Option<Timestamp> {
        if self.found.is_empty() { self.next } else { Some(Timestamp::MIN) }
    }
}

#[cfg(test)]
mod tests;
