//! Records who wrote each call, and checks that they may still start the called task.
//!
//! Invariant: a call that stays the same never gains the rights of somebody who edits another part of its task.

use std::collections::BTreeSet;
use std::sync::Arc;

use escapement_domain::starts::StartSource;
use escapement_domain::state::ClusterState;
use escapement_domain::tasks::action::Action;
use escapement_domain::tasks::definition::Definition;
use escapement_domain::tenants::grant::GROUP_SUBJECT;
use escapement_domain::tenants::security::{API_KEY_SUBJECT, KeyLimits};
use escapement_domain::workflows::{Call, CallAuthor, StepWork};
use escapement_security::grants::GrantedRole;
use escapement_security::{CustomRoles, Principal, Role};

use super::TaskService;
use crate::{Caller, Consistency};

/// The calls of a definition, each with the name of its step.
fn calls_mut(definition: &mut Definition) -> Vec<(&str, &mut Call)> {
    let Action::Workflow { steps, .. } = &mut definition.action else { return Vec::new() };
    let calls = steps.iter_mut().filter_map(|step| match &mut step.work {
        StepWork::Call(call, _) => Some((step.name.as_str(), call)),
        StepWork::Action(_) | StepWork::Approval(_) => None,
    });
    calls.collect()
}

fn as_author(principal: &Principal) -> Box<CallAuthor> {
    let mut author = Box::<CallAuthor>::default();
    author.subject.clone_from(&principal.subject);
    if !principal.subject.starts_with(API_KEY_SUBJECT) {
        let roles = principal.roles.iter().filter(|role| !matches!(role, Role::Granted(_)));
        let groups = principal.grants().filter_map(|grant| grant.subject.strip_prefix(GROUP_SUBJECT));
        author.roles = roles.map(|role| role.name().to_owned()).collect();
        author.groups = BTreeSet::from_iter(groups).into_iter().map(str::to_owned).collect();
    }
    author
}

/// An author with the key and the grants that they have now; `None` if they are disabled or revoked.
fn as_principal(
    state: &ClusterState,
    tenant: &str,
    author: &CallAuthor,
    custom: &CustomRoles,
) -> Option<Principal> {
    let number = state.tenant_number(tenant)?;
    let security = state.security();
    let key = security.api_key_of(number, &author.subject);
    let is_revoked = key.is_none() && author.subject.starts_with(API_KEY_SUBJECT);
    if is_revoked || security.is_disabled(number, &author.subject.as_str().into()) {
        return None;
    }

    let of_key = key.iter().flat_map(|key| &key.roles).map(|name| &**name);
    let names = of_key.chain(author.roles.iter().map(String::as_str));
    let mut roles: Vec<Role> = names.filter_map(|name| custom.named(name).ok()).collect();
    for (_, stored) in security.grants_of(number) {
        if stored.grant.is_for(&author.subject, &author.groups) {
            roles.extend(GrantedRole::of(&stored.grant, custom).map(|role| Role::Granted(Arc::new(role))));
        }
    }

    let limits =
        key.map(|key| Arc::new(key.limits.clone())).filter(|limits| **limits != KeyLimits::default());
    Some(Principal { subject: author.subject.clone(), tenant: tenant.into(), roles, limits })
}

impl TaskService<'_> {
    /// Makes the caller the author of the calls of a new task.
    pub(crate) fn record_authors(self, caller: &Caller, definition: &mut Definition) {
        for (_, call) in calls_mut(definition) {
            call.author = Some(as_author(&caller.principal));
        }
    }

    /// The API key that acts as `subject`, with its current rights; `None` if it is revoked or disabled.
    pub(crate) fn principal_of_key(self, tenant: &str, subject: &str) -> Option<Principal> {
        let mut author = CallAuthor::default();
        subject.clone_into(&mut author.subject);
        let custom = self.custom_roles();
        self.deps.replica.read(|state| as_principal(state, tenant, &author, &custom))
    }

    /// Sets the authors of the calls in a definition that replaces `present`.
    pub(crate) fn update_authors(
        self,
        caller: &Caller,
        owner: &str,
        present: &Definition,
        definition: &mut Definition,
    ) {
        let calls = calls_mut(definition);
        if calls.is_empty() {
            return;
        }
        for (name, call) in calls {
            let before =
                present.action.steps().iter().find(|step| step.name == name).and_then(|step| step.call());
            call.author = match before.filter(|it| it.task == call.task && it.parameters == call.parameters) {
                Some(before) => before.author.clone(),
                None => Some(as_author(&caller.principal)),
            };
        }

        // Applying the same file again changes nothing, unless that repairs a call.
        let is_unchanged = *present == Definition { author: present.author.clone(), ..definition.clone() };
        let subject = caller.principal.subject.as_str();
        for (_, call) in calls_mut(definition) {
            let is_author = call.author.as_ref().map_or(owner, |author| &author.subject) == subject;
            let is_renewed = if is_unchanged {
                (is_author || owner == subject)
                    && self
                        .deps
                        .replica
                        .read(|state| self.check_author(state, caller.tenant(), call))
                        .is_err()
            } else {
                is_author
            };
            if is_renewed {
                call.author = Some(as_author(&caller.principal));
            }
        }
    }

    /// Checks that the author of a call could save it now.
    pub(crate) fn check_author(self, state: &ClusterState, tenant: &str, call: &Call) -> Result<(), String> {
        let Some(author) = &call.author else { return Ok(()) };
        let refusal = |reason: &str| {
            format!(
                "`{}`, who wrote the call, {reason}; an owner with that right can save the calling task again",
                author.subject
            )
        };

        let custom = self.custom_roles();
        let principal = as_principal(state, tenant, author, &custom)
            .ok_or_else(|| refusal("is disabled or revoked, and may not start the called task"))?;
        let caller = Caller {
            principal,
            correlation_id: Arc::default(),
            idempotency: None,
            consistency: Consistency::Local,
        };

        let task = state.tenant_number(tenant).and_then(|tenant| state.task(tenant, call.task));
        let task = task.ok_or("the called task was deleted")?;
        if !caller.reaches(task) || caller.may_start(StartSource::Call, task).is_err() {
            return Err(refusal("may no longer start the called task"));
        }
        Ok(())
    }
}
