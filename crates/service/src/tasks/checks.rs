//! Validates and authorizes the definition of a new or changed task.

use std::borrow::{Borrow, Cow};

use escapement_base::codec;
use escapement_base::collecting::CollectTree as _;
use escapement_base::identifier::TaskId;
use escapement_boxed::boxed;
use escapement_domain::encoding::capability::is_served;
use escapement_domain::state::ClusterState;
use escapement_domain::tasks::definition::Definition;
use escapement_domain::tasks::scheduling_rules::Timing;
use escapement_domain::tasks::state::Task;
use escapement_formats::json::{Node, ValidationError};
use escapement_security::Permission;
use escapement_task_files::tasks::{
    ProgramsOffered, Purpose, TaskNames, ValidatedTask, ValidationContext, check, keep_stored_utc,
    predecessor_names, unfit_calendars, written_name,
};

use super::TaskService;
use super::redaction::{mask_errors, restore};
use super::short_form::point_into;
use super::successors::{EarlierTasks, OtherTasks};
use crate::context::caller::Caller;
use crate::context::error::ServiceError;
use crate::context::offloading::is_slow_definition;
use crate::context::task_rights::OwnedTask;
use crate::tasks::date_checks::PlannedTasks;
use crate::tasks::step_rights::StepUse;

/// Why a definition is checked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Occasion {
    /// Somebody saves it.
    Save,
    /// An apply plans it. The same apply may change the tasks and settings that it uses.
    Plan,
    /// A rollback or an undo restores it, so the refusals that were added since it was saved do not apply.
    Restore,
}

impl<'a> TaskService<'a> {
    /// As [`TaskService::validate_new`], on the calling thread. Only tests have it, so that a handler cannot bypass the pool.
    ///
    /// # Errors
    /// All validation errors, at least one.
    #[cfg(test)]
    pub(crate) fn check_new(
        self,
        caller: &Caller,
        node: Node<'_>,
        pointer: &str,
    ) -> Result<ValidatedTask, Vec<ValidationError>> {
        let names = &TaskNames::new();
        let checked = self.validator(caller, creation(caller), pointer, names)(node)?;
        let checked = self.authorize_creation(caller, checked, node, pointer, names, &EarlierTasks::new())?;
        self.check_among_others(caller, None, checked, node, pointer, Occasion::Save)
    }

    /// Validates a new task; `pointer` is its position in the document, and it may refer to its predecessors by [these
    /// names](crate::tasks::TaskService::names_in). With an idempotency key, a time in the past is not rejected here,
    /// because the request may have been executed before that time passed.
    ///
    /// # Errors
    /// All validation errors, at least one.
    #[boxed('a)]
    pub async fn validate_new(
        self,
        caller: &Caller,
        node: Node<'_>,
        pointer: &str,
        names: &TaskNames,
    ) -> Result<ValidatedTask, Vec<ValidationError>> {
        let checked =
            self.validate_new_among_changes(caller, node, pointer, names, &EarlierTasks::new()).await?;
        self.check_among_others(caller, None, checked, node, pointer, Occasion::Save)
    }

    /// Leaves out the checks against other tasks and settings, which need all changes of the request.
    pub(super) async fn validate_new_among_changes(
        self,
        caller: &Caller,
        node: Node<'_>,
        pointer: &str,
        names: &TaskNames,
        earlier: &EarlierTasks,
    ) -> Result<ValidatedTask, Vec<ValidationError>> {
        let checked = self.read_definition(caller, node, pointer, creation(caller), names).await?;
        self.authorize_creation(caller, checked, node, pointer, names, earlier)
    }

    /// Checks a task that is saved by itself against the stored tasks and settings.
    pub(super) fn check_among_others(
        self,
        caller: &Caller,
        id: Option<TaskId>,
        checked: ValidatedTask,
        node: Node<'_>,
        pointer: &str,
        occasion: Occasion,
    ) -> Result<ValidatedTask, Vec<ValidationError>> {
        let planned = id.into_iter().map(|id| (id, Some(&checked.definition))).collect_tree();
        let mut errors = Vec::new();
        if occasion != Occasion::Plan {
            errors.extend(self.date_errors(caller, id, &checked.definition, &planned, pointer));
            errors.extend(id.and_then(|id| self.stale_zone_error(caller, id, &planned, &|_| false, pointer)));
        }
        if occasion == Occasion::Save {
            errors.extend(self.relation_errors(caller, id, &checked.definition, &planned, pointer));
        }
        point_into(node, pointer, &mut errors);
        if errors.is_empty() { Ok(checked) } else { Err(errors) }
    }

