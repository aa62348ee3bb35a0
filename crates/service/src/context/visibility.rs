//! Applies a caller's [scopes](super::scope) to the tasks and executions that a request names by id.

use escapement_base::identifier::{ExecutionId, TaskId};
use escapement_boxed::boxed;
use escapement_domain::dependencies::by_date::RerunRejection;
use escapement_domain::messages::response::Rejection;
use escapement_domain::tasks::action::Action;
use escapement_domain::tasks::definition::Definition;
use escapement_domain::tasks::name::HIDDEN_NAME;
use escapement_domain::tasks::scheduling_rules::{Requirement, SchedulingRules};
use escapement_domain::tasks::state::Task;
use escapement_domain::workflows::Step;
use escapement_formats::json::ValidationError;
use escapement_task_files::tasks::TaskNames;

use crate::Service;
use crate::context::caller::{Caller, Consistency};
use crate::context::error::ServiceError;

/// The tasks in a rejection that the request did not name.
fn named_tasks(rejection: &mut Rejection) -> Option<&mut Vec<TaskId>> {
    match rejection {
        Rejection::TaskAwaited { tasks } | Rejection::ChainCycle { tasks } => Some(tasks),
        Rejection::ChangeRefused { cause, .. } => named_tasks(cause),
        _ => None,
    }
}

/// The pointer of the task that was refused a name, that name, and the task that has it.
fn taken_name(rejection: &Rejection) -> Option<(&str, &str, TaskId)> {
    match rejection {
        Rejection::NameTaken { name, holder, .. } => Some(("", &**name, *holder)),
        Rejection::ChangeRefused { pointer, cause, .. } => {
            taken_name(cause).map(|(_, name, holder)| (&**pointer, name, holder))
        }
        _ => None,
    }
}

/// The name of the predecessor that a rerun lacks.
fn lacking_predecessor(rejection: &mut Rejection) -> Option<&mut String> {
    match rejection {
        Rejection::Rerun(RerunRejection::Incomplete(name), _) => Some(name),
        _ => None,
    }
}

/// Whether a rejection identifies a task that the request did not name.
pub(crate) fn names_other_tasks(rejection: &mut Rejection) -> bool {
    taken_name(rejection).is_some()
        || named_tasks(rejection).is_some()
        || lacking_predecessor(rejection).is_some()
}

impl Service {
    /// Converts a rejection to an error that identifies no hidden task.
    pub(crate) fn without_hidden_tasks(&self, caller: &Caller, mut rejection: Rejection) -> ServiceError {
        // The check before the command misses a task that is created meanwhile, or whose bulk is still being created.
        if let Some((pointer, name, holder)) = taken_name(&rejection)
            && !self.reaches_task(caller, holder)
        {
            let detail = format!("another task has the name `{name}`; choose another name");
            let error = ValidationError { pointer: format!("{pointer}/name"), detail };
            return ServiceError::Invalid { faults: vec![error] };
        }

        if let Some(name) = lacking_predecessor(&mut rejection)
            && !self.names_for(caller).is_visible(name)
        {
            *name = HIDDEN_NAME.into();
        }

        // A task that does not exist is one that the request would have created.
        if let Some(tasks) = named_tasks(&mut rejection) {
            tasks.retain(|id| self.find_task(caller.tenant(), *id).is_none_or(|it| caller.reaches(&it)));
        }
        rejection.into()
    }

    /// Whether a task is in the caller's scope. A deleted task's labels are unknown, so it is outside any
    /// limited scope.
    pub(crate) fn reaches_task(&self, caller: &Caller, task: TaskId) -> bool {
        !caller.is_limited()
            || self.find_task(caller.tenant(), task).is_some_and(|task| caller.reaches(&task))
    }

    /// Requires the right to read a task, which may have been deleted. The state must be up to date.
    pub(crate) fn require_readable(&self, caller: &Caller, task: TaskId) -> Result<(), ServiceError> {
        if self.reaches_task(caller, task) { Ok(()) } else { Err(ServiceError::NoSuchTask) }
    }

    /// Checks again during a request that follows an execution, since its task can lose labels. The execution of a
    /// deleted task is followed to its end.
    pub(crate) fn require_still_readable(&self, caller: &Caller, task: TaskId) -> Result<(), ServiceError> {
        match self.find_task(caller.tenant(), task) {
            Some(task) if !caller.reaches(&task) => Err(ServiceError::NoSuchExecution),
            _ => Ok(()),
        }
    }

