//! Validation of a task whose cluster is unknown, so that everything that a cluster decides is allowed.

use escapement_base::codec;
use escapement_base::collecting::CollectTree as _;
use escapement_base::identifier::TaskId;
use escapement_base::timestamp::Timestamp;
use escapement_executor::ProcessRules;
use escapement_formats::json::{self, Node, ValidationError};
use serde_json::Value;

use super::{
    Compiled, ProgramsOffered, Purpose, TaskNames, ValidatedTask, ValidationContext, compiler,
    definition_json, predecessor_names,
};

/// Validates a task that may exist already, so its times may be in the past.
///
/// # Errors
/// All validation errors, at least one.
pub fn validate_without_cluster(
    task: Node<'_>,
    names: &TaskNames,
    now: Timestamp,
) -> Result<ValidatedTask, Vec<ValidationError>> {
    compile_without_cluster(task, names, now).into_valid()
}

/// As [`validate_without_cluster`], and keeps what is known of an invalid task.
#[must_use]
pub fn compile_without_cluster(task: Node<'_>, names: &TaskNames, now: Timestamp) -> Compiled {
    compile_at(task, "", names, now)
}

/// Removes the errors of a definition that was stored once, apart from those that its cluster or its author causes. The
/// others are refusals that a later release has added.
pub(super) fn waive_later_refusals(
    compiled: &mut Compiled,
    task: Node<'_>,
    pointer: &str,
    names: &TaskNames,
    now: Timestamp,
) {
    // A field that could not be read is missing from the definition.
    let is_whole = |read: &ValidatedTask| {
        serde_json::from_str::<Value>(task.text()).is_ok_and(|it| it == definition_json(&read.definition))
    };
    if !compiled.errors.is_empty() && compiled.task.as_ref().is_some_and(is_whole) {
        let everywhere = compile_at(task, pointer, names, now).errors;
        compiled.errors.retain(|error| !everywhere.contains(error));
    }
}

fn compile_at(task: Node<'_>, pointer: &str, names: &TaskNames, now: Timestamp) -> Compiled {
    let context = ValidationContext {
        own_name: None,
        format: codec::VERSION,
        now,
        purpose: Purpose::CreateUnderKey,
        programs: &ProgramsOffered::ByHosts,
        tenant: "",
        rules: &ProcessRules::default(),
        manages_cluster: true,
        audits: true,
    };
    compiler::compile(task, pointer, &context, names)
}

/// The errors of a task that do not follow from the values at some pointers, which could not be filled in.
#[must_use]
pub fn errors_beside(task: &Value, unresolved: &[String], now: Timestamp) -> Vec<ValidationError> {
    let text = task.to_string();
    let Ok(node) = json::parse(text.as_bytes()) else { return Vec::new() };
    // Any other field may refer to the name of a step or of a predecessor.
    let is_name = |it: &String| {
        it.ends_with("/name") && it != "/name" || it.starts_with("/trigger/") && it.contains("/tasks")
    };
    if unresolved.iter().any(is_name) {
        return Vec::new();
    }

    let names = predecessor_names(node)
        .into_iter()
        .zip(1..)
        .map(|(name, id)| (name, vec![TaskId(id)]))
        .collect_tree();
    let contains = |outer: &str, inner: &str| {
        inner.strip_prefix(outer).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
    };
    let mut errors = compile_without_cluster(node, &names, now).errors;
    errors.retain(|error| {
        !unresolved
            .iter()
            .any(|pointer| contains(pointer, &error.pointer) || contains(&error.pointer, pointer))
    });
    errors
}
