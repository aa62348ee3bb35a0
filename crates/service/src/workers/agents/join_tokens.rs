//! Join tokens, which fix the tenant and the labels of new agents.

use std::sync::Arc;

use escapement_actors::intent::Intent;
use escapement_base::codec::Since;
use escapement_boxed::boxed;
use escapement_domain::hosts::{AgentRequest, JoinToken};
use escapement_domain::messages::command::Request;
use escapement_security::Permission;
use escapement_security::agent_credentials::JoinTokenText;

use super::AgentService;
use super::input::JoinTokenInput;
use crate::context::caller::Caller;
use crate::context::error::ServiceError;

/// Requires the right to give labels to hosts. Labels decide who receives secrets, and an agent would not
/// inherit the limits of an API key.
pub(super) fn may_assign_labels(caller: &Caller) -> Result<(), ServiceError> {
    caller.may(Permission::ManageAgents)?;
    if caller.principal.limits.is_some() {
        let detail = "a limited API key cannot create join tokens or label agents".into();
        return Err(ServiceError::invalid("", detail));
    }
    Ok(())
}

impl<'a> AgentService<'a> {
    /// Creates a join token. Its secret text is returned once and is not stored.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn create_join_token(
        self,
        caller: &Caller,
        input: JoinTokenInput,
    ) -> Result<(JoinToken, JoinTokenText), ServiceError> {
        may_assign_labels(caller)?;
        let text = JoinTokenText::generate(caller.tenant(), self.entropy());
        let token = JoinToken {
            digest: text.digest(),
            labels: Arc::new(input.labels),
            expires_at: self.now().plus(input.lifetime),
            uses: input.uses,
            names: input.names,
        };
        let request = AgentRequest::CreateToken { id: text.id.as_str().into(), token: token.clone() };
        // Ignore the client's idempotency key: a retry would return a different secret from the stored one.
        self.execute_with_key(caller, None, Intent::Shared(Request::Agent(request, Since))).await?;
        Ok((token, text))
    }

    /// Lists the join tokens that are still valid, by identifier.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn join_tokens(self, caller: &Caller) -> Result<Vec<(Arc<str>, JoinToken)>, ServiceError> {
        caller.may(Permission::ManageAgents)?;
        self.await_readable(caller.consistency).await?;
        let now = self.now();
        Ok(self.deps.replica.read(|state| {
            let tenant = state.tenant_number(caller.tenant());
            let tokens = tenant.into_iter().flat_map(|tenant| state.agents().tokens_of(tenant));
            let valid = tokens.filter(|(_, token)| token.expires_at > now);
            valid.map(|(id, token)| (id.clone(), token.clone())).collect()
        }))
    }

    /// Revokes a join token. Agents that have joined with it stay.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn revoke_join_token(self, caller: &Caller, id: &str) -> Result<(), ServiceError> {
        caller.may(Permission::ManageAgents)?;
        let request = AgentRequest::RevokeToken { id: id.into() };
        self.execute(caller, Intent::Shared(Request::Agent(request, Since))).await.map(drop)
    }
}
