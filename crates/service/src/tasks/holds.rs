//! Holds and enforced calendars of tasks: setting and showing them, and the checks of a definition against them.

use std::sync::Arc;

use escapement_actors::intent::Intent;
use escapement_base::identifier::{ExecutionId, TaskId};
use escapement_boxed::boxed;
use escapement_domain::executions::state::Execution;
use escapement_domain::starts::{Hold, StartRequest};
use escapement_domain::state::ClusterState;
use escapement_domain::tasks::state::{PauseTerms, Task};
use escapement_formats::json::ValidationError;
use escapement_task_files::tasks::{RequestedState, ValidatedTask};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::TaskService;
use super::view::TaskView;
use crate::context::caller::Caller;
use crate::context::error::ServiceError;

/// What a pause does to the open executions of its task.
#[derive(Clone, Copy, Debug, Serialize, Deserialize, ToSchema)]
pub struct PauseEffect {
    /// How many wait until the task is resumed.
    pub held: usize,
    /// How many still run: under a hold those that have begun, and otherwise all.
    pub continuing: usize,
}

impl PauseEffect {
    /// As a sentence; `None` for a plain pause of a task without open executions.
    #[must_use]
    pub fn sentence(self, is_held: bool) -> Option<String> {
        let jobs = |count| if count == 1 { "1 job".to_owned() } else { format!("{count} jobs") };
        if is_held {
            return Some(format!(
                "holding {}; {} already started and will still run",
                jobs(self.held),
                self.continuing
            ));
        }
        (self.continuing > 0).then(|| format!("{} will still run", jobs(self.continuing)))
    }
}

/// What keeps the executions of a task from beginning.
fn hold_of(task: &Task, state: &ClusterState) -> Option<Hold> {
    let frozen =
        || state.closed_calendar(task).map(|(name, until)| Hold::Calendar { name: name.clone(), until });
    state.is_held(task).then_some(Hold::Paused).or_else(frozen)
}

impl<'a> TaskService<'a> {
    /// Pauses a task, and keeps its executions from beginning until it is resumed.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn hold_task(
        self,
        caller: &Caller,
        id: TaskId,
        terms: PauseTerms,
    ) -> Result<TaskView, ServiceError> {
        self.operate(
            caller,
            id,
            Intent::OfTask { task: id, request: StartRequest::Hold { task: id, terms }.into() },
        )
        .await?;
        self.paused_view(caller, id).await
    }

    /// What keeps the executions of a task from beginning.
    #[must_use]
    pub fn hold(self, view: &TaskView) -> Option<Hold> {
        // A page of tasks should not take the lock for each.
        if view.paused.is_none() && view.definition.calendars.is_empty() {
            return None;
        }
        self.deps
            .replica
            .read(|state| hold_of(state.task(state.tenant_number(&view.tenant)?, view.id)?, state))
    }

    /// What the work of an open run would wait for after an approval.
    #[must_use]
    pub fn hold_after_approval(self, run: ExecutionId) -> Option<Hold> {
        self.deps.replica.read(|state| state.hold_after_wait(state.execution(run)?))
    }

    /// The effect of a task's pause; `None` if it has none, or if more than `visits_max` executions would have to be read.
    #[must_use]
    pub fn pause_effect(self, view: &TaskView, visits_max: usize) -> Option<PauseEffect> {
        view.paused?;
        self.deps.replica.read(|state| {
            let task = state.task(state.tenant_number(&view.tenant)?, view.id)?;
            let count = state.open_count(task);
            if !state.is_held(task) {
                return Some(PauseEffect { held: 0, continuing: count });
            }

            let open = state.open_executions_of(task).filter_map(|id| state.execution(*id));
            let continues = |open: &&Arc<Execution>| {
                open.has_begun() && state.hold_on(open).or(state.hold_on_run(open)).is_none()
            };
            let continuing = (count <= visits_max).then(|| open.filter(continues).count())?;
            Some(PauseEffect { held: count - continuing, continuing })
        })
    }

    /// Keeps a replacement from lifting a hold, and from dropping a closed calendar that the caller may not override.
    pub(super) fn keep_holds(
        self,
        caller: &Caller,
        task: &Task,
        replacement: &mut ValidatedTask,
        pointer: &str,
    ) -> Result<(), Vec<ValidationError>> {
        self.deps.replica.read(|cluster_state| {
            replacement
                .state
                .take_if(|state| *state == RequestedState::Active && cluster_state.is_held(task));

            let is_kept = |name: &str| replacement.definition.calendars.iter().any(|kept| kept == name);
            let is_closed = |name: &Arc<str>| {
                cluster_state.calendar_state(task.tenant, name).is_some_and(|state| !state.is_open)
            };
            match task.rules.calendars.iter().find(|name| !is_kept(name) && is_closed(name)) {
                Some(name) if caller.may_override_calendars().is_err() => Err(vec![ValidationError {
                    pointer: format!("{pointer}/calendars"),
                    detail: format!("only an administrator can remove `{name}` while it forbids this task"),
                }]),
                _ => Ok(()),
            }
        })
    }
}
