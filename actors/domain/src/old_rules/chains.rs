//! Steps of chains below format 24, and their limit for each command below format 23.

use std::sync::Arc;

use escapement_base::identifier::ExecutionId;
use escapement_base::limits::{OPEN_EXECUTIONS_PER_TASK_MAX, STEPS_PER_COMMAND_MAX};
use escapement_base::timestamp::Timestamp;

use super::starts::start_under_policy;
use crate::executions::state::{Execution, Occurrence};
use crate::messages::event::{Event, SkipReason};
use crate::state::apply::ApplyContext;
use crate::state::assertions::Asserted as _;
use crate::tasks::decide::{self as task_rules, OpenExecutions};
use crate::tasks::definition::Overlap;
use crate::tasks::state::{Phase, Task};

impl ApplyContext<'_> {
    /// Decides a fixed number of due steps, whichever tenants they belong to.
    pub(crate) fn old_follow_chains(&mut self) {
        for _ in 0..STEPS_PER_COMMAND_MAX {
            if !self.replica.chains.due.keys().next().copied().is_some_and(|key| self.follow_step(key)) {
                return;
            }
        }
    }

    /// Starts or skips a due step of a chain.
    pub(crate) fn old_follow_step(&mut self, slot: u32, occurrence: Occurrence, unmet: Option<SkipReason>) {
        let Some(current) = self.replica.tasks.get(slot).asserted("a deleted task has no due steps") else {
            return;
        };
        let tenant = current.tenant;
        let events = self.start_of_step(current, occurrence, unmet);
        let events = self.old_skip_if_blocked(current, events, current.next);
        // If it replaces executions behind which steps of a backfill wait, their turn has come.
        let has_backfills = current.activity.open.iter().any(|id| self.is_backfill_step(*id));
        let replaced =
            events.iter().filter(|event| has_backfills && matches!(event, Event::TaskCancelled { .. }));
        let replaced: Vec<Arc<Execution>> =
            replaced.filter_map(|event| self.replica.executions.get(&event.execution()?).cloned()).collect();
        for event in events {
            self.record(tenant, event);
        }
        replaced.iter().for_each(|ended| self.continue_after(ended));
    }

    /// Decides a due step. Steps of a backfill wait for earlier executions. Other steps wait for those of a
    /// backfill, and their overlap policy applies only among themselves.
    fn start_of_step(&self, task: &Task, occurrence: Occurrence, unmet: Option<SkipReason>) -> Vec<Event> {
        let (chains, open) = (&self.replica.chains, &self.replica.executions);
        // A clock correction may have left the run's time in the future.
        let scheduled_at =
            chains.origin_of(occurrence).map_or(self.at, |origin| origin.scheduled_at.min(self.at));
        let is_backfill = chains.is_backfill_step(occurrence);
        let meets_backfill = is_backfill || task.activity.open.iter().any(|id| self.is_backfill_step(*id));
        let is_full = task.activity.open.len() >= OPEN_EXECUTIONS_PER_TASK_MAX;
        if !meets_backfill || is_full || task.rules.overlap == Overlap::Allow {
            return follow(&self.old_with_host_overlap(task), open, occurrence, unmet, scheduled_at);
        }
        let mut task = task.clone();
        if is_backfill {
            Arc::make_mut(&mut task.rules).overlap = Overlap::QueueAll;
            return follow(&task, open, occurrence, unmet, scheduled_at);
        }
        task.activity.change(|activity| activity.open.retain(|id| !self.is_backfill_step(*id)));
        let mut events = follow(&task, open, occurrence, unmet, scheduled_at);
        if let Some(Event::TaskScheduled { held, .. }) = events.last_mut() {
            *held = true;
        }
        events
    }

    fn is_backfill_step(&self, execution: ExecutionId) -> bool {
        self.replica
            .executions
            .get(&execution)
            .is_some_and(|open| self.replica.chains.is_backfill_step(open.occurrence))
    }
}

/// Decides a step of a chain: it is skipped if its condition cannot be met or its task is paused, else it
/// begins under the overlap policy.
fn follow(
    task: &Task,
    open: &OpenExecutions,
    occurrence: Occurrence,
    unmet: Option<SkipReason>,
    scheduled_at: Timestamp,
) -> Vec<Event> {
    let idle = match task.phase() {
        Phase::Active => None,
        Phase::Paused => Some(SkipReason::Paused),
        Phase::Finished => Some(SkipReason::Exhausted),
    };
    match unmet.or(idle) {
        Some(reason) => vec![task_rules::skipped(task, occurrence, scheduled_at, task.next, reason)],
        None => start_under_policy(task, open, occurrence, scheduled_at),
    }
}
