//! Declarative apply: creates or replaces tasks by name and deletes others, atomically in one command, or on request
//! in as many commands as they need.
//!
//! The changes are planned against this node's state. The state machine rejects a plan if one of its tasks or
//! names has changed since, and it is then planned again. So a name has one task even under concurrent
//! deployments.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use escapement_actors::intent::{Draft, TaskChangeRequest, TaskChangeRequests};
use escapement_actors::task::parts;
use escapement_base::codec::Since;
use escapement_base::collecting::CollectTree as _;
use escapement_base::identifier::TaskId;
use escapement_base::limits::BULK_TASKS_MAX;
use escapement_boxed::boxed;
use escapement_domain::messages::command::Changed;
use escapement_domain::messages::response::Rejection;
use escapement_domain::state::ClusterState;
use escapement_formats::json::{Field, Node, ValidationError, ValidationErrors, request_body, shown};
use escapement_security::Permission;
use escapement_task_files::tasks::{
    RequestedState, TaskDefinition, TaskNames, predecessor_names, relative_time_error, written_name,
    written_predecessors,
};
use futures::future::join_all;
use utoipa::ToSchema;

use super::apply_order::predecessors_first;
use super::batch::{TaskChangeError, add_changes, change_result};
use super::by_name::{CHECKED_TOGETHER_MAX, already_matches};
use super::successors::{EarlierTasks, OtherTasks};
use super::{Occasion, TaskService};
use crate::Service;
use crate::context::caller::Caller;
use crate::context::error::ServiceError;

/// Maximum planning attempts when others change the same tasks concurrently.
const PLAN_ATTEMPTS_MAX: usize = 8;
/// Maximum number of validation errors reported.
const ERRORS_MAX: usize = 1_000;

request_body! {
    /// The desired state of tasks. At most 512 may differ from the current state, with 240 KiB of definitions
    /// in total, unless `split` is set.
    #[derive(Debug, ToSchema)]
    pub struct TaskChanges<'a>("a set of changes") {
        /// Tasks to create or replace by name, in any order. They may depend on each other.
        tasks: Vec<Field<'a>> as Vec<TaskDefinition> = optional(Field::elements) or Vec::new(),
        /// The ids of tasks to delete. Unknown ids are ignored.
        delete: Vec<Field<'a>> as Vec<String> = optional(Field::elements) or Vec::new(),
        /// Delete a task even if it has pending timers or unfinished jobs, and remove a parameter even if one of
        /// them has a value for it. Default: `false`.
        force: bool = optional(Field::boolean) or false,
        /// Validate all changes together, and then make them in as many atomic steps as they need, predecessors first. If a
        /// concurrent change makes a step fail, the earlier ones stay, and repeating the request makes the rest. The request
        /// ignores an idempotency key, and returns only the warnings about what the changes break. Default: `false`.
        split: bool = optional(Field::boolean) or false,
    }
}

/// The result of an apply or a dry run.
#[derive(Clone, Debug)]
pub struct AppliedTasks {
    /// The tasks that changed.
    pub changed: Changed,
    /// Warnings about the definitions.
    pub warnings: Vec<String>,
}

/// The request body.
struct ApplyRequest<'a> {
    tasks: Vec<Field<'a>>,
    /// The name of each of `tasks`, if it has one.
    names: Vec<Option<String>>,
    /// The tasks to delete, each with its JSON Pointer.
    delete: BTreeMap<TaskId, Arc<str>>,
    force: bool,
    split: bool,
}