    fn authorize_creation(
        self,
        caller: &Caller,
        mut checked: ValidatedTask,
        node: Node<'_>,
        pointer: &str,
        names: &TaskNames,
        earlier: &EarlierTasks,
    ) -> Result<ValidatedTask, Vec<ValidationError>> {
        let task = OwnedTask::written(&caller.principal.subject, &checked.definition);
        let original = caller;
        let caller = match caller.acting_on(&[task], |principal| principal.may(Permission::CreateTasks)) {
            Ok(acting) => acting,
            Err(_) if caller.may_on_some_tasks(Permission::CreateTasks).is_ok() => {
                return Err(ungranted_labels(caller, pointer));
            }
            // Creating it is denied.
            Err(_) => Cow::Borrowed(caller),
        };
        refuse_masks(&checked.definition, None, node, pointer)?;
        self.check_references((&caller, original), None, &checked.definition, node, pointer, names)?;
        self.complete_trigger(&caller, None, &mut checked.definition, node, pointer, earlier)?;
        self.check_offline(&caller, &checked.definition, pointer)?;
        self.record_authors(original, &mut checked.definition);
        if let Err(mut errors) = self.authorize_new(&caller, &mut checked.definition, pointer) {
            point_into(node, pointer, &mut errors);
            return Err(errors);
        }
        Ok(checked)
    }

    async fn read_definition(
        self,
        caller: &Caller,
        node: Node<'_>,
        pointer: &str,
        purpose: Purpose,
        names: &TaskNames,
    ) -> Result<ValidatedTask, Vec<ValidationError>> {
        if !is_slow_definition(node) {
            return self.validator(caller, purpose, pointer, names)(node);
        }
        // An apply resolves thousands of names, of which each task needs a few.
        let own = predecessor_names(node)
            .into_iter()
            .filter_map(|name| Some((name.clone(), names.get(&name)?.clone())));
        let check = self.validator(caller, purpose, pointer.to_owned(), own.collect_tree::<TaskNames>());
        self.validate(caller, node, true, check).await
    }

    /// The validation of a definition by itself. It borrows nothing from the service or the caller.
    fn validator<P: AsRef<str>, N: Borrow<TaskNames>>(
        self,
        caller: &Caller,
        purpose: Purpose,
        pointer: P,
        names: N,
    ) -> impl FnOnce(Node<'_>) -> Result<ValidatedTask, Vec<ValidationError>> + use<P, N> {
        let (now, programs, rules) = (self.now(), self.programs_offered(), self.process_rules.get());
        let tenant = caller.tenant().to_owned();
        let manages_cluster = caller.may(Permission::ManageCluster).is_ok();
        let audits = caller.may(Permission::Audit).is_ok();
        // A new cluster is about to adopt its first format, and the log waits for that.
        let adopted = self.deps.replica.read(ClusterState::format);
        let format = if is_served(adopted) { adopted } else { codec::VERSION };
        move |node| {
            let context = ValidationContext {
                own_name: None,
                format,
                now,
                purpose,
                programs: &programs,
                tenant: &tenant,
                rules: &rules,
                manages_cluster,
                audits,
            };
            check(node, pointer.as_ref(), &context, names.borrow())
        }
    }

    /// Checks a definition's name, and the tasks and roles that it refers to. `caller` has only the rights for this
    /// task, and `original` also those for others.
    fn check_references(
        self,
        (caller, original): (&Caller, &Caller),
        replaced: Option<TaskId>,
        definition: &Definition,
        node: Node<'_>,
        pointer: &str,
        names: &TaskNames,
    ) -> Result<(), Vec<ValidationError>> {
        let mut errors = self.reference_errors((caller, original), definition, pointer, names);
        errors.extend(self.refused_name(
            original,
            replaced,
            &written_name(node).unwrap_or_default(),
            definition,
            pointer,
        ));
        point_into(node, pointer, &mut errors);
        if errors.is_empty() { Ok(()) } else { Err(errors) }
    }

    fn reference_errors(
        self,
        (caller, original): (&Caller, &Caller),
        definition: &Definition,
        pointer: &str,
        names: &TaskNames,
    ) -> Vec<ValidationError> {
        let mut errors = self.scope_errors(caller, definition, pointer, names);
        errors.extend(self.unknown_roles(definition, pointer));
        errors.extend(self.refused_calls(original, definition, pointer, names));
        let unfit =
            unfit_calendars(definition, &|name| self.schedule_service().stored_calendar(caller, name));
        errors.extend(
            unfit.into_iter().map(|it| ValidationError { pointer: format!("{pointer}{}", it.pointer), ..it }),
        );
        errors
    }

    /// Authorizes a stored task as if the caller had created it, and makes them its author. As in a rollback, the rules
    /// that do not depend on the caller are not checked again.
    pub(super) fn authorize_adoption(
        self,
        caller: &Caller,
        id: TaskId,
        definition: &mut Definition,
    ) -> Result<(), Vec<ValidationError>> {
        let mut errors = self.reference_errors((caller, caller), definition, "", &TaskNames::new());
        errors.extend(self.date_errors(caller, Some(id), definition, &PlannedTasks::new(), ""));
        if !errors.is_empty() {
            return Err(errors);
        }

        self.record_authors(caller, definition);
        self.authorize_new(caller, definition, "")
    }

