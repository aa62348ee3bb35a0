//! Validates quotas.

use escapement_domain::state::CLUSTER_TENANT;
use escapement_domain::tenants::quota::Quota;
use escapement_formats::json::{Node, ValidationError, ValidationErrors, read, request_body};
use escapement_security::SUBJECT_BYTES_MAX;
use escapement_task_files::tasks::storage_size;
use utoipa::ToSchema;

request_body! {
    /// A tenant's quota. An omitted or null field is unlimited.
    #[derive(Debug, ToSchema)]
    pub struct QuotaBounds("a quota") for Quota ignoring ["tenant", "used"] {
        /// Maximum number of tasks.
        #[schema(example = 1000)]
        tasks: Option<u32> = optional(read::integer(0..=u32::MAX)),
        /// Maximum executions started per minute. Further ones wait for the next minute.
        #[schema(minimum = 1, example = 600)]
        fires_per_minute: Option<u32> = optional(read::integer(1..=u32::MAX)),
        /// Maximum unfinished executions. Further occurrences are skipped with that reason.
        #[schema(minimum = 1, example = 5000)]
        open_executions: Option<u32> = optional(read::integer(1..=u32::MAX)),
        /// Maximum size of the tenant's events on a node's disk, in bytes. Beyond it, tasks cannot be created
        /// or changed and events cannot be published. An uploaded file must fit beside them and the other uploads.
        /// A request may have a size such as `10GiB`.
        stored_bytes: Option<u64> = optional(storage_size),
    }
    check |_, errors| check_bounded(&Quota { tasks, fires_per_minute, open_executions, stored_bytes }, errors)
}

/// Validates the tenant name of a quota.
///
/// # Errors
/// A validation error that says what is allowed.
pub fn quota_tenant(name: &str) -> Result<(), ValidationError> {
    let is_name = (1..=SUBJECT_BYTES_MAX).contains(&name.len()) && !name.chars().any(char::is_control);
    if is_name && name != CLUSTER_TENANT {
        return Ok(());
    }
    let detail = format!("expected a tenant name, as it appears in tokens: 1 to {SUBJECT_BYTES_MAX} bytes");
    Err(ValidationError { pointer: String::new(), detail })
}

/// Parses a quota. An absent or null field is unlimited, but at least one must be set.
///
/// # Errors
/// All validation errors, at least one.
pub fn quota(node: Node<'_>) -> Result<Quota, Vec<ValidationError>> {
    read::document(node, QuotaBounds::read).map(Quota::from)
}

fn check_bounded(quota: &Quota, errors: &mut ValidationErrors) {
    if *quota == Quota::default() && errors.is_empty() {
        errors.add(
            "",
            "a quota must set at least one of tasks, fires_per_minute, open_executions or stored_bytes",
        );
    }
}
