//! Puts the steps of a workflow in dependency order.
//!
//! Invariant: the order depends only on the graph, never on the order of keys in the document. JSON tools
//! reorder keys, and a task that is exported and applied again must stay unchanged.

use std::collections::{BTreeMap, BTreeSet};

use escapement_base::collecting::CollectTree as _;
use escapement_domain::workflows::Step;
use escapement_formats::json::{Field, ValidationErrors};

/// Reports and removes the `needs` of each ordinary step that has a `finally` step among them. `fields` are the steps as written.
pub(super) fn drop_needs_of_finally(
    steps: &mut [Step],
    fields: &[&Field<'_>],
    errors: &mut ValidationErrors,
) {
    let last = Vec::from_iter(steps.iter().filter(|step| step.is_finally).map(|step| step.name.clone()));
    for (step, field) in steps.iter_mut().zip(fields).filter(|(step, _)| !step.is_finally) {
        if let Some(need) = step.needs.iter().find(|need| last.contains(need)) {
            errors.add(
                field.pointer_to("needs"),
                format!("`{need}` is a `finally` step, which runs after this one"),
            );
            step.needs.clear();
        }
    }
}

/// Sorts steps by their longest path from a step without needs, and then by name. `finally` steps come last.
/// Every need must be one of the steps. A cycle is reported, and the steps that it blocks lose their `needs`.
pub(super) fn sorted(steps: Vec<Step>, report_cycle: &mut dyn FnMut(Vec<String>)) -> Vec<Step> {
    let mut waiting: BTreeMap<String, Step> =
        steps.into_iter().map(|step| (step.name.clone(), step)).collect_tree();
    let mut unmet: BTreeMap<String, BTreeSet<String>> = waiting
        .iter()
        .map(|(name, step)| (name.clone(), step.needs.iter().cloned().collect()))
        .collect_tree();
    let mut sorted = Vec::with_capacity(waiting.len());
    while !unmet.is_empty() {
        let ready: Vec<String> =
            unmet.iter().filter(|(_, needs)| needs.is_empty()).map(|(name, _)| name.clone()).collect();
        if ready.is_empty() {
            report_cycle(cycle(&unmet));
            sorted.extend(waiting.into_values().map(|step| Step { needs: Vec::new(), ..step }));
            break;
        }
        for name in &ready {
            unmet.remove(name);
            for needs in unmet.values_mut() {
                needs.remove(name);
            }
            sorted.extend(waiting.remove(name));
        }
    }
    let (last, mut first): (Vec<Step>, Vec<Step>) = sorted.into_iter().partition(|step| step.is_finally);
    first.extend(last);
    first
}

/// Names of which each needs the next, and the last equals the first. Every remaining step needs another remaining one, so following needs returns to a step.
fn cycle(unmet: &BTreeMap<String, BTreeSet<String>>) -> Vec<String> {
    let mut path: Vec<String> = Vec::new();
    let mut next = unmet.keys().next();
    while let Some(name) = next {
        let seen = path.iter().position(|earlier| earlier == name);
        path.push(name.clone());
        if let Some(start) = seen {
            return path.split_off(start);
        }
        next = unmet.get(name).and_then(BTreeSet::first);
    }
    path
}

/// The names of the ancestors of each step, for steps in dependency order.
pub(super) fn ancestors(steps: &[Step]) -> BTreeMap<&str, BTreeSet<&str>> {
    let mut positions: BTreeMap<&str, usize> = BTreeMap::new();
    let mut flags: Vec<Vec<bool>> = Vec::with_capacity(steps.len());
    for step in steps {
        let mut own: Vec<bool> = steps.iter().map(|other| step.is_finally && !other.is_finally).collect();
        for need in step.needs.iter().filter_map(|need| positions.get(need.as_str())) {
            own.iter_mut().zip(&flags[*need]).for_each(|(own, inherited)| *own |= inherited);
            own[*need] = true;
        }
        positions.insert(&step.name, flags.len());
        flags.push(own);
    }
    let names = |flags: Vec<bool>| {
        steps
            .iter()
            .zip(flags)
            .filter(|(_, is_set)| *is_set)
            .map(|(step, _)| step.name.as_str())
            .collect_tree()
    };
    steps.iter().map(|step| step.name.as_str()).zip(flags.into_iter().map(names)).collect_tree()
}