    pub(crate) fn programs_offered(self) -> ProgramsOffered {
        self.deps.replica.read(|state| ProgramsOffered::by(state.workers()))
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
        occasion: Occasion,
    ) -> Result<ValidatedTask, ServiceError> {
        let task = self.require_task(caller, id).await?;
        caller.may_change_task(&task)?;
        let names = self.names_in(caller, &[node]).await?;
        let others = OtherTasks { names: &names, earlier: &EarlierTasks::new() };
        let checked = self.check_replacement_among(caller, &task, node, "", others, occasion).await?;
        self.check_among_others(caller, Some(id), checked, node, "", occasion)
            .map_err(|faults| ServiceError::Invalid { faults })
    }

    /// Like [`TaskService::check_replacement`], for an authorized caller and with task names already resolved.
    pub(crate) async fn check_replacement_among(
        self,
        caller: &Caller,
        task: &Task,
        node: Node<'_>,
        pointer: &str,
        others: OtherTasks<'_>,
        occasion: Occasion,
    ) -> Result<ValidatedTask, ServiceError> {
        let OtherTasks { names, earlier } = others;
        let once_at = match task.rules.timing {
            Timing::Once { at, .. } => Some(at),
            Timing::Recurring | Timing::Unscheduled => None,
        };
        let purpose = Purpose::Replace { once_at, is_restored: occasion == Occasion::Restore };
        let invalid = |faults| ServiceError::Invalid { faults };
        let mut checked =
            self.read_definition(caller, node, pointer, purpose, names).await.map_err(invalid)?;
        // One grant must cover the task before and after, or the change could move it into somebody else's labels.
        let versions = [task.into(), OwnedTask::written(&task.owner, &checked.definition)];
        let acting = caller.acting_on(&versions, |principal| principal.may_change(&task.owner));
        let original = caller;
        let caller = &*acting.map_err(|_| invalid(ungranted_labels(caller, pointer)))?;
        self.check_references((caller, original), Some(task.id), &checked.definition, node, pointer, names)
            .map_err(invalid)?;
        self.complete_trigger(caller, Some(task.id), &mut checked.definition, node, pointer, earlier)
            .map_err(invalid)?;
        self.keep_holds(original, task, &mut checked, pointer).map_err(invalid)?;
        let present = task.definition.open_definition()?;
        restore(&mut checked.definition, &present);
        if occasion != Occasion::Restore {
            refuse_masks(&checked.definition, Some(&present), node, pointer).map_err(invalid)?;
        }
        keep_stored_utc(&mut checked.definition, &present);
        keep_stored_schemas(&mut checked.definition, &present);
        self.update_authors(original, &task.owner, &present, &mut checked.definition);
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

    /// The checks that a replacement waives for an unchanged definition. They apply to a deleted task that is restored.
    pub(crate) fn check_restoration(
        self,
        caller: &Caller,
        owner: &str,
        definition: &Definition,
        pointer: &str,
    ) -> Result<(), ServiceError> {
        let caller = caller
            .acting_on(&[OwnedTask::written(owner, definition)], |principal| principal.may_change(owner))?;
        let mut faults = self.refused_steps(&caller, StepUse::Save, owner, definition, pointer);
        faults.extend(self.check_offline(&caller, definition, pointer).err().unwrap_or_default());
        if faults.is_empty() { Ok(()) } else { Err(ServiceError::Invalid { faults }) }
    }
}

/// A client may send the keys of a parameter's schema in any order, which must not change the task.
fn keep_stored_schemas(definition: &mut Definition, present: &Definition) {
    let parsed = |schema: &str| serde_json::from_str::<serde_json::Value>(schema).ok();
    for (name, parameter) in &mut definition.parameters {
        if let Some(stored) = present.parameters.get(name)
            && stored.schema != parameter.schema
            && parsed(&stored.schema).is_some_and(|schema| Some(schema) == parsed(&parameter.schema))
        {
            parameter.schema.clone_from(&stored.schema);
        }
    }
}

fn refuse_masks(
    definition: &Definition,
    present: Option<&Definition>,
    node: Node<'_>,
    pointer: &str,
) -> Result<(), Vec<ValidationError>> {
    let mut errors = mask_errors(definition, present, pointer);
    point_into(node, pointer, &mut errors);
    if errors.is_empty() { Ok(()) } else { Err(errors) }
}

fn creation(caller: &Caller) -> Purpose {
    if caller.idempotency.is_some() { Purpose::CreateUnderKey } else { Purpose::Create }
}

fn ungranted_labels(caller: &Caller, pointer: &str) -> Vec<ValidationError> {
    let writes = [Permission::CreateTasks, Permission::ChangeOwnTasks, Permission::ChangeTasks];
    let grants =
        caller.principal.grants().filter(|grant| writes.iter().any(|permission| grant.has(*permission)));
    let labels: Vec<String> = grants.map(|grant| grant.labels.join(" and ")).collect();
    let detail = format!(
        "your grants only allow writing tasks that have, and keep, the labels {}",
        labels.join(", or ")
    );
    vec![ValidationError { pointer: format!("{pointer}/labels"), detail }]
}
