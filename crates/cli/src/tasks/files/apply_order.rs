//! Orders the tasks of `apply` so that each can be written on its own, and finds where one names another.

use std::collections::BTreeSet;

use escapement_client::failure::Failure;
use escapement_formats::json::{escaped, nearest};
use escapement_task_files::tasks::written::{TASK_POINTERS, after_pointer, awaited_tasks, change_steps};
use serde_json::Value;

use super::export_portability::{STEP_LISTS, predecessors};
use super::manifest::Manifest;

/// Sorts tasks so that predecessors come first.
pub(crate) fn sort_by_dependency(mut left: Vec<Manifest>) -> Result<Vec<Manifest>, Failure> {
    let mut ordered: Vec<Manifest> = Vec::with_capacity(left.len());
    while !left.is_empty() {
        let waiting: BTreeSet<String> = left.iter().map(|manifest| manifest.name.clone()).collect();
        let (mut later, mut next): (Vec<_>, Vec<_>) = left
            .into_iter()
            .partition(|manifest| predecessors(&manifest.task).any(|name| waiting.contains(name)));
        if next.is_empty() {
            // A wait for a previous date closes no cycle.
            let is_blocked = |manifest: &Manifest| {
                let mut task = manifest.task.clone();
                change_steps(&mut task, &|step| {
                    if step["wait"]["date"] == "previous" {
                        step["wait"].take();
                    }
                });
                predecessors(&task).any(|name| waiting.contains(name))
            };
            (later, next) = later.into_iter().partition(is_blocked);
        }
        if next.is_empty() {
            let names: Vec<String> = later.iter().map(|manifest| format!("`{}`", manifest.name)).collect();
            let text = format!("these tasks depend on each other in a cycle: {}", names.join(", "));
            let first = &later[0];
            let other = predecessors(&first.task).find(|name| waiting.contains(*name)).unwrap_or_default();
            return Err(Failure::stopped(first.origin.message(&pointer_to_task(&first.task, other), &text)));
        }
        ordered.extend(next);
        left = later;
    }
    Ok(ordered)
}

/// The JSON Pointers of a task's steps.
pub(super) fn step_pointers(task: &Value) -> Vec<String> {
    let mut pointers = Vec::new();
    for list in STEP_LISTS {
        for (name, _) in task.pointer(list).and_then(Value::as_object).into_iter().flatten() {
            pointers.push(format!("{list}/{}", escaped(name)));
        }
        let count = task.pointer(list).and_then(Value::as_array).map_or(0, Vec::len);
        pointers.extend((0..count).map(|index| format!("{list}/{index}")));
    }
    pointers
}

/// The JSON Pointer at which a task names a predecessor, or a task that it calls.
fn pointer_to_task(task: &Value, other: &str) -> String {
    let after = after_pointer(task).unwrap_or_default();
    let awaited = (0..awaited_tasks(task).count()).map(|index| format!("{after}/tasks/{index}"));
    let called = step_pointers(task)
        .into_iter()
        .flat_map(|step| TASK_POINTERS.map(|pointer| format!("{step}{pointer}")));
    awaited
        .chain(called)
        .find(|pointer| task.pointer(pointer).is_some_and(|name| name == other))
        .unwrap_or_default()
}

/// The error for a predecessor or a called task that does not exist.
pub(super) fn missing_task(manifest: &Manifest, other: &str, names: &BTreeSet<String>) -> String {
    let pointer = pointer_to_task(&manifest.task, other);
    let verb = match &pointer {
        _ if pointer.starts_with("/trigger") => "runs after",
        _ if pointer.ends_with("/wait/task") => "waits for",
        _ => "calls",
    };
    let names: Vec<&str> = names.iter().map(String::as_str).filter(|name| *name != manifest.name).collect();
    let advice = nearest(other, &names).map(|name| format!("; did you mean `{name}`?")).unwrap_or_default();
    let text = format!(
        "`{}` {verb} `{other}`, which is neither in the input nor in the cluster{advice}",
        manifest.name
    );
    manifest.origin.message(&pointer, &text)
}

#[cfg(test)]
mod tests {
    use escapement_task_files::files::Origin;
    use serde_json::json;

    use super::*;

    fn manifest(name: &str, after: &[&str]) -> Manifest {
        let task = json!({ "name": name, "trigger": { "type": "after", "tasks": after } });
        Manifest::new(task, Origin::named("f"))
    }

    #[test]
    fn tasks_are_sorted_after_their_predecessors() {
        let ordered =
            sort_by_dependency(vec![manifest("c", &["b", "x"]), manifest("b", &["a"]), manifest("a", &[])]);
        let names: Vec<String> = ordered.expect("no cycle").into_iter().map(|found| found.name).collect();
        assert_eq!(names, ["a", "b", "c"]);
        let cycle = sort_by_dependency(vec![manifest("a", &["b"]), manifest("b", &["a"])])
            .expect_err("a cycle")
            .to_string();
        assert!(cycle.ends_with("in a cycle: `a`, `b`"), "{cycle}");
    }
}
