//! Operations on a single task.

use std::sync::Arc;

use escapement_actors::intent::{Draft, Intent};
use escapement_base::identifier::{ExecutionId, TaskId};
use escapement_boxed::boxed;
use escapement_domain::messages::command::Request;
use escapement_domain::messages::response::{Accepted, Rejection};
use escapement_domain::tasks::coming::Fires;
use escapement_domain::tasks::state::{PauseTerms, Task};
use escapement_formats::json::Node;
use escapement_schedule::calendar::Calendar;
use escapement_schedule::{DisplayedInstant, LocalClock};
use escapement_security::Permission;
use escapement_task_files::tasks::{RequestedState, ValidatedTask};

use super::TaskService;
use super::references::TaskReferences;
use super::view::{TaskState, TaskView};
use super::waiting_jobs::older_version_warning;
use crate::context::caller::Caller;
use crate::context::error::ServiceError;
use crate::context::read_models::ExecutionRow;

impl<'a> TaskService<'a> {
    /// Validates a new task and creates it.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn create_written(self, caller: &Caller, node: Node<'_>) -> Result<TaskView, ServiceError> {
        let names = self.names_in(caller, &[node]).await?;
        let errors = match self.validate_new(caller, node, "", &names).await {
            Ok(checked) => {
                return self.create_task(caller, checked).await.map_err(|error| error.pointing_into(node));
            }
            Err(errors) if names.values().all(|tasks| tasks.len() == 1) => {
                return Err(ServiceError::Invalid { faults: errors });
            }
            Err(errors) => errors,
        };
        // Each name may have been unambiguous when an earlier request with the same key was executed.
        caller.may_on_some_tasks(Permission::CreateTasks)?;
        let earlier = self.refuse(caller, errors).await?;
        self.view_with_warnings(caller, created(earlier.accepted)??).await
    }

    /// Creates a task.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn create_task(self, caller: &Caller, task: ValidatedTask) -> Result<TaskView, ServiceError> {
        caller.may_on_some_tasks(Permission::CreateTasks)?;
        let paused = task.state == Some(RequestedState::Paused);
        let named = TaskReferences::by(&task.definition);
        let draft = Draft { task: self.fresh_task(), definition: task.definition, paused };
        let committed = self.execute(caller, Intent::CreateTask(Box::new(draft))).await?;
        let created = created(committed.accepted)?;
        self.view_with_warnings(caller, created.map_err(|rejection| named.refused(rejection.into()))?).await
    }

    /// Returns a task.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn task(self, caller: &Caller, id: TaskId) -> Result<TaskView, ServiceError> {
        caller.may_on_some_tasks(Permission::Read)?;
        self.await_readable(caller.consistency).await?;
        self.require_readable(caller, id)?;
        self.view(caller, id).await
    }

    /// Replaces a task's definition, and pauses or resumes it if the requested state differs.
    ///
    /// These are two commands. If the second gets no response, the first remains in effect, and a retry
    /// completes the change.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn update_task(
        self,
        caller: &Caller,
        id: TaskId,
        expected_version: Option<u32>,
        task: ValidatedTask,
    ) -> Result<TaskView, ServiceError> {
        caller.may_change_task(&self.require_task(caller, id).await?)?;
        let named = TaskReferences::by(&task.definition);
        let breakage = self.breakage(caller, id, &task.definition).await;
        let covers = self.covers(caller, id, &task.definition).await?;
        let definition = Box::new(task.definition);
        let update = Intent::UpdateTask { task: id, expected_version, definition, covers };
        self.execute(caller, update).await.map_err(|error| named.refused(error))?;
        match (task.state, self.view(caller, id).await?.state) {
            (Some(RequestedState::Paused), TaskState::Active) => {
                self.execute_with_key(
                    caller,
                    None,
                    Intent::OfTask {
                        task: id,
                        request: Request::PauseTask { task: id, terms: PauseTerms::NONE },
                    },
                )
                .await?;
            }
            (Some(RequestedState::Active), TaskState::Paused) => {
                self.execute_with_key(
                    caller,
                    None,
                    Intent::OfTask { task: id, request: Request::ResumeTask { task: id } },
                )
                .await?;
            }
            _ => {}
        }
        let mut view = self.view_with_warnings(caller, id).await?;
        view.warnings.extend(breakage);
        Ok(view)
    }

    /// The tasks that keep a task from being deleted. They may be hidden from the caller.
    #[must_use]
    pub fn dependents(self, caller: &Caller, id: TaskId) -> Vec<TaskId> {
        self.deps.replica.read(|state| {
            let tenant = state.tenant_number(caller.tenant());
            tenant.map(|tenant| state.dependents(tenant, id)).unwrap_or_default()
        })
    }

    /// Deletes a task; its open executions are cancelled.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn delete_task(
        self,
        caller: &Caller,
        id: TaskId,
        expected_version: Option<u32>,
    ) -> Result<(), ServiceError> {
        let intent = Intent::OfTask { task: id, request: Request::DeleteTask { task: id, expected_version } };
        match self.require_task(caller, id).await {
            Ok(task) => caller.may_change_task(&task)?,
            // A delete repeated with the same key gets its original response, although the task is gone by
            // then.
            Err(ServiceError::NoSuchTask)
                if caller.idempotency.is_some() && self.find_task(caller.tenant(), id).is_none() =>
            {
                caller.may_on_some_tasks(Permission::CreateTasks)?
            }
            Err(error) => return Err(error),
        }
        self.execute(caller, intent).await.map(|_| ())
    }

    /// Pauses a task until it is resumed, or for the given time.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn pause_task(
        self,
        caller: &Caller,
        id: TaskId,
        terms: PauseTerms,
    ) -> Result<TaskView, ServiceError> {
        self.operate(
            caller,
            id,
            Intent::OfTask { task: id, request: Request::PauseTask { task: id, terms } },
        )
        .await?;
        self.paused_view(caller, id).await
    }

    /// The view of a task that was just paused. It warns of a host that the pause has not reached.
    pub(super) async fn paused_view(self, caller: &Caller, id: TaskId) -> Result<TaskView, ServiceError> {
        Ok(TaskView {
            warnings: Vec::from_iter(self.recall_warning(caller, id)),
            ..self.view(caller, id).await?
        })
    }

    /// Resumes a paused task.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn resume_task(self, caller: &Caller, id: TaskId) -> Result<TaskView, ServiceError> {
        self.submit_resume(caller, id, Request::ResumeTask { task: id }).await
    }

    /// Submits either kind of resume, and warns of the jobs that keep an older version.
    pub(super) async fn submit_resume(
        self,
        caller: &Caller,
        id: TaskId,
        request: Request,
    ) -> Result<TaskView, ServiceError> {
        // They may begin as soon as it is resumed.
        let older = self.older_jobs(&self.require_task(caller, id).await?).len();
        self.operate(caller, id, Intent::OfTask { task: id, request }).await?;
        Ok(TaskView {
            warnings: Vec::from_iter(older_version_warning(older)),
            ..self.view(caller, id).await?
        })
    }

    pub(crate) async fn operate(
        self,
        caller: &Caller,
        id: TaskId,
        intent: Intent,
    ) -> Result<crate::context::submit::Committed, ServiceError> {
        let task = self.require_task(caller, id).await?;
        caller.may_operate_task(&task)?;
        self.execute(caller, intent).await
    }

    /// An execution, once the read models have folded the entry at `index`.
    pub(crate) async fn recorded_execution(
        self,
        caller: &Caller,
        index: u64,
        execution: ExecutionId,
    ) -> Result<Arc<ExecutionRow>, ServiceError> {
        self.await_folded(index).await?;
        let tenant = self.tenant_number(caller.tenant()).ok_or(ServiceError::NoSuchExecution)?;
        self.deps.read_models.execution(tenant, execution)?.ok_or(ServiceError::NoSuchExecution)
    }

    /// Returns a task's next fire times on its local clock; empty unless it is active.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn next_fires(
        self,
        caller: &Caller,
        id: TaskId,
        count: usize,
    ) -> Result<(LocalClock, Vec<DisplayedInstant>), ServiceError> {
        caller.may_on_some_tasks(Permission::Read)?;
        self.await_readable(caller.consistency).await?;
        self.require_readable(caller, id)?;
        let (task, calendars) =
            self.find_task_with_calendars(caller.tenant(), id).ok_or(ServiceError::NoSuchTask)?;
        let clock = LocalClock::of(&task.definition.open_definition()?.trigger);
        let now = self.now();
        let search = move || {
            let mut fires = Fires::of(&task, calendars)?;
            let mut next = DisplayedInstant::row(clock, now, fires.by_ref().take(count));
            fires.note_moves(&mut next);
            Ok((clock, next))
        };
        self.evaluate(caller, search).await
    }

    /// Returns a task and its calendars.
    pub(crate) fn find_task_with_calendars(
        self,
        tenant: &str,
        id: TaskId,
    ) -> Option<(Task, Vec<Arc<Calendar>>)> {
        self.deps.replica.read(|state| {
            let task = state.task(state.tenant_number(tenant)?, id)?;
            Some((task.clone(), state.calendars().named_by(task)))
        })
    }

    /// The view of a task that was just written, with warnings.
    #[boxed('a)]
    pub(crate) async fn view_with_warnings(
        self,
        caller: &Caller,
        id: TaskId,
    ) -> Result<TaskView, ServiceError> {
        let view = self.view(caller, id).await?;
        Ok(TaskView { warnings: self.warnings(caller, &view.definition).await, ..view })
    }

    async fn view(self, caller: &Caller, id: TaskId) -> Result<TaskView, ServiceError> {
        let (task, calendars) =
            self.find_task_with_calendars(caller.tenant(), id).ok_or(ServiceError::NoSuchTask)?;
        self.view_of(&task, calendars, caller).await
    }
}

/// Extracts the result of a create command. With an idempotency key, it is the task of the original response.
fn created(accepted: Accepted) -> Result<Result<TaskId, Rejection>, ServiceError> {
    let Accepted::Tasks(results) = accepted else {
        return Err(ServiceError::internal("unexpected response to a create command"));
    };
    results.into_iter().next().ok_or_else(|| ServiceError::internal("empty response to a create command"))
}
