//! What a caller may do with one task, by their roles and grants and within their API key's limits.

use std::borrow::Cow;

use escapement_domain::starts::StartSource;
use escapement_domain::tasks::definition::Definition;
use escapement_domain::tasks::state::Task;
use escapement_security::Permission;
use escapement_security::grants::GrantedRole;

use crate::context::caller::Caller;
use crate::context::error::ServiceError;

/// The owner and the labels of a task.
#[derive(Clone, Copy, Debug)]
pub struct OwnedTask<'a> {
    owner: &'a str,
    labels: Labels<'a>,
}

#[derive(Clone, Copy, Debug)]
enum Labels<'a> {
    Stored(&'a Task),
    Written(&'a Definition),
    /// Those of a deleted task.
    Unknown,
}

impl<'a> OwnedTask<'a> {
    /// A definition as the task of this owner.
    pub(crate) fn written(owner: &'a str, definition: &'a Definition) -> Self {
        Self { owner, labels: Labels::Written(definition) }
    }

    pub(crate) fn definition(self) -> Option<Cow<'a, Definition>> {
        match self.labels {
            Labels::Stored(task) => task.definition.open_definition().ok().map(Cow::Owned),
            Labels::Written(definition) => Some(Cow::Borrowed(definition)),
            Labels::Unknown => None,
        }
    }

    pub(crate) fn has_label(self, label: &str) -> bool {
        match self.labels {
            Labels::Stored(task) => task
                .rules
                .claims
                .as_ref()
                .is_some_and(|claims| claims.labels.iter().any(|own| **own == *label)),
            Labels::Written(definition) => label
                .split_once('=')
                .is_some_and(|(name, value)| definition.labels.get(name).is_some_and(|own| own == value)),
            Labels::Unknown => false,
        }
    }
}

impl<'a> From<&'a Task> for OwnedTask<'a> {
    fn from(task: &'a Task) -> Self {
        Self { owner: &task.owner, labels: Labels::Stored(task) }
    }
}

/// A deleted task has no owner, and no grant covers it.
impl<'a, T> From<Option<&'a T>> for OwnedTask<'a>
where
    &'a T: Into<Self>,
{
    fn from(task: Option<&'a T>) -> Self {
        task.map_or(Self { owner: "", labels: Labels::Unknown }, Into::into)
    }
}

impl Caller {
    /// Requires a permission on at least some tasks. The operation must then check or filter each task.
    ///
    /// # Errors
    /// As [`Caller::may`].
    pub fn may_on_some_tasks(&self, permission: Permission) -> Result<(), ServiceError> {
        Ok(self.principal.may_on_some_tasks(permission)?)
    }

    /// Requires the right to change or delete a task.
    ///
    /// # Errors
    /// As [`Caller::may`].
    pub fn may_change_task<'a>(&self, task: impl Into<OwnedTask<'a>>) -> Result<(), ServiceError> {
        let task = task.into();
        self.may_on(task, |principal| principal.may_change(task.owner))
    }

    /// Requires the right to run, pause and backfill a task, and to cancel and retry all its executions.
    ///
    /// # Errors
    /// As [`Caller::may`].
    pub fn may_operate_task<'a>(&self, task: impl Into<OwnedTask<'a>>) -> Result<(), ServiceError> {
        let task = task.into();
        self.may_on(task, |principal| principal.may_operate(task.owner))
    }

    /// Requires the right to start a task manually.
    ///
    /// # Errors
    /// As [`Caller::may`].
    pub fn may_start_task<'a>(&self, task: impl Into<OwnedTask<'a>>) -> Result<(), ServiceError> {
        let task = task.into();
        if self.grants_on(task).any(GrantedRole::is_runner) { Ok(()) } else { self.may_operate_task(task) }
    }

    /// Requires the right to start a task in one way. A `runner` may only start runs, and retry their own.
    pub(crate) fn may_start<'a>(
        &self,
        way: StartSource,
        task: impl Into<OwnedTask<'a>>,
    ) -> Result<(), ServiceError> {
        match way {
            StartSource::Manual | StartSource::Bulk | StartSource::Retry | StartSource::Call => {
                self.may_start_task(task)
            }
            StartSource::Timer | StartSource::Backfill | StartSource::CatchUp => self.may_operate_task(task),
            // Schedules, events and chains start a task because its definition says so.
            _ => self.may_change_task(task),
        }
    }
}
