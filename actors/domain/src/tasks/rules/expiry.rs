//! Deletes finished tasks with `delete_after`.

use escapement_base::limits::CHANGES_PER_COMMAND_MAX;
use escapement_base::timestamp::Timestamp;

use crate::messages::event::Event;
use crate::messages::response::{Accepted, Rejection};
use crate::state::ClusterState;
use crate::state::apply::{ApplyContext, check_limit};
use crate::tasks::state::{Phase, Task};

impl ClusterState {
    /// When a task is deleted. `None` if it has no `delete_after`, may still run, or another task waits for it.
    #[must_use]
    pub fn expiry_of(&self, task: &Task) -> Option<Timestamp> {
        let delay = task.rules.delete_after?;
        let is_done = task.phase() == Phase::Finished
            && self.open_executions_of(task).next().is_none()
            && self.loan_of(task).is_none()
            && self.dependents(task.tenant, task.id).is_empty();
        let ended = task.activity.last_execution.map_or(Timestamp::MIN, |last| last.finished_at);
        is_done.then(|| ended.max(task.settled).max(task.updated_at).plus(delay))
    }
}

impl ApplyContext<'_> {
    pub(crate) fn expire_tasks(&mut self, slots: &[u32]) -> Result<Accepted, Rejection> {
        check_limit("tasks in one command", slots.len(), CHANGES_PER_COMMAND_MAX)?;
        for slot in slots {
            let Some(task) = self.replica.tasks.get(*slot) else { continue };
            if self.replica.expiry_of(task).is_some_and(|at| at <= self.at) {
                self.record(task.tenant, Event::TaskDeleted { slot: *slot, task: task.id });
            }
        }
        Ok(Accepted::Done)
    }
}
