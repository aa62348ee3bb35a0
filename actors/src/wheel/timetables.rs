//! A cache of compiled timetables, so that a definition is not decoded at every fire.
//!
//! It is direct-mapped by task slot: on a collision, the latest task wins.

use escapement_domain::state::ClusterState;
use escapement_domain::tasks::action::{Action, Operation};
use escapement_domain::tasks::definition::Definition;
use escapement_domain::tasks::plan::{Timetable, TimetableError};
use escapement_domain::tasks::scheduling_rules::Timing;
use escapement_domain::tasks::state::Task;
use escapement_schedule::trigger::{IfPast, Trigger};

/// Number of cache entries.
const CACHE_ENTRIES: usize = 1 << 16;

/// Timetables by task.
pub(super) struct Timetables {
    entries: Vec<Option<Box<CacheEntry>>>,
    /// An empty definition that takes the trigger of a one-time task, so that its own definition need not be
    /// decoded.
    blank: Definition,
}

struct CacheEntry {
    slot: u32,
    revision: u64,
    timetable: Timetable,
}

impl Default for Timetables {
    fn default() -> Self {
        let entries = std::iter::repeat_with(|| None).take(CACHE_ENTRIES).collect();
        let nothing = Action::Builtin { operation: Operation::Noop, parameters: None };
        Self { entries, blank: Definition::new("", Trigger::Manual, nothing) }
    }
}

impl Timetables {
    /// The timetable of a task under its present definition and calendars.
    ///
    /// # Errors
    /// As [`Timetable::of`].
    pub(super) fn of(&mut self, task: &Task, state: &ClusterState) -> Result<Timetable, TimetableError> {
        if let Timing::Once { at, .. } = task.rules.timing
            && task.rules.calendars.is_empty()
        {
            self.blank.trigger = Trigger::Once { at, if_past: IfPast::Run };
            return Ok(Timetable::compile(&self.blank, task.id, task.created_at, Vec::new())?);
        }
        let revision = state.revision(task);
        if let Some(cached) = self.get(task.slot, revision) {
            return Ok(cached.clone());
        }
        let timetable = Timetable::of(task, state.calendars().named_by(task))?;
        self.insert(task.slot, revision, timetable.clone());
        Ok(timetable)
    }

    pub(super) fn get(&self, slot: u32, revision: u64) -> Option<&Timetable> {
        let cached = self.entries[slot as usize % CACHE_ENTRIES].as_deref()?;
        (cached.slot == slot && cached.revision == revision).then_some(&cached.timetable)
    }

    pub(super) fn insert(&mut self, slot: u32, revision: u64, timetable: Timetable) {
        self.entries[slot as usize % CACHE_ENTRIES] =
            Some(Box::new(CacheEntry { slot, revision, timetable }));
    }
}
