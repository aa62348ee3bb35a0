//! Orders the tasks of `apply` so that each can be written on its own, and finds where one names another.

use std::collections::{BTreeMap, BTreeSet};

use escapement_client::failure::Failure;
use escapement_formats::json::{escaped, nearest};
use escapement_task_files::tasks::written::{TASK_POINTERS, after_pointer, awaited_tasks, change_steps};
use serde_json::Value;

use super::export_portability::{STEP_LISTS, predecessors};
use super::manifest::Manifest;

/// Sorts tasks so that predecessors come first.
pub(crate) fn sort_by_dependency(manifests: Vec<Manifest>) -> Result<Vec<Manifest>, Failure> {
    let order = dependency_order(&manifests)?;
    let mut left = Vec::from_iter(manifests.into_iter().map(Some));
    Ok(order.into_iter().filter_map(|position| left[position].take()).collect())
}

/// The positions of the tasks, in rounds. A round has those whose predecessors are all in earlier rounds.
pub(super) fn dependency_order(manifests: &[Manifest]) -> Result<Vec<usize>, Failure> {
    let mut all = Blockers::new(manifests, &|task| predecessors(task).map(str::to_owned).collect());
    if all.ready.len() == manifests.len() {
        return Ok((0..manifests.len()).collect());
    }
    let mut firm = Blockers::new(manifests, &firm_predecessors);

    let mut order = Vec::with_capacity(manifests.len());
    while order.len() < manifests.len() {
        let round = std::mem::take(if all.ready.is_empty() { &mut firm.ready } else { &mut all.ready });
        if round.is_empty() {
            return Err(cycle(manifests, &order));
        }
        for position in round {
            all.place(position, &manifests[position].name);
            firm.place(position, &manifests[position].name);
            order.push(position);
        }
    }
    Ok(order)
}

/// The predecessors without the waits for a previous date, which close no cycle.
fn firm_predecessors(task: &Value) -> Vec<String> {
    if predecessors(task).next().is_none() {
        return Vec::new();
    }
    let mut task = task.clone();
    change_steps(&mut task, &|step| {
        if step["wait"]["date"] == "previous" {
            step["wait"].take();
        }
    });
    predecessors(&task).map(str::to_owned).collect()
}

/// Counts the predecessors that each task still waits for. Tasks are given by their positions.
struct Blockers<'a> {
    /// `None` for a task that has its place.
    counts: Vec<Option<usize>>,
    /// The tasks that wait for each name.
    successors: BTreeMap<&'a str, Vec<usize>>,
    /// The tasks that wait for no other, and have no place yet.
    ready: BTreeSet<usize>,
}

impl<'a> Blockers<'a> {
    fn new(manifests: &'a [Manifest], named_by: &dyn Fn(&Value) -> Vec<String>) -> Self {
        let mut blockers = Self { counts: Vec::new(), successors: BTreeMap::new(), ready: BTreeSet::new() };
        let named = Vec::from_iter(manifests.iter().map(|manifest| named_by(&manifest.task)));
        if named.iter().any(|names| !names.is_empty()) {
            blockers.successors.extend(manifests.iter().map(|manifest| (&*manifest.name, Vec::new())));
        }

        for (position, names) in named.into_iter().enumerate() {
            let mut count = 0;
            for name in names {
                if let Some(successors) = blockers.successors.get_mut(name.as_str()) {
                    successors.push(position);
                    count += 1;
                }
            }
            blockers.counts.push(Some(count));
            if count == 0 {
                blockers.ready.insert(position);
            }
        }
        blockers
    }

    fn place(&mut self, position: usize, name: &str) {
        self.counts[position] = None;
        self.ready.remove(&position);
        for successor in self.successors.remove(name).unwrap_or_default() {
            if let Some(count) = &mut self.counts[successor] {
                *count -= 1;
                if *count == 0 {
                    self.ready.insert(successor);
                }
            }
        }
    }
}

/// The error about the tasks that could not be `placed`.
fn cycle(manifests: &[Manifest], placed: &[usize]) -> Failure {
    let placed = BTreeSet::from_iter(placed);
    let left = (0..manifests.len()).filter(|position| !placed.contains(position));
    let left = Vec::from_iter(left.map(|position| &manifests[position]));

    let names: Vec<String> = left.iter().map(|manifest| format!("`{}`", manifest.name)).collect();
    let text = format!("these tasks depend on each other in a cycle: {}", names.join(", "));
    let first = left[0];
    let other = predecessors(&first.task).find(|name| left.iter().any(|it| it.name == *name));
    Failure::stopped(first.origin.message(&pointer_to_task(&first.task, other.unwrap_or_default()), &text))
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

    #[test]
    fn a_wait_for_a_previous_date_closes_no_cycle() {
        let steps = json!({ "w": { "wait": { "task": "b", "date": "previous" } } });
        let waiting = Manifest::new(json!({ "name": "a", "steps": steps }), Origin::named("f"));
        let manifests = [manifest("c", &["b", "b"]), manifest("b", &["a"]), waiting, manifest("d", &[])];
        assert_eq!(dependency_order(&manifests).expect("no cycle"), [3, 2, 1, 0]);
    }
}
