//! Lists the tasks of an owner, and gives a task another owner.
//!
//! Invariant: a task gets only an owner who could save it. A person's roles are known only from their own token, so the new
//! owner is the caller or an API key.

use std::collections::BTreeSet;

use escapement_actors::intent::Intent;
use escapement_base::codec::Since;
use escapement_base::identifier::TaskId;
use escapement_boxed::boxed;
use escapement_domain::messages::command::Request;
use escapement_domain::tasks::definition::Definition;
use escapement_domain::tasks::state::Task;
use escapement_domain::tenants::security::API_KEY_SUBJECT;
use escapement_formats::json::ValidationError;
use escapement_security::Permission;

use super::TaskService;
use super::references::TaskReferences;
use super::view::TaskView;
use crate::context::caller::Caller;
use crate::context::error::ServiceError;
use crate::tasks::step_rights::StepUse;

fn refused(details: impl IntoIterator<Item = String>) -> ServiceError {
    let error = |detail| ValidationError { pointer: "/owner".into(), detail };
    ServiceError::Invalid { faults: details.into_iter().map(error).collect() }
}

impl<'a> TaskService<'a> {
    /// The tasks of an owner, in the order of their ids.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn owned_by(self, caller: &Caller, owner: &str) -> Result<Vec<TaskId>, ServiceError> {
        caller.may(Permission::Read)?;
        self.await_readable(caller.consistency).await?;
        Ok(self.find_owned(caller.tenant(), owner, Some(caller)).await)
    }

    /// The tasks of other owners that fail while this editor is disabled because of their secrets, in the order of their ids.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn dependent_on_editor(
        self,
        caller: &Caller,
        editor: &str,
    ) -> Result<Vec<TaskId>, ServiceError> {
        caller.may(Permission::Read)?;
        self.await_readable(caller.consistency).await?;

        let tenant = caller.tenant();
        let depends = |task: &Task| {
            *task.owner != *editor
                && caller.reaches(task)
                && task
                    .definition
                    .open_definition()
                    .is_ok_and(|stored| self.secret_service().depends_on_editor(tenant, editor, &stored))
        };
        Ok(self.find_matching(tenant, depends).await)
    }

    /// The tasks of an owner in the order of their ids: all of them, or those in a reader's scope.
    #[boxed('a)]
    pub(crate) async fn find_owned(self, tenant: &str, owner: &str, reader: Option<&Caller>) -> Vec<TaskId> {
        let is_owned = |task: &Task| *task.owner == *owner && reader.is_none_or(|it| it.reaches(task));
        self.find_matching(tenant, is_owned).await
    }

    async fn find_matching(self, tenant: &str, is_match: impl Fn(&Task) -> bool) -> Vec<TaskId> {
        let tenant = self.tenant_number(tenant);

        let mut found = Vec::new();
        let chunk_at =
            |index: usize| self.deps.replica.read(|state| state.tasks().chunks().get(index).cloned());
        for chunk in (0..).map_while(chunk_at) {
            let matching =
                chunk.0.iter().flatten().filter(|task| Some(task.tenant) == tenant && is_match(task));
            found.extend(matching.map(|task| task.id));
            tokio::task::coop::consume_budget().await;
        }
        found.sort_unstable();
        found
    }

    /// Gives a task another owner. It keeps its id and its history.
    ///
    /// If its definition records rights, a second command replaces them by the new owner's. If that gets no response, a
    /// retry completes the change.
    ///
    /// # Errors
    /// [`ServiceError::Invalid`] unless the new owner is known to have the rights to save it, or another [`ServiceError`].
    #[boxed('a)]
    pub async fn change_owner(
        self,
        caller: &Caller,
        id: TaskId,
        owner: &str,
    ) -> Result<TaskView, ServiceError> {
        caller.may(Permission::ManageTokens)?;
        self.barrier().await?;
        let task = self.require_task(caller, id).await?;
        caller.may_change_task(&task)?;

        let present = task.definition.open_definition()?;
        let definition = self.saved_by(caller, owner, &task, &present)?;

        // The owner comes first, so that the previous one never holds a task with the rights of the next.
        let request =
            Request::ChangeOwner { task: id, owner: owner.into(), version: task.version, since: Since };
        self.execute(caller, Intent::Shared(request)).await?;
        if definition != present {
            let definition = Box::new(definition);
            let update = Intent::UpdateTask {
                task: id,
                expected_version: Some(task.version),
                definition,
                covers: Vec::new(),
            };
            self.execute_with_key(caller, None, update).await?;
        }
        self.view_with_warnings(caller, id).await
    }

    /// The definition as it would be if `owner` had created the task.
    fn saved_by(
        self,
        caller: &Caller,
        owner: &str,
        task: &Task,
        present: &Definition,
    ) -> Result<Definition, ServiceError> {
        let principal = if caller.principal.subject == owner {
            caller.principal.clone()
        } else if owner.starts_with(API_KEY_SUBJECT) {
            let key = self.principal_of_key(caller.tenant(), owner);
            key.ok_or_else(|| refused([format!("the API key `{owner}` does not exist, or is disabled")]))?
        } else {
            return Err(refused([format!(
                "the roles of `{owner}` are known only from their token: take the task yourself, or give it to an API key (`key:NAME`)"
            )]));
        };
        let next = Caller { principal, ..caller.clone() };
        let lacks = |detail: String| format!("`{owner}` could not save this task: {detail}");
        let explain = |error: ValidationError| lacks(format!("{}: {}", error.pointer, error.detail));

        next.may(Permission::CreateTasks).map_err(|denied| refused([lacks(denied.to_string())]))?;
        if !next.reaches(task) {
            return Err(refused([lacks("it is beyond the limits of the API key".into())]));
        }

        // The later checks would call such a task missing, as they must when the key itself asks.
        let hidden = TaskReferences::by(present).tasks().chain(present.awaited_tasks());
        let hidden = BTreeSet::from_iter(hidden.filter(|other| !self.reaches_task(&next, *other)));
        let names = Vec::from_iter(hidden.into_iter().filter_map(|other| self.visible_name(caller, other)));
        if !names.is_empty() {
            let unseen = |name| lacks(format!("it refers to the task `{name}`, which `{owner}` may not see"));
            return Err(refused(names.into_iter().map(unseen)));
        }

        let mut definition = Definition { author: None, ..present.clone() };
        // The caller must not make a task do what they could not have saved themselves.
        let faults = self.refused_steps(caller, StepUse::Save, owner, &definition, "");
        if !faults.is_empty() {
            return Err(refused(faults.into_iter().map(|it| format!("{}: {}", it.pointer, it.detail))));
        }

        self.authorize_adoption(&next, task.id, &mut definition)
            .map_err(|all| refused(all.into_iter().map(explain)))?;
        Ok(definition)
    }
}
