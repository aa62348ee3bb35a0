//! Checks that the roles which a workflow's approvals name exist, since nobody could approve otherwise.

use escapement_domain::tasks::definition::Definition;
use escapement_formats::json::ValidationError;
use escapement_security::Keys;

use super::TaskService;

impl TaskService<'_> {
    /// Makes the roles that the configuration defines, now and after reloads, valid in approvals.
    pub fn accept_roles_of(self, keys: Keys) {
        self.token_keys.set(Some(keys));
    }

    /// A validation error for each approval with an unknown role.
    pub(super) fn unknown_roles(self, definition: &Definition, pointer: &str) -> Vec<ValidationError> {
        let unknown = definition.action.steps().iter().filter_map(|step| {
            let role = step.approval()?.role.as_deref()?;
            let roles = self.custom_roles();
            let detail = roles.named(role).err()?;
            let pointer = format!("{pointer}/action/steps/{}/approval/role", step.name);
            Some(ValidationError { pointer, detail })
        });
        unknown.collect()
    }
}
