//! Says of every call which permission it takes, by the names of the table in [`crate::security`].

use utoipa::Modify;
use utoipa::openapi::security::SecurityRequirement;

use super::operations;
use crate::security::Permission;

/// The calls that take each permission, by their operation ids. Any token will do for those that are not here.
const CALLS: [(Permission, &[&str]); 16] = [
    (
        Permission::Read,
        &[
            "list_tasks",
            "list_upcoming_fires",
            "get_task",
            "get_task_by_name",
            "list_next_fires",
            "explain_task",
            "list_task_events",
            "list_changed_occurrences",
            "list_backfills",
            "forecast_load",
            "statistics",
            "list_calendars",
            "get_calendar",
            "list_notifications",
            "get_notification",
            "list_alerts",
            "get_alert",
            "test_alert",
            "get_report",
            "list_pools",
            "get_pool",
            "list_limits",
            "get_limit",
            "list_breakers",
            "get_breaker",
            "list_queues",
            "get_queue",
            "stream_events",
            "list_executions",
            "count_executions",
            "get_execution",
            "list_execution_logs",
            "get_run",
            "list_dead_letters",
            "list_workers",
        ],
    ),
    (
        Permission::CreateTasks,
        &["create_task", "create_tasks", "apply_tasks", "put_task_by_name", "plan_task_by_name"],
    ),
    (Permission::ChangeTasks, &["update_task", "delete_task", "delete_task_by_name"]),
    (
        Permission::OperateTasks,
        &[
            "run_task",
            "pause_task",
            "resume_task",
            "change_occurrence",
            "backfill_task",
            "cancel_backfill",
            "get_ping_address",
            "change_execution",
            "cancel_execution",
            "retry_execution",
            "cancel_run",
            "retry_run",
            "retry_dead_letters",
            "acknowledge_problem",
        ],
    ),
    (Permission::ManageQueues, &["put_breaker", "pause_queue", "resume_queue"]),
    (Permission::PublishEvents, &["publish_event"]),
    (Permission::Work, &["lease_executions", "extend_lease", "report_progress", "complete_attempt"]),
    (
        Permission::Audit,
        &[
            "list_audit_events",
            "list_audit_chains",
            "make_audit_checkpoint",
            "read_audit_blocks",
            "audit_fires",
            "list_legal_holds",
        ],
    ),
    (Permission::ManageSecrets, &["put_secret", "list_secrets", "delete_secret"]),
    (
        Permission::ManageTokens,
        &[
            "create_api_key",
            "list_api_keys",
            "revoke_api_key",
            "revoke_token",
            "list_revoked_tokens",
            "disable_user",
            "list_disabled_users",
            "enable_user",
        ],
    ),
    (
        Permission::ManageNotifications,
        &[
            "put_notification",
            "delete_notification",
            "test_notification",
            "replay_notification",
            "put_alert",
            "delete_alert",
        ],
    ),
    (Permission::ManageCalendars, &["put_calendar", "delete_calendar"]),
    (Permission::ManageLimits, &["put_pool", "delete_pool", "put_limit", "delete_limit"]),
    (Permission::ManageLegalHolds, &["place_legal_hold", "release_legal_hold"]),
    (
        Permission::ManageCluster,
        &[
            "add_node",
            "promote_node",
            "drain_node",
            "undrain_node",
            "remove_node",
            "transfer_leadership",
            "reload_configuration",
            "create_backup",
            "put_quota",
            "delete_quota",
            "delete_tenant",
        ],
    ),
    (Permission::AuditAllTenants, &["read_audit_base"]),
];

/// Adds the permissions.
pub(super) struct Permissions;

impl Modify for Permissions {
    fn modify(&self, document: &mut utoipa::openapi::OpenApi) {
        for operation in operations(&mut document.paths) {
            let takes = |(_, calls): &&(Permission, &[&str])| {
                operation.operation_id.as_deref().is_some_and(|id| calls.contains(&id))
            };
            let Some((permission, _)) = CALLS.iter().find(takes) else { continue };
            operation.security = Some(vec![SecurityRequirement::new("token", [permission.name()])]);
            let told = operation.description.get_or_insert_default();
            if !told.is_empty() {
                told.push_str("\n\n");
            }
            told.push_str(&sentence(*permission));
        }
    }
}

fn sentence(permission: Permission) -> String {
    let named = |permission: Permission| {
        format!("`{}`, which the role `{}` has", permission.name(), permission.least_role())
    };
    match permission.of_own() {
        Some(of_own) => format!("Takes {}; for one's own {}.", named(permission), named(of_own)),
        None => format!("Takes {}.", named(permission)),
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use utoipa::OpenApi as _;

    use super::*;

    /// What anybody may ask who has a token.
    const FOR_ANYBODY: [&str; 3] = ["get_metrics", "get_cluster_status", "list_quotas"];

    #[test]
    fn every_call_that_takes_a_token_has_one_permission() {
        let mut document = super::super::Document::openapi();
        let open = vec![SecurityRequirement::default()];
        let closed = operations(&mut document.paths).filter(|call| call.security.as_ref() != Some(&open));
        let closed: BTreeSet<String> = closed.filter_map(|call| call.operation_id.clone()).collect();
        let listed: Vec<&str> =
            CALLS.iter().flat_map(|(_, calls)| *calls).copied().chain(FOR_ANYBODY).collect();
        let distinct: BTreeSet<String> = listed.iter().map(ToString::to_string).collect();
        assert_eq!(distinct, closed);
        assert_eq!(distinct.len(), listed.len(), "each is listed once");
    }
}
