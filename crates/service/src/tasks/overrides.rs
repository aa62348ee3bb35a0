//! Finds the manual runs that override a default or a schedule's value. Such a run does other work than the regular ones.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use escapement_domain::braces;
use escapement_domain::execution::state::Occurrence;
use escapement_domain::identifier::ExecutionId;
use escapement_domain::json::Json;
use escapement_domain::task::definition::Definition;
use escapement_domain::task::parameters::{by_name, values};
use escapement_domain::task::sealed::Sealed;
use escapement_domain::task::state::Task;

use super::TaskService;
use crate::read_models::ExecutionRow;

/// The values of a regular run: one set for each schedule, or the defaults if there is none.
fn regular_values(mut definition: Definition) -> Vec<BTreeMap<String, Json>> {
    let has_references = definition.extension.offsets.is_some();
    // These differ from run to run, so their defaults say nothing.
    for parameter in definition.parameters.values_mut() {
        let refers_to_run = has_references && parameter.default.as_deref().is_some_and(braces::occur_in);
        if refers_to_run
            || parameter.previous_pointer().is_some()
            || parameter.from.as_deref() == Some("/scheduled_at")
        {
            parameter.default = None;
        }
    }

    let schedules = definition.triggers().filter(|(part, _)| part.has_schedule());
    let mut given: Vec<Option<Json>> = schedules
        .map(|(_, extension)| extension.parameters.as_ref().and_then(Sealed::text).and_then(Json::parse))
        .collect();
    if given.is_empty() {
        given.push(None);
    }

    let no_cause = Json::Object(BTreeMap::new());
    given
        .iter()
        .map(|given| by_name(Some(&values(&definition.parameters, given.as_ref(), &no_cause))))
        .collect()
}

impl TaskService<'_> {
    /// Those of a task's executions that were started manually, with values that no regular run of their version has.
    pub(crate) fn overriding_runs(self, task: &Task, rows: &[Arc<ExecutionRow>]) -> BTreeSet<ExecutionId> {
        let mut by_version = BTreeMap::new();
        let mut found = BTreeSet::new();
        for row in rows.iter().filter(|row| matches!(row.occurrence, Occurrence::Manual(_))) {
            let own = by_name(row.binding.as_ref().and_then(|binding| binding.parameters.as_ref()));
            if own.is_empty() {
                continue;
            }

            let regular = by_version
                .entry(row.task_version)
                .or_insert_with(|| self.definition_at(task, row.task_version).map(regular_values));
            let is_same = |values: &BTreeMap<String, Json>| {
                values.iter().all(|(name, value)| own.get(name) == Some(value))
            };
            if regular.as_ref().is_some_and(|all| !all.iter().any(is_same)) {
                found.insert(row.id);
            }
        }
        found
    }

    /// The current definition stands in for a version that is no longer stored.
    fn definition_at(self, task: &Task, version: u32) -> Option<Definition> {
        if version != task.version
            && let Ok(Some(stored)) = self.stored_version(task.tenant, task.id, Some(task.stream), version)
        {
            return Some(stored.definition);
        }
        task.definition.open_definition().ok()
    }
}