impl<'a> TaskService<'a> {
    /// Creates or replaces the tasks under `tasks` by name, and deletes those whose ids are under `delete`.
    /// Tasks that already match are left alone. A dry run changes nothing but returns the same errors.
    ///
    /// # Errors
    /// [`TaskChangeError`]. Nothing was changed, unless it counts `applied` changes, or the error is
    /// [`ServiceError::Unknown`] or [`ServiceError::Behind`].
    #[boxed('a)]
    pub async fn apply_tasks(
        self,
        caller: &Caller,
        node: Node<'_>,
        is_dry: bool,
    ) -> Result<AppliedTasks, TaskChangeError> {
        caller.may_on_some_tasks(Permission::CreateTasks)?;
        let request = read(node)?;
        // A dry run does not consume the idempotency key, and a key stands for only one command.
        let uses_key = !is_dry && !request.split;
        let caller =
            &Caller { idempotency: caller.idempotency.clone().filter(|_| uses_key), ..caller.clone() };

        let mut done = Changed::default();
        let mut refusal = TaskChangeError::from(ServiceError::Busy);
        for _ in 0..PLAN_ATTEMPTS_MAX {
            let outcome = if request.split {
                self.apply_in_steps(caller, &request, is_dry, &mut done).await
            } else {
                self.apply_once(caller, &request, is_dry).await
            };
            match outcome {
                Err(TaskChangeError {
                    error: ServiceError::Rejected(Rejection::Overtaken { .. }), ..
                }) => {}
                Err(refused) => {
                    refusal = refused;
                    break;
                }
                applied => return applied,
            }
        }

        let applied = done.created.len() + done.updated.len() + done.deleted.len();
        Err(TaskChangeError {
            pointer: refusal.pointer,
            error: refusal.error.pointing_into(node),
            applied: u32::try_from(applied).unwrap_or(u32::MAX),
        })
    }

    /// Makes the changes in their order, in as few commands as possible. `done` collects them, also over several plans.
    async fn apply_in_steps(
        self,
        caller: &Caller,
        request: &ApplyRequest<'_>,
        is_dry: bool,
        done: &mut Changed,
    ) -> Result<AppliedTasks, TaskChangeError> {
        let (TaskChangeRequests { items, seen, .. }, warnings) = self.plan_changes(caller, request).await?;
        let mut steps = Vec::new();
        let mut left = items.into_iter();
        while !left.as_slice().is_empty() {
            let count = parts::count_fitting(left.as_slice());
            steps.push(TaskChangeRequests { items: left.by_ref().take(count).collect(), seen, since: Since });
        }

        // Only the state machine knows all rules, and a step that it refuses would leave the earlier ones behind.
        let tried = steps.clone();
        let tester = caller.clone();
        let trying = move |service: &Service| service.task_service().dry_run_changes(&tester, &tried);
        let changed = self.offload(caller.tenant(), trying).await?;
        if is_dry {
            return Ok(AppliedTasks { changed, warnings });
        }

        for step in steps {
            add_changes(done, self.change_tasks(caller, step).await?);
        }
        Ok(AppliedTasks { changed: std::mem::take(done), warnings })
    }

    async fn apply_once(
        self,
        caller: &Caller,
        request: &ApplyRequest<'_>,
        is_dry: bool,
    ) -> Result<AppliedTasks, TaskChangeError> {
        let (changes, breakage) = match self.plan_changes(caller, request).await {
            Ok(planned) => planned,
            Err(TaskChangeError { error: ServiceError::Invalid { faults: errors }, .. }) => {
                // A request already executed under this key gets its original response, even if it is no
                // longer valid.
                let earlier = self.refuse(caller, errors).await.map(|carried| carried.accepted);
                return Ok(AppliedTasks {
                    changed: change_result(earlier, &BTreeMap::new())?,
                    warnings: Vec::new(),
                });
            }
            Err(refused) => return Err(refused),
        };
        let mut warnings = Vec::new();
        for definition in changes.items.iter().filter_map(|(_, change)| change.definition()) {
            let found = self.warnings(caller, definition).await.into_iter();
            warnings.extend(found.map(|warning| format!("`{}`: {warning}", caller.name_in(definition))));
        }
        for (_, change) in &changes.items {
            if let TaskChangeRequest::Update { task, definition, .. } = change {
                let found = self.recall_warning(caller, *task);
                warnings.extend(found.map(|warning| format!("`{}`: {warning}", caller.name_in(definition))));
            }
        }
        warnings.extend(breakage);
        let changed = if changes.items.is_empty() && caller.idempotency.is_none() {
            Changed::default()
        } else if is_dry {
            self.dry_run_changes(caller, &[changes])?
        } else {
            self.change_tasks(caller, changes).await?
        };
        Ok(AppliedTasks { changed, warnings })
    }

