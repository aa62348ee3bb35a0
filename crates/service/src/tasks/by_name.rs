//! Addresses tasks by name, so that deploying a task twice does not create two.
//!
//! Tasks from an older format can share a name. The caller must then choose by id.

use std::collections::btree_map::Entry;

use escapement_actors::intent::{Draft, TaskChangeRequest, TaskChangeRequests};
use escapement_base::codec::Since;
use escapement_base::identifier::{TaskId, TenantId};
use escapement_base::limits::BULK_TASKS_MAX;
use escapement_boxed::boxed;
use escapement_domain::messages::response::Rejection;
use escapement_domain::state::ClusterState;
use escapement_domain::tasks::definition::Definition;
use escapement_domain::tasks::name::TaskName;
use escapement_formats::json::{Field, Node, ValidationErrors, request_body, shown};
use escapement_security::Permission;
use escapement_task_files::tasks::{
    RequestedState, TaskDefinition, TaskNames, ValidatedTask, predecessor_names, written_name,
    written_predecessors,
};
use futures::future::join_all;
use utoipa::ToSchema;

use super::setting_plan::{SettingToPlan, settings_to_plan};
use super::successors::EarlierTasks;
use super::view::{TaskState, TaskView};
use super::{Occasion, TaskService};
use crate::context::caller::{Caller, Consistency};
use crate::context::error::ServiceError;

/// Maximum candidates listed for an ambiguous name.
const CANDIDATES_MAX: usize = 10;
/// Maximum names that are resolved without releasing the state and the thread.
const RESOLVED_TOGETHER_MAX: usize = 128;
/// Maximum attempts when others create or delete the named task concurrently.
const PUT_ATTEMPTS_MAX: usize = 3;
/// The definitions of one request that wait for the pool together, so that its thread does not sleep between them.
pub(super) const CHECKED_TOGETHER_MAX: usize = 16;

request_body! {
    /// The tasks to plan.
    #[derive(Debug, ToSchema)]
    pub struct TasksToPlan<'a>("a set of tasks") {
        /// Up to 10,000 tasks. Each is planned by itself, against the stored tasks.
        tasks: Vec<Field<'a>> as Vec<TaskDefinition> = optional(Field::elements) or Vec::new(),
        /// Settings that will be written or deleted with them. The request is refused if the caller may not change one.
        settings: Vec<SettingToPlan> = optional(settings_to_plan) or Vec::new(),
    }
}

/// The planned effect of a put on a task.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PlannedChange {
    /// The task would be created.
    Create,
    /// Its definition or state would be replaced.
    Replace,
    /// It already matches.
    None,
}

/// The result of a dry run.
#[derive(Clone, Debug)]
pub struct PlannedTask {
    /// The planned change.
    pub change: PlannedChange,
    /// The resulting definition.
    pub definition: Definition,
    /// The resulting state.
    pub state: TaskState,
    /// The task that has the name now.
    pub present: Option<TaskView>,
    /// Warnings about the definition.
    pub warnings: Vec<String>,
}

/// The first tasks with this name that the caller can access, sorted. `tenant` is the caller's, if it exists.
fn ids_in(state: &ClusterState, tenant: Option<TenantId>, caller: &Caller, name: &str) -> Vec<TaskId> {
    let Some(tenant) = tenant else { return Vec::new() };
    let mut found = Vec::new();
    for task in state.tasks_named(tenant, name) {
        if caller.reaches(task) {
            found.push(task.id);
        }
        if found.len() == CANDIDATES_MAX {
            break;
        }
    }
    found.sort_unstable();
    found
}

impl<'a> TaskService<'a> {
    /// Returns the only task with this name.
    ///
    /// # Errors
    /// [`ServiceError::NoTaskNamed`]; [`ServiceError::SeveralNamed`], with some of the candidates.
    #[boxed('a)]
    pub async fn task_named(self, caller: &Caller, name: &str) -> Result<TaskId, ServiceError> {
        caller.may_on_some_tasks(Permission::Read)?;
        self.await_readable(caller.consistency).await?;
        match &self.ids_named(caller, name)[..] {
            [] => Err(ServiceError::NoTaskNamed { name: name.into() }),
            [only] => Ok(*only),
            several => Err(ServiceError::SeveralNamed { name: name.into(), tasks: several.to_vec() }),
        }
    }

    /// The tasks that have this name and that the caller can access, from local state.
    pub(super) fn ids_named(self, caller: &Caller, name: &str) -> Vec<TaskId> {
        self.deps.replica.read(|state| ids_in(state, state.tenant_number(caller.tenant()), caller, name))
    }

