//! Users, people or programs, that a tenant's administrators have disabled.
//!
//! A user is any subject that a token names. There is no user list, so a subject can be disabled before it
//! has ever been seen.

use std::sync::Arc;

use escapement_actors::intent::Intent;
use escapement_boxed::boxed;
use escapement_domain::capability::Capability;
use escapement_domain::codec::Since;
use escapement_domain::command::Request;
use escapement_domain::replica::security::DisabledUser;
use escapement_domain::security::SecurityRequest;
use escapement_domain::timestamp::Timestamp;
use escapement_formats::json::ValidationError;
use escapement_security::{Permission, Principal, TokenError};

use super::AccessService;
use crate::caller::Caller;
use crate::error::ServiceError;

/// A disabled user, whose tasks do not run and whose tokens are rejected.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DisabledUserView {
    /// Their `sub`.
    pub subject: Arc<str>,
    /// When they were disabled.
    pub disabled_at: Timestamp,
    /// Who disabled them.
    pub disabled_by: Arc<str>,
}

impl<'a> AccessService<'a> {
    /// Disables or enables a user in the caller's tenant.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn set_user_disabled(
        self,
        caller: &Caller,
        subject: &str,
        is_disabled: bool,
    ) -> Result<(), ServiceError> {
        caller.may(Permission::ManageTokens)?;
        if is_disabled && subject == caller.principal.subject {
            let detail = "you cannot disable yourself: ask another administrator".into();
            return Err(ServiceError::Invalid {
                faults: vec![ValidationError { pointer: "/subject".into(), detail }],
            });
        }
        self.require(Capability::DisabledUsers, "disabled users").await?;
        let subject = subject.into();
        let since = Since;
        let request = match is_disabled {
            true => SecurityRequest::DisableUser { subject, since },
            false => SecurityRequest::EnableUser { subject, since },
        };
        self.execute(caller, Intent::Shared(Request::Security(request))).await.map(drop)
    }

    /// Lists disabled users.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn disabled_users(self, caller: &Caller) -> Result<Vec<DisabledUserView>, ServiceError> {
        caller.may(Permission::ManageTokens)?;
        self.await_readable(caller.consistency).await?;
        Ok(self.deps.machine.read(|replica| {
            let tenant = replica.tenant_number(caller.tenant());
            let users = tenant.into_iter().flat_map(|tenant| replica.security().disabled_users_of(tenant));
            let view = |(subject, user): (&Arc<str>, &DisabledUser)| DisabledUserView {
                subject: subject.clone(),
                disabled_at: user.disabled_at,
                disabled_by: user.disabled_by.clone(),
            };
            users.map(view).collect()
        }))
    }

    /// Checks that a verified token is still accepted; `id` is its `jti`.
    ///
    /// # Errors
    /// [`TokenError`] if it was revoked or its subject is disabled.
    pub fn check_not_revoked(self, principal: &Principal, id: Option<&str>) -> Result<(), TokenError> {
        self.deps.machine.read(|replica| {
            let Some(tenant) = replica.tenant_number(&principal.tenant) else { return Ok(()) };
            let security = replica.security();
            if id.is_some_and(|id| security.is_revoked(tenant, id)) {
                return Err(TokenError::Revoked);
            }
            let is_disabled = security.is_disabled(tenant, &principal.subject.as_str().into());
            if is_disabled { Err(TokenError::Disabled) } else { Ok(()) }
        })
    }
}
