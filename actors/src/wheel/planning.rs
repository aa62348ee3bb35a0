//! Turns due tasks into the items of one fire command.
//!
//! Invariant: a task whose planning panics or fails affects only its own fire. Does not contain: which
//! occurrences are due (the domain's plan decides that), or proposing.

use std::panic::{AssertUnwindSafe, catch_unwind};

use escapement_base::limits::FIRES_PER_COMMAND_MAX;
use escapement_base::timestamp::{Span, Timestamp};
use escapement_domain::messages::command::Due;
use escapement_domain::state::ClusterState;
use escapement_domain::tasks::plan::{self, Delay, Timetable, TimetableError};
use escapement_domain::tasks::scheduling_rules::Timing;
use escapement_domain::tasks::state::{Phase, Task};

use super::timetables::Timetables;

/// Maximum occurrences of one task per command, so that a task that is catching up does not crowd out others.
pub(super) const OCCURRENCES_PER_TASK_MAX: usize = 64;
/// The plan of a task that is further behind may have to count many missed occurrences.
const QUICK_BACKLOG_MAX: Span = Span::hours(1);

const _: () = assert!(
    OCCURRENCES_PER_TASK_MAX <= FIRES_PER_COMMAND_MAX,
    "one task's due occurrences fit into a command"
);

/// The items of one fire command.
#[derive(Debug, Default)]
pub(super) struct Batch {
    pub(super) items: Vec<Due>,
    /// The tasks in the batch, each with its first occurrence in it.
    pub(super) tasks: Vec<(u32, Timestamp)>,
    /// Moved occurrences that are due: the task's slot and the original time.
    pub(super) moved: Vec<(u32, Timestamp)>,
}

/// The result of planning one task.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PlanOutcome {
    /// It is in the batch.
    Due,
    /// It is not due.
    NotDue,
    /// It cannot be planned now.
    Failed,
    /// It is not in the batch, because its plan can take long.
    Slow,
}

/// The tasks that the caller's thread plans itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Effort {
    /// Those that are known to take a few steps.
    Quick,
    All,
}

impl Batch {
    /// Remaining capacity.
    pub(super) fn remaining_capacity(&self) -> usize {
        FIRES_PER_COMMAND_MAX - self.items.len().max(self.moved.len())
    }

    /// Adds the due occurrences of the task in a slot.
    pub(super) fn plan(
        &mut self,
        slot: u32,
        state: &ClusterState,
        timetables: &mut Timetables,
        now: Timestamp,
        effort: Effort,
    ) -> PlanOutcome {
        let Some(task) = state.tasks().get(slot) else { return PlanOutcome::NotDue };
        if let Some((_, at)) = task.next_moved().filter(|(to, _)| *to <= now && task.phase() == Phase::Active)
        {
            self.moved.push((slot, at));
            return PlanOutcome::Due;
        }

        // These are known to be slow without compiling anything.
        let is_behind = || {
            task.rules.timing == Timing::Recurring
                && task.next.is_some_and(|next| now.since(next) > QUICK_BACKLOG_MAX)
        };
        if effort == Effort::Quick && (!task.rules.calendars.is_empty() || is_behind()) {
            return PlanOutcome::Slow;
        }

        let limit = self.remaining_capacity().min(OCCURRENCES_PER_TASK_MAX);
        let planned = guarded(task, || {
            let timetable = timetables.of(task, state)?;
            let is_wanted = effort == Effort::All || timetable.is_quick();
            Ok(is_wanted.then(|| due_items(task, state.revision(task), &timetable, now, limit)))
        });
        match planned {
            Some(Some(items)) => self.add(slot, &items),
            Some(None) => PlanOutcome::Slow,
            None => PlanOutcome::Failed,
        }
    }

    /// Adds as many of a task's due occurrences as fit. The others stay due.
    pub(super) fn add(&mut self, slot: u32, items: &[Due]) -> PlanOutcome {
        let items = &items[..items.len().min(self.remaining_capacity())];
        let Some(first) = items.first() else { return PlanOutcome::NotDue };
        self.tasks.push((slot, first.due));
        self.items.extend_from_slice(items);
        PlanOutcome::Due
    }
}

/// Whether a task's next occurrence is a catch-up, run after its grace period.
pub(super) fn catches_up(task: &Task, now: Timestamp) -> bool {
    task.next.is_some_and(|next| plan::is_catch_up(task, next, now))
}

/// Returns a task's due occurrences for one command.
pub(super) fn due_items(
    task: &Task,
    revision: u64,
    timetable: &Timetable,
    now: Timestamp,
    limit: usize,
) -> Vec<Due> {
    let mut items = plan::due(task, revision, timetable, now, Delay::Jittered, limit);
    // Each catch-up occurrence needs its own rate limit permit.
    let is_catch_up = |item: &Due| item.passed.is_none() && plan::is_catch_up(task, item.due, now);
    if let Some(place) = items.iter().position(is_catch_up) {
        items.truncate(place + 1);
    }
    items
}

/// Plans a task. Logs an error and returns `None` if that fails.
pub(super) fn guarded<T>(task: &Task, plan: impl FnOnce() -> Result<T, TimetableError>) -> Option<T> {
    match catch_unwind(AssertUnwindSafe(plan)) {
        Ok(Ok(planned)) => Some(planned),
        Ok(Err(error)) => {
            tracing::error!(task = %task.id, %error, "cannot compute the task's schedule; it will not fire");
            None
        }
        Err(_) => {
            tracing::error!(task = %task.id, "planning a task panicked; it does not fire");
            None
        }
    }
}
