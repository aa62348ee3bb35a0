//! Signing out of the dashboard.

use escapement_actors::intent::Intent;
use escapement_base::codec::Since;
use escapement_boxed::boxed;
use escapement_domain::encoding::capability::Capability;
use escapement_domain::messages::command::Request;
use escapement_domain::tenants::security::SecurityRequest;
use escapement_domain::tenants::session::{EndedSession, SessionId};
use escapement_security::{Principal, TokenError};

use super::AccessService;
use crate::context::caller::Caller;
use crate::context::error::ServiceError;

impl<'a> AccessService<'a> {
    /// Whether every node reads session cookies.
    #[must_use]
    pub fn supports_sessions(self) -> bool {
        self.deps.replica.supports(Capability::SignOuts)
    }

    /// Ends one of the caller's sessions. Each node rejects its cookie once it has applied that.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn sign_out(self, caller: &Caller, session: EndedSession) -> Result<(), ServiceError> {
        self.require(Capability::SignOuts, "signing out").await?;
        let request = SecurityRequest::SignOut { session, since: Since };
        self.execute_with_key(caller, None, Intent::Shared(Request::Security(request))).await.map(drop)
    }

    /// Checks that a session has not been ended.
    ///
    /// # Errors
    /// [`TokenError::SignedOut`].
    pub fn check_not_signed_out(self, user: &Principal, session: SessionId) -> Result<(), TokenError> {
        let is_signed_out = self.deps.replica.read(|state| {
            let tenant = state.tenant_number(&user.tenant);
            tenant.is_some_and(|tenant| state.security().is_signed_out(tenant, &user.subject, session))
        });
        if is_signed_out { Err(TokenError::SignedOut) } else { Ok(()) }
    }
}
