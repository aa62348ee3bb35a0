//! Makes validation errors point into a document that has `steps` or `script` instead of `action`.
//!
//! The checks of the service only see the definition, so their pointers have the long form `/action/…`.

use std::collections::BTreeMap;

use escapement_base::json;
use escapement_formats::json::{Node, ValidationError};
use escapement_task_files::tasks::written_pointer;

use crate::context::error::ServiceError;

const LONG_FORM: &str = "/action";

/// Rewrites the pointers of errors about `document`, whose own pointer is `place`. It is a task, or contains
/// tasks.
pub(crate) fn point_into(document: Node<'_>, place: &str, errors: &mut [ValidationError]) {
    // Finding a child reads all of its parent, and thousands of tasks may have errors.
    let mut lists: BTreeMap<String, Vec<Node<'_>>> = BTreeMap::new();
    for error in errors {
        let within = error.pointer.strip_prefix(place).and_then(|within| within.split_once(LONG_FORM));
        let Some((to_task, rest)) = within else { continue };
        let task = match to_task
            .rsplit_once('/')
            .and_then(|(list, index)| Some((list, index.parse::<usize>().ok()?)))
        {
            Some((list, index)) => {
                let elements = || node_at(document, list).and_then(Node::elements).unwrap_or_default();
                lists.entry(list.to_owned()).or_insert_with(elements).get(index).copied()
            }
            // The errors of a document's own checks point into its short steps already.
            None if to_task.contains("/steps/") || to_task.contains("/finally/") => None,
            None => node_at(document, to_task),
        };
        if let Some(task) = task {
            let own = written_pointer(task, &format!("{LONG_FORM}{rest}"));
            error.pointer = format!("{place}{to_task}{own}");
        }
    }
}

fn node_at<'a>(document: Node<'a>, pointer: &str) -> Option<Node<'a>> {
    json::steps(pointer)?.iter().try_fold(document, |node, key| match node.elements() {
        Some(elements) => elements.get(key.parse::<usize>().ok()?).copied(),
        None => node.field(key),
    })
}

impl ServiceError {
    /// Rewrites the pointers of validation errors to those of the request's body.
    #[must_use]
    pub fn pointing_into(mut self, body: Node<'_>) -> Self {
        if let Self::Invalid { faults } = &mut self {
            point_into(body, "", faults);
        }
        self
    }
}
