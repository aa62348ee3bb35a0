//! Deadlines of timed pauses.
//!
//! An entry stays until the state changes, so a proposal without a response is retried.

use std::collections::BTreeSet;

use escapement_base::limits::PAUSES_PER_COMMAND_MAX;
use escapement_base::timestamp::Timestamp;
use escapement_domain::state::ClusterState;
use escapement_domain::tasks::state::{Phase, Task};

/// The ends of pauses, by the slots of their tasks.
#[derive(Debug, Default)]
pub(super) struct Pauses(BTreeSet<(Timestamp, u32)>);

/// Returns the end of a task's pause, if it is timed. A finished task may still hold work.
fn end_of(task: &Task, state: &ClusterState) -> Option<Timestamp> {
    task.activity.pause.until.filter(|_| task.phase() == Phase::Paused || state.is_held(task))
}

impl Pauses {
    /// Waits for the end of a task's pause, if it has one.
    pub(super) fn note(&mut self, task: &Task) {
        self.0.extend(task.activity.pause.until.map(|until| (until, task.slot)));
    }

    /// Returns the pauses that have expired.
    pub(super) fn due(&mut self, state: &ClusterState, now: Timestamp) -> Vec<(u32, Timestamp)> {
        let mut due = Vec::new();
        let past: Vec<_> = self.0.iter().take_while(|(until, _)| *until <= now).copied().collect();
        for (until, slot) in past {
            if state.tasks().get(slot).and_then(|task| end_of(task, state)) != Some(until) {
                self.0.remove(&(until, slot));
            } else if due.len() < PAUSES_PER_COMMAND_MAX {
                due.push((slot, until));
            }
        }
        due
    }

    /// When the next one ends.
    pub(super) fn next(&self) -> Option<Timestamp> {
        self.0.first().map(|(until, _)| *until)
    }
}
