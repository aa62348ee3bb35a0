//! Orders the tasks of `apply` so that each can be written on its own.

use std::collections::BTreeSet;

use escapement_client::failure::Failure;

use super::export_portability::predecessors;
use super::manifest::Manifest;

/// Sorts tasks so that predecessors come first.
pub(crate) fn sort_by_dependency(mut left: Vec<Manifest>) -> Result<Vec<Manifest>, Failure> {
    let mut ordered: Vec<Manifest> = Vec::with_capacity(left.len());
    while !left.is_empty() {
        let waiting: BTreeSet<String> = left.iter().map(|manifest| manifest.name.clone()).collect();
        let (later, next): (Vec<_>, Vec<_>) = left
            .into_iter()
            .partition(|manifest| predecessors(&manifest.task).any(|name| waiting.contains(name)));
        if next.is_empty() {
            let names: Vec<String> = later.iter().map(|manifest| format!("`{}`", manifest.name)).collect();
            return Err(Failure::stopped(format!(
                "these tasks depend on each other in a cycle: {}",
                names.join(", ")
            )));
        }
        ordered.extend(next);
        left = later;
    }
    Ok(ordered)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn manifest(name: &str, after: &[&str]) -> Manifest {
        let task = json!({ "name": name, "trigger": { "type": "after", "tasks": after } });
        Manifest { source: "f".into(), name: name.into(), task }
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
