//! Validation and warnings for a task whose cluster is unknown, so that everything that a cluster decides is allowed.

use escapement_domain::task::definition::Definition;
use escapement_domain::timestamp::Timestamp;
use escapement_executor::ProcessRules;
use escapement_formats::json::{Node, ValidationError};

use super::{ProgramsOffered, Purpose, TaskNames, ValidatedTask, ValidationContext, check_among, warnings};

/// Validates a task that may exist already, so its times may be in the past.
///
/// # Errors
/// All validation errors, at least one.
pub fn validate_without_cluster(
    task: Node<'_>,
    names: &TaskNames,
    now: Timestamp,
) -> Result<ValidatedTask, Vec<ValidationError>> {
    let context = ValidationContext {
        now,
        purpose: Purpose::CreateUnderKey,
        programs: &ProgramsOffered::ByHosts,
        tenant: "",
        rules: &ProcessRules::default(),
        manages_cluster: true,
        audits: true,
    };
    check_among(task, "", &context, names)
}

/// The warnings that every node would give.
#[must_use]
pub fn warnings_without_cluster(definition: &Definition) -> Vec<String> {
    warnings::warnings_on(definition, None)
}
