//! The roles that count for approvals.
//!
//! An approval names a role, not permissions. An API key or a grant therefore counts only if the person who created it
//! had that role: otherwise anyone who manages tokens could give it to themselves.

use escapement_domain::state::ClusterState;
use escapement_security::{Principal, Role};

use super::WorkflowService;
use crate::context::caller::Caller;
use crate::tasks::authorship::key_of;

/// A tenant's built-in roles include the lower ones. Every other role is only held by name, so that an
/// administrator is not also the release manager.
pub(crate) fn has_role(roles: &[Role], required: &str) -> bool {
    let ranked = [Role::Viewer, Role::Editor, Role::Operator, Role::Admin];
    let sufficient: Vec<&Role> = ranked.iter().skip_while(|role| role.name() != required).collect();
    roles.iter().any(|role| role.name() == required || sufficient.contains(&role))
}

/// A principal's roles in its tenant, without those that its API key's creator lacked.
pub(crate) fn vouched_roles(state: &ClusterState, principal: &Principal) -> Vec<Role> {
    let key = key_of(state, &principal.tenant, &principal.subject);
    let is_vouched =
        |role: &&Role| key.is_none_or(|key| key.unvouched_roles.iter().all(|name| **name != *role.name()));
    principal
        .roles
        .iter()
        .filter(|role| !matches!(role, Role::Granted(_)))
        .filter(is_vouched)
        .cloned()
        .collect()
}

impl WorkflowService<'_> {
    /// Whether the caller could decide an approval that names a role, and so can pass that on.
    pub(crate) fn vouches_for(self, caller: &Caller, role: &str) -> bool {
        has_role(&self.deps.replica.read(|state| vouched_roles(state, &caller.principal)), role)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use escapement_security::{CustomRole, Permission};

    use super::*;

    #[test]
    fn only_the_built_in_roles_of_a_tenant_include_lower_ones() {
        let custom = CustomRole { name: "releaser".into(), permissions: Permission::ALL.to_vec() };
        let roles: Vec<Role> = Role::BUILT_IN.into_iter().chain([Role::Custom(Arc::new(custom))]).collect();
        let holders = |required: &str| -> Vec<&str> {
            roles
                .iter()
                .filter(|role| has_role(std::slice::from_ref(role), required))
                .map(Role::name)
                .collect()
        };
        assert_eq!(holders("viewer"), ["viewer", "editor", "operator", "admin"]);
        assert_eq!(holders("operator"), ["operator", "admin"]);
        assert_eq!(holders("cluster-admin"), ["cluster-admin"]);
        assert_eq!(holders("releaser"), ["releaser"]);
        assert!(holders("operater").is_empty());
    }
}
