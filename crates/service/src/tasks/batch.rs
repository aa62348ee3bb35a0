//! Submits atomic changes of several tasks, and attributes a rejection to its task and field.

use std::collections::BTreeMap;
use std::sync::Arc;

use escapement_actors::intent::{Intent, TaskChangeRequest, TaskChangeRequests};
use escapement_actors::task::DryRun;
use escapement_base::collecting::CollectTree as _;
use escapement_domain::messages::command::Changed;
use escapement_domain::messages::response::{Accepted, Rejection};
use escapement_formats::json::ValidationError;

use super::TaskService;
use super::references::TaskReferences;
use crate::context::caller::Caller;
use crate::context::error::ServiceError;

/// Why changes were refused.
#[derive(Debug)]
pub struct TaskChangeError {
    /// A JSON Pointer to the rejected change, if the error concerns a single one.
    pub pointer: Option<Arc<str>>,
    /// The error. The pointers of its validation errors are relative to the whole request.
    pub error: ServiceError,
    /// How many changes the earlier steps of a split request have made.
    pub applied: u32,
}

impl From<ServiceError> for TaskChangeError {
    fn from(error: ServiceError) -> Self {
        Self { pointer: None, error, applied: 0 }
    }
}

impl TaskService<'_> {
    /// Makes all changes or none.
    pub(crate) async fn change_tasks(
        self,
        caller: &Caller,
        mut changes: TaskChangeRequests,
    ) -> Result<Changed, TaskChangeError> {
        let named = named_by(&changes);
        for (_, change) in &mut changes.items {
            if let TaskChangeRequest::Update { task, definition, covers, .. } = change {
                *covers = self.covers(caller, *task, definition).await?;
            }
        }

        let committed = self.execute(caller, Intent::ChangeTasks(changes)).await;
        change_result(committed.map(|committed| committed.accepted), &named)
    }

    /// A dry run of [`TaskService::change_tasks`] for each of these steps.
    pub(crate) fn dry_run_changes(
        self,
        caller: &Caller,
        steps: &[TaskChangeRequests],
    ) -> Result<Changed, TaskChangeError> {
        let mut dry_run = DryRun::of(&self.deps.replica);
        let mut all = Changed::default();
        for changes in steps {
            self.may_store(caller, &Intent::ChangeTasks(changes.clone()))?;
            let response = dry_run.change(&self.client(caller, None), changes);
            let outcome = response.map_err(ServiceError::from)?.outcome;
            let outcome = outcome.map_err(|rejection| self.without_hidden_tasks(caller, rejection));
            add_changes(&mut all, change_result(outcome, &named_by(changes))?);
        }
        Ok(all)
    }
}

pub(super) fn add_changes(all: &mut Changed, step: Changed) {
    let Changed { created, updated, deleted, since: _ } = step;
    all.created.extend(created);
    all.updated.extend(updated);
    all.deleted.extend(deleted);
}

fn named_by(changes: &TaskChangeRequests) -> BTreeMap<Arc<str>, TaskReferences> {
    let items = changes.items.iter();
    items
        .filter_map(|(pointer, change)| Some((pointer.clone(), TaskReferences::by(change.definition()?))))
        .collect_tree()
}

/// Converts the outcome of a change command to the client's result.
pub(crate) fn change_result(
    outcome: Result<Accepted, ServiceError>,
    named: &BTreeMap<Arc<str>, TaskReferences>,
) -> Result<Changed, TaskChangeError> {
    let (place, cause) = match outcome {
        Ok(Accepted::Changed(changed)) => return Ok(*changed),
        Ok(_) => return Err(ServiceError::internal("unexpected response to a change command").into()),
        Err(ServiceError::Rejected(Rejection::ChangeRefused { pointer, cause, .. })) => (pointer, *cause),
        Err(error) => return Err(error.into()),
    };
    let mut error = match named.get(&place) {
        Some(named) => named.refused(cause.into()),
        None => cause.into(),
    };
    if let ServiceError::Invalid { faults: errors } = &mut error {
        errors.iter_mut().for_each(|ValidationError { pointer, .. }| pointer.insert_str(0, &place));
    }
    Err(TaskChangeError { pointer: Some(place), error, applied: 0 })
}