    /// Returns the changes, and warnings about what they break.
    async fn plan_changes(
        self,
        caller: &Caller,
        request: &ApplyRequest<'_>,
    ) -> Result<(TaskChangeRequests, Vec<String>), TaskChangeError> {
        self.barrier().await?;
        let seen = self.deps.replica.read(ClusterState::revisions);
        let (names, fresh) = self.identify(caller, request).await;
        let named = |name: &str| names.get(name)?.first().copied();
        let ids = request.names.iter().zip(&fresh);
        let ids = Vec::from_iter(ids.map(|(name, fresh)| name.as_deref().and_then(named).unwrap_or(*fresh)));
        let after = Vec::from_iter(request.tasks.iter().map(|task| {
            let written = written_predecessors(task.node);
            Vec::from_iter(written.iter().filter_map(|it| it.parse().ok().or_else(|| named(it))))
        }));
        let has_successors = after.iter().any(|tasks| !tasks.is_empty());

        let mut earlier: EarlierTasks = ids.iter().map(|id| (*id, None)).collect();
        let mut changes = BTreeMap::new();
        let mut errors = Vec::new();
        let order =
            if has_successors { self.planning_order(caller, &ids, &after) } else { (0..ids.len()).collect() };
        let mut left = &order[..];
        let mut checked: BTreeSet<TaskId> = BTreeSet::new();
        while !left.is_empty() && errors.len() < ERRORS_MAX {
            // Other requests share this thread.
            tokio::task::yield_now().await;
            // A successor inherits from its predecessors, so they must be in earlier groups.
            let is_ready = |position: &&usize| after[**position].iter().all(|id| checked.contains(id));
            let count = 1 + left[1..].iter().take(CHECKED_TOGETHER_MAX - 1).take_while(is_ready).count();
            let (group, rest) = left.split_at(count);
            left = rest;

            let others = OtherTasks { names: &names, earlier: &earlier };
            let mut pending = Vec::with_capacity(count);
            for &position in group {
                pending.push(self.plan_change(caller, request, position, fresh[position], others));
            }
            let outcomes = join_all(pending).await;
            checked.extend(group.iter().map(|position| ids[*position]));

            for (&position, outcome) in group.iter().zip(outcomes) {
                let pointer: Arc<str> = request.tasks[position].pointer.as_str().into();
                match outcome {
                    Ok(Some(change)) => {
                        if has_successors {
                            earlier.insert(ids[position], change.definition().cloned());
                        }
                        changes.insert(position, (pointer, change));
                    }
                    // The stored definition stays.
                    Ok(None) => {
                        earlier.remove(&ids[position]);
                    }
                    Err(ServiceError::Invalid { faults: found }) => {
                        errors.extend(found.into_iter().take(ERRORS_MAX - errors.len()))
                    }
                    Err(error) => return Err(about(pointer, error)),
                }
            }
        }
        let mut items = Vec::from_iter(changes.into_values());
        // An invalid task is not among the planned ones, so the others would be compared with its stored version.
        if errors.is_empty() {
            let planned = crate::tasks::date_checks::planned_tasks(&items);
            let written = items.iter().filter_map(|(at, it)| Some((at, Some(it.task()), it.definition()?)));
            let found = written.flat_map(|(at, id, it)| self.relation_errors(caller, id, it, &planned, at));
            let saved: BTreeSet<_> = ids.iter().chain(request.delete.keys()).collect_tree();
            let stale = items.iter().filter_map(|(pointer, change)| {
                self.stale_zone_error(caller, change.task(), &planned, &|id| saved.contains(&id), pointer)
            });
            errors.extend(found.chain(stale).take(ERRORS_MAX));
        }
        if !errors.is_empty() {
            return Err(ServiceError::Invalid { faults: errors }.into());
        }
        for (id, pointer) in &request.delete {
            // A task that does not exist needs no deletion.
            let found = self.find_task(caller.tenant(), *id).filter(|task| caller.reaches(task));
            let Some(task) = found else { continue };
            caller.may_change_task(&task).map_err(|error| about(pointer.clone(), error))?;
            items.push((pointer.clone(), TaskChangeRequest::Delete { task: *id, version: task.version }));
        }
        self.check_date_changes(caller, &items)?;
        // Before the size is checked, because a client answers that refusal with single changes.
        let (breakage, losses) = self.breakage_and_losses(caller, &items).await;
        if !losses.is_empty() && !request.force {
            return Err(ServiceError::ForceRequired { losses }.into());
        }
        if !request.split {
            parts::fit_into_one(&items).map_err(ServiceError::from)?;
        }
        let ordered = self.deps.replica.read(|state| super::apply_order::ordered(items, state, caller));
        let items = ordered.map_err(|cycle| ServiceError::Invalid { faults: vec![cycle] })?;
        Ok((TaskChangeRequests { items, seen, since: Since }, breakage))
    }

