//! Operations on a single task.

use std::sync::Arc;

use escapement_actors::intent::{Draft, Intent};
use escapement_boxed::boxed;
use escapement_documents::tasks::{
    ProgramsOffered, Purpose, RequestedState, TaskNames, ValidatedTask, ValidationContext, check_among,
};
use escapement_domain::command::Request;
use escapement_domain::identifier::{ExecutionId, TaskId};
use escapement_domain::response::{Accepted, Rejection};
use escapement_domain::schedule::calendar::Calendar;
use escapement_domain::schedule::{DisplayedInstant, LocalClock};
use escapement_domain::task::coming::Fires;
use escapement_domain::task::rules::Timing;
use escapement_domain::task::state::{PauseTerms, Task};
use escapement_formats::json::{Node, ValidationError};
use escapement_security::Permission;

use super::TaskService;
use super::redaction::restore;
use super::references::TaskReferences;
use super::short_form::point_into;
use super::view::{TaskState, TaskView};
use crate::caller::{Caller, Consistency};
use crate::error::ServiceError;
use crate::read_models::ExecutionRow;

/// The format version that introduced timed pauses and a task's `notify` list.
const PAUSE_TERMS_FORMAT: u8 = 12;

impl<'a> TaskService<'a> {
    /// Validates a new task; `pointer` is its position in the document. With an idempotency key, a time in
    /// the past is not rejected here, because the request may have been executed before that time passed.
    ///
    /// # Errors
    /// All validation errors, at least one.
    pub fn check_new(
        self,
        caller: &Caller,
        node: Node<'_>,
        pointer: &str,
    ) -> Result<ValidatedTask, Vec<ValidationError>> {
        self.check_new_among(caller, node, pointer, &TaskNames::new())
    }

    /// Like [`TaskService::check_new`], for a task that may refer to its predecessors by [these
    /// names](crate::tasks::TaskService::names_in).
    ///
    /// # Errors
    /// All validation errors, at least one.
    pub fn check_new_among(
        self,
        caller: &Caller,
        node: Node<'_>,
        pointer: &str,
        names: &TaskNames,
    ) -> Result<ValidatedTask, Vec<ValidationError>> {
        let purpose = if caller.idempotency.is_some() { Purpose::CreateUnderKey } else { Purpose::Create };
        let mut checked = self.check(caller, node, pointer, purpose, names)?;
        self.check_offline(caller, &checked.definition, pointer)?;
        if let Err(mut errors) = self.authorize_new(caller, &mut checked.definition, pointer) {
            point_into(node, pointer, &mut errors);
            return Err(errors);
        }
        Ok(checked)
    }

    fn check(
        self,
        caller: &Caller,
        node: Node<'_>,
        pointer: &str,
        purpose: Purpose,
        names: &TaskNames,
    ) -> Result<ValidatedTask, Vec<ValidationError>> {
        let context = ValidationContext {
            now: self.now(),
            purpose,
            programs: &self.programs_offered(),
            tenant: caller.tenant(),
            rules: &self.process_rules.get(),
            manages_cluster: caller.may(Permission::ManageCluster).is_ok(),
            audits: caller.may(Permission::Audit).is_ok(),
        };
        let checked = check_among(node, pointer, &context, names)?;
        let mut errors = self.access_service().scope_errors(caller, &checked.definition, pointer, names);
        errors.extend(self.unknown_roles(&checked.definition, pointer));
        point_into(node, pointer, &mut errors);
        if errors.is_empty() { Ok(checked) } else { Err(errors) }
    }

    pub(crate) fn programs_offered(self) -> ProgramsOffered {
        self.deps.machine.read(|replica| ProgramsOffered::by(replica.workers()))
    }

