//! Checks the joins and waits that a change of tasks affects.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use escapement_actors::intent::TaskChangeRequest;
use escapement_base::collecting::CollectTree as _;
use escapement_base::identifier::TaskId;
use escapement_domain::tasks::definition::Definition;
use escapement_formats::json::ValidationError;
use escapement_task_files::tasks::date_errors;

use super::TaskService;
use crate::context::caller::Caller;
use crate::context::error::ServiceError;

/// The definitions that a request writes; `None` for a deletion.
pub(crate) type PlannedTasks<'a> = BTreeMap<TaskId, Option<&'a Definition>>;

/// A change of a task, with its JSON Pointer.
type PlacedChange = (Arc<str>, TaskChangeRequest);

pub(crate) fn planned_tasks(changes: &[PlacedChange]) -> PlannedTasks<'_> {
    changes.iter().map(|(_, change)| (change.task(), change.definition())).collect_tree()
}

impl TaskService<'_> {
    /// Checks the tasks as they will be after all of these changes.
    pub(crate) fn check_date_changes(
        self,
        caller: &Caller,
        changes: &[PlacedChange],
    ) -> Result<(), ServiceError> {
        let planned = planned_tasks(changes);
        let mut faults = Vec::new();
        for (pointer, change) in changes {
            if let Some(definition) = change.definition() {
                faults.extend(self.date_errors(caller, Some(change.task()), definition, &planned, pointer));
            }
        }
        if faults.is_empty() { Ok(()) } else { Err(ServiceError::Invalid { faults }) }
    }

    fn planned_definition(
        self,
        caller: &Caller,
        planned: &PlannedTasks<'_>,
        id: TaskId,
    ) -> Option<Definition> {
        match planned.get(&id) {
            Some(definition) => definition.cloned(),
            None => {
                let task = self.find_task(caller.tenant(), id).filter(|task| caller.reaches(task));
                task?.definition.open_definition().ok()
            }
        }
    }

    /// The errors of a definition at `pointer`, and of the unchanged tasks that depend on its dates. `id` is its task.
    pub(crate) fn date_errors(
        self,
        caller: &Caller,
        id: Option<TaskId>,
        definition: &Definition,
        planned: &PlannedTasks<'_>,
        pointer: &str,
    ) -> Vec<ValidationError> {
        let find = |id| self.planned_definition(caller, planned, id);
        let mut errors = date_errors(id, definition, &find, self.now());
        for step in definition.action.steps() {
            if let Some(task) = step.wait().and_then(|wait| wait.task()).filter(|task| find(*task).is_none())
            {
                let pointer = format!("/action/steps/{}/wait/task", step.name);
                errors.push(ValidationError { pointer, detail: format!("there is no task {task}") });
            }
        }

        let dependents = id.map(|id| self.date_dependents(caller, id)).unwrap_or_default();
        for other in dependents.into_iter().filter(|other| !planned.contains_key(other)) {
            let Some(dependent) = find(other) else { continue };
            errors.extend(date_errors(Some(other), &dependent, &find, self.now()).into_iter().map(|error| {
                let detail = format!(
                    "`{}` depends on the dates of this task, but {}",
                    caller.name_in(&dependent),
                    error.detail
                );
                ValidationError { pointer: "/trigger".into(), detail }
            }));
        }
        errors
            .into_iter()
            .map(|it| ValidationError { pointer: format!("{pointer}{}", it.pointer), ..it })
            .collect()
    }

    /// The tasks that depend on the dates of a task, or of one that runs after it.
    fn date_dependents(self, caller: &Caller, id: TaskId) -> BTreeSet<TaskId> {
        self.deps.replica.read(|state| {
            let mut dependents = BTreeSet::new();
            let Some(tenant) = state.tenant_number(caller.tenant()) else { return dependents };
            let mut seen = BTreeSet::new();
            let mut pending = vec![id];
            while let Some(task) = pending.pop() {
                dependents.extend(state.date_dependents(tenant, task).map(|task| task.id));
                pending.extend(state.chains().graph().successors(tenant, task).filter(|it| seen.insert(*it)));
            }
            dependents
        })
    }
}
