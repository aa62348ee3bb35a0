//! The page that asks before a destructive action.

use std::collections::BTreeSet;

use askama::Template;
use escapement_base::identifier::TaskId;

use super::frame::{Frame, Visitor};

/// The dependents of a task that are named before it is deleted.
const DEPENDENTS_NAMED_MAX: usize = 20;

/// A question with one button. The frame's title is the question.
#[derive(Template)]
#[template(path = "confirm.html")]
pub(crate) struct Confirmation {
    pub(crate) frame: Frame,
    /// What is lost or stopped.
    pub(crate) consequence: String,
    /// The names of the affected items, if there are several.
    pub(crate) items: Vec<String>,
    /// Empty if there is nothing to do.
    pub(crate) button: &'static str,
    /// The path to which the button posts `fields`.
    pub(crate) action: String,
    pub(crate) fields: Vec<(&'static str, String)>,
    /// The path to return to without the action.
    pub(crate) back: String,
}

/// The names of the tasks that keep a task from being deleted, unless they are among `also_deleted`.
pub(crate) fn dependent_names(
    visitor: &Visitor,
    task: TaskId,
    also_deleted: &BTreeSet<TaskId>,
) -> Vec<String> {
    let Visitor { call, caller, .. } = visitor;
    let mut dependents = call.service.task_service().dependents(caller, task);
    dependents.retain(|dependent| !also_deleted.contains(dependent));
    let visible = dependents.iter().filter_map(|id| call.service.visible_name(caller, *id));
    let mut names: Vec<String> = visible.collect();
    let has_hidden = names.len() < dependents.len();

    names.sort();
    let unnamed = names.len().saturating_sub(DEPENDENTS_NAMED_MAX);
    if unnamed > 0 {
        names.truncate(DEPENDENTS_NAMED_MAX);
        names.push(format!("{unnamed} more"));
    }
    if has_hidden {
        names.push("tasks that you may not read".into());
    }
    names
}