    /// The positions of the tasks `ids`, each after those that it can inherit from. `after` has their predecessors.
    fn planning_order(self, caller: &Caller, ids: &[TaskId], after: &[Vec<TaskId>]) -> Vec<usize> {
        let positions: BTreeMap<TaskId, usize> = ids.iter().copied().zip(0..).collect_tree();
        let predecessors = |id| match positions.get(&id) {
            Some(position) => after[*position].clone(),
            None => {
                let stored = self.find_task(caller.tenant(), id).and_then(|task| task.rules.after.clone());
                stored.map_or_else(Vec::new, |after| after.tasks.to_vec())
            }
        };
        match predecessors_first(ids, predecessors) {
            Ok(order) => order.iter().filter_map(|id| positions.get(id).copied()).collect(),
            // The cycle is reported once the tasks are valid.
            Err(_) => (0..ids.len()).collect(),
        }
    }

    /// Resolves the names of the submitted tasks and of their predecessors, and generates an id for each task in case
    /// it is new.
    async fn identify(self, caller: &Caller, request: &ApplyRequest<'_>) -> (TaskNames, Vec<TaskId>) {
        let ApplyRequest { tasks, names: own, .. } = request;
        let mut wanted: Vec<String> = own.iter().flatten().cloned().collect();
        wanted.extend(tasks.iter().flat_map(|task| predecessor_names(task.node)));
        let mut names = self.tasks_named(caller, wanted).await;
        let mut fresh: Vec<TaskId> = tasks.iter().map(|_| self.fresh_task()).collect();
        // Lists are sorted by id, so this keeps the tasks in the order in which they were written.
        fresh.sort_unstable();
        for (name, id) in own.iter().zip(&fresh) {
            let found = name.as_ref().and_then(|name| names.get_mut(name));
            if let Some(found) = found.filter(|found| found.is_empty()) {
                found.push(*id);
            }
        }
        (names, fresh)
    }