    /// The current name of a task, unless it was deleted or is hidden from the caller.
    #[must_use]
    pub fn visible_name(&self, caller: &Caller, task: TaskId) -> Option<String> {
        let task = self.find_task(caller.tenant(), task)?;
        caller.name_of(&task).map(str::to_owned)
    }

    /// Requires a task to be in the caller's scope.
    ///
    /// # Errors
    /// [`ServiceError::NoSuchTask`].
    #[boxed]
    pub async fn reach_task(&self, caller: &Caller, task: TaskId) -> Result<(), ServiceError> {
        self.require_task(caller, task).await.map(drop)
    }

    /// Requires an execution's task to be in the caller's scope.
    ///
    /// # Errors
    /// [`ServiceError::NoSuchExecution`].
    #[boxed]
    pub async fn reach_execution(&self, caller: &Caller, id: ExecutionId) -> Result<(), ServiceError> {
        let task = self.task_of_execution(caller, id).await?;
        if self.reaches_task(caller, task) { Ok(()) } else { Err(ServiceError::NoSuchExecution) }
    }

    /// Requires an execution's queue to be in the caller's scope.
    ///
    /// # Errors
    /// [`ServiceError::NoSuchExecution`].
    #[boxed]
    pub async fn reach_work(&self, caller: &Caller, id: ExecutionId) -> Result<(), ServiceError> {
        let task = self.task_of_execution(caller, id).await?;
        let open = self.deps.replica.read(|state| state.execution(id).map(|open| open.rules.clone()));
        let task = || self.find_task(caller.tenant(), task);
        let requirement = match open {
            Some(rules) => Some(rules.requirement.clone()),
            None if id.is_step() => self.requirement_of_ended_step(caller, id, task()).await?,
            None => task().map(|task| task.rules.requirement.clone()),
        };
        match requirement {
            Some(Requirement::Queue(queue)) if caller.reaches_queue(&queue) => Ok(()),
            _ => Err(ServiceError::NoSuchExecution),
        }
    }

    /// A worker repeats its report if the response was lost, and the step has ended by then.
    async fn requirement_of_ended_step(
        &self,
        caller: &Caller,
        id: ExecutionId,
        task: Option<Task>,
    ) -> Result<Option<Requirement>, ServiceError> {
        let Some(task) = task else { return Ok(None) };
        self.await_history(Consistency::Linearizable).await?;
        let row = self.find_execution(caller, id)?;
        let name = row.binding.as_ref().and_then(|binding| binding.step.as_deref());
        let definition = task.definition.open_definition()?;
        let step = definition.action.steps().iter().find(|step| Some(step.name.as_str()) == name);
        Ok(match step.and_then(Step::action) {
            Some(Action::Queue { queue, .. }) => Some(Requirement::Queue(queue.as_str().into())),
            _ => None,
        })
    }

    async fn task_of_execution(&self, caller: &Caller, id: ExecutionId) -> Result<TaskId, ServiceError> {
        if let Some(task) = self.open_task_of(caller, id) {
            return Ok(task);
        }
        self.await_history(Consistency::Linearizable).await?;
        Ok(self.find_execution(caller, id)?.task)
    }

    /// Returns validation errors if a predecessor in a definition is outside the caller's scope.
    /// The tasks in `names` are in scope or are created with it.
    pub(crate) fn scope_errors(
        &self,
        caller: &Caller,
        definition: &Definition,
        pointer: &str,
        names: &TaskNames,
    ) -> Vec<ValidationError> {
        if !caller.is_limited() {
            return Vec::new();
        }
        let rules = SchedulingRules::of(definition);
        let mut errors = Vec::new();
        let awaited = rules.after.iter().flat_map(|after| &after.tasks);
        let is_named = |task: &TaskId| names.values().any(|tasks| tasks.contains(task));
        for task in awaited.filter(|task| !self.reaches_task(caller, **task) && !is_named(task)) {
            let detail = format!("there is no task {task}");
            errors.push(ValidationError { pointer: format!("{pointer}/trigger"), detail });
        }
        errors
    }
}
