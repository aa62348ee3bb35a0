//! Validation and warnings for a task whose cluster is unknown, so that everything that a cluster decides is allowed.

use escapement_domain::task::definition::Definition;
use escapement_domain::timestamp::Timestamp;
use escapement_executor::ProcessRules;
use escapement_formats::json::{Node, ValidationError};

use super::{
    Compiled, ProgramsOffered, Purpose, TaskNames, ValidatedTask, ValidationContext, compiler, warnings,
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
    let context = ValidationContext {
        now,
        purpose: Purpose::CreateUnderKey,
        programs: &ProgramsOffered::ByHosts,
        tenant: "",
        rules: &ProcessRules::default(),
        manages_cluster: true,
        audits: true,
    };
    compiler::compile(task, "", &context, names)
}

/// The warnings that every node would give.
#[must_use]
pub fn warnings_without_cluster(definition: &Definition) -> Vec<String> {
    warnings::named_warnings(definition, None).into_iter().map(|warning| warning.text).collect()
}
