//! The one evaluator of grants and of an API key's limits.
//!
//! A caller has one [`Scope`] for its roles in the tenant, and one for each grant. Its key's limits narrow all of them. An
//! operation needs a single scope that covers the task and has the permission. A task that no scope can read appears not
//! to exist, like another tenant's.

use std::borrow::Cow;
use std::sync::Arc;

use escapement_domain::security::KeyLimits;
use escapement_domain::task::state::Task;
use escapement_security::grants::GrantedRole;
use escapement_security::{Denied, Permission, Principal};

use super::steps::allows_hosts_of;
use super::task_rights::OwnedTask;
use crate::caller::Caller;
use crate::error::ServiceError;

/// A set of tasks, and a principal's rights on them.
#[derive(Clone, Copy)]
pub(super) struct Scope<'a> {
    principal: &'a Principal,
    /// `None` for its roles in the tenant.
    grant: Option<&'a GrantedRole>,
}

impl<'a> Scope<'a> {
    /// The scope of a principal's roles in the tenant.
    pub(super) fn of(principal: &'a Principal) -> Self {
        Self { principal, grant: None }
    }

    /// The limits of its API key, unless they only name operations.
    pub(super) fn limits(self) -> Option<&'a KeyLimits> {
        self.principal.limits.as_deref().filter(|limits| limits.restricts_resources())
    }

    fn labels(self) -> impl Iterator<Item = &'a Arc<str>> {
        let of_key = self.limits().into_iter().flat_map(|limits| &limits.labels);
        of_key.chain(self.grant.into_iter().flat_map(|grant| &grant.labels))
    }

    /// Whether a task has its labels. A key that only names queues selects no task.
    pub(super) fn selects(self, task: OwnedTask<'_>) -> bool {
        self.limits().is_none_or(KeyLimits::selects_tasks) && self.labels().all(|label| task.has_label(label))
    }

    fn covers(self, task: OwnedTask<'_>) -> bool {
        self.selects(task) && self.limits().is_none_or(|limits| allows_hosts_of(limits, task))
    }

    /// The principal with only the rights of this scope.
    fn acting(self) -> Cow<'a, Principal> {
        self.grant.map_or(Cow::Borrowed(self.principal), |grant| Cow::Owned(self.principal.using(grant)))
    }
}

impl Caller {
    fn scopes(&self) -> impl Iterator<Item = Scope<'_>> {
        let own = Scope::of(&self.principal);
        std::iter::once(own)
            .chain(self.principal.grants().map(move |grant| Scope { grant: Some(grant), ..own }))
    }

    /// Whether the caller reads only the tasks that their grants cover.
    #[must_use]
    pub fn has_only_grants(&self) -> bool {
        self.principal.grants().next().is_some() && self.principal.may(Permission::Read).is_err()
    }

    /// Whether some tasks may be hidden from the caller.
    pub(crate) fn is_limited(&self) -> bool {
        Scope::of(&self.principal).limits().is_some() || self.has_only_grants()
    }

    /// Whether a task exists for the caller. A role that only starts tasks reaches them without reading them.
    pub(crate) fn reaches(&self, task: &Task) -> bool {
        self.scopes().any(|scope| {
            scope.grant.map_or_else(|| !self.has_only_grants(), |grant| grant.has(Permission::Read))
                && scope.covers(task.into())
        })
    }

    /// Whether a queue exists for the caller.
    pub(crate) fn reaches_queue(&self, queue: &str) -> bool {
        Scope::of(&self.principal).limits().is_none_or(|limits| limits.allows_queue(queue))
    }

    /// The caller's grants that cover a task.
    pub(crate) fn grants_on(&self, task: OwnedTask<'_>) -> impl Iterator<Item = &GrantedRole> {
        self.scopes().filter_map(move |scope| scope.grant.filter(|_| scope.covers(task)))
    }

    /// Requires a scope that covers a task and passes a check.
    pub(super) fn may_on(
        &self,
        task: OwnedTask<'_>,
        check: impl Fn(&Principal) -> Result<(), Denied>,
    ) -> Result<(), ServiceError> {
        if self.scopes().any(|scope| scope.covers(task) && check(&scope.acting()).is_ok()) {
            return Ok(());
        }

        check(&self.principal)?;
        Err(ServiceError::NoSuchTask)
    }

    /// Chooses the rights with which definitions are saved: the caller's roles if they pass a check, or else the first
    /// grant that selects all the definitions and passes it. `refused_steps` then names each field beyond that scope.
    pub(crate) fn acting_on(
        &self,
        tasks: &[OwnedTask<'_>],
        check: impl Fn(&Principal) -> Result<(), Denied>,
    ) -> Result<Cow<'_, Self>, ServiceError> {
        let Err(denied) = check(&self.principal) else { return Ok(Cow::Borrowed(self)) };

        let selecting = self.scopes().filter(|scope| tasks.iter().all(|task| scope.selects(*task)));
        let principal =
            selecting.map(Scope::acting).find(|principal| check(principal).is_ok()).ok_or(denied)?;
        Ok(Cow::Owned(Self { principal: principal.into_owned(), ..self.clone() }))
    }
}
