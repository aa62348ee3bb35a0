//! Refuses a step whose parallel items would keep their reports or artifacts from one directory.
//!
//! An attempt keeps the matching files that it finds when it ends, and cannot tell which item has written them.

use escapement_base::json::Json;
use escapement_base::template::{run_references, value_references};
use escapement_domain::hosts::BatchSize;
use escapement_domain::tasks::action::Action;
use escapement_domain::tasks::definition::Definition;
use escapement_domain::workflows::{Axis, Matrix, Step, split};
use escapement_formats::json::{Field, ValidationErrors};

use super::hosts::HOST_AXIS;
use super::matrix::conflict_with_split;
use super::references::is_member;
use super::steps::placed_steps;

pub(super) fn check(definition: &Definition, task: &Field<'_>, errors: &mut ValidationErrors) {
    for (place, step) in placed_steps(task, definition.action.steps()) {
        if conflict_with_split(step, definition).is_none()
            && let Some(detail) = conflict(step, definition)
        {
            errors.add(place, detail);
        }
    }
}

fn conflict(step: &Step, definition: &Definition) -> Option<String> {
    let action = step.action()?;
    let has_artifacts = !action.artifacts().is_empty();
    if !has_artifacts && action.junit().is_none() {
        return None;
    }

    let (directory, is_outside_workspace) = match action {
        Action::Process(process) => match process.directory.as_deref() {
            Some(path) => (path, process.subdirectory().is_none() || step.workspace().is_none()),
            None => ("", false),
        },
        _ => ("", false),
    };
    if !is_outside_workspace && !step.shares_workspace() || !items_meet_in(directory, step, definition) {
        return None;
    }

    let remedy = if definition.is_rollout() {
        "put `{{matrix.host}}` into its `directory`, or leave `directory` out"
    } else if is_outside_workspace {
        "put each axis into its `directory`, as `{{matrix.AXIS}}`, or leave `directory` out"
    } else {
        "give the step `workspace: own`"
    };
    // An attempt skips a report that is older than itself, but may keep an artifact of the item before it.
    let in_turns = if has_artifacts || definition.is_rollout() { "" } else { ", or set `max_parallel: 1`" };
    let files = if action.junit().is_some() { "test reports" } else { "artifacts" };
    Some(format!(
        "the items of this step run in one directory at the same time, and would keep each other's {files}; {remedy}{in_turns}"
    ))
}

/// Whether two items that run at the same time, on one host, can get the same path from `directory`.
fn items_meet_in(directory: &str, step: &Step, definition: &Definition) -> bool {
    let names_member = run_references(directory).iter().any(|(_, reference)| is_member(reference.text()));
    if step.max_parallel == Some(1) || names_member {
        return false;
    }
    let paths = Vec::from_iter(value_references(directory).into_iter().filter_map(|(_, it)| it.path()));
    let is_named = |axis: &str| paths.iter().any(|path| path.starts_with(&["matrix", axis]));

    // In a rollout, a step with its own `hosts` runs there once for each host of a batch.
    if definition.is_rollout() {
        let mut batches = definition.hosts.iter().flat_map(|hosts| &hosts.batch);
        return step.hosts.is_some()
            && !is_named(HOST_AXIS)
            && batches.any(|size| *size != BatchSize::Hosts(1));
    }
    step.matrix.iter().any(|(name, axis)| matches!(axis, Axis::From(_)) && !is_named(name))
        || combinations(step, &|_| true) > combinations(step, &is_named)
}

/// The number of combinations of some of a step's listed axes, including that of its shards.
fn combinations(step: &Step, is_counted: &dyn Fn(&str) -> bool) -> u32 {
    let mut axes = step.matrix.clone();
    axes.retain(|name, axis| matches!(axis, Axis::Values(_)) && is_counted(name));
    let mut exclusions = step.options.exclude.clone();
    exclusions.retain(|exclusion| exclusion.keys().all(|name| axes.contains_key(name)));
    let shards = if is_counted(split::AXIS) { step.options.split.unwrap_or(1) } else { 1 };

    Matrix::of(&axes, &Json::null()).map_or(0, |matrix| matrix.without(&exclusions).items() * shards)
}
