//! Tokens that a tenant's administrators revoked before they expired.
//!
//! A token is identified by its `jti`. A token without one cannot be revoked.

use std::sync::Arc;

use escapement_actors::intent::Intent;
use escapement_base::codec::Since;
use escapement_base::timestamp::Timestamp;
use escapement_boxed::boxed;
use escapement_domain::messages::command::Request;
use escapement_domain::tenants::rules::security::RevokedToken;
use escapement_domain::tenants::security::SecurityRequest;
use escapement_security::Permission;

use super::AccessService;
use crate::context::caller::Caller;
use crate::context::error::ServiceError;

/// A revoked token.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RevokedTokenView {
    /// Its `jti`.
    pub id: Arc<str>,
    /// When it would have expired.
    pub expires_at: Option<Timestamp>,
    /// When it was revoked.
    pub revoked_at: Timestamp,
    /// Who revoked it.
    pub revoked_by: Arc<str>,
}

impl<'a> AccessService<'a> {
    /// Revokes a token of the caller's tenant. Each node rejects it once it has applied the revocation.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn revoke_token(
        self,
        caller: &Caller,
        id: &str,
        expires_at: Option<Timestamp>,
    ) -> Result<(), ServiceError> {
        caller.may(Permission::ManageTokens)?;
        let request = SecurityRequest::RevokeToken { id: id.into(), expires_at, since: Since };
        self.execute(caller, Intent::Shared(Request::Security(request))).await.map(drop)
    }

    /// Lists revoked tokens, by their `jti`.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn revoked_tokens(self, caller: &Caller) -> Result<Vec<RevokedTokenView>, ServiceError> {
        caller.may(Permission::ManageTokens)?;
        self.await_readable(caller.consistency).await?;
        Ok(self.deps.replica.read(|state| {
            let tenant = state.tenant_number(caller.tenant());
            let revoked = tenant.into_iter().flat_map(|tenant| state.security().revoked_tokens_of(tenant));
            let view = |(id, token): (&Arc<str>, &RevokedToken)| RevokedTokenView {
                id: id.clone(),
                expires_at: token.expires_at,
                revoked_at: token.revoked_at,
                revoked_by: token.revoked_by.clone(),
            };
            revoked.map(view).collect()
        }))
    }
}