    /// Plans the change for the submitted task at `position`. Returns `None` if it already matches.
    async fn plan_change(
        self,
        caller: &Caller,
        request: &ApplyRequest<'_>,
        position: usize,
        fresh: TaskId,
        others: OtherTasks<'_>,
    ) -> Result<Option<TaskChangeRequest>, ServiceError> {
        let Field { node, pointer, .. } = &request.tasks[position];
        let OtherTasks { names, earlier } = others;
        if let Some(error) = relative_time_error(*node, pointer) {
            return Err(ServiceError::Invalid { faults: vec![error] });
        }
        let name = request.names[position].clone().unwrap_or_default();
        let wrong_name = |detail: String| {
            let error = ValidationError { pointer: format!("{pointer}/name"), detail };
            ServiceError::Invalid { faults: vec![error] }
        };
        let id = match names.get(&name).map_or(&[][..], Vec::as_slice) {
            [] => fresh,
            [id] if request.delete.contains_key(id) => {
                return Err(wrong_name(format!("this task, {id}, is also under `delete`")));
            }
            [id] => *id,
            several => {
                let several = ServiceError::SeveralNamed { name: name.into(), tasks: several.to_vec() };
                return Err(wrong_name(several.to_string()));
            }
        };
        if id == fresh {
            let checked = self.validate_new_among_changes(caller, *node, pointer, names, earlier).await;
            let checked = checked.map_err(|errors| ServiceError::Invalid { faults: errors })?;
            let paused = checked.state == Some(RequestedState::Paused);
            return Ok(Some(TaskChangeRequest::Create(Box::new(Draft {
                task: id,
                definition: checked.definition,
                paused,
            }))));
        }
        let overtaken = || ServiceError::Rejected(Rejection::Overtaken { since: Since });
        let (task, calendars) = self.find_task_with_calendars(caller.tenant(), id).ok_or_else(overtaken)?;
        caller.may_change_task(&task)?;
        let present = self.view_of(&task, calendars, caller).await?;
        if present.definition.name != name || !caller.reaches(&task) {
            return Err(overtaken());
        }
        let checked =
            self.check_replacement_among(caller, &task, *node, pointer, others, Occasion::Save).await?;
        if already_matches(&checked, &present) {
            return Ok(None);
        }
        let paused = checked.state.map(|state| state == RequestedState::Paused);
        let definition = Box::new(checked.definition);
        Ok(Some(TaskChangeRequest::Update {
            task: id,
            version: task.version,
            definition,
            paused,
            covers: Vec::new(),
        }))
    }
}

fn about(pointer: Arc<str>, error: ServiceError) -> TaskChangeError {
    TaskChangeError { pointer: Some(pointer), error, applied: 0 }
}

fn read(node: Node<'_>) -> Result<ApplyRequest<'_>, ServiceError> {
    let mut errors = ValidationErrors::default();
    let Some(TaskChanges { tasks, delete: ids, force, split }) =
        TaskChanges::read(&Field::new(node, ""), &mut errors)
    else {
        return Err(ServiceError::Invalid { faults: errors.into_vec() });
    };
    if tasks.len() + ids.len() > BULK_TASKS_MAX {
        let what = "tasks in one request".into();
        return Err(Rejection::TooMany { what, limit: BULK_TASKS_MAX as u64 }.into());
    }
    let names = Vec::from_iter(tasks.iter().map(|task| written_name(task.node)));
    let mut seen = BTreeSet::new();
    for (task, name) in tasks.iter().zip(&names) {
        if let Some(name) = name.clone().filter(|name| !seen.insert(name.clone())) {
            let detail =
                format!("`{}` is already the name of an earlier task; names must be unique", shown(&name));
            errors.add(format!("{}/name", task.pointer), detail);
        }
    }
    let mut delete = BTreeMap::new();
    for id in &ids {
        let Some(text) = id.string(&mut errors) else { continue };
        if let Ok(task) = text.parse::<TaskId>() {
            delete.insert(task, Arc::from(id.pointer.as_str()));
        } else {
            errors.add(&id.pointer, format!("expected a task id (a UUID), got `{}`", shown(&text)));
        }
    }
    if errors.is_empty() {
        Ok(ApplyRequest { tasks, names, delete, force, split })
    } else {
        Err(ServiceError::Invalid { faults: errors.into_vec() })
    }
}
