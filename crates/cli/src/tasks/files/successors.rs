//! Works out the `timezone` and `by` that a node will give to the `after` triggers of files.

use std::collections::{BTreeMap, BTreeSet};

use escapement_base::collecting::CollectTree as _;
use escapement_base::identifier::TaskId;
use escapement_base::timestamp::Timestamp;
use escapement_domain::tasks::definition::Definition;
use escapement_formats::json;
use escapement_task_files::tasks::{
    TaskNames, complete_successor, definition_json, predecessor_names, validate_without_cluster, zone_of,
};
use serde_json::Value;

use super::apply_order::dependency_order;
use super::check::assumed_id;
use super::export_portability::{fit_to_cluster, predecessors};
use super::manifest::Manifest;

/// What the tasks with an `after` trigger get from their predecessors, by name. A task is left out if that depends on
/// an unknown or invalid task.
#[derive(Default)]
pub(crate) struct Successors {
    /// The trigger as a node would print it.
    triggers: BTreeMap<String, Value>,
    /// The zone of the task's dates, even if its trigger does not store it.
    zones: BTreeMap<String, &'static str>,
    /// The errors, with their places in the files.
    errors: BTreeMap<String, Vec<String>>,
}

impl Successors {
    /// Knows only the tasks of the files.
    pub(crate) fn of(manifests: &[Manifest], now: Timestamp) -> Self {
        Self::among(manifests, &TaskNames::new(), &|_| None, now)
    }

    /// Also knows a cluster's tasks, by their `names` and through `stored`.
    pub(super) fn among(
        manifests: &[Manifest],
        names: &TaskNames,
        stored: &dyn Fn(TaskId) -> Option<Definition>,
        now: Timestamp,
    ) -> Self {
        let mut found = Self::default();
        if !manifests.iter().any(is_successor) {
            return found;
        }
        let id_of =
            |name: &str| names.get(name).and_then(|ids| ids.first().copied()).unwrap_or(assumed_id(name));
        let mut known: BTreeMap<TaskId, Option<Definition>> =
            manifests.iter().map(|manifest| (id_of(&manifest.name), None)).collect_tree();

        let named = BTreeSet::from_iter(manifests.iter().flat_map(|manifest| predecessors(&manifest.task)));
        // A stored task may lead to any task of the files.
        let is_related = |manifest: &Manifest| {
            !names.is_empty()
                || is_successor(manifest)
                || named.contains(&*manifest.name)
                || predecessors(&manifest.task).next().is_some()
        };
        // The caller reports a cycle, and the errors of each task by itself.
        let order = dependency_order(manifests).unwrap_or_default();
        for manifest in order.into_iter().map(|position| &manifests[position]).filter(|it| is_related(it)) {
            let mut manifest = manifest.clone();
            fit_to_cluster(&mut manifest.task, None);
            let text = manifest.task.to_string();
            let Ok(node) = json::parse(text.as_bytes()) else { continue };
            let named = predecessor_names(node).into_iter().map(|name| (name.clone(), vec![id_of(&name)]));
            let Ok(task) = validate_without_cluster(node, &named.collect_tree(), now) else { continue };

            let mut definition = task.definition;
            let find = |id| known.get(&id).map_or_else(|| stored(id), Clone::clone);
            match complete_successor(&mut definition, node, &find, now) {
                Ok(true) => {}
                Ok(false) => continue,
                Err(errors) => {
                    let located = errors.iter().map(|error| manifest.error(&error.pointer, &error.detail));
                    found.errors.insert(manifest.name.clone(), located.collect());
                    continue;
                }
            }
            if is_successor(&manifest) {
                found.zones.extend(zone_of(&definition, &find).map(|zone| (manifest.name.clone(), zone)));
                found.triggers.insert(manifest.name.clone(), definition_json(&definition)["trigger"].take());
            }
            known.insert(id_of(&manifest.name), Some(definition));
        }
        found
    }

    /// The document of a task, with the defaults written into its trigger.
    pub(crate) fn completed(&self, manifest: &Manifest) -> Value {
        let mut task = manifest.task.clone();
        if let Some(trigger) = self.triggers.get(&manifest.name).filter(|_| is_successor(manifest)) {
            for field in ["by", "timezone"] {
                if task["trigger"][field].is_null() && !trigger[field].is_null() {
                    task["trigger"][field] = trigger[field].clone();
                }
            }
        }
        task
    }

    /// The zone of a successor's dates.
    pub(crate) fn zone(&self, name: &str) -> Option<&'static str> {
        self.zones.get(name).copied()
    }

    /// Why a node would refuse a task.
    pub(crate) fn errors(&self, name: &str) -> &[String] {
        self.errors.get(name).map_or(&[], Vec::as_slice)
    }
}

pub(super) fn is_successor(manifest: &Manifest) -> bool {
    manifest.task["trigger"]["type"] == "after"
}
