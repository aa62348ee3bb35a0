//! The backlog of a task: the executions beyond those that the task lists as open.
//!
//! There can be a million, so no command handles all of them. The overlap policy does not see them, and those of a deleted
//! task are cancelled by later commands. Those that need their task's turn wait in a line, and are listed when they get it.
//!
//! Invariant: a start that was accepted has an open execution, and none starts after its task was deleted.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;

use escapement_base::identifier::{CommandId, ExecutionId};
use escapement_base::limits::{FIRES_PER_COMMAND_MAX, OPEN_EXECUTIONS_PER_TASK_MAX};

use super::decision::JobKeys;
use crate::executions::decide as execution_rules;
use crate::executions::state::Stage;
use crate::executions::state::{CancelCause, Execution, Occurrence};
use crate::state::ClusterState;
use crate::state::apply::ApplyContext;
use crate::state::footprint::account;
use crate::state::slots::Slots;
use crate::tasks::decide::OpenExecutions;
use crate::tasks::definition::Overlap;
use crate::tasks::state::Task;
use crate::timers::rules::TaskKey;

/// The jobs that a task lists. The rest of its places stay free for the occurrences of its schedule.
pub(crate) const LISTED_JOBS_MAX: usize = OPEN_EXECUTIONS_PER_TASK_MAX / 2;

/// The backlogs of all tasks. They are derived from the open executions.
#[derive(Clone, Debug, Default)]
pub(crate) struct Backlogs {
    by_task: BTreeMap<TaskKey, BTreeSet<ExecutionId>>,
    /// The backlogs whose task is deleted.
    orphaned: BTreeSet<TaskKey>,
    /// The executions that wait for their task's turn, by their turns in the queue.
    lines: BTreeMap<(TaskKey, u64), ExecutionId>,
    pub(crate) keys: JobKeys,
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
    pub(crate) fn of_all(executions: &OpenExecutions, tasks: &Slots) -> Self {
        let mut backlogs = Self::default();
        for open in executions.values() {
            backlogs.opened(open, tasks.get(open.slot).is_some_and(|task| task.id == open.task));
        }
        backlogs
    }

    pub(crate) fn first_in_line(&self, task: &Task) -> Option<ExecutionId> {
        let task = (task.tenant, task.id);
        self.lines.range((task, 0)..=(task, u64::MAX)).next().map(|(_, id)| *id)
    }

    pub(crate) fn opened(&mut self, open: &Execution, has_task: bool) {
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

    pub(crate) fn closed(&mut self, open: &Execution) {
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

    pub(crate) fn task_deleted(&mut self, task: TaskKey) {
        if self.by_task.contains_key(&task) {
            self.orphaned.insert(task);
        }
    }

    pub(crate) fn of(&self, task: &Task) -> impl Iterator<Item = &ExecutionId> + use<'_> {
        self.by_task.get(&(task.tenant, task.id)).into_iter().flatten()
    }

    /// A task's backlog in ID order, after one of its executions.
    pub(crate) fn after(
        &self,
        task: TaskKey,
        last: Option<ExecutionId>,
    ) -> impl Iterator<Item = ExecutionId> {
        let range = (last.map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded);
        self.by_task.get(&task).into_iter().flat_map(move |ids| ids.range(range)).copied()
    }

    pub(crate) fn has_orphans(&self) -> bool {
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
    pub(crate) fn is_in_line(&self) -> bool {
        matches!(self.stage, Stage::Held)
            && !matches!(self.occurrence, Occurrence::Manual(_))
            && self.is_backlog()
    }
}

impl ClusterState {
    /// Lists an execution that is released from the line.
    pub(crate) fn leave_line(&mut self, id: ExecutionId) {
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
    pub(crate) fn orphans(&self) -> impl Iterator<Item = &Arc<Execution>> {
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
    pub(crate) fn cancel_orphans(&mut self) {
        let orphans: Vec<_> = self.replica.orphans().take(FIRES_PER_COMMAND_MAX).cloned().collect();
        for open in orphans {
            if let Some(event) = execution_rules::stop(&open, CancelCause::TaskDeleted) {
                self.record(open.tenant, event);
            }
        }
    }
}
