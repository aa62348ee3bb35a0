//! The backlog of a task: the executions beyond those that the task lists as open.
//!
//! There can be a million, so no command handles all of them. The overlap policy does not see them, and those of a deleted
//! task are cancelled by later commands. Those that need their task's turn wait in a line, and are listed when they get it.
//!
//! Invariant: a start that was accepted has an open execution, and none starts after its task was deleted.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;

use super::ClusterState;
use super::apply::ApplyContext;
use super::slots::Slots;
use super::starts::JobKeys;
use super::timers::TaskKey;
use crate::execution::decide as execution_rules;
use crate::execution::state::Stage;
use crate::execution::state::{CancelCause, Execution, Occurrence};
use crate::footprint::account;
use crate::identifier::{CommandId, ExecutionId};
use crate::limits::{FIRES_PER_COMMAND_MAX, OPEN_EXECUTIONS_PER_TASK_MAX};
use crate::task::decide::OpenExecutions;
use crate::task::definition::Overlap;
use crate::task::state::Task;

/// The jobs that a task lists. The rest of its places stay free for the occurrences of its schedule.
pub(super) const LISTED_JOBS_MAX: usize = OPEN_EXECUTIONS_PER_TASK_MAX / 2;

/// The backlogs of all tasks. They are derived from the open executions.
#[derive(Clone, Debug, Default)]
pub(super) struct Backlogs {
    by_task: BTreeMap<TaskKey, BTreeSet<ExecutionId>>,
    /// Those whose task is deleted.
    orphaned: BTreeSet<TaskKey>,
    /// Those that wait for their task's turn, by their turns in the queue.
    lines: BTreeMap<(TaskKey, u64), ExecutionId>,
    pub(super) keys: JobKeys,
}

account! {
    Backlogs {
        counted: keys;
        free:
            by_task = "covered by the fixed cost of an execution",
            orphaned = "covered by the fixed cost of an execution",
            lines = "covered by the fixed cost of an execution";
    }
}

impl Backlogs {
    pub(super) fn of_all(executions: &OpenExecutions, tasks: &Slots) -> Self {
        let mut backlogs = Self::default();
        for open in executions.values() {
            backlogs.opened(open, tasks.get(open.slot).is_some_and(|task| task.id == open.task));
        }
        backlogs
    }

    pub(super) fn first_in_line(&self, task: &Task) -> Option<ExecutionId> {
        let task = (task.tenant, task.id);
        self.lines.range((task, 0)..=(task, u64::MAX)).next().map(|(_, id)| *id)
    }

    pub(super) fn opened(&mut self, open: &Execution, has_task: bool) {
        self.keys.opened(open);
        if open.is_in_line() {
            self.lines.insert(((open.tenant, open.task), open.turn), open.id);
        }
        if open.is_backlog() {
            let task = (open.tenant, open.task);
            self.by_task.entry(task).or_default().insert(open.id);
            if !has_task {
                self.orphaned.insert(task);
            }
        }
    }

    pub(super) fn closed(&mut self, open: &Execution) {
        let task = (open.tenant, open.task);
        self.keys.closed(open);
        if open.is_in_line() {
            self.lines.remove(&(task, open.turn));
        }
        if self.by_task.get_mut(&task).is_some_and(|ids| ids.remove(&open.id) && ids.is_empty()) {
            self.by_task.remove(&task);
            self.orphaned.remove(&task);
        }
    }

    pub(super) fn task_deleted(&mut self, task: TaskKey) {
        if self.by_task.contains_key(&task) {
            self.orphaned.insert(task);
        }
    }

    pub(super) fn of(&self, task: &Task) -> impl Iterator<Item = &ExecutionId> + use<'_> {
        self.by_task.get(&(task.tenant, task.id)).into_iter().flatten()
    }

    /// A task's backlog in ID order, after one of its executions.
    pub(super) fn after(
        &self,
        task: TaskKey,
        last: Option<ExecutionId>,
    ) -> impl Iterator<Item = ExecutionId> {
        let range = (last.map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded);
        self.by_task.get(&task).into_iter().flat_map(move |ids| ids.range(range)).copied()
    }

    pub(super) fn has_orphans(&self) -> bool {
        !self.orphaned.is_empty()
    }
}

impl Task {
    /// Whether its manual starts are jobs: independent of each other, and cheap enough to start in bulk.
    #[must_use]
    pub fn takes_jobs(&self) -> bool {
        self.rules.overlap == Overlap::Allow && !self.rules.is_workflow()
    }
}

impl Execution {
    /// Whether it waits in the backlog for its task's turn. A manual start there waits only for its key or delay.
    pub(super) fn is_in_line(&self) -> bool {
        matches!(self.stage, Stage::Held)
            && !matches!(self.occurrence, Occurrence::Manual(_))
            && self.is_backlog()
    }
}

impl ClusterState {
    /// Lists an execution that is released from the line.
    pub(super) fn leave_line(&mut self, id: ExecutionId) {
        let Some(open) = self.executions.get_mut(&id).filter(|open| open.is_in_line()) else { return };
        self.backlogs.closed(open);
        Arc::make_mut(open).binding_mut().is_backlog = false;
        if let Some(task) = self.tasks.get_mut(open.slot) {
            task.activity.change(|activity| activity.open.push(id));
        }
    }

    /// The number of a task's open executions, without the steps of its runs.
    #[must_use]
    pub fn open_count(&self, task: &Task) -> usize {
        let backlog = self.backlogs.by_task.get(&(task.tenant, task.id)).map_or(0, BTreeSet::len);
        task.activity.open.len() + self.timers.open_count(task) + backlog
    }

    /// The executions of deleted tasks that have not been asked to stop.
    pub(super) fn orphans(&self) -> impl Iterator<Item = &Arc<Execution>> {
        let ids = self.backlogs.orphaned.iter().filter_map(|task| self.backlogs.by_task.get(task)).flatten();
        ids.filter_map(|id| self.executions.get(id)).filter(|open| open.cancelling.is_none())
    }
}

/// The occurrence of the job at a position of a bulk start.
#[must_use]
pub fn job_occurrence(command: CommandId, position: usize) -> Occurrence {
    // These bits are random in a client's id, and zero in ids that are counted.
    Occurrence::Manual(CommandId(command.0 ^ ((position as u128) << 48)))
}

impl ApplyContext<'_> {
    pub(super) fn cancel_orphans(&mut self) {
        let orphans: Vec<_> = self.replica.orphans().take(FIRES_PER_COMMAND_MAX).cloned().collect();
        for open in orphans {
            if let Some(event) = execution_rules::stop(&open, CancelCause::TaskDeleted) {
                self.record(open.tenant, event);
            }
        }
    }
}