    /// Validates a new task and creates it.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn create_written(self, caller: &Caller, node: Node<'_>) -> Result<TaskView, ServiceError> {
        let names = self.names_in(caller, &[node]).await?;
        let errors = match self.check_new_among(caller, node, "", &names) {
            Ok(checked) => {
                return self.create_task(caller, checked).await.map_err(|error| error.pointing_into(node));
            }
            Err(errors) if names.values().all(|tasks| tasks.len() == 1) => {
                return Err(ServiceError::Invalid { faults: errors });
            }
            Err(errors) => errors,
        };
        // Each name may have been unambiguous when an earlier request with the same key was executed.
        caller.may(Permission::CreateTasks)?;
        let earlier = self.refuse(caller, errors).await?;
        self.view_with_warnings(caller, created(earlier.accepted)??)
    }

    /// Creates a task.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn create_task(self, caller: &Caller, task: ValidatedTask) -> Result<TaskView, ServiceError> {
        caller.may(Permission::CreateTasks)?;
        let paused = task.state == Some(RequestedState::Paused);
        let named = TaskReferences::by(&task.definition);
        let draft = Draft { task: self.fresh_task(), definition: task.definition, paused };
        let committed = self.execute(caller, Intent::CreateTask(Box::new(draft))).await?;
        let created = created(committed.accepted)?;
        self.view_with_warnings(caller, created.map_err(|rejection| named.refused(rejection.into()))?)
    }

    /// Returns a task.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn task(self, caller: &Caller, id: TaskId) -> Result<TaskView, ServiceError> {
        caller.may(Permission::Read)?;
        self.await_readable(caller.consistency).await?;
        self.view(caller, id)
    }

    /// Validates a replacement for a task's definition.
    ///
    /// # Errors
    /// [`ServiceError::Invalid`] with all validation errors, or an error if the task does not exist or the
    /// caller may not change it.
    #[boxed('a)]
    pub async fn check_replacement(
        self,
        caller: &Caller,
        id: TaskId,
        node: Node<'_>,
    ) -> Result<ValidatedTask, ServiceError> {
        let task = self.require_task(caller, id).await?;
        caller.may_change(&task.owner)?;
        let names = self.names_in(caller, &[node]).await?;
        self.check_replacement_among(caller, &task, node, "", &names)
    }

    /// Like [`TaskService::check_replacement`], for an authorized caller and with task names already resolved.
    pub(crate) fn check_replacement_among(
        self,
        caller: &Caller,
        task: &Task,
        node: Node<'_>,
        pointer: &str,
        names: &TaskNames,
    ) -> Result<ValidatedTask, ServiceError> {
        let once_at = match task.rules.timing {
            Timing::Once { at, .. } => Some(at),
            Timing::Recurring | Timing::Unscheduled => None,
        };
        let checked = self.check(caller, node, pointer, Purpose::Replace { once_at }, names);
        let mut checked = checked.map_err(|errors| ServiceError::Invalid { faults: errors })?;
        let present = task.definition.open_definition()?;
        restore(&mut checked.definition.action, &present.action);
        self.authorize_replacement(caller, &task.owner, &present, &mut checked.definition, pointer).map_err(
            |mut errors| {
                point_into(node, pointer, &mut errors);
                ServiceError::Invalid { faults: errors }
            },
        )?;
        // A limit may be newer than the task, and applying an unchanged file must still succeed.
        if checked.definition != present {
            self.check_offline(caller, &checked.definition, pointer)
                .map_err(|faults| ServiceError::Invalid { faults })?;
        }
        Ok(checked)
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
        let owner = self.require_task(caller, id).await?.owner;
        caller.may_change(&owner)?;
        let named = TaskReferences::by(&task.definition);
        let definition = Box::new(task.definition);
        let update = Intent::UpdateTask { task: id, expected_version, definition };
        self.execute(caller, update).await.map_err(|error| named.refused(error))?;
        match (task.state, self.view(caller, id)?.state) {
            (Some(RequestedState::Paused), TaskState::Active) => {
                self.execute_with_key(
                    caller,
                    None,
                    Intent::OfTask(id, Request::PauseTask { task: id, terms: PauseTerms::NONE }),
                )
                .await?;
            }
            (Some(RequestedState::Active), TaskState::Paused) => {
                self.execute_with_key(caller, None, Intent::OfTask(id, Request::ResumeTask { task: id }))
                    .await?;
            }
            _ => {}
        }
        self.view_with_warnings(caller, id)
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
        let intent = Intent::OfTask(id, Request::DeleteTask { task: id, expected_version });
        match self.require_task(caller, id).await {
            Ok(task) => caller.may_change(&task.owner)?,
            // A delete repeated with the same key gets its original response, although the task is gone by
            // then.
            Err(ServiceError::NoSuchTask)
                if caller.idempotency.is_some() && self.find_task(caller.tenant(), id).is_none() =>
            {
                caller.may(Permission::CreateTasks)?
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
        if terms != PauseTerms::NONE {
            self.require_format(PAUSE_TERMS_FORMAT, "pauses with an end or a reason").await?;
        }
        self.operate(caller, id, Intent::OfTask(id, Request::PauseTask { task: id, terms })).await?;
        self.view(caller, id)
    }

    /// Resumes a paused task.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn resume_task(self, caller: &Caller, id: TaskId) -> Result<TaskView, ServiceError> {
        self.operate(caller, id, Intent::OfTask(id, Request::ResumeTask { task: id })).await?;
        self.view(caller, id)
    }

    /// Starts a task manually. Its overlap policy decides whether it starts, waits or is skipped.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn run_task(self, caller: &Caller, id: TaskId) -> Result<Arc<ExecutionRow>, ServiceError> {
        self.run_task_with(caller, id, None).await
    }

    pub(crate) async fn operate(
        self,
        caller: &Caller,
        id: TaskId,
        intent: Intent,
    ) -> Result<crate::submit::Committed, ServiceError> {
        let task = self.require_task(caller, id).await?;
        caller.may_operate(&task.owner)?;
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
        caller.may(Permission::Read)?;
        self.await_readable(caller.consistency).await?;
        let (task, calendars) =
            self.find_task_with_calendars(caller.tenant(), id).ok_or(ServiceError::NoSuchTask)?;
        let clock = LocalClock::of(&task.definition.open_definition()?.trigger);
        Ok((clock, DisplayedInstant::row(clock, self.now(), Fires::of(&task, calendars)?.take(count))))
    }

    /// Finds a task in the caller's scope. If it is missing locally, catches up with the leader and checks
    /// again.
    ///
    /// Authorization checked the scope before the request's body arrived, and the labels may have changed
    /// since.
    pub(crate) async fn require_task(self, caller: &Caller, id: TaskId) -> Result<Task, ServiceError> {
        let find = || self.find_task(caller.tenant(), id).filter(|task| caller.reaches(task));
        if let Some(task) = find() {
            return Ok(task);
        }
        if caller.consistency == Consistency::Linearizable {
            self.barrier().await?;
        }
        find().ok_or(ServiceError::NoSuchTask)
    }

    pub(crate) fn find_task(self, tenant: &str, id: TaskId) -> Option<Task> {
        self.deps.machine.read(|replica| replica.task(replica.tenant_number(tenant)?, id).cloned())
    }

    /// Returns a task and its calendars.
    pub(crate) fn find_task_with_calendars(
        self,
        tenant: &str,
        id: TaskId,
    ) -> Option<(Task, Vec<Arc<Calendar>>)> {
        self.deps.machine.read(|replica| {
            let task = replica.task(replica.tenant_number(tenant)?, id)?;
            Some((task.clone(), replica.calendars().named_by(task)))
        })
    }

    /// The view of a task that was just written, with warnings.
    pub(crate) fn view_with_warnings(self, caller: &Caller, id: TaskId) -> Result<TaskView, ServiceError> {
        let view = self.view(caller, id)?;
        Ok(TaskView { warnings: self.secret_service().warnings(caller, &view.definition), ..view })
    }

    fn view(self, caller: &Caller, id: TaskId) -> Result<TaskView, ServiceError> {
        let (task, calendars) =
            self.find_task_with_calendars(caller.tenant(), id).ok_or(ServiceError::NoSuchTask)?;
        self.view_of(&task, calendars, caller)
    }
}

/// Extracts the result of a create command. With an idempotency key, it is the task of the original response.
fn created(accepted: Accepted) -> Result<Result<TaskId, Rejection>, ServiceError> {
    let Accepted::Tasks(results) = accepted else {
        return Err(ServiceError::internal("unexpected response to a create command"));
    };
    results.into_iter().next().ok_or_else(|| ServiceError::internal("empty response to a create command"))
}
