//! A task's references to calendars, pools and other tasks, and the validation errors when one is missing or
//! too small.

use std::sync::Arc;

use escapement_base::identifier::TaskId;
use escapement_domain::messages::response::Rejection;
use escapement_domain::tasks::definition::Definition;
use escapement_domain::workflows::WorkflowRejection::{CallCycle, CallDepth};
use escapement_formats::json::{ValidationError, escaped};
use escapement_schedule::trigger::Trigger;
use escapement_task_files::tasks::placed_calls;

use crate::context::error::ServiceError;
use crate::tasks::schedules::calendar_input::no_such_calendar;

/// The calendars, pools and other tasks that a task refers to.
#[derive(Clone, Debug)]
pub(crate) struct TaskReferences {
    calendars: Vec<String>,
    /// The shares that the task and its steps request: the pointer of their owner, the pool and the amount.
    resources: Vec<(String, String, u32)>,
    /// The calendars with its business days, and the pointer to them.
    business_calendars: (Vec<String>, &'static str),
    /// Its predecessors.
    awaited: Vec<TaskId>,
    /// Whether its trigger is a list.
    is_list: bool,
    /// The tasks that it calls, each with the pointer of the call.
    calls: Vec<(String, TaskId)>,
}

/// The pointer to a predecessor. A list of triggers can be written in two ways, so it is named as a whole.
pub(super) fn awaited_pointer(is_list: bool, place: usize) -> String {
    if is_list { "/trigger".into() } else { format!("/trigger/tasks/{place}") }
}

impl TaskReferences {
    pub(crate) fn by(definition: &Definition) -> Self {
        let own = definition.resources.iter().map(|(pool, share)| (String::new(), pool.clone(), *share));
        let of_steps = definition.action.steps().iter().flat_map(|step| {
            let shares = step.resources.iter();
            shares.map(|(pool, share)| (format!("/action/steps/{}", step.name), pool.clone(), *share))
        });
        let calls = placed_calls(definition).map(|(place, call)| (place, call.task)).collect();
        Self {
            calendars: definition.calendars.clone(),
            business_calendars: (
                definition.business_calendars().map(str::to_owned).collect(),
                escapement_task_files::tasks::business_calendar_pointer(definition),
            ),
            resources: own.chain(of_steps).collect(),
            awaited: definition.trigger.awaited().to_vec(),
            is_list: matches!(definition.trigger, Trigger::Schedules { .. }),
            calls,
        }
    }

    /// The tasks that it follows or calls.
    pub(super) fn tasks(self) -> impl Iterator<Item = TaskId> {
        self.awaited.into_iter().chain(self.calls.into_iter().map(|(_, task)| task))
    }

    /// Converts a rejection to validation errors of this task; empty if it concerns something else.
    fn validation_errors(&self, error: &ServiceError) -> Vec<ValidationError> {
        let pool = |name: &Arc<str>, requested: Option<u32>, detail: String| {
            let (owner, ..) = self.resources.iter().find(|(_, pool, share)| {
                **pool == **name && requested.is_none_or(|requested| requested == *share)
            })?;
            Some(ValidationError { pointer: format!("{owner}/resources/{}", escaped(name)), detail })
        };
        let after = |task: &TaskId, detail: String| {
            let awaited = self.awaited.iter().position(|awaited| awaited == task);
            let called = self
                .calls
                .iter()
                .find(|(_, called)| called == task)
                .map(|(place, _)| format!("{place}/task"));
            Some(ValidationError {
                pointer: awaited.map(|place| awaited_pointer(self.is_list, place)).or(called)?,
                detail,
            })
        };
        let invalid = match error {
            ServiceError::Rejected(Rejection::MissingCalendars { names }) => {
                let (business, pointer) = &self.business_calendars;
                let error = |name: &Arc<str>| {
                    let error = no_such_calendar(name, &self.calendars);
                    let is_in = |names: &[String]| names.iter().any(|other| **other == **name);
                    match is_in(&self.calendars) {
                        true => Some(error),
                        false => {
                            is_in(business).then(|| ValidationError { pointer: (*pointer).into(), ..error })
                        }
                    }
                };
                return names.iter().filter_map(error).collect();
            }
            ServiceError::Rejected(Rejection::NoSuchPool { name }) => pool(
                name,
                None,
                format!(
                    "there is no pool `{name}`; declare it under `pools:` in the file, or run `escapement pool put {name} --capacity N`"
                ),
            ),
            ServiceError::Rejected(Rejection::PoolTooSmall { name, asked: requested, capacity }) => {
                let detail =
                    format!("the pool `{name}` has a capacity of {capacity}, but {requested} is requested");
                pool(name, Some(*requested), detail)
            }
            ServiceError::Rejected(Rejection::MissingTasks { tasks }) => {
                let missing = tasks.iter().filter_map(|task| after(task, format!("there is no task {task}")));
                return missing.collect();
            }
            // The path ends with the predecessor, followed by the task itself.
            ServiceError::Rejected(rejection @ Rejection::ChainCycle { tasks }) => {
                tasks.iter().rev().nth(1).and_then(|task| after(task, rejection.to_string()))
            }
            ServiceError::Rejected(Rejection::Workflow(
                rejection @ (CallCycle(task, _) | CallDepth(task, _)),
                _,
            )) => after(task, rejection.to_string()),
            _ => None,
        };
        invalid.into_iter().collect()
    }

    /// Converts a rejection to a validation error if it concerns this task.
    pub(crate) fn refused(&self, error: ServiceError) -> ServiceError {
        let errors = self.validation_errors(&error);
        if errors.is_empty() { error } else { ServiceError::Invalid { faults: errors } }
    }
}

/// Attributes the rejection of several tasks to the first one that it concerns, with pointers into the list.
pub(crate) fn refused_among(error: ServiceError, tasks: &[TaskReferences]) -> ServiceError {
    let invalid = tasks.iter().map(|task| task.validation_errors(&error)).enumerate();
    let Some((place, errors)) = invalid.into_iter().find(|(_, errors)| !errors.is_empty()) else {
        return error;
    };
    let within = |ValidationError { pointer, detail }| ValidationError {
        pointer: format!("/{place}{pointer}"),
        detail,
    };
    ServiceError::Invalid { faults: errors.into_iter().map(within).collect() }
}