    /// Resolves the predecessor names in these task documents.
    ///
    /// # Errors
    /// [`ServiceError`], only if they refer to other tasks.
    #[boxed('a)]
    pub async fn names_in(self, caller: &Caller, tasks: &[Node<'_>]) -> Result<TaskNames, ServiceError> {
        let mut names = Vec::new();
        for task in tasks {
            names.append(&mut predecessor_names(*task));
        }
        if !names.is_empty() {
            caller.may_on_some_tasks(Permission::Read)?;
        }
        // A successor inherits from its predecessors, so this node must know them even if they are given by id.
        if !names.is_empty() || tasks.iter().any(|task| !written_predecessors(*task).is_empty()) {
            self.await_readable(caller.consistency).await?;
        }
        Ok(self.tasks_named(caller, names).await)
    }

    /// Maps each name to the tasks that have it and that the caller can access, from local state.
    pub(crate) async fn tasks_named(self, caller: &Caller, names: Vec<String>) -> TaskNames {
        let mut resolved = TaskNames::new();
        let mut left = names.into_iter();
        loop {
            self.deps.replica.read(|state| {
                let tenant = state.tenant_number(caller.tenant());
                for name in left.by_ref().take(RESOLVED_TOGETHER_MAX) {
                    if let Entry::Vacant(entry) = resolved.entry(name) {
                        let found = ids_in(state, tenant, caller, entry.key());
                        entry.insert(found);
                    }
                }
            });
            if left.as_slice().is_empty() {
                return resolved;
            }
            // Other requests share this thread.
            tokio::task::yield_now().await;
        }
    }

    /// Creates or replaces the task with this name, and returns whether it is new. A task that already
    /// matches is left alone.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn put_task_named(
        self,
        caller: &Caller,
        name: &str,
        expected_version: Option<u32>,
        node: Node<'_>,
    ) -> Result<(bool, TaskView), ServiceError> {
        caller.may_on_some_tasks(Permission::CreateTasks)?;
        let caller = Caller { idempotency: None, consistency: Consistency::Linearizable, ..caller.clone() };
        for _ in 0..PUT_ATTEMPTS_MAX {
            let seen = self.deps.replica.read(ClusterState::revisions);
            let put = match self.task_named(&caller, name).await {
                Ok(id) => {
                    self.replace_named(&caller, id, expected_version, node).await.map(|task| (false, task))
                }
                Err(ServiceError::NoTaskNamed { .. }) => {
                    self.create_named(&caller, name, node, seen).await.map(|task| (true, task))
                }
                Err(error) => return Err(error),
            };
            match put {
                Err(
                    ServiceError::NoSuchTask
                    | ServiceError::Rejected(Rejection::KeyReused | Rejection::Overtaken { .. }),
                ) => {}
                put => return put.map_err(|error| error.pointing_into(node)),
            }
        }
        Err(ServiceError::Busy)
    }

    /// A dry run of [`TaskService::put_task_named`], without the checks of the task's relations.
    ///
    /// # Errors
    /// The same as for a real put.
    #[boxed('a)]
    pub async fn plan_task_named(
        self,
        caller: &Caller,
        name: &str,
        node: Node<'_>,
    ) -> Result<PlannedTask, ServiceError> {
        caller.may_on_some_tasks(Permission::CreateTasks)?;
        if let Some(error) = escapement_task_files::tasks::relative_time_error(node, "") {
            return Err(ServiceError::Invalid { faults: vec![error] });
        }
        let (checked, present) = match self.task_named(caller, name).await {
            Ok(id) => (
                self.check_replacement(caller, id, node, Occasion::Plan).await?,
                Some(self.task(caller, id).await?),
            ),
            Err(ServiceError::NoTaskNamed { .. }) => {
                (self.check_named(caller, name, node, Occasion::Plan).await?, None)
            }
            Err(error) => return Err(error),
        };
        let change = match &present {
            None => PlannedChange::Create,
            Some(present) => {
                same_name(&checked.definition.name, &present.name)?;
                if already_matches(&checked, present) { PlannedChange::None } else { PlannedChange::Replace }
            }
        };
        let is_paused = match (checked.state, &present) {
            (Some(wanted), _) => wanted == RequestedState::Paused,
            (None, Some(present)) => present.state == TaskState::Paused,
            (None, None) => false,
        };
        let mut warnings = self.warnings(caller, &checked.definition).await;
        if let Some(present) = present.as_ref().filter(|_| matches!(change, PlannedChange::Replace)) {
            warnings.extend(self.breakage(caller, present.id, &checked.definition).await);
        }
        let state = if is_paused { TaskState::Paused } else { TaskState::Active };
        Ok(PlannedTask { change, definition: checked.definition, state, present, warnings })
    }

