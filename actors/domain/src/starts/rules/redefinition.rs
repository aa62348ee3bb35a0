//! Gives the current definition of a task to its waiting jobs.
//!
//! Invariant: a job that gets another definition, here or in a retry, keeps every value that it has.

use std::sync::Arc;

use escapement_base::codec::Since;
use escapement_base::identifier::{ExecutionId, TaskId};
use escapement_base::limits::REDEFINED_BYTES_MAX;

use crate::encoding::capability::Capability;
use crate::executions::inputs::ExecutionInputs;
use crate::executions::state::{Execution, Stage, Status};
use crate::messages::event::Event;
use crate::messages::response::{Accepted, Rejection};
use crate::state::ClusterState;
use crate::state::apply::{ApplyContext, check_limit};
use crate::tasks::parameters;
use crate::tasks::state::Task;

/// What each job counts for beside its definition and its values.
const JOB_BYTES: usize = 512;

impl ClusterState {
    /// Whether an execution waits with an older version of its task, and could get the current one. A workflow that has
    /// decided a step cannot.
    #[must_use]
    pub fn keeps_older_version(&self, open: &Execution, task: &Task) -> bool {
        (open.tenant, open.task) == (task.tenant, task.id)
            && open.task_version != task.version
            && self.is_waiting_job(open)
    }

    /// Whether an execution waits for an attempt, and has no steps under way.
    #[must_use]
    pub fn is_waiting_job(&self, open: &Execution) -> bool {
        open.status() != Status::Running
            && !open.id.is_step()
            && self.workflow_run(open.id).is_none()
            && open.binding.as_ref().is_none_or(|binding| binding.lent.is_none())
    }

    /// What a job counts for in [`REDEFINED_BYTES_MAX`].
    #[must_use]
    pub fn redefinition_bytes(open: &Execution, task: &Task) -> usize {
        JOB_BYTES + task.definition.size() + open.parameters().map_or(0, str::len)
    }

    pub(crate) fn evolve_redefined(&mut self, id: ExecutionId, binding: Option<&Arc<ExecutionInputs>>) {
        let Some(before) = self.executions.get(&id).cloned() else { return };
        let Some(task) = self.task(before.tenant, before.task) else { return };
        let mut open = Execution {
            task_version: task.version,
            rules: self.rules_of_start(task.rules.clone(), before.binding.as_deref(), None),
            definition: task.definition.clone(),
            binding: binding.cloned(),
            ..(*before).clone()
        };
        if before.priority == before.rules.priority && before.options().priority.is_none() {
            open.priority = open.rules.priority;
        }

        self.detach_execution(id, None);
        self.quotas.closed(&before);
        self.accounts.closed(&before);
        self.accounts.sources.closed(&before);
        self.accounts.queues.remove(&before, &self.queue);

        self.accounts.sources.opened(&mut open, &self.tasks, &self.index);
        if open.stage == Stage::Queued {
            self.queue.push(&open);
        }
        self.quotas.opened(&open);
        self.accounts.opened(&open);
        self.accounts.queues.add(&open, &self.queue);
        self.executions.insert(id, Arc::new(open));
        self.update_parking(id);
    }
}

impl ApplyContext<'_> {
    /// Rejects values that the current definition of their task would drop.
    pub(crate) fn check_values_kept(
        &self,
        task: &Task,
        binding: Option<&ExecutionInputs>,
    ) -> Result<(), Rejection> {
        let values = binding.and_then(|binding| binding.parameters.as_ref());
        let values = parameters::by_name(values.filter(|_| self.replica.supports(Capability::RetryRules)));
        if values.is_empty() {
            return Ok(());
        }

        self.charge(task.definition.size());
        let declared = task.definition.open_definition().map(|it| it.parameters).unwrap_or_default();
        match values.into_keys().find(|name| !declared.contains_key(name)) {
            Some(name) => Err(Rejection::LostValue(name.into(), Since)),
            None => Ok(()),
        }
    }

    /// Changes all of the jobs or none. Those that have begun to run since they were listed are left out.
    pub(crate) fn redefine(
        &mut self,
        id: TaskId,
        version: u32,
        jobs: &[ExecutionId],
    ) -> Result<Accepted, Rejection> {
        check_limit("jobs in one command", jobs.len(), REDEFINED_BYTES_MAX / JOB_BYTES)?;
        let task = self.own_task(id)?.clone();
        if task.version != version {
            return Err(Rejection::VersionMismatch { current: task.version });
        }

        let open = jobs.iter().filter_map(|id| self.replica.executions.get(id));
        let older =
            Vec::from_iter(open.filter(|open| self.replica.keeps_older_version(open, &task)).cloned());
        let bytes = older.iter().skip(1).map(|open| ClusterState::redefinition_bytes(open, &task)).sum();
        check_limit("bytes of redefined jobs in one command", bytes, REDEFINED_BYTES_MAX)?;
        older.iter().try_for_each(|open| self.check_values_kept(&task, open.binding.as_deref()))?;

        for open in older {
            let binding = self.redefined_binding(&task, &open);
            let event =
                Event::ExecutionRedefined { task: id, execution: open.id, version, binding, since: Since };
            self.record(self.tenant, event);
        }
        Ok(Accepted::Task { task: id, version })
    }

    /// The binding that a job would have if it had been started now, with the values that it has.
    fn redefined_binding(&self, task: &Task, open: &Execution) -> Option<Arc<ExecutionInputs>> {
        if !task.rules.has_parameters && !task.rules.has_title && !task.rules.is_workflow() {
            return open.binding.clone();
        }

        let mut given = open.binding.as_deref().cloned().unwrap_or_default();
        given.requesters.extend(open.requested_by.clone().filter(|_| task.rules.is_workflow()));
        let mut start = Event::TaskScheduled {
            slot: open.slot,
            task: task.id,
            execution: open.id,
            occurrence: open.occurrence,
            scheduled_at: open.scheduled_at,
            task_version: task.version,
            next: None,
            held: false,
            binding: Some(Arc::new(given)),
            number: 0,
        };
        self.charge(self.replica.bind_parameters(task, self.client, &mut start));
        let Event::TaskScheduled { mut binding, .. } = start else { return None };

        // Only its start can know these.
        let before = open.options();
        Arc::make_mut(binding.as_mut()?).options.change(|options| {
            options.given_defaults.clone_from(&before.given_defaults);
            options.moves_watermarks &= before.moves_watermarks || open.attempts == 0 && !before.is_exclusive;
        });
        binding
    }
}
