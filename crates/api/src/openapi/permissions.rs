//! Adds the access that the route table declares to the description of an operation.

use escapement_security::Permission;
use utoipa::openapi::path::Operation;
use utoipa::openapi::security::SecurityRequirement;

use crate::access::{Access, Requirement};

/// Sets the operation's `security`, and names the permission in its description.
pub(super) fn describe(operation: &mut Operation, access: Access) {
    let requirement = match access {
        Access::Public | Access::PublicPage | Access::OptionalSession => {
            operation.security = Some(vec![SecurityRequirement::default()]);
            return;
        }
        // An agent key is a bearer token too, and has no permissions.
        Access::AgentKey => return,
        Access::Token(requirement, _)
        | Access::TokenOrLeaseToken(requirement, _)
        | Access::Session(requirement) => requirement,
    };
    let (permissions, sentence) = match requirement {
        // The document's top-level `security` already requires a token.
        Requirement::Nothing => return,
        Requirement::Permission(permission) | Requirement::OnTasks(permission) => {
            (vec![permission], sentence(permission))
        }
        Requirement::Either(first, second) => {
            (vec![first, second], format!("Requires {} or {}.", named(first), named(second)))
        }
    };
    let alternatives =
        permissions.iter().map(|permission| SecurityRequirement::new("token", [permission.name()]));
    operation.security = Some(alternatives.collect());
    let description = operation.description.get_or_insert_default();
    if !description.is_empty() {
        description.push_str("\n\n");
    }
    description.push_str(&sentence);
}

fn sentence(permission: Permission) -> String {
    match permission.of_own() {
        Some(of_own) => {
            format!("Requires {}; for the caller's own tasks, {}.", named(permission), named(of_own))
        }
        None => format!("Requires {}.", named(permission)),
    }
}

fn named(permission: Permission) -> String {
    format!("`{}` (granted by the role `{}`)", permission.name(), permission.least_role())
}