    /// Calls `report` with the result of [`TaskService::plan_task_named`] for each task under `tasks`, in order.
    ///
    /// # Errors
    /// [`ServiceError`] about the whole request.
    #[boxed('a)]
    pub async fn plan_tasks(
        self,
        caller: &Caller,
        node: Node<'_>,
        report: &mut (dyn FnMut(Result<PlannedTask, ServiceError>) + Send),
    ) -> Result<(), ServiceError> {
        caller.may_on_some_tasks(Permission::CreateTasks)?;
        let mut errors = ValidationErrors::default();
        let request = TasksToPlan::read(&Field::new(node, ""), &mut errors);
        let Some(TasksToPlan { tasks, settings }) = request.filter(|_| errors.is_empty()) else {
            return Err(ServiceError::Invalid { faults: errors.into_vec() });
        };
        if tasks.len() > BULK_TASKS_MAX {
            let what = "tasks in one request".into();
            return Err(Rejection::TooMany { what, limit: BULK_TASKS_MAX as u64 }.into());
        }

        // One barrier makes every later read of this request linearizable.
        self.await_readable(caller.consistency).await?;
        self.check_setting_rights(caller, &settings)?;
        let caller = &Caller { consistency: Consistency::Local, ..caller.clone() };
        for group in tasks.chunks(CHECKED_TOGETHER_MAX) {
            let names = Vec::from_iter(group.iter().map(|task| written_name(task.node).unwrap_or_default()));
            let mut plans = Vec::with_capacity(group.len());
            for (task, name) in group.iter().zip(&names) {
                plans.push(self.plan_task_named(caller, name, task.node));
            }
            for plan in join_all(plans).await {
                report(plan);
            }
            // Other requests share this thread.
            tokio::task::yield_now().await;
        }
        Ok(())
    }

    async fn replace_named(
        self,
        caller: &Caller,
        id: TaskId,
        expected_version: Option<u32>,
        node: Node<'_>,
    ) -> Result<TaskView, ServiceError> {
        let checked = self.check_replacement(caller, id, node, Occasion::Save).await?;
        let present = self.task(caller, id).await?;
        same_name(&checked.definition.name, &present.name)?;
        if already_matches(&checked, &present) && expected_version.is_none() {
            return Ok(present);
        }
        self.update_task(caller, id, expected_version, checked).await
    }

    /// Creates the task unless another one got its name after revision `seen`. Of several concurrent creators
    /// one wins, and the others must retry.
    async fn create_named(
        self,
        caller: &Caller,
        name: &str,
        node: Node<'_>,
        seen: u64,
    ) -> Result<TaskView, ServiceError> {
        let checked = self.check_named(caller, name, node, Occasion::Save).await?;
        let task = self.fresh_task();
        let paused = checked.state == Some(RequestedState::Paused);
        let create =
            TaskChangeRequest::Create(Box::new(Draft { task, definition: checked.definition, paused }));
        let changes = TaskChangeRequests { items: vec![("".into(), create)], seen, since: Since };
        self.change_tasks(caller, changes).await.map_err(|unchanged| unchanged.error)?;
        self.view_with_warnings(caller, task).await
    }

    async fn check_named(
        self,
        caller: &Caller,
        name: &str,
        node: Node<'_>,
        occasion: Occasion,
    ) -> Result<ValidatedTask, ServiceError> {
        let names = self.names_in(caller, &[node]).await?;
        let checked = self.validate_new_among_changes(caller, node, "", &names, &EarlierTasks::new()).await;
        let checked = checked.and_then(|it| self.check_among_others(caller, None, it, node, "", occasion));
        let checked = checked.map_err(|errors| ServiceError::Invalid { faults: errors })?;
        same_name(&checked.definition.name, name)?;
        Ok(checked)
    }
}

/// Whether a task already has the requested definition and state.
pub(crate) fn already_matches(wanted: &ValidatedTask, present: &TaskView) -> bool {
    let is_paused = present.state == TaskState::Paused;
    let keeps_state = wanted.state.is_none_or(|state| (state == RequestedState::Paused) == is_paused);
    keeps_state && wanted.definition == present.definition
}

fn same_name(written: &TaskName, name: &str) -> Result<(), ServiceError> {
    if *written == name {
        return Ok(());
    }
    let detail = format!("must match the task name in the path, `{}`", shown(name));
    Err(ServiceError::invalid("/name", detail))
}
