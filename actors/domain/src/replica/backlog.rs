//! The backlog of a task: the jobs and fired timers beyond those that the task lists as open.
//!
//! There can be a million, so no command handles all of them. The overlap policy does not see them, and those of a deleted
//! task are cancelled by later commands.
//!
//! Invariant: a start that was accepted has an open execution, and none starts after its task was deleted.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::Replica;
use super::apply::{ApplyContext, check_limit};
use super::timers::TaskKey;
use crate::event::Event;
use crate::execution::binding::Binding;
use crate::execution::decide as execution_rules;
use crate::execution::state::{CancelCause, Execution, Occurrence, Status};
use crate::identifier::{CommandId, ExecutionId, TaskId};
use crate::limits::{
    FIRES_PER_COMMAND_MAX, JOBS_PER_TASK_MAX, OPEN_EXECUTIONS_PER_TASK_MAX, STARTS_PER_COMMAND_MAX,
};
use crate::response::{Accepted, Rejection};
use crate::task::definition::Overlap;
use crate::task::sealed::Sealed;
use crate::task::state::Task;

/// The jobs that a task lists. The rest of its places stay free for the occurrences of its schedule.
const LISTED_JOBS_MAX: usize = OPEN_EXECUTIONS_PER_TASK_MAX / 2;

/// The backlogs of all tasks. They are derived from the open executions.
#[derive(Clone, Debug, Default)]
pub(super) struct Backlogs {
    by_task: BTreeMap<TaskKey, BTreeSet<ExecutionId>>,
    /// Those whose task is deleted.
    orphaned: BTreeSet<TaskKey>,
}

impl Backlogs {
    pub(super) fn opened(&mut self, open: &Execution, has_task: bool) {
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

impl Replica {
    /// The number of a task's open executions, without the steps of its runs.
    pub(super) fn open_count(&self, task: &Task) -> usize {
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
    /// Starts all jobs or none. The response names the first.
    pub(super) fn start_jobs(
        &mut self,
        id: TaskId,
        values: &[Option<Sealed>],
    ) -> Result<Accepted, Rejection> {
        let task = self.own_task(id)?;
        self.require_enabled_owner(id)?;
        let starts_max = if task.takes_jobs() && !task.is_metered() { STARTS_PER_COMMAND_MAX } else { 0 };
        check_limit("bulk starts of this task in one request", values.len().max(1), starts_max)?;
        self.check_open_quota_for(self.tenant, values.len())?;
        self.record_jobs(id, values.iter().map(Option::as_ref))
    }

    pub(super) fn record_jobs<'v>(
        &mut self,
        id: TaskId,
        values: impl ExactSizeIterator<Item = Option<&'v Sealed>>,
    ) -> Result<Accepted, Rejection> {
        let task = self.own_task(id)?;
        check_limit(
            "open executions of one task",
            self.replica.open_count(task) + values.len(),
            JOBS_PER_TASK_MAX,
        )?;
        let command = self.client.map(|client| client.command).ok_or(Rejection::NoSuchTask)?;
        let Task { slot, version: task_version, next, .. } = *task;
        let (listed, is_metered, scheduled_at) = (task.activity.open.len(), task.is_metered(), self.at);
        let events = values.enumerate().map(|(position, parameters)| {
            let occurrence = job_occurrence(command, position);
            let is_backlog = listed + position >= LISTED_JOBS_MAX;
            let binding = (is_backlog || parameters.is_some()).then(|| {
                Arc::new(Binding { parameters: parameters.cloned(), is_backlog, ..Binding::default() })
            });
            let execution = ExecutionId::of(id, occurrence, scheduled_at);
            Event::TaskScheduled {
                slot,
                task: id,
                execution,
                occurrence,
                scheduled_at,
                task_version,
                next,
                held: false,
                binding,
                number: 0,
            }
        });
        self.record_start(self.tenant, is_metered, events);
        let execution = ExecutionId::of(id, job_occurrence(command, 0), scheduled_at);
        Ok(Accepted::Execution { execution, status: Status::Queued })
    }

    pub(super) fn cancel_orphans(&mut self) {
        let orphans: Vec<_> = self.replica.orphans().take(FIRES_PER_COMMAND_MAX).cloned().collect();
        for open in orphans {
            if let Some(event) = execution_rules::stop(&open, CancelCause::TaskDeleted) {
                self.record(open.tenant, event);
            }
        }
    }
}
