//! When to check the finished tasks with `delete_after`.
//!
//! An entry stays until the state changes, so a proposal without a response is retried.

use std::collections::BTreeSet;

use escapement_base::limits::CHANGES_PER_COMMAND_MAX;
use escapement_base::timestamp::{Span, Timestamp};
use escapement_domain::state::ClusterState;
use escapement_domain::tasks::state::{Phase, Task};

/// Checks are at multiples of this, so that many deletions share a command and the entries of one task merge.
const STEP: Span = Span::seconds(1);
/// The longest time between two checks of a task that is still in use.
const RECHECK_MAX: Span = Span::minutes(1);

/// The next check of each task, by its slot.
#[derive(Debug, Default)]
pub(super) struct Expiries(BTreeSet<(Timestamp, u32)>);

fn delay_of(task: &Task) -> Option<Span> {
    task.rules.delete_after.filter(|_| task.phase() == Phase::Finished)
}

impl Expiries {
    pub(super) fn note(&mut self, task: &Task) {
        if let Some(delay) = delay_of(task) {
            self.check_after(task.settled.plus(delay), task.slot);
        }
    }

    fn check_after(&mut self, at: Timestamp, slot: u32) {
        self.0.insert((at.floor(STEP).plus(STEP), slot));
    }

    /// Returns the slots of tasks that have expired.
    pub(super) fn due(&mut self, state: &ClusterState, now: Timestamp) -> Vec<u32> {
        let past = self.0.iter().take_while(|(at, _)| *at <= now).take(CHANGES_PER_COMMAND_MAX);
        let mut due = Vec::new();
        for (at, slot) in Vec::from_iter(past.copied()) {
            let task = state.tasks().get(slot).filter(|task| delay_of(task).is_some());
            let recheck = |task: &Task| now.plus(now.since(task.settled).clamp(Span(1), RECHECK_MAX));
            let next = task.map(|task| state.expiry_of(task).unwrap_or_else(|| recheck(task)));
            if next.is_some_and(|next| next <= now) {
                due.push(slot);
            } else {
                self.0.remove(&(at, slot));
                next.into_iter().for_each(|next| self.check_after(next, slot));
            }
        }
        due
    }

    pub(super) fn next(&self) -> Option<Timestamp> {
        self.0.first().map(|(at, _)| *at)
    }
}
