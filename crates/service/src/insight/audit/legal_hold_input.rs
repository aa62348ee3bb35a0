//! Validates legal holds.

use escapement_base::identifier::TaskId;
use escapement_domain::tenants::legal_hold::LegalHold;
use escapement_formats::json::{Field, Node, ValidationError, ValidationErrors, read, request_body};
use escapement_task_files::tasks::check_name;
use utoipa::ToSchema;

/// Maximum length of a reason, in bytes.
const REASON_BYTES_MAX: usize = 1_024;
/// Response fields that are ignored when a client sends them back.
const READ_ONLY: [&str; 4] = ["name", "task_name", "placed_at", "placed_by"];

request_body! {
    /// The definition of a legal hold.
    #[derive(Debug, ToSchema)]
    pub struct WantedLegalHold("a legal hold") ignoring READ_ONLY {
        /// The task whose history is retained. If omitted, the hold covers the whole tenant.
        #[schema(format = "uuid")]
        task_id: Option<TaskId> as Option<String> = optional(task_id),
        /// A human-readable reason.
        #[schema(max_length = 1024, example = "case 2026-17")]
        reason: String = required(read::line(REASON_BYTES_MAX)),
    }
}

/// Validates the name of a legal hold.
///
/// # Errors
/// A validation error that says what is allowed.
pub(crate) fn legal_hold_name(name: &str) -> Result<(), ValidationError> {
    check_name("a legal hold", name)
}

/// Parses a legal hold.
///
/// # Errors
/// All validation errors, at least one.
pub fn legal_hold(node: Node<'_>) -> Result<LegalHold, Vec<ValidationError>> {
    read::document(node, WantedLegalHold::read)
        .map(|body| LegalHold { task: body.task_id, reason: body.reason.into() })
}

fn task_id(field: &Field<'_>, errors: &mut ValidationErrors) -> Option<TaskId> {
    let task = field.string(errors)?.parse().ok();
    if task.is_none() {
        errors.add(&field.pointer, "expected a task id (a UUID)");
    }
    task
}
